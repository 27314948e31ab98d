//! The pods of a cluster: its servers, and tasks that run to completion.

use super::{
    CERTIFICATES_DIR, ETCD_PORT, Objects, PORT, USER_ID, from_json, join_template, program,
    role_key, template_key, token_key, uses_tokens,
};
use crate::plan::{StartMode, Template};
use k8s_openapi::api::core::v1::Pod;
use raftlab_types::Server;
use serde_json::{Value, json};

/// The directory where a server that creates join tokens finds the key of the certificate
/// authority.
const AUTHORITY_DIR: &str = "/authority";

fn push(list: &mut Value, item: Value) {
    list.as_array_mut().expect("every pod has this list").push(item);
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
        let template_json = join_template(template);
        let format_members = |servers: &mut dyn Iterator<Item = Server>| {
            servers
                .map(|server| format!("{server}={}", self.address(server)))
                .collect::<Vec<_>>()
                .join(",")
        };
        let mut settings = vec![
            ("KVSERVER_ID", server.to_string()),
            ("KVSERVER_CLUSTER_NAME", self.cluster_name()),
            ("KVSERVER_CLUSTER_LISTEN", format!("0.0.0.0:{PORT}")),
            ("KVSERVER_API_LISTEN", "0.0.0.0:8080".to_owned()),
            ("KVSERVER_HEALTH_LISTEN", "0.0.0.0:8090".to_owned()),
            // For running `kv` in the pod.
            ("KV_SERVERS", self.address(server)),
        ];
        let is_enrolled = self.enrolled_servers.contains(&server);
        let mounts_authority = uses_tokens(template) && !is_enrolled;
        settings.extend(self.security_settings(server, mounts_authority));
        if template_json["etcd"] == true {
            settings.push(("KVSERVER_ETCD_LISTEN", format!("0.0.0.0:{ETCD_PORT}")));
        }
        match start {
            StartMode::Bootstrap(last_founder) => settings.push((
                "KVSERVER_CLUSTER_NODES",
                format_members(&mut (1..=last_founder.0).map(Server)),
            )),
            StartMode::Join(replaces) => {
                if !is_enrolled {
                    settings.push((
                        "KVSERVER_CLUSTER_NODES",
                        format_members(&mut [server].into_iter()),
                    ));
                }
                let others = members.iter().filter(|member| **member != server);
                let others: Vec<_> = others.map(|member| self.address(*member)).collect();
                settings.push(("KVSERVER_CLUSTER_JOIN", others.join(",")));
                settings.extend(
                    replaces.map(|replaced| ("KVSERVER_CLUSTER_REPLACE", replaced.to_string())),
                );
            }
        }
        let mut pod = self.pod(
            self.server_name(server),
            Some(server),
            template,
            program(),
            json!(["run"]),
            settings,
        );
        pod["metadata"]["annotations"] = json!({ template_key(): template_json.to_string() });
        pod["metadata"]["labels"][role_key()] = "server".into();
        let spec = &mut pod["spec"];
        spec["restartPolicy"] = "Always".into();
        spec["hostname"] = server.to_string().into();
        spec["subdomain"] = self.subdomain.clone().into();
        // Avoid placing two servers on the same node or in the same zone.
        let constraints = ["kubernetes.io/hostname", "topology.kubernetes.io/zone"].map(|key| {
            json!({
                "maxSkew": 1,
                "topologyKey": key,
                "whenUnsatisfiable": "ScheduleAnyway",
                "labelSelector": { "matchLabels": self.labels(None) },
            })
        });
        spec["topologySpreadConstraints"] = json!(constraints);
        if mounts_authority {
            let secret_name =
                json!({ "secretName": format!("{}-authority", self.name()), "defaultMode": 0o440 });
            push(&mut spec["volumes"], json!({ "name": "authority", "secret": secret_name }));
            let mount = json!({ "name": "authority", "mountPath": AUTHORITY_DIR });
            push(&mut spec["containers"][0]["volumeMounts"], mount);
        }
        let container = &mut spec["containers"][0];
        if is_enrolled {
            // Kubernetes reads the secret whenever the container starts. Once the server has
            // joined, it needs no token.
            let secret_name = format!("{}-certificates", self.name());
            let source = json!({ "secretKeyRef": { "name": secret_name, "key": token_key(server), "optional": true } });
            push(
                &mut container["env"],
                json!({ "name": "KVSERVER_CLUSTER_TOKEN", "valueFrom": source }),
            );
        }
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

    /// Returns the settings that tell a server where its certificates come from.
    fn security_settings(
        &self,
        server: Server,
        mounts_authority: bool,
    ) -> Vec<(&'static str, String)> {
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
        pod["metadata"]["labels"][role_key()] = "task".into();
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
        pod["metadata"]["labels"][role_key()] = "task".into();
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
            ("KVSERVER_CLUSTER_NODES", format!("{server}={}", self.address(server))),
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
        pod["metadata"]["labels"][role_key()] = "task".into();
        from_json(pod)
    }

    /// Returns a pod with the properties common to all pods.
    fn pod(
        &self,
        name: String,
        server: Option<Server>,
        template: &Template,
        program: &str,
        arguments: Value,
        settings: Vec<(&str, String)>,
    ) -> Value {
        let claim = server.map(|server| self.server_name(server));
        let env = settings.into_iter().map(|(name, value)| json!({ "name": name, "value": value }));
        let env = env.chain([json!({ "name": "KV_TLS", "value": CERTIFICATES_DIR })]);
        // Each server mounts only its own key and the one with which `kv` acts as the user `root`.
        let files = [("ca.pem", "ca.pem"), ("root.pem", "kv.pem"), ("root-key.pem", "kv-key.pem")];
        let mut files = files.map(|(key, path)| json!({ "key": key, "path": path })).to_vec();
        files.extend(server.into_iter().filter(|server| !self.enrolled_servers.contains(server)).flat_map(
            |server| {
                [".pem", "-key.pem"].map(
                    |suffix| json!({ "key": format!("{server}{suffix}"), "path": format!("server{suffix}") }),
                )
            },
        ));
        json!({
            "metadata": { "name": name, "labels": self.labels(server), "ownerReferences": self.owner() },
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
                    "resources": join_template(template)["resources"],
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
