//! A cluster's Kubernetes objects, with their names and labels.
//!
//! Pods, services and the disruption budget are deleted with the resource. Volumes, the record and
//! the certificates are kept, so recreating the resource restores the same cluster.

mod pods;

use crate::api::CLUSTER_KEY;
use crate::plan::Template;
use crate::resource::{GROUP, RaftCluster, is_lesson_mode};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{Resource, ResourceExt};
use raftlab_types::Server;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The port for servers and clients.
pub(crate) const PORT: u16 = 7001;
/// The port of the HTTP API.
const HTTP_PORT: u16 = 8080;
/// The port for health checks, which needs no certificate.
const HEALTH_PORT: u16 = 8090;
/// The port for etcd clients, if enabled.
const ETCD_PORT: u16 = 2379;
/// The user ID that the image runs as, which owns the volumes.
const USER_ID: i64 = 65_532;
/// The directory where a pod's certificates are mounted.
const CERTIFICATES_DIR: &str = "/certificates";

/// The variable with the addresses that a server without data asks for its cluster.
pub(crate) const JOIN_VARIABLE: &str = "KVSERVER_CLUSTER_JOIN";

/// The annotation that holds a pod's template.
const TEMPLATE_KEY: &str = "raftlab.io/template";

/// The annotation that holds the storage that a volume was created for.
const STORAGE_KEY: &str = "raftlab.io/storage";

/// The label that holds a pod's role: `server`, or `task` if it runs to completion.
pub(crate) const ROLE_KEY: &str = "raftlab.io/role";

/// The label that says which server a pod or volume belongs to.
pub(crate) const SERVER_KEY: &str = "raftlab.io/server";

/// Returns the name of the server binary.
fn program() -> &'static str {
    if is_lesson_mode() { "kvserver-lesson" } else { "kvserver" }
}

/// The objects of one cluster.
pub(crate) struct Objects<'a> {
    resource: &'a RaftCluster,
    /// The name of the service that gives each server a host name.
    pub(crate) subdomain: String,
    /// The servers that join with a token, and keep their certificates on their volumes.
    pub(crate) enrolled_servers: BTreeSet<Server>,
    /// Whether Kubernetes is known to give the servers no IPv6 addresses.
    pub(crate) is_ipv4_only: bool,
}

/// The contents of [`Template::settings`], which holds them as JSON text.
///
/// Pods restart when that text changes, so it must match that of earlier operator versions: the
/// fields are in alphabetical order, and flags are omitted when false.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct TemplateSettings {
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    etcd: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    join_tokens: bool,
    resources: Value,
}

impl TemplateSettings {
    fn of(template: &Template) -> Self {
        serde_json::from_str(&template.settings).unwrap_or_default()
    }
}

/// Returns the template from which a server's pod was created. It reverses [`join_template`].
pub(crate) fn template_of(pod: &Pod) -> Template {
    let text = pod.annotations().get(TEMPLATE_KEY);
    let mut fields: BTreeMap<String, Value> =
        text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
    let image =
        fields.remove("image").as_ref().and_then(Value::as_str).unwrap_or_default().to_owned();
    Template { image, settings: json!(fields).to_string() }
}

/// Returns a template as one JSON object, the form in which pods store it.
fn join_template(template: &Template) -> Value {
    let mut fields: BTreeMap<String, Value> =
        serde_json::from_str(&template.settings).unwrap_or_default();
    fields.insert("image".to_owned(), template.image.clone().into());
    json!(fields)
}

/// Returns whether servers with this template create and redeem join tokens.
pub(crate) fn uses_tokens(template: &Template) -> bool {
    TemplateSettings::of(template).join_tokens
}

/// Returns the key under which the secret with the certificates holds a server's join token.
pub(crate) fn token_key(server: Server) -> String {
    format!("{server}.token")
}

/// Returns whether no pod has used a volume yet. Until then it belongs to the resource, and is
/// deleted with it.
pub(crate) fn is_unused(claim: &PersistentVolumeClaim) -> bool {
    claim.owner_references().iter().any(|owner| owner.api_version.starts_with(GROUP))
}

pub(crate) fn is_ipv4_only(service: &Service) -> bool {
    let families = service.spec.as_ref().and_then(|spec| spec.ip_families.as_ref());
    families.is_some_and(|families| *families == ["IPv4"])
}

pub(crate) fn claim_phase(claim: &PersistentVolumeClaim) -> Option<&str> {
    claim.status.as_ref()?.phase.as_deref()
}

/// Converts JSON to a Kubernetes object.
pub(crate) fn from_json<T: DeserializeOwned>(json: Value) -> T {
    serde_json::from_value(json).expect("the JSON matches the Kubernetes schema")
}

impl<'a> Objects<'a> {
    /// Returns the objects of a new cluster. An existing one keeps the subdomain that is stored
    /// with its record.
    pub(crate) fn new(resource: &'a RaftCluster) -> Self {
        // With this rule, no two clusters need the same service: `kv-http` belongs to `kv`, so the
        // servers of a cluster named `kv-http` use `kv-http-peers`.
        let name = resource.name_any();
        let is_reserved = ["-http", "-etcd", "-peers"].iter().any(|suffix| name.ends_with(suffix));
        let subdomain = if is_reserved { format!("{name}-peers") } else { name };
        Objects { resource, subdomain, enrolled_servers: BTreeSet::new(), is_ipv4_only: false }
    }

    pub(crate) fn name(&self) -> String {
        self.resource.name_any()
    }

    /// Returns the cluster name that the servers use. For a lesson, the name includes the mode.
    pub(crate) fn cluster_name(&self) -> String {
        if is_lesson_mode() {
            format!("{}-{}", self.resource.spec.mode, self.name())
        } else {
            self.name()
        }
    }

    /// Returns the name of a server's pod and volume.
    pub(crate) fn server_name(&self, server: Server) -> String {
        format!("{}-{server}", self.name())
    }

    /// Returns the name of the config map that holds the record.
    pub(crate) fn record_name(&self) -> String {
        format!("{}-record", self.name())
    }

    /// Returns the selector for all objects of the cluster.
    pub(crate) fn selector(&self) -> String {
        format!("{CLUSTER_KEY}={}", self.name())
    }

    /// Returns the desired template.
    pub(crate) fn template(&self) -> Template {
        let spec = &self.resource.spec;
        let settings = TemplateSettings {
            etcd: spec.etcd,
            join_tokens: spec.join_tokens,
            resources: json!(spec.resources),
        };
        Template { image: spec.image.clone(), settings: json!(settings).to_string() }
    }

    pub(crate) fn pull_policy(&self) -> &str {
        self.resource.spec.image_pull_policy.as_deref().unwrap_or("IfNotPresent")
    }

    /// Returns the name of the pod for a task that runs before an image change.
    pub(crate) fn task_name(&self, task: &str) -> String {
        let template_text = join_template(&self.template()).to_string();
        format!("{}-{task}-{:08x}", self.name(), crc32fast::hash(template_text.as_bytes()))
    }

    fn labels(&self, server: Option<Server>) -> Value {
        let mut labels = json!({ CLUSTER_KEY: self.name() });
        if let Some(server) = server {
            labels[SERVER_KEY] = server.to_string().into();
        }
        labels
    }

    /// Returns the metadata of an object that outlives the resource.
    pub(crate) fn retained_metadata(&self, name: &str) -> ObjectMeta {
        from_json(json!({ "name": name, "labels": self.labels(None) }))
    }

    fn owner(&self) -> Value {
        json!([self.resource.controller_owner_ref(&())])
    }

    /// Returns a new volume, which is [unused](is_unused).
    pub(crate) fn volume(&self, server: Server) -> PersistentVolumeClaim {
        let mut claim = self.claim(self.server_name(server), Some(server));
        claim.metadata.owner_references = from_json(self.owner());
        claim
    }

    pub(crate) fn backup_volume(&self) -> PersistentVolumeClaim {
        self.claim(self.backup_volume_name(), None)
    }

    pub(crate) fn backup_volume_name(&self) -> String {
        format!("{}-backups", self.name())
    }

    /// Returns whether a volume is still waiting for storage that the spec no longer asks for.
    pub(crate) fn is_outdated(&self, claim: &PersistentVolumeClaim) -> bool {
        let storage = &self.resource.spec.storage;
        // The claim's own fields do not show this, because Kubernetes fills in the default class.
        let storage_changed = match claim.annotations().get(STORAGE_KEY) {
            Some(requested) => serde_json::from_str(requested).ok().as_ref() != Some(storage),
            // Without the annotation, only a class that the spec names can be compared.
            None => {
                let has_other_class = claim
                    .spec
                    .as_ref()
                    .is_some_and(|spec| spec.storage_class_name != storage.class);
                storage.class.is_some() && has_other_class
            }
        };
        // A claim that was restored from a backup names its data before it is bound.
        let names_data = claim
            .spec
            .as_ref()
            .is_some_and(|spec| spec.volume_name.is_some() || spec.data_source.is_some());
        storage_changed && !names_data && claim_phase(claim) == Some("Pending")
    }

    fn claim(&self, name: String, server: Option<Server>) -> PersistentVolumeClaim {
        let storage = &self.resource.spec.storage;
        from_json(json!({
            "metadata": {
                "name": name,
                "labels": self.labels(server),
                "annotations": { STORAGE_KEY: json!(storage).to_string() },
            },
            "spec": {
                "accessModes": ["ReadWriteOnce"],
                "storageClassName": storage.class,
                "resources": { "requests": { "storage": storage.size } },
            },
        }))
    }

    /// Returns the services: one that gives each server a host name, one that routes HTTP requests
    /// to the servers that are ready, and one for etcd clients if enabled.
    pub(crate) fn services(&self) -> Vec<Service> {
        // The servers contact each other before they are ready.
        let mut peers = self.service(&self.subdomain);
        peers["spec"]["clusterIP"] = "None".into();
        peers["spec"]["publishNotReadyAddresses"] = true.into();
        // Kubernetes then lists all IP families that it has in this service.
        peers["spec"]["ipFamilyPolicy"] = "PreferDualStack".into();

        let http = self.service(&format!("{}-http", self.name()));
        let mut services = vec![from_json(peers), from_json(http)];

        if self.resource.spec.etcd {
            let mut etcd = self.service(&format!("{}-etcd", self.name()));
            etcd["spec"]["ports"] = json!([{ "name": "etcd", "port": ETCD_PORT }]);
            services.push(from_json(etcd));
        }
        services
    }

    /// Returns a service for the cluster and HTTP ports of all servers.
    fn service(&self, name: &str) -> Value {
        json!({
            "metadata": { "name": name, "labels": self.labels(None), "ownerReferences": self.owner() },
            "spec": {
                "selector": { CLUSTER_KEY: self.name(), ROLE_KEY: "server" },
                "ports": [{ "name": "cluster", "port": PORT }, { "name": "http", "port": HTTP_PORT }],
            },
        })
    }

    /// Returns the disruption budget, which allows only one server at a time to be evicted.
    pub(crate) fn disruption_budget(&self) -> PodDisruptionBudget {
        from_json(json!({
            "metadata": { "name": self.name(), "labels": self.labels(None), "ownerReferences": self.owner() },
            "spec": {
                "maxUnavailable": 1,
                "selector": { "matchLabels": { CLUSTER_KEY: self.name(), ROLE_KEY: "server" } },
            },
        }))
    }

    /// Returns the names by which clients reach a server, for its certificate.
    pub(crate) fn hosts(&self, server: Server) -> Vec<String> {
        let name = self.name();
        let namespace = self.resource.namespace().unwrap_or_default();
        let mut hosts = vec!["localhost".to_owned(), "127.0.0.1".to_owned()];
        for host in
            [format!("{name}-http"), format!("{name}-etcd"), format!("{server}.{}", self.subdomain)]
        {
            hosts.push(format!("{host}.{namespace}.svc.cluster.local"));
            hosts.push(format!("{host}.{namespace}.svc"));
            hosts.push(format!("{host}.{namespace}"));
            hosts.push(host);
        }
        hosts
    }

    /// Returns a server's address, which is independent of its pod's IP address.
    pub(crate) fn address(&self, server: Server) -> String {
        format!("{server}.{}:{PORT}", self.subdomain)
    }
}
