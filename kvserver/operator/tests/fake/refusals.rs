//! Objects that Kubernetes refuses or that belong to somebody else, and clusters of an earlier
//! operator.

use crate::node::IMAGE;
use crate::{Kubernetes, block_on_local};
use http::StatusCode;
use serde_json::{Value, json};

const CLAIMS: &str = "persistentvolumeclaims";

#[test]
fn each_refusal_is_reported_with_a_hint_until_resolved() {
    // The messages are those of Kubernetes 1.34.
    let refusals = [
        (
            "secrets",
            "kv-certificates",
            StatusCode::FORBIDDEN,
            r#"secrets "kv-certificates" is forbidden: exceeded quota: few, requested: secrets=1, used: secrets=0, limited: secrets=0"#,
            "QuotaExceeded",
            "limited: secrets=0. Raise the namespace's quota",
        ),
        (
            CLAIMS,
            "kv-s1",
            StatusCode::BAD_REQUEST,
            r#"PersistentVolumeClaim in version "v1" cannot be handled as a PersistentVolumeClaim: unable to parse quantity's suffix"#,
            "InvalidStorage",
            "kv-s1: unable to parse quantity's suffix. Correct spec.storage",
        ),
        (
            "pods",
            "kv-s1",
            StatusCode::FORBIDDEN,
            r#"pods "kv-s1" is forbidden: failed quota: few: must specify limits.memory for: kvserver"#,
            "ResourcesRequired",
            "for: kvserver. Set these values in spec.resources",
        ),
    ];
    block_on_local(async {
        let kubernetes = Kubernetes::with_cluster(&json!({ "image": IMAGE, "replicas": 2 }));
        for (kind, name, code, text, ..) in refusals {
            kubernetes.api.lock().refusals.insert((kind, name), (code, text));
        }
        kubernetes.start_operator();
        for (kind, name, _, _, reason, remedy) in refusals {
            kubernetes.wait_for_refusal(reason, remedy).await;
            if kind == "pods" {
                kubernetes
                    .wait_until("s2 starts without s1", || kubernetes.servers() == ["s2"])
                    .await;
            }
            kubernetes.api.lock().refusals.remove(&(kind, name));
        }
        kubernetes.wait_until_ready().await;
        let status = kubernetes.cluster()["status"].take();
        assert_eq!(status["conditions"][1]["status"], "False");
        assert_eq!(
            status["problem"],
            "With 2 servers, writes stop if either one fails. Set spec.replicas to 3"
        );
        let events = kubernetes.api.lock().list("events");
        assert_eq!(events.iter().filter(|event| event["reason"] == "EvenSize").count(), 1);
    });
}

#[test]
fn names_and_policy_texts_do_not_change_the_remedy() {
    let refusals = [
        (
            r#"Pod "webhook-s1" is invalid: spec.containers[0].resources.requests: Invalid value"#,
            "InvalidPod",
            "Correct spec.resources",
        ),
        (
            r#"pods "kv-s1" is forbidden: exceeded quota: q, requested: requests.ephemeral-storage=2Gi"#,
            "QuotaExceeded",
            "lower spec.resources",
        ),
        (
            r#"pods "kv-s1" is forbidden: ValidatingAdmissionPolicy 'p' with binding 'p' denied request: you cannot create a resource here"#,
            "AdmissionDenied",
            "meet that policy",
        ),
        (
            r#"admission webhook "guard" denied the request: this is forbidden: violates PodSecurity"#,
            "AdmissionDenied",
            "guard",
        ),
        (
            r#"pods is forbidden: User "kv-operator" cannot create resource "pods""#,
            "Forbidden",
            "include its role",
        ),
    ];
    for (text, reason, expected) in refusals {
        block_on_local(async {
            let kubernetes = Kubernetes::with_cluster(&json!({ "image": "none", "replicas": 1 }));
            kubernetes.api.lock().refusals.insert(("pods", "kv-s1"), (StatusCode::FORBIDDEN, text));
            kubernetes.start_operator();
            kubernetes.wait_for_refusal(reason, expected).await;
        });
    }
}

#[test]
fn a_resource_that_is_being_deleted_gets_no_new_objects() {
    block_on_local(async {
        let kubernetes = Kubernetes::with_cluster(&json!({ "image": "none", "replicas": 1 }));
        let mut cluster = kubernetes.cluster();
        cluster["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into();
        kubernetes.api.lock().put("raftclusters", cluster.clone());
        cluster["metadata"] = json!({ "name": "other" });
        kubernetes.api.lock().create("raftclusters", cluster).expect("the name is free");

        kubernetes.start_operator();
        kubernetes.wait_until("there is a pod", || !kubernetes.servers().is_empty()).await;
        assert!(kubernetes.api.lock().get("services", "kv").is_none());
    });
}

#[test]
fn foreign_objects_are_reported_and_left_unchanged() {
    block_on_local(async {
        let kubernetes = Kubernetes::with_cluster(&json!({ "image": IMAGE, "replicas": 1 }));
        let foreign_objects = [
            ("services", "kv"),
            ("secrets", "kv-certificates"),
            (CLAIMS, "kv-s1"),
            ("services", "kv-http"),
        ];
        let objects = foreign_objects.map(|(kind, name)| {
            let object = json!({ "metadata": { "name": name }, "data": { "password": "eA==" } });
            kubernetes.api.lock().create(kind, object).expect("the object does not exist yet")
        });
        kubernetes.start_operator();
        for ((kind, name), object) in foreign_objects.into_iter().zip(objects) {
            if name == "kv-http" {
                // The servers do not need this service.
                kubernetes.wait_until_ready().await;
            }
            kubernetes
                .wait_for_refusal("NameTaken", &format!(" {name}: one exists that does not belong"))
                .await;
            let mut api = kubernetes.api.lock();
            assert_eq!(api.get(kind, name), Some(&object));
            api.remove(kind, name);
        }
    });
}

#[test]
fn clusters_with_similar_names_have_separate_services() {
    block_on_local(async {
        let kubernetes =
            Kubernetes::with_cluster(&json!({ "image": "none", "replicas": 1, "etcd": true }));
        for name in ["kv-http", "kv-etcd", "kv-http-peers"] {
            let mut other = kubernetes.cluster();
            other["metadata"] = json!({ "name": name });
            kubernetes
                .api
                .lock()
                .create("raftclusters", other)
                .expect("the cluster does not exist yet");
        }
        kubernetes.start_operator();
        kubernetes.wait_until("every cluster has a pod", || kubernetes.servers().len() == 4).await;
        let api = kubernetes.api.lock();
        assert_eq!(api.list("services").len(), 12);
        for pod in api.list("pods") {
            let service = api
                .get("services", pod["spec"]["subdomain"].as_str().expect("a name"))
                .expect("a service");
            assert_eq!(service["spec"]["clusterIP"], "None");
            assert_eq!(
                service["spec"]["selector"]["raftlab.io/cluster"],
                pod["metadata"]["labels"]["raftlab.io/cluster"]
            );
        }
    });
}

#[test]
fn a_malformed_resource_is_reported_and_stops_no_other() {
    for resources in [json!({ "requests": { "limits": { "cpu": 1 } } }), json!({ "claims": true })]
    {
        block_on_local(async {
            let spec = json!({ "image": "none", "resources": resources });
            let kubernetes = Kubernetes::with_cluster(&spec);
            let mut other = kubernetes.cluster();
            other["metadata"] = json!({ "name": "other" });
            other["spec"] = json!({ "image": "none", "replicas": 1 });
            other["status"] = json!({ "conditions": "edited by hand" });
            kubernetes.api.lock().create("raftclusters", other).expect("the name is free");

            kubernetes.start_operator();
            kubernetes.wait_for_refusal("InvalidSpec", "cannot read spec.resources").await;
            let has_pod = || kubernetes.api.lock().get("pods", "other-s1").is_some();
            kubernetes.wait_until("the other cluster has a pod", has_pod).await;
            assert_eq!(kubernetes.servers().len(), 1);
        });
    }
}

#[test]
fn legacy_cluster_is_adopted_without_a_restart() {
    block_on_local(async {
        let kubernetes =
            Kubernetes::with_ready_cluster(&json!({ "image": IMAGE, "replicas": 1 })).await;
        let pod_uids = kubernetes.pod_field("/metadata/uid");
        assert_eq!(
            kubernetes.object("pods", "kv-s1")["metadata"]["annotations"]["raftlab.io/template"],
            r#"{"image":"kvserver","resources":null}"#
        );

        // Rewrite the objects as version 0.1 stored them.
        let mut map = kubernetes.object("configmaps", "kv-record");
        let mut secret = kubernetes.object("secrets", "kv-certificates");
        let mut record: Value =
            serde_json::from_str(map["data"]["record"].as_str().expect("text")).expect("JSON");
        record.as_object_mut().expect("an object").remove("templates");
        map["data"] = json!({ "record": record.to_string() });
        secret["metadata"]["annotations"]
            .as_object_mut()
            .expect("an object")
            .remove("raftlab.io/names");
        for (kind, object) in [("configmaps", &mut map), ("secrets", &mut secret)] {
            object["metadata"]["labels"] = json!({});
            kubernetes.api.lock().put(kind, object.clone());
        }
        kubernetes.patch("backup", false.into());
        kubernetes.wait_until_ready().await;
        assert!(
            kubernetes.object("configmaps", "kv-record")["data"]["record"]
                .to_string()
                .contains("templates")
        );
        let renewed_secret = kubernetes.object("secrets", "kv-certificates");
        assert_ne!(renewed_secret["data"]["s1.pem"], secret["data"]["s1.pem"]);
        assert_eq!(renewed_secret["data"]["s1-key.pem"], secret["data"]["s1-key.pem"]);
        assert_eq!(kubernetes.pod_field("/metadata/uid"), pod_uids);
    });
}
