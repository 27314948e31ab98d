//! A cluster's Kubernetes objects, with their names and labels.
//!
//! Pods, services and the disruption budget are deleted with the resource. Volumes, the record and the certificates are
//! kept, so recreating the resource restores the same cluster.

use crate::plan::StartMode;
use crate::resource::{GROUP, RaftCluster, is_for_lessons};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::{Resource, ResourceExt};
use raftlab_types::Server;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// The port for servers and clients.
pub(crate) const PORT: u16 = 7001;
/// The port for etcd clients, if enabled.
const ETCD_PORT: u16 = 2379;
/// The user ID that the image runs as, which owns the volumes.
const USER_ID: i64 = 65_532;
/// The directory where a pod's certificates are mounted.
const CERTIFICATES_DIR: &str = "/certificates";

/// Returns the key of the annotation that holds a pod's template.
pub(crate) fn template_key() -> String {
    format!("{GROUP}/template")
}

/// Returns the key of the label that holds a pod's role: `server`, or `task` if it runs to completion.
pub(crate) fn role_key() -> String {
    format!("{GROUP}/role")
}

/// Returns the key of the label that says which server a pod or volume belongs to.
pub(crate) fn server_key() -> String {
    format!("{GROUP}/server")
}

/// Returns the name of the server binary.
fn program() -> &'static str {
    if is_for_lessons() { "kvserver-lesson" } else { "kvserver" }
}

/// The objects of one cluster.
pub(crate) struct Objects<'a>(pub(crate) &'a RaftCluster);

/// Converts JSON to a Kubernetes object.
fn from_json<T: DeserializeOwned>(json: Value) -> T {
    serde_json::from_value(json).expect("the JSON matches the Kubernetes schema")
}

impl Objects<'_> {
    pub(crate) fn name(&self) -> String {
        self.0.name_any()
    }

    /// Returns the cluster name that the servers use. For a lesson, the name includes the mode.
    pub(crate) fn cluster_name(&self) -> String {
        if is_for_lessons() { format!("{}-{}", self.0.spec.mode, self.name()) } else { self.name() }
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
        format!("{GROUP}/cluster={}", self.name())
    }

    /// Returns the user-defined part of a pod's specification as text. If it changes, the servers are restarted.
    pub(crate) fn template(&self) -> String {
        let spec = &self.0.spec;
        let mut template = json!({ "image": spec.image, "resources": spec.resources });
        // Omitted by default, so the text matches what earlier operator versions produced.
        if spec.etcd {
            template["etcd"] = true.into();
        }
        template.to_string()
    }

    /// Returns the name of the pod for a task that runs before an image change.
    pub(crate) fn task_name(&self, what: &str) -> String {
        format!("{}-{what}-{:08x}", self.name(), crc32fast::hash(self.template().as_bytes()))
    }

    fn labels(&self, server: Option<Server>) -> Value {
        let mut labels = json!({ format!("{GROUP}/cluster"): self.name() });
        if let Some(server) = server {
            labels[server_key()] = server.to_string().into();
        }
        labels
    }

    fn owner(&self) -> Value {
        json!([self.0.controller_owner_ref(&())])
    }

    pub(crate) fn volume(&self, server: Server) -> PersistentVolumeClaim {
        self.claim(self.server_name(server), Some(server))
    }

    pub(crate) fn backup_volume(&self) -> PersistentVolumeClaim {
        self.claim(format!("{}-backups", self.name()), None)
    }

    fn claim(&self, name: String, server: Option<Server>) -> PersistentVolumeClaim {
        let storage = &self.0.spec.storage;
        from_json(json!({
            "metadata": { "name": name, "labels": self.labels(server) },
            "spec": {
                "accessModes": ["ReadWriteOnce"],
                "storageClassName": storage.class,
                "resources": { "requests": { "storage": storage.size } },
            },
        }))
    }

    /// Returns the services: one that gives each server a host name, one that routes HTTP requests to the servers that
    /// are ready, and one for etcd clients if enabled.
    pub(crate) fn services(&self) -> Vec<Service> {
        let service = |name: String, more: Value| {
            let mut service = json!({
                "metadata": { "name": name, "labels": self.labels(None), "ownerReferences": self.owner() },
                "spec": {
                    "selector": { format!("{GROUP}/cluster"): self.name(), role_key(): "server" },
                    "ports": [{ "name": "cluster", "port": PORT }, { "name": "http", "port": 8080 }],
                },
            });
            let Value::Object(more) = more else { return from_json(service) };
            more.into_iter().for_each(|(key, value)| service["spec"][key] = value);
            from_json(service)
        };
        let mut services = vec![
            // The servers contact each other before they are ready.
            service(self.name(), json!({ "clusterIP": "None", "publishNotReadyAddresses": true })),
            service(format!("{}-http", self.name()), json!({})),
        ];
        if self.0.spec.etcd {
            let ports = json!([{ "name": "etcd", "port": ETCD_PORT }]);
            services.push(service(format!("{}-etcd", self.name()), json!({ "ports": ports })));
        }
        services
    }

    /// Returns the disruption budget, which allows only one server at a time to be evicted.
    pub(crate) fn disruption_budget(&self) -> PodDisruptionBudget {
        from_json(json!({
            "metadata": { "name": self.name(), "labels": self.labels(None), "ownerReferences": self.owner() },
            "spec": {
                "maxUnavailable": 1,
                "selector": { "matchLabels": { format!("{GROUP}/cluster"): self.name(), role_key(): "server" } },
            },
        }))
    }

    /// Returns a server's address, which is independent of its pod's IP address.
    pub(crate) fn address(&self, server: Server) -> String {
        format!("{server}.{}:{PORT}", self.name())
    }

    /// Returns a server's pod. The server contacts the others through `members`.
    pub(crate) fn server_pod(&self, server: Server, start: StartMode, members: &[Server]) -> Pod {
        let list = |servers: &mut dyn Iterator<Item = Server>| {
            servers.map(|server| format!("{server}={}", self.address(server))).collect::<Vec<_>>().join(",")
        };
        let mut settings = vec![
            ("KVSERVER_ID", server.to_string()),
            ("KVSERVER_CLUSTER_NAME", self.cluster_name()),
            ("KVSERVER_CLUSTER_LISTEN", format!("0.0.0.0:{PORT}")),
            ("KVSERVER_API_LISTEN", "0.0.0.0:8080".to_owned()),
            ("KVSERVER_HEALTH_LISTEN", "0.0.0.0:8090".to_owned()),
            ("KVSERVER_SECURITY_AUTHORITY", format!("{CERTIFICATES_DIR}/ca.pem")),
            ("KVSERVER_SECURITY_CERTIFICATE", format!("{CERTIFICATES_DIR}/server.pem")),
            ("KVSERVER_SECURITY_KEY", format!("{CERTIFICATES_DIR}/server-key.pem")),
            // For running `kv` in the pod.
            ("KV_SERVERS", self.address(server)),
        ];
        if self.0.spec.etcd {
            settings.push(("KVSERVER_ETCD_LISTEN", format!("0.0.0.0:{ETCD_PORT}")));
        }
        match start {
            StartMode::Bootstrap(last) => {
                settings.push(("KVSERVER_CLUSTER_NODES", list(&mut (1..=last.0).map(Server))))
            }
            StartMode::Join(replaces) => {
                settings.push(("KVSERVER_CLUSTER_NODES", list(&mut [server].into_iter())));
                let others = members.iter().filter(|member| **member != server);
                let others: Vec<_> = others.map(|member| self.address(*member)).collect();
                settings.push(("KVSERVER_CLUSTER_JOIN", others.join(",")));
                settings.extend(replaces.map(|gone| ("KVSERVER_CLUSTER_REPLACE", gone.to_string())));
            }
        }
        let mut pod = self.pod(self.server_name(server), Some(server), program(), json!(["run"]), settings);
        pod["metadata"]["annotations"] = json!({ template_key(): self.template() });
        pod["metadata"]["labels"][role_key()] = "server".into();
        let spec = &mut pod["spec"];
        spec["restartPolicy"] = "Always".into();
        spec["hostname"] = server.to_string().into();
        spec["subdomain"] = self.name().into();
        // Avoid placing two servers on the same node or in the same zone.
        let spread = ["kubernetes.io/hostname", "topology.kubernetes.io/zone"].map(|key| {
            json!({
                "maxSkew": 1,
                "topologyKey": key,
                "whenUnsatisfiable": "ScheduleAnyway",
                "labelSelector": { "matchLabels": self.labels(None) },
            })
        });
        spec["topologySpreadConstraints"] = json!(spread);
        let container = &mut spec["containers"][0];
        container["ports"] = json!([
            { "name": "cluster", "containerPort": PORT },
            { "name": "http", "containerPort": 8080 },
            { "name": "health", "containerPort": 8090 },
        ]);
        container["livenessProbe"] =
            json!({ "httpGet": { "path": "/livez", "port": "health" }, "timeoutSeconds": 5 });
        container["readinessProbe"] =
            json!({ "httpGet": { "path": "/readyz", "port": "health" }, "periodSeconds": 2 });
        from_json(pod)
    }

    /// Returns the pod that takes a backup. Clusters that run the first release do not support backups, so their keys
    /// are exported instead.
    pub(crate) fn backup_pod(&self, what: &str, servers: &[Server]) -> Pod {
        let name = self.task_name(what);
        let file = format!("/data/{name}");
        let servers: Vec<_> = servers.iter().map(|server| self.address(*server)).collect();
        let settings = vec![("KV_SERVERS", servers.join(","))];
        let mut pod = self.pod(name, None, "kv", json!([what, file]), settings);
        pod["spec"]["volumes"][0]["persistentVolumeClaim"]["claimName"] =
            format!("{}-backups", self.name()).into();
        pod["metadata"]["labels"][role_key()] = "task".into();
        from_json(pod)
    }

    /// Returns the name of the recovery pod for a server's volume. The name includes the last assigned ID, so it is
    /// unique to each recovery.
    pub(crate) fn recovery_name(&self, server: Server, given: Server) -> String {
        format!("{}-recover-{server}-{given}", self.name())
    }

    /// Returns the pod that creates a new cluster from a server's volume.
    pub(crate) fn recovery_pod(&self, server: Server, given: Server) -> Pod {
        let settings = vec![
            ("KVSERVER_ID", server.to_string()),
            ("KVSERVER_CLUSTER_NAME", self.cluster_name()),
            ("KVSERVER_CLUSTER_NODES", format!("{server}={}", self.address(server))),
        ];
        let mut pod = self.pod(
            self.recovery_name(server, given),
            Some(server),
            program(),
            json!(["recover", "--yes"]),
            settings,
        );
        pod["metadata"]["labels"] = self.labels(None);
        pod["metadata"]["labels"][role_key()] = "task".into();
        from_json(pod)
    }

    /// Returns a pod with the properties common to all pods.
    fn pod(
        &self,
        name: String,
        server: Option<Server>,
        program: &str,
        arguments: Value,
        settings: Vec<(&str, String)>,
    ) -> Value {
        let spec = &self.0.spec;
        let claim = server.map(|server| self.server_name(server));
        let env = settings.into_iter().map(|(name, value)| json!({ "name": name, "value": value }));
        let env = env.chain([json!({ "name": "KV_TLS", "value": CERTIFICATES_DIR })]);
        // Each server mounts only its own key and the one for `kv`.
        let mut files =
            ["ca.pem", "kv.pem", "kv-key.pem"].map(|file| json!({ "key": file, "path": file })).to_vec();
        files.extend(server.into_iter().flat_map(|server| {
            [".pem", "-key.pem"]
                .map(|end| json!({ "key": format!("{server}{end}"), "path": format!("server{end}") }))
        }));
        json!({
            "metadata": { "name": name, "labels": self.labels(server), "ownerReferences": self.owner() },
            "spec": {
                "restartPolicy": "Never",
                "automountServiceAccountToken": false,
                "enableServiceLinks": false,
                "terminationGracePeriodSeconds": 20,
                "securityContext": { "runAsUser": USER_ID, "runAsGroup": USER_ID, "runAsNonRoot": true, "fsGroup": USER_ID },
                "containers": [{
                    "name": program,
                    "image": spec.image,
                    "imagePullPolicy": spec.image_pull_policy.as_deref().unwrap_or("IfNotPresent"),
                    "command": [program],
                    "args": arguments,
                    "env": env.collect::<Vec<_>>(),
                    "resources": spec.resources.clone().unwrap_or_default(),
                    "terminationMessagePolicy": "FallbackToLogsOnError",
                    "securityContext": {
                        "readOnlyRootFilesystem": true,
                        "allowPrivilegeEscalation": false,
                        "capabilities": { "drop": ["ALL"] },
                    },
                    "volumeMounts": [
                        { "name": "data", "mountPath": "/data" },
                        { "name": "certificates", "mountPath": CERTIFICATES_DIR },
                    ],
                }],
                "volumes": [
                    { "name": "data", "persistentVolumeClaim": { "claimName": claim.unwrap_or_default() } },
                    {
                        "name": "certificates",
                        "secret": { "secretName": format!("{}-certificates", self.name()), "defaultMode": 0o440, "items": files },
                    },
                ],
            },
        })
    }
}
