//! The pods of a cluster: its servers, and tasks that run to completion.

use super::{
    CERTIFICATES_DIR, ETCD_PORT, HEALTH_PORT, HTTP_PORT, JOIN_VARIABLE, Objects, PORT, ROLE_KEY,
    TEMPLATE_KEY, TemplateSettings, USER_ID, from_json, join_template, program, token_key,
    uses_tokens,
};
use crate::plan::{StartMode, Template};
use k8s_openapi::api::core::v1::Pod;
use raftlab_types::Server;
use serde_json::{Value, json};

/// The directory where a server that creates join tokens finds the key of the certificate
/// authority.
const AUTHORITY_DIR: &str = "/authority";

/// An environment variable and its value.
type Setting = (&'static str, String);

fn push(list: &mut Value, item: Value) {
    list.as_array_mut().expect("every pod has this list").push(item);
}

/// Declares the ports of a server's container, and its health checks.
fn add_ports_and_probes(container: &mut Value) {
    container["ports"] = json!([
        { "name": "cluster", "containerPort": PORT },
        { "name": "http", "containerPort": HTTP_PORT },
        { "name": "health", "containerPort": HEALTH_PORT },
    ]);
    container["livenessProbe"] =
        json!({ "httpGet": { "path": "/livez", "port": "health" }, "timeoutSeconds": 5 });
    container["readinessProbe"] =
        json!({ "httpGet": { "path": "/readyz", "port": "health" }, "periodSeconds": 2 });
}

impl Objects<'_> {
    /// Returns a server's pod. The server contacts the others through `members`.
    pub(crate) fn server_pod(
        &self,
        server: Server,
        start: StartMode,
        members: &[Server],
        template: &Template,
    ) -> Pod {
        let is_enrolled = self.enrolled_servers.contains(&server);
        let mounts_authority = uses_tokens(template) && !is_enrolled;

        // `[::]` covers both families, but versions before 0.7.0 fail with it on a node without IPv6.
        let any_address = if self.is_ipv4_only { "0.0.0.0" } else { "[::]" };
        let mut settings = vec![
            ("KVSERVER_ID", server.to_string()),
            ("KVSERVER_CLUSTER_NAME", self.cluster_name()),
            ("KVSERVER_CLUSTER_LISTEN", format!("{any_address}:{PORT}")),
            ("KVSERVER_API_LISTEN", format!("{any_address}:{HTTP_PORT}")),
            ("KVSERVER_HEALTH_LISTEN", format!("{any_address}:{HEALTH_PORT}")),
            // For running `kv` in the pod.
            ("KV_SERVERS", self.address(server)),
        ];
        settings.extend(self.security_settings(server, mounts_authority));
        if TemplateSettings::of(template).etcd {
            settings.push(("KVSERVER_ETCD_LISTEN", format!("{any_address}:{ETCD_PORT}")));
        }
        settings.extend(self.membership_settings(server, start, members));

        let mut pod = self.pod(
            self.server_name(server),
            Some(server),
            template,
            program(),
            json!(["run"]),
            settings,
        );
        pod["metadata"]["labels"][ROLE_KEY] = "server".into();

        let spec = &mut pod["spec"];
        spec["restartPolicy"] = "Always".into();
        spec["hostname"] = server.to_string().into();
        spec["subdomain"] = self.subdomain.clone().into();
        spec["topologySpreadConstraints"] = self.spread_constraints();
        if mounts_authority {
            self.mount_authority(spec);
        }

        let container = &mut spec["containers"][0];
        if is_enrolled {
            push(&mut container["env"], self.token_variable(server));
        }
        // A pod cannot be changed, but Kubernetes reads this whenever the container starts.
        if start == StartMode::Bootstrap(Server(1)) {
            container["envFrom"] =
                json!([{ "configMapRef": { "name": self.record_name(), "optional": true } }]);
        }
        add_ports_and_probes(container);
        from_json(pod)
    }

    /// Returns the settings that tell a server how to create or join its cluster.
    fn membership_settings(
        &self,
        server: Server,
        start: StartMode,
        members: &[Server],
    ) -> Vec<Setting> {
        let others = members.iter().filter(|member| **member != server);
        let others: Vec<_> = others.map(|member| self.address(*member)).collect();
        let mut settings = Vec::new();
        match start {
            StartMode::Bootstrap(Server(last_founder)) => {
                let founders: Vec<_> =
                    (1..=last_founder).map(|id| self.node_entry(Server(id))).collect();
                settings.push(("KVSERVER_CLUSTER_NODES", founders.join(",")));
                // With an emptied volume and nobody to ask, it would create a second cluster.
                if last_founder == 1 && !others.is_empty() {
                    settings.push((JOIN_VARIABLE, others.join(",")));
                }
            }
            StartMode::Join(replaces) => {
                if !self.enrolled_servers.contains(&server) {
                    settings.push(("KVSERVER_CLUSTER_NODES", self.node_entry(server)));
                }
                settings.push((JOIN_VARIABLE, others.join(",")));
                if let Some(replaced) = replaces {
                    settings.push(("KVSERVER_CLUSTER_REPLACE", replaced.to_string()));
                }
            }
        }
        settings
    }

    /// Returns a server's entry in `KVSERVER_CLUSTER_NODES`.
    fn node_entry(&self, server: Server) -> String {
        format!("{server}={}", self.address(server))
    }

    /// Returns the constraints that avoid placing two servers on the same node or in the same zone.
    fn spread_constraints(&self) -> Value {
        let constraints = ["kubernetes.io/hostname", "topology.kubernetes.io/zone"].map(|key| {
            json!({
                "maxSkew": 1,
                "topologyKey": key,
                "whenUnsatisfiable": "ScheduleAnyway",
                "labelSelector": { "matchLabels": self.labels(None) },
            })
        });
        json!(constraints)
    }

    /// Mounts the secret with the certificate authority's key in a pod.
    fn mount_authority(&self, spec: &mut Value) {
        let secret =
            json!({ "secretName": format!("{}-authority", self.name()), "defaultMode": 0o440 });
        push(&mut spec["volumes"], json!({ "name": "authority", "secret": secret }));
        let mount = json!({ "name": "authority", "mountPath": AUTHORITY_DIR });
        push(&mut spec["containers"][0]["volumeMounts"], mount);
    }

    /// Returns the environment variable with a server's join token. It is optional: Kubernetes
    /// reads the secret whenever the container starts, but a server that has joined needs no token.
    fn token_variable(&self, server: Server) -> Value {
        let secret_name = format!("{}-certificates", self.name());
        let source = json!({ "name": secret_name, "key": token_key(server), "optional": true });
        json!({ "name": "KVSERVER_CLUSTER_TOKEN", "valueFrom": { "secretKeyRef": source } })
    }

    /// Returns the settings that tell a server where its certificates come from.
    fn security_settings(&self, server: Server, mounts_authority: bool) -> Vec<Setting> {
        let mut settings = Vec::new();
        if self.enrolled_servers.contains(&server) {
            settings.extend([
                ("KVSERVER_SECURITY_AUTO", "true".to_owned()),
                ("KVSERVER_CLUSTER_ADDRESS", self.address(server)),
                ("KVSERVER_API_HOSTS", self.hosts(server).join(",")),
            ]);
        } else {
            settings.extend([
                ("KVSERVER_SECURITY_AUTHORITY", format!("{CERTIFICATES_DIR}/ca.pem")),
                ("KVSERVER_SECURITY_CERTIFICATE", format!("{CERTIFICATES_DIR}/server.pem")),
                ("KVSERVER_SECURITY_KEY", format!("{CERTIFICATES_DIR}/server-key.pem")),
            ]);
        }
        if mounts_authority {
            settings
                .push(("KVSERVER_SECURITY_AUTHORITY_KEY", format!("{AUTHORITY_DIR}/ca-key.pem")));
        }
        settings
    }

    /// Returns the pod that takes a backup. Clusters that run the first release do not support
    /// backups, so their keys are exported instead.
    pub(crate) fn backup_pod(&self, task: &str, servers: &[Server]) -> Pod {
        let name = self.task_name(task);
        let file = format!("/data/{name}");
        let servers: Vec<_> = servers.iter().map(|server| self.address(*server)).collect();
        let settings = vec![("KV_SERVERS", servers.join(","))];
        let mut pod = self.pod(name, None, &self.template(), "kv", json!([task, file]), settings);
        pod["spec"]["volumes"][0]["persistentVolumeClaim"]["claimName"] =
            self.backup_volume_name().into();
        pod["metadata"]["labels"][ROLE_KEY] = "task".into();
        from_json(pod)
    }

    /// Returns the name of the pod that checks the desired image.
    pub(crate) fn image_check_name(&self) -> String {
        let policy = self.resource.spec.image_pull_policy.as_deref().unwrap_or_default();
        self.task_name(format!("check-{}", policy.to_lowercase()).trim_end_matches('-'))
    }

    /// Returns the pod that checks the desired image by starting both programs.
    pub(crate) fn image_check_pod(&self) -> Pod {
        let pod_for = |program| {
            let mut pod = self.pod(
                self.image_check_name(),
                None,
                &self.template(),
                program,
                json!(["--help"]),
                Vec::new(),
            );
            pod["spec"]["containers"][0]["volumeMounts"] = json!([]);
            pod
        };
        let mut pod = pod_for("kv");
        // The resources of an init container do not add to the pod's.
        pod["spec"]["initContainers"] = pod_for(program())["spec"]["containers"].take();
        pod["spec"]["volumes"] = json!([]);
        pod["metadata"]["labels"][ROLE_KEY] = "task".into();
        from_json(pod)
    }

    /// Returns the name of the recovery pod for a server's volume. The name includes the last
    /// assigned ID, so it is unique to each recovery.
    pub(crate) fn recovery_name(&self, server: Server, last_id: Server) -> String {
        format!("{}-recover-{server}-{last_id}", self.name())
    }

    /// Returns the pod that creates a new cluster from a server's volume.
    pub(crate) fn recovery_pod(&self, server: Server, last_id: Server, template: &Template) -> Pod {
        let settings = vec![
            ("KVSERVER_ID", server.to_string()),
            ("KVSERVER_CLUSTER_NAME", self.cluster_name()),
            ("KVSERVER_CLUSTER_NODES", self.node_entry(server)),
        ];
        let mut pod = self.pod(
            self.recovery_name(server, last_id),
            Some(server),
            template,
            program(),
            json!(["recover", "--yes"]),
            settings,
        );
        pod["metadata"]["labels"] = self.labels(None);
        pod["metadata"]["labels"][ROLE_KEY] = "task".into();
        from_json(pod)
    }

    /// Returns the certificate files that a pod mounts: the CA, the certificate with which `kv`
    /// acts as the user `root`, and the server's own unless it joins with a token.
    fn certificate_files(&self, server: Option<Server>) -> Vec<Value> {
        let mut files = vec![
            json!({ "key": "ca.pem", "path": "ca.pem" }),
            json!({ "key": "root.pem", "path": "kv.pem" }),
            json!({ "key": "root-key.pem", "path": "kv-key.pem" }),
        ];
        if let Some(server) = server
            && !self.enrolled_servers.contains(&server)
        {
            files.push(json!({ "key": format!("{server}.pem"), "path": "server.pem" }));
            files.push(json!({ "key": format!("{server}-key.pem"), "path": "server-key.pem" }));
        }
        files
    }

    /// Returns a pod with the properties common to all pods.
    fn pod(
        &self,
        name: String,
        server: Option<Server>,
        template: &Template,
        program: &str,
        arguments: Value,
        settings: Vec<Setting>,
    ) -> Value {
        let claim = server.map(|server| self.server_name(server));
        let env = settings.into_iter().map(|(name, value)| json!({ "name": name, "value": value }));
        let env = env.chain([json!({ "name": "KV_TLS", "value": CERTIFICATES_DIR })]);
        let files = self.certificate_files(server);

        json!({
            "metadata": {
                "name": name,
                "labels": self.labels(server),
                "annotations": { TEMPLATE_KEY: join_template(template).to_string() },
                "ownerReferences": self.owner(),
            },
            "spec": {
                "restartPolicy": "Never",
                "automountServiceAccountToken": false,
                "enableServiceLinks": false,
                "terminationGracePeriodSeconds": 20,
                "securityContext": {
                    "runAsUser": USER_ID,
                    "runAsGroup": USER_ID,
                    "runAsNonRoot": true,
                    "fsGroup": USER_ID,
                    "seccompProfile": { "type": "RuntimeDefault" },
                },
                "containers": [{
                    "name": program,
                    "image": template.image,
                    "imagePullPolicy": self.pull_policy(),
                    "command": [program],
                    "args": arguments,
                    "env": env.collect::<Vec<_>>(),
                    "resources": TemplateSettings::of(template).resources,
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
