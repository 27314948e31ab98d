//! Runs the operator in lesson mode against a fake Kubernetes, with real servers that lose data.

#![cfg(target_os = "linux")]

#[path = "fake/api.rs"]
mod api;
#[allow(dead_code, reason = "other tests use the rest")]
#[path = "fake/node.rs"]
mod node;

use api::FakeApi;
use node::{FakeNode, IMAGE};
use operator::{Api, resource, run};
use serde_json::json;
use std::time::{Duration, Instant};
use tokio::task::spawn_local;
use tokio::time::sleep;

#[test]
fn lessons_run_the_unsafe_binary_and_reject_safe_mode() {
    resource::enable_lesson_mode();
    let api = FakeApi::default();
    let make_lesson = |name: &str, mode: &str| {
        json!({
            "apiVersion": "raftlab.io/v1", "kind": "RaftLesson", "metadata": { "name": name },
            "spec": { "image": IMAGE, "mode": mode, "replicas": 3, "backup": false },
        })
    };
    api.lock()
        .create("raftlessons", make_lesson("kv", "unsafe-no-joint"))
        .expect("the lesson does not exist yet");
    api.lock()
        .create("raftlessons", make_lesson("other", "safe"))
        .expect("the lesson does not exist yet");
    let _node = FakeNode::start(api.clone());
    let status_of = |name: &str| {
        api.lock().get("raftlessons", name).expect("the lesson exists")["status"].clone()
    };
    labrpc::real::run(async {
        spawn_local(run(Api::new(kube::Client::new(api.clone(), "default"), "default".to_owned())));
        let start = Instant::now();
        while status_of("kv")["phase"] != "Ready" || status_of("other")["phase"] != "Stopped" {
            assert!(
                start.elapsed() < Duration::from_secs(180),
                "{:#} {:#}",
                status_of("kv"),
                status_of("other")
            );
            sleep(Duration::from_millis(50)).await;
        }
    })
    .expect("the runtime starts");
    assert_eq!(status_of("kv")["mode"], "unsafe-no-joint");
    assert!(
        status_of("other")["message"].to_string().contains("create a RaftCluster"),
        "{:#}",
        status_of("other")
    );
    let pods = api.lock().list("pods");
    assert_eq!(pods.len(), 3);
    assert!(pods.iter().all(|pod| pod["spec"]["containers"][0]["command"][0] == "kvserver-lesson"));
}
