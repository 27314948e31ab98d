//! Erased volumes, pods that neither start nor stop, and responses that never arrive.

use crate::node::{FAILED_NODE, IMAGE};
use crate::{Kubernetes, block_on_local};
use http::Method;
use operator::{Api, run};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::task::spawn_local;
use tokio::time::sleep;

const LONG_AGO: &str = "2026-01-01T00:00:00Z";

impl Kubernetes {
    /// Changes a pod, and takes it from the fake kubelet, which kills its program.
    pub(crate) async fn freeze_pod(&self, name: &str, change: impl Fn(&mut Value)) {
        self.wait_until(name, || self.api.lock().get("pods", name).is_some()).await;
        // The kubelet may be about to write the status once more.
        for _ in 0..2 {
            let mut pod = self.object("pods", name);
            pod["spec"]["nodeName"] = FAILED_NODE.into();
            change(&mut pod);
            self.api.lock().put("pods", pod);
            sleep(Duration::from_millis(200)).await;
        }
    }

    /// Erases the founder's files and restarts its container. The fake kubelet ignores `envFrom`,
    /// so the server creates a second cluster, as it does in a pod of an earlier operator.
    async fn erase_founder(&self) {
        self.freeze_pod("kv-s1", |_| {}).await;
        let address = format!("{}:7001", self.node.address(1));
        self.wait_until("s1 has ended", || std::net::TcpStream::connect(&address).is_err()).await;
        let claim = self.object("persistentvolumeclaims", "kv-s1");
        let volume = self.node.folder.join(claim["metadata"]["uid"].as_str().expect("a UID"));
        std::fs::remove_dir_all(volume).expect("the volume exists");
        let mut pod = self.object("pods", "kv-s1");
        pod["spec"]["nodeName"] = Value::Null;
        self.api.lock().put("pods", pod);
    }
}

#[test]
fn an_erased_founder_costs_no_volume() {
    let cases = [
        (1, Some("s1"), &["s1"][..]),
        (2, Some("s2"), &["s2", "s3"]),
        (3, None, &["s2", "s3", "s4"]),
    ];
    for (size, advised, servers) in cases {
        block_on_local(async {
            let kubernetes =
                Kubernetes::with_ready_cluster(&json!({ "image": IMAGE, "replicas": 1 })).await;
            kubernetes.patch("replicas", size.into());
            kubernetes.wait_until_ready().await;
            let claims = kubernetes.api.lock().list("persistentvolumeclaims");
            kubernetes.erase_founder().await;

            if let Some(server) = advised {
                kubernetes.wait_for_message(&format!("from what {server} has now")).await;
            }
            kubernetes.patch("recoverFrom", advised.into());
            kubernetes.wait_until_ready().await;
            assert_eq!(kubernetes.servers(), servers);
            assert!(kubernetes.api.lock().list("persistentvolumeclaims").starts_with(&claims));
        });
    }
}

#[test]
fn a_corrected_spec_replaces_a_pod_that_never_started() {
    for reason in ["ContainerCreating", "CreateContainerConfigError"] {
        block_on_local(async {
            let kubernetes = Kubernetes::with_cluster(&json!({ "image": "none", "replicas": 1 }));
            kubernetes.start_operator();
            let stall = |pod: &mut Value| {
                pod["metadata"]["creationTimestamp"] = LONG_AGO.into();
                let container = json!({ "state": { "waiting": { "reason": reason } } });
                pod["status"] = json!({ "phase": "Pending", "containerStatuses": [container] });
            };
            kubernetes.freeze_pod("kv-s1", stall).await;
            kubernetes.patch("resources", json!({ "limits": { "memory": "512Mi" } }));
            let is_deleted = || kubernetes.pod_field("/metadata/deletionTimestamp")[0].is_string();
            kubernetes.wait_until("the pod is deleted", is_deleted).await;

            kubernetes.api.lock().remove("pods", "kv-s1");
            let limit = || kubernetes.pod_field("/spec/containers/0/resources/limits/memory");
            kubernetes.wait_until("the limit is corrected", || limit() == ["512Mi"]).await;
        });
    }
}

#[test]
fn a_pod_that_does_not_stop_is_no_reason_to_delete_its_node() {
    for (grace_period, expected) in [(0, "finalizers example.com/logs"), (20, "describe node")] {
        block_on_local(async {
            let kubernetes = Kubernetes::with_cluster(&json!({ "image": "none", "replicas": 1 }));
            kubernetes.start_operator();
            let delete = |pod: &mut Value| {
                pod["status"] = json!({});
                pod["metadata"]["deletionTimestamp"] = LONG_AGO.into();
                pod["metadata"]["deletionGracePeriodSeconds"] = grace_period.into();
                pod["metadata"]["finalizers"] = json!(["example.com/logs"]);
            };
            kubernetes.freeze_pod("kv-s1", delete).await;
            kubernetes.wait_for_message(expected).await;
            assert!(!kubernetes.cluster().to_string().contains("delete node"));
        });
    }
}

#[test]
fn throttling_is_obeyed_and_not_taken_for_silence() {
    block_on_local(async {
        let kubernetes = Kubernetes::with_cluster(&json!({ "image": "none", "replicas": 1 }));
        kubernetes.api.lock().throttled = Some((Method::PUT, "3"));
        let client = kube::Client::new(kubernetes.api.clone(), "default");
        let mut api = Api::new(client, "default".to_owned());
        api.timeout = Duration::from_secs(4);
        spawn_local(run(api));
        kubernetes.wait_until("a retry", || kubernetes.api.lock().throttled_at.len() > 1).await;
        let times = kubernetes.api.lock().throttled_at.clone();
        assert!(times[1] - times[0] >= Duration::from_secs(3), "{times:?}");

        kubernetes.api.lock().throttled = None;
        kubernetes.wait_until("a pod", || !kubernetes.servers().is_empty()).await;
        kubernetes.api.lock().throttled = Some((Method::DELETE, "soon"));
        // This makes the operator delete the pod, which lacks its image.
        kubernetes.patch("imagePullPolicy", "Always".into());
        kubernetes.wait_for_message("the API server is throttling").await;
    });
}

#[test]
fn every_kind_of_request_may_lose_its_response() {
    block_on_local(async {
        let kubernetes = Kubernetes::with_cluster(&json!({ "image": IMAGE, "replicas": 1 }));
        kubernetes.api.lock().unanswered = Some(Default::default());
        let client = kube::Client::new(kubernetes.api.clone(), "default");
        let mut api = Api::new(client, "default".to_owned());
        api.timeout = Duration::from_millis(100);
        spawn_local(run(api));
        kubernetes.wait_until_ready().await;
        kubernetes.patch("etcd", true.into());
        kubernetes.wait_until_ready().await;

        let calls = kubernetes.api.lock().unanswered.take().expect("it was set");
        for method in ["GET", "POST", "PUT", "PATCH", "DELETE"] {
            assert!(calls.iter().any(|call| call.starts_with(method)), "{method}: {calls:?}");
        }
    });
}
