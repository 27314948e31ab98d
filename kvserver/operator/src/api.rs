//! Access to the Kubernetes API, limited to the operator's namespace.

use crate::refusal::StepRefusal;
use crate::throttle::{TOO_MANY_REQUESTS, Throttle, is_overload};
use k8s_openapi::api::core::v1::Event;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, PostParams, Preconditions};
use kube::core::NamespaceResourceScope;
use kube::{Client, Resource, ResourceExt};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Debug;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout};

/// The default deadline of a request. An admission webhook may take 30 s.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(35);
/// The status code for an object that does not exist.
pub(crate) const NOT_FOUND: u16 = 404;
/// The status code for a name that is taken, or an object that has changed since it was read.
const CONFLICT: u16 = 409;

/// Why a step failed.
#[derive(Debug, thiserror::Error)]
pub enum StepError {
    /// A temporary error. The step is retried.
    #[error("{0}")]
    Transient(String),
    /// The step cannot run right now. It is retried, and the reason is reported.
    #[error("{0}")]
    Refused(StepRefusal),
    /// Kubernetes failed or did not respond.
    #[error("Kubernetes: {0}")]
    Kubernetes(#[from] kube::Error),
}

impl StepError {
    /// Returns a refusal by the operator or the servers.
    pub(crate) fn refused(message: String) -> StepError {
        StepError::Refused(StepRefusal::general(message))
    }
}

/// The Kubernetes objects in a namespace.
#[derive(Clone)]
pub struct Api {
    client: Client,
    throttle: Throttle,
    /// The namespace that the operator manages.
    pub namespace: String,
    /// How long a request may take, from connecting to the end of its response.
    pub timeout: Duration,
}

/// An object that the operator reads or writes.
pub(crate) trait Object: Namespaced + Clone + Debug + Serialize + DeserializeOwned {}

impl<K: Namespaced + Clone + Debug + Serialize + DeserializeOwned> Object for K {}

pub(crate) trait Namespaced:
    Resource<DynamicType = (), Scope = NamespaceResourceScope>
{
}

impl<K: Resource<DynamicType = (), Scope = NamespaceResourceScope>> Namespaced for K {}

/// Returns whether Kubernetes responded with this status code.
pub(crate) fn has_status(error: &kube::Error, code: u16) -> bool {
    matches!(error, kube::Error::Api(status) if status.code == code)
}

/// The label that says which cluster an object belongs to.
pub(crate) const CLUSTER_KEY: &str = "raftlab.io/cluster";

/// Checks that an object belongs to a cluster. Version 0.1 did not label all of them; `is_legacy`
/// says whether the object looks like one of those.
pub(crate) fn check_owner<K: Object>(
    object: &K,
    cluster: &str,
    is_legacy: bool,
) -> Result<(), StepError> {
    let owner = object.labels().get(CLUSTER_KEY);
    let belongs_to_cluster = match owner {
        Some(owner) => owner == cluster,
        None => is_legacy,
    };
    if belongs_to_cluster {
        return Ok(());
    }
    Err(StepError::Refused(StepRefusal::name_taken(&K::kind(&()), &object.name_any(), owner)))
}

/// Converts an error, and adds the remedy if retrying will not help.
fn to_step_error<K: Object>(verb: &str, name: &str, error: kube::Error) -> StepError {
    if let kube::Error::Api(status) = &error
        && let Some(refusal) = StepRefusal::from_api(verb, &K::kind(&()), name, status)
    {
        return StepError::Refused(refusal);
    }
    error.into()
}

impl Api {
    /// Creates a client for `namespace`.
    pub fn new(client: Client, namespace: String) -> Api {
        let throttle = Throttle::new(client);
        let client = Client::new(throttle.clone(), &namespace);
        Api { client, throttle, namespace, timeout: REQUEST_TIMEOUT }
    }

    /// Makes a request, and repeats it for a limited time while the API server is overloaded.
    async fn call<K: Object, T>(
        &self,
        request: impl AsyncFn(kube::Api<K>) -> kube::Result<T>,
    ) -> kube::Result<T> {
        let failure = |cause: String| Err(kube::Error::Service(cause.into()));
        let give_up_at = Instant::now() + self.timeout;
        loop {
            sleep_until(self.throttle.resume_at()).await;

            // The client alone would wait forever for a response that is lost.
            let api = kube::Api::namespaced(self.client.clone(), &self.namespace);
            let Ok(result) = timeout(self.timeout, request(api)).await else {
                return failure(format!(
                    "the API server did not respond within {:?}",
                    self.timeout
                ));
            };

            let Err(kube::Error::Api(status)) = &result else { return result };
            if is_overload(status.code) && self.throttle.resume_at() <= give_up_at {
                continue;
            }
            if status.code != TOO_MANY_REQUESTS {
                return result;
            }
            return failure(format!(
                "the API server is throttling the operator's requests: {}",
                status.message.trim()
            ));
        }
    }

    pub(crate) async fn get<K: Object>(&self, name: &str) -> Result<Option<K>, StepError> {
        let result = self.call::<K, _>(async |api| api.get_opt(name).await).await;
        result.map_err(|error| to_step_error::<K>("read", name, error))
    }

    pub(crate) async fn list<K: Object>(&self, selector: &str) -> Result<Vec<K>, StepError> {
        self.list_with(&ListParams::default().labels(selector)).await
    }

    /// Returns the events about an object.
    pub(crate) async fn events(&self, uid: &str) -> Result<Vec<Event>, StepError> {
        self.list_with(&ListParams::default().fields(&format!("involvedObject.uid={uid}"))).await
    }

    async fn list_with<K: Object>(&self, params: &ListParams) -> Result<Vec<K>, StepError> {
        let result = self.call::<K, _>(async |api| api.list(params).await).await;
        result.map(|list| list.items).map_err(|error| to_step_error::<K>("list", "objects", error))
    }

    /// Creates an object, unless its cluster already has one with that name.
    pub(crate) async fn create<K: Object>(&self, object: &K) -> Result<(), StepError> {
        let name = object.name_any();
        let params = PostParams::default();
        let Err(error) = self.call::<K, _>(async |api| api.create(&params, object).await).await
        else {
            return Ok(());
        };

        // Look for an existing object after any error, because quotas are checked before names.
        match (self.get::<K>(&name).await, object.labels().get(CLUSTER_KEY)) {
            (Ok(Some(existing)), Some(cluster)) => check_owner(&existing, cluster, false),
            (Ok(_), _) if has_status(&error, CONFLICT) => Ok(()),
            (Err(read_error), _) if has_status(&error, CONFLICT) => Err(read_error),
            _ => Err(to_step_error::<K>("create", &name, error)),
        }
    }

    /// Asks Kubernetes whether it would accept an object, apart from its name.
    pub(crate) async fn dry_run<K: Object>(&self, object: &K) -> Result<(), StepError> {
        let params = PostParams { dry_run: true, ..PostParams::default() };
        match self.call::<K, _>(async |api| api.create(&params, object).await).await {
            Err(error) if !has_status(&error, CONFLICT) => {
                Err(to_step_error::<K>("recreate", &object.name_any(), error))
            }
            _ => Ok(()),
        }
    }

    /// Replaces an object, unless it has been changed since it was read.
    pub(crate) async fn replace<K: Object>(&self, object: &K) -> Result<K, StepError> {
        let params = PostParams::default();
        let result = self
            .call::<K, _>(async |api| api.replace(&object.name_any(), &params, object).await)
            .await;
        match result {
            Err(error) if has_status(&error, CONFLICT) => {
                Err(StepError::Transient("the object was modified concurrently".to_owned()))
            }
            result => {
                result.map_err(|error| to_step_error::<K>("update", &object.name_any(), error))
            }
        }
    }

    /// Removes the owner references of exactly this object.
    pub(crate) async fn remove_owners<K: Object>(&self, object: &K) -> Result<(), StepError> {
        let patch = Patch::Merge(
            serde_json::json!({ "metadata": { "uid": object.uid(), "ownerReferences": null } }),
        );
        let result = self
            .call::<K, _>(async |api| {
                api.patch(&object.name_any(), &PatchParams::default(), &patch).await
            })
            .await;
        result.map(drop).map_err(|error| to_step_error::<K>("update", &object.name_any(), error))
    }

    /// Deletes exactly this object, unless it has been changed since it was read.
    pub(crate) async fn delete_if_unchanged<K: Object>(&self, object: &K) -> Result<(), StepError> {
        if object.meta().deletion_timestamp.is_some() {
            return Ok(());
        }
        let preconditions =
            Preconditions { uid: object.uid(), resource_version: object.resource_version() };
        let params =
            DeleteParams { preconditions: Some(preconditions), ..DeleteParams::background() };
        match self.call::<K, _>(async |api| api.delete(&object.name_any(), &params).await).await {
            // The object is gone or has changed, which the next round will detect.
            Err(error) if !has_status(&error, NOT_FOUND) && !has_status(&error, CONFLICT) => {
                Err(to_step_error::<K>("delete", &object.name_any(), error))
            }
            _ => Ok(()),
        }
    }

    pub(crate) async fn patch_status<K: Object>(
        &self,
        name: &str,
        status: &impl Serialize,
    ) -> Result<(), StepError> {
        let patch = Patch::Merge(serde_json::json!({ "status": status }));
        self.call::<K, _>(async |api| {
            api.patch_status(name, &PatchParams::default(), &patch).await
        })
        .await?;
        Ok(())
    }
}
