//! Access to the Kubernetes API, limited to the operator's namespace.

use crate::servers::ServerRequestError;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, PostParams, Preconditions};
use kube::core::NamespaceResourceScope;
use kube::{Client, Resource, ResourceExt};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Debug;
use std::io;

/// Why a step failed.
#[derive(Debug, thiserror::Error)]
pub enum StepError {
    /// A temporary error. The step is retried.
    #[error("{0}")]
    Transient(String),
    /// The step cannot run right now. It is retried, and the reason is reported.
    #[error("{0}")]
    Refused(String),
    /// Kubernetes rejected the request or did not respond.
    #[error("Kubernetes: {0}")]
    Kubernetes(#[from] kube::Error),
}

impl StepError {
    pub(crate) fn from_certificate_io(why: io::Error) -> StepError {
        StepError::Transient(format!("cannot read or write certificates: {why}"))
    }
}

impl From<ServerRequestError> for StepError {
    fn from(why: ServerRequestError) -> StepError {
        match why {
            ServerRequestError::Transient(why) => StepError::Transient(why),
            ServerRequestError::Rejected(why) => StepError::Refused(why),
        }
    }
}

/// The Kubernetes objects in a namespace.
#[derive(Clone)]
pub struct Api {
    client: Client,
    /// The namespace that the operator manages.
    pub namespace: String,
}

/// An object that the operator reads or writes.
pub(crate) trait Object:
    Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + Serialize + DeserializeOwned
{
}

impl<K> Object for K where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + Debug
        + Serialize
        + DeserializeOwned
{
}

/// Returns whether Kubernetes responded with this status code.
pub(crate) fn has_status(why: &kube::Error, code: u16) -> bool {
    matches!(why, kube::Error::Api(status) if status.code == code)
}

impl Api {
    /// Creates a client for `namespace`.
    pub fn new(client: Client, namespace: String) -> Api {
        Api { client, namespace }
    }

    fn typed_api<K: Object>(&self) -> kube::Api<K> {
        kube::Api::namespaced(self.client.clone(), &self.namespace)
    }

    pub(crate) async fn get<K: Object>(&self, name: &str) -> Result<Option<K>, StepError> {
        Ok(self.typed_api().get_opt(name).await?)
    }

    pub(crate) async fn list<K: Object>(&self, selector: &str) -> Result<Vec<K>, StepError> {
        Ok(self.typed_api().list(&ListParams::default().labels(selector)).await?.items)
    }

    /// Creates an object, unless one with that name exists.
    pub(crate) async fn create<K: Object>(&self, object: &K) -> Result<(), StepError> {
        match self.typed_api().create(&PostParams::default(), object).await {
            Err(why) if !has_status(&why, 409) => Err(why.into()),
            _ => Ok(()),
        }
    }

    /// Replaces an object, unless it has been changed since it was read.
    pub(crate) async fn replace<K: Object>(&self, object: &K) -> Result<K, StepError> {
        match self.typed_api().replace(&object.name_any(), &PostParams::default(), object).await {
            Err(why) if has_status(&why, 409) => {
                Err(StepError::Transient("the object was modified concurrently".to_owned()))
            }
            written => Ok(written?),
        }
    }

    /// Deletes exactly this object. If `as_seen` is set, the object is deleted only if it is unchanged.
    pub(crate) async fn delete<K: Object>(&self, object: &K, as_seen: bool) -> Result<(), StepError> {
        let preconditions = Preconditions {
            uid: object.uid(),
            resource_version: object.resource_version().filter(|_| as_seen),
        };
        let params = DeleteParams { preconditions: Some(preconditions), ..DeleteParams::background() };
        match self.typed_api::<K>().delete(&object.name_any(), &params).await {
            // The object is gone or has changed, which the next round will detect.
            Err(why) if !has_status(&why, 404) && !has_status(&why, 409) => Err(why.into()),
            _ => Ok(()),
        }
    }

    pub(crate) async fn patch_status<K: Object>(
        &self,
        name: &str,
        status: &impl Serialize,
    ) -> Result<(), StepError> {
        let patch = Patch::Merge(serde_json::json!({ "status": status }));
        self.typed_api::<K>().patch_status(name, &PatchParams::default(), &patch).await?;
        Ok(())
    }
}
