//! Runs the operator with real servers, and with fakes of the Kubernetes API server and its nodes.

#![cfg(target_os = "linux")]

mod api;
mod authority;
mod faults;
mod manifests;
mod node;
mod recovery;
mod refusals;

use api::FakeApi;
use k8s_openapi::ByteString;
use kv_cluster::certificates::current_year;
use kv_cluster::tls::Authority;
use node::{FAILED_NODE, FakeNode, IMAGE, NEXT_IMAGE, OLD_IMAGE};
use operator::{Api, run};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::task::spawn_local;
use tokio::time::sleep;

/// Timeout after which a test fails.
const TEST_TIMEOUT: Duration = Duration::from_secs(180);

struct Kubernetes {
    api: FakeApi,
    node: FakeNode,
}

impl Kubernetes {
    /// Creates a namespace with one cluster and no operator.
    fn with_cluster(spec: &Value) -> Kubernetes {
        println!("the Kubernetes API server and its node are fakes; the servers are real");
        let api = FakeApi::default();
        let kubernetes = Kubernetes { node: FakeNode::start(api.clone()), api };
        kubernetes.create_cluster(spec);
        kubernetes
    }

    fn create_cluster(&self, spec: &Value) {
        let cluster = json!({
            "apiVersion": "raftlab.io/v1", "kind": "RaftCluster", "metadata": { "name": "kv", "namespace": "default" }, "spec": spec,
        });
        self.api.lock().create("raftclusters", cluster).expect("the cluster does not exist yet");
    }

    /// Starts another operator.
    fn start_operator(&self) {
        spawn_local(run(Api::new(
            kube::Client::new(self.api.clone(), "default"),
            "default".to_owned(),
        )));
    }

    /// Creates a cluster and an operator, and waits until the cluster is ready.
    async fn with_ready_cluster(spec: &Value) -> Kubernetes {
        let kubernetes = Kubernetes::with_cluster(spec);
        kubernetes.start_operator();
        kubernetes.wait_until_ready().await;
        kubernetes
    }

    fn object(&self, kind: &str, name: &str) -> Value {
        self.api.lock().get(kind, name).expect("the object exists").clone()
    }

    fn cluster(&self) -> Value {
        self.object("raftclusters", "kv")
    }

    fn patch(&self, key: &str, value: Value) {
        let mut api = self.api.lock();
        let mut cluster = api.get("raftclusters", "kv").expect("the cluster exists").clone();
        cluster["spec"][key] = value;
        cluster["metadata"]["generation"] =
            (cluster["metadata"]["generation"].as_i64().unwrap_or_default() + 1).into();
        api.put("raftclusters", cluster);
        api.status_history.clear();
    }

    /// Waits until the resource reports the desired state. Returns the steps seen along the way.
    async fn wait_until_ready(&self) -> Vec<String> {
        let is_ready = || {
            assert_no_repeated_messages(&self.api.lock().status_history);
            let cluster = self.cluster();
            let status = &cluster["status"];
            status["phase"] == "Ready"
                && status["observedGeneration"] == cluster["metadata"]["generation"]
        };
        self.wait_until("the cluster is ready", is_ready).await;
        let step_of = |status: &Value| status["step"].as_str().unwrap_or_default().to_owned();
        let mut steps: Vec<_> = self.api.lock().status_history.iter().map(step_of).collect();
        steps.dedup();
        steps
    }

    /// Waits until the operator reports this text.
    async fn wait_for_message(&self, text: &str) {
        self.wait_until(text, || self.cluster()["status"]["message"].to_string().contains(text))
            .await;
    }

    /// Waits until a refusal appears as a condition, in the column that `kubectl get` prints, and
    /// as an event.
    async fn wait_for_refusal(&self, reason: &str, expected: &str) {
        let has_text = |text: &Value| text.as_str().is_some_and(|text| text.contains(expected));
        let is_reported = || {
            let status = self.cluster()["status"].take();
            let events = self.api.lock().list("events");
            let condition = &status["conditions"][1];
            let is_event = |event: &Value| {
                event["type"] == "Warning"
                    && event["reason"] == reason
                    && has_text(&event["message"])
            };
            condition["reason"] == reason
                && has_text(&condition["message"])
                && has_text(&status["problem"])
                && events.iter().any(is_event)
        };
        self.wait_until(expected, is_reported).await;
    }

    async fn wait_until(&self, description: &str, condition: impl Fn() -> bool) {
        let deadline = Instant::now() + TEST_TIMEOUT;
        while !condition() {
            let log_dir = self.node.folder.display();
            assert!(
                Instant::now() < deadline,
                "timed out waiting for `{description}` ({log_dir}): {:#}",
                self.cluster()
            );
            sleep(Duration::from_millis(50)).await;
        }
    }

    /// Returns a field of each server's pod.
    fn pod_field(&self, pointer: &str) -> Vec<Value> {
        let pods = self.api.lock().list("pods");
        let servers =
            pods.iter().filter(|pod| pod["metadata"]["labels"]["raftlab.io/role"] == "server");
        servers.map(|pod| pod.pointer(pointer).cloned().unwrap_or_default()).collect()
    }

    /// Makes the certificates appear one year old, and checks that they are renewed with the same
    /// keys.
    async fn assert_certificates_renewed(&self) {
        let get_secret = || self.object("secrets", "kv-certificates");
        let before = get_secret();
        let mut old = before.clone();
        old["metadata"]["annotations"]["raftlab.io/year"] = "2025".into();
        self.api.lock().put("secrets", old);
        let is_renewed =
            || get_secret()["metadata"]["annotations"] == before["metadata"]["annotations"];
        self.wait_until("the certificates are renewed", is_renewed).await;
        for server in ["s1", "s2", "s3"] {
            let certificate = format!("{server}.pem");
            let key = format!("{server}-key.pem");
            assert_ne!(get_secret()["data"][&certificate], before["data"][&certificate]);
            assert_eq!(get_secret()["data"][&key], before["data"][&key]);
        }
    }

    /// Follows the manual's steps for a new CA as far as the secrets are concerned. The fake node
    /// does not update files.
    async fn assert_authority_replaced(&self) {
        let folder = tempfile::tempdir().expect("a directory");
        let new_authority = Authority::generate(current_year()).expect("there are random numbers");
        let get_secret = |name| self.object("secrets", name);
        let encode = |text: String| json!(ByteString(text.into_bytes()));
        let decode =
            |value: &Value| serde_json::from_value::<ByteString>(value.clone()).expect("base64").0;
        let mut certificates = get_secret("kv-certificates");
        let mut authority = get_secret("kv-authority");
        let old_ca =
            String::from_utf8(decode(&certificates["data"]["ca.pem"])).expect("PEM is text");
        certificates["data"]["ca.pem"] = encode(new_authority.certificate_pem() + &old_ca);
        let key = new_authority.shareable_key().expect("the CA was generated").0;
        authority["data"] =
            json!({"ca.pem": encode(new_authority.certificate_pem()), "ca-key.pem": encode(key)});
        certificates["metadata"]["annotations"]
            .as_object_mut()
            .map(|annotations| annotations.remove("raftlab.io/year"));
        self.api.lock().put("secrets", authority);
        self.api.lock().put("secrets", certificates.clone());
        let is_new = |name: &&str| {
            let file = folder.path().join(name);
            std::fs::write(&file, decode(&get_secret("kv-certificates")["data"][name]))
                .expect("it is writable");
            new_authority.has_issued(&file)
        };
        self.wait_until("new certificates", || ["kv.pem", "root.pem", "s1.pem"].iter().all(is_new))
            .await;
        assert_eq!(get_secret("kv-certificates")["data"]["ca.pem"], certificates["data"]["ca.pem"]);
    }

    fn servers(&self) -> Vec<String> {
        let pods = self.api.lock().list("pods");
        let server_of =
            |pod: &Value| Some(pod["metadata"]["labels"]["raftlab.io/server"].as_str()?.to_owned());
        pods.iter().filter_map(server_of).collect()
    }
}

/// Checks that messages are not repeated in every round. With two operators and other changes, a
/// message may still occur several times.
fn assert_no_repeated_messages(statuses: &[Value]) {
    let mut counts = BTreeMap::new();
    for status in statuses {
        let message = status["message"].as_str().unwrap_or_default();
        let count = counts.entry(message).and_modify(|count| *count += 1).or_insert(1);
        assert!(*count < 10, "repeated message: {message}");
    }
}

fn block_on_local(test: impl Future<Output = ()>) {
    labrpc::real::run(test).expect("the runtime starts");
}

#[test]
fn a_cluster_grows_and_shrinks_under_two_operators() {
    block_on_local(async {
        let kubernetes = Kubernetes::with_cluster(&json!({ "image": IMAGE, "replicas": 3 }));
        for _ in 0..2 {
            kubernetes.start_operator();
        }
        kubernetes.wait_until_ready().await;
        assert_eq!(kubernetes.servers(), ["s1", "s2", "s3"]);
        kubernetes.assert_certificates_renewed().await;

        kubernetes.patch("replicas", 4.into());
        let steps = kubernetes.wait_until_ready().await;
        assert_eq!(kubernetes.servers(), ["s1", "s2", "s3", "s4"]);
        for step in ["AddLearner", "EnterJoint", "CommitNew", "LeaveJoint"] {
            assert!(
                steps.iter().any(|reported| reported == step),
                "{step} is missing in {steps:?}"
            );
        }

        // One server loses its disk. Its replacement gets a fresh ID.
        kubernetes.api.lock().delete("persistentvolumeclaims", "kv-s2").expect("the volume exists");
        kubernetes.patch("replicas", 3.into());
        kubernetes.wait_until_ready().await;
        assert_eq!(kubernetes.servers(), ["s1", "s3", "s4"]);
        kubernetes.assert_authority_replaced().await;
    });
}

#[test]
fn a_cluster_works_with_only_ipv6() {
    block_on_local(async {
        let spec = json!({ "image": IMAGE, "replicas": 1, "joinTokens": true, "etcd": true });
        let kubernetes = Kubernetes::with_cluster(&spec);
        kubernetes.api.lock().is_ipv6 = true;
        kubernetes.start_operator();
        kubernetes.wait_until("a pod", || !kubernetes.servers().is_empty()).await;
        let settings = json!(kubernetes.pod_field("/spec")).to_string();
        assert_eq!(settings.matches("_LISTEN").count(), settings.matches("[::]:").count());

        kubernetes.wait_until_ready().await;
        kubernetes.patch("replicas", 2.into());
        kubernetes.wait_until_ready().await;
        assert!(kubernetes.pod_field("/status/podIP")[1].to_string().contains(':'));
    });
}

#[test]
fn new_servers_join_with_tokens() {
    block_on_local(async {
        let spec = json!({ "image": IMAGE, "replicas": 1, "joinTokens": true });
        let kubernetes = Kubernetes::with_cluster(&spec);
        let list_issued_ids = || {
            let secret = kubernetes.object("secrets", "kv-certificates");
            (1..=5)
                .filter(|id| secret["data"][format!("s{id}-key.pem")].is_string())
                .collect::<Vec<_>>()
        };
        kubernetes.start_operator();
        kubernetes.wait_until_ready().await;
        kubernetes.patch("replicas", 3.into());
        kubernetes.wait_until_ready().await;
        assert_eq!(list_issued_ids(), [1]);

        // Servers that joined with a token admit the founder's replacement, and restart without a
        // token.
        kubernetes.api.lock().delete("persistentvolumeclaims", "kv-s1").expect("the volume exists");
        kubernetes.patch("etcd", true.into());
        kubernetes.wait_until_ready().await;
        assert_eq!(kubernetes.servers(), ["s2", "s3", "s4"]);
        assert_eq!(list_issued_ids(), [1]);

        kubernetes.patch("joinTokens", false.into());
        kubernetes.wait_until_ready().await;
        assert_eq!(list_issued_ids(), [1, 2, 3, 4]);
        assert!(!json!(kubernetes.pod_field("/spec")).to_string().contains("TOKEN"));
    });
}

#[test]
fn the_only_founder_learns_of_later_servers() {
    block_on_local(async {
        let kubernetes =
            Kubernetes::with_ready_cluster(&json!({ "image": IMAGE, "replicas": 1 })).await;
        kubernetes.patch("replicas", 2.into());
        kubernetes.wait_until_ready().await;
        for pod in ["kv-s2", "kv-s1"] {
            kubernetes.api.lock().delete("pods", pod).expect("the pod exists");
        }
        let joins = |pod: &Value| pod["spec"].to_string().contains("KVSERVER_CLUSTER_JOIN");
        let has_contact = || kubernetes.api.lock().get("pods", "kv-s1").is_some_and(joins);
        kubernetes.wait_until("s1 has a server to ask", has_contact).await;
    });
}

#[test]
fn misspelt_image_stops_no_server() {
    block_on_local(async {
        let kubernetes = Kubernetes::with_ready_cluster(
            &json!({ "image": IMAGE, "replicas": 3, "backup": false }),
        )
        .await;
        kubernetes.patch("image", "kvsrever".into());
        kubernetes
            .wait_for_refusal("ImageUnusable", "Cannot pull image kvsrever: image not found")
            .await;
        assert_ne!(kubernetes.cluster()["status"]["leader"], "-");

        // Pods that are lost now come back with the image that they had.
        let before = kubernetes.pod_field("/metadata/uid");
        for pod in ["kv-s1", "kv-s2"] {
            kubernetes.api.lock().delete("pods", pod).expect("the pod exists");
        }
        let is_new = |(uids, before): (&Value, &Value)| uids != before;
        kubernetes
            .wait_until("both pods are recreated", || {
                let uids = kubernetes.pod_field("/metadata/uid");
                uids.len() == 3 && uids.iter().zip(&before).take(2).all(is_new)
            })
            .await;
        assert_eq!(kubernetes.pod_field("/spec/containers/0/image"), [IMAGE; 3]);
        kubernetes.patch("image", NEXT_IMAGE.into());
        kubernetes.wait_until_ready().await;
        assert_eq!(kubernetes.pod_field("/spec/containers/0/image"), [NEXT_IMAGE; 3]);

        // The service for etcd clients is available as soon as it is enabled.
        kubernetes.patch("etcd", true.into());
        kubernetes.wait_until_ready().await;
        assert!(kubernetes.api.lock().get("services", "kv-etcd").is_some());
        for server in 1..=3 {
            let address = format!("{}:2379", kubernetes.node.address(server));
            std::net::TcpStream::connect(address).expect("the server is listening");
        }
    });
}

#[test]
fn lost_node_is_removed_by_the_user() {
    block_on_local(async {
        let kubernetes =
            Kubernetes::with_ready_cluster(&json!({ "image": IMAGE, "replicas": 3 })).await;
        let mut pod = kubernetes.object("pods", "kv-s2");
        pod["spec"]["nodeName"] = FAILED_NODE.into();
        pod["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into();
        pod["status"]["conditions"] = json!([
            { "type": "DisruptionTarget", "status": "True", "reason": "DeletionByTaintManager" },
        ]);
        kubernetes.api.lock().put("pods", pod);
        kubernetes.wait_for_message("kubectl delete node gone").await;
        // Kubernetes then deletes that node's pods.
        kubernetes.api.lock().remove("pods", "kv-s2");
        kubernetes.wait_for_message("The cluster is up to date").await;
        assert_eq!(kubernetes.servers(), ["s1", "s2", "s3"]);
    });
}

#[test]
fn a_claim_that_has_lost_its_volume_is_deleted() {
    block_on_local(async {
        let kubernetes =
            Kubernetes::with_ready_cluster(&json!({ "image": IMAGE, "replicas": 1 })).await;
        let mut claim = kubernetes.object("persistentvolumeclaims", "kv-s1");
        claim["status"] = json!({ "phase": "Lost" });
        kubernetes.api.lock().put("persistentvolumeclaims", claim);
        kubernetes.patch("backup", false.into());
        kubernetes.wait_until_ready().await;
        assert_eq!(kubernetes.servers(), ["s2"]);
    });
}

#[test]
fn lost_majority_requires_a_user_decision() {
    block_on_local(async {
        let kubernetes =
            Kubernetes::with_ready_cluster(&json!({ "image": IMAGE, "replicas": 3 })).await;
        for lost in ["kv-s2", "kv-s3"] {
            let mut api = kubernetes.api.lock();
            api.remove("persistentvolumeclaims", lost);
            api.delete("pods", lost).expect("the pod exists");
        }
        kubernetes.wait_for_message("recoverFrom").await;
        kubernetes.patch("recoverFrom", "s1".into());
        kubernetes.wait_until_ready().await;
        assert_eq!(kubernetes.servers(), ["s1", "s4", "s5"]);
        let kept = kubernetes.cluster()["status"]["kept"].to_string();
        assert!(
            kept.contains("persistentvolumeclaim/kv-s4: the data of s4")
                && kept.contains("configmap/kv-record"),
            "{kept}"
        );
    });
}

#[test]
#[ignore = "requires earlier versions of `kvserver` and `kv` in the directory RAFTLAB_OLD_PROGRAMS"]
fn earlier_versions_are_upgraded() {
    block_on_local(async {
        let kubernetes =
            Kubernetes::with_ready_cluster(&json!({ "image": OLD_IMAGE, "replicas": 3 })).await;
        kubernetes.patch("image", IMAGE.into());
        let steps = kubernetes.wait_until_ready().await;
        for step in ["Backup", "Restart", "LeaderTransfer"] {
            assert!(
                steps.iter().any(|reported| reported == step),
                "{step} is missing in {steps:?}"
            );
        }
    });
}

#[test]
fn unsafe_modes_are_rejected() {
    block_on_local(async {
        let kubernetes = Kubernetes::with_cluster(
            &json!({ "image": IMAGE, "replicas": 3, "mode": "unsafe-no-joint" }),
        );
        kubernetes.start_operator();
        kubernetes.wait_for_message("create a RaftLesson").await;
        let condition = &kubernetes.cluster()["status"]["conditions"][1];
        assert_eq!((&condition["type"], &condition["status"]), (&"Refused".into(), &"True".into()));
        assert!(kubernetes.servers().is_empty());
    });
}
