//! The advice after the loss of a majority, and the manual's steps for restoring a backup.

use crate::node::IMAGE;
use crate::{Kubernetes, block_on_local};
use serde_json::{Value, json};
use std::fs::{self, File};
use std::process::Command;

impl Kubernetes {
    /// Runs `kv` as in a server's pod, and returns its output.
    fn kv(&self, server: u8, arguments: &[&str]) -> Vec<u8> {
        let output = Command::new(testkit::built_program("kv"))
            .env("KV_TLS", self.node.folder.join(format!("kv-s{server}-certificates")))
            .env("KV_SERVERS", format!("{}:7001", self.node.address(server)))
            .args(["--timeout", "60s"])
            .args(arguments)
            .output()
            .expect("kv starts");
        assert!(output.status.success(), "{output:?}");
        output.stdout
    }

    fn thaw_pod(&self, name: &str) {
        let mut pod = self.object("pods", name);
        pod["spec"]["nodeName"] = Value::Null;
        self.api.lock().put("pods", pod);
    }
}

#[test]
fn the_advice_names_the_best_log_and_does_not_guess() {
    block_on_local(async {
        let kubernetes =
            Kubernetes::with_ready_cluster(&json!({ "image": IMAGE, "replicas": 4 })).await;
        // s1 misses a write, for which each of the others is needed.
        kubernetes.freeze_pod("kv-s1", |_| {}).await;
        kubernetes.kv(2, &["put", "key", "value"]);
        for lost in ["kv-s3", "kv-s4"] {
            let mut api = kubernetes.api.lock();
            api.remove("persistentvolumeclaims", lost);
            api.delete("pods", lost).expect("the pod exists");
        }
        kubernetes.wait_for_message("because s1 did not report").await;

        // After a restart, s2 no longer knows what is committed.
        kubernetes.wait_until("s3 and s4 have ended", || kubernetes.servers().len() == 2).await;
        kubernetes.freeze_pod("kv-s2", |_| {}).await;
        kubernetes.thaw_pod("kv-s1");
        kubernetes.wait_for_message("because s2 did not report").await;
        kubernetes.thaw_pod("kv-s2");
        kubernetes.wait_for_message("from what s2 has now").await;
        let history = json!(kubernetes.api.lock().status_history).to_string();
        assert!(!history.contains("from what s1 has now"));
    });
}

/// Runs the manual's pod on the volume of `kv-s1`.
fn restore(kubernetes: &Kubernetes, backup: &[u8]) {
    let manual = include_str!("../../../manual/kubernetes.md");
    let (_, pod) = manual.split_once("kind: Pod\n").expect("the manual has a pod");
    let pod =
        pod.split_once("EOF").expect("the manifest ends").0.replace("$nodes", "s1=s1.kv:7001");
    let pod: Value = serde_saphyr::from_str(&pod).expect("the manifest is valid");
    let container = &pod["spec"]["containers"][0];
    let text = |value: &Value| value.as_str().expect("text").to_owned();
    let list = |name: &str| container[name].as_array().expect("a list").iter();

    let claim = json!({ "metadata": { "name": "kv-s1" } });
    let claim = kubernetes.api.lock().create("persistentvolumeclaims", claim).expect("it is new");
    let file = kubernetes.node.folder.join("backup.db");
    fs::write(&file, backup).expect("the file is written");
    let output = Command::new(testkit::built_program("kvserver"))
        .args(list("args").map(text))
        .envs(list("env").map(|variable| (text(&variable["name"]), text(&variable["value"]))))
        .env("KVSERVER_STORAGE_DATA", kubernetes.node.folder.join(text(&claim["metadata"]["uid"])))
        .stdin(File::open(file).expect("the file exists"))
        .output()
        .expect("kvserver starts");
    assert!(output.stdout.starts_with(b"restored 1 key"), "{output:?}");
}

#[test]
fn a_backup_is_restored_as_the_manual_says() {
    block_on_local(async {
        let spec = json!({ "image": IMAGE, "replicas": 1, "joinTokens": true });
        let kubernetes = Kubernetes::with_ready_cluster(&spec).await;
        kubernetes.kv(1, &["put", "key", "saved"]);
        let backup = kubernetes.kv(1, &["backup", "-"]);
        kubernetes.kv(1, &["put", "key", "lost"]);

        // Delete everything except the secrets.
        kubernetes.api.lock().remove("raftclusters", "kv");
        let is_gone = || {
            // The operator's last round may have recreated the pod.
            let mut api = kubernetes.api.lock();
            let kinds = ["pods", "persistentvolumeclaims"];
            kinds.iter().filter(|kind| api.delete(kind, "kv-s1").is_ok()).count() == 0
        };
        kubernetes.wait_until("the volume is gone", is_gone).await;
        kubernetes.api.lock().remove("configmaps", "kv-record");

        restore(&kubernetes, &backup);
        kubernetes.create_cluster(&spec);
        kubernetes.wait_for_refusal("NameTaken", "kv-s1").await;
        let mut claim = kubernetes.object("persistentvolumeclaims", "kv-s1");
        claim["metadata"]["labels"] =
            json!({ "raftlab.io/cluster": "kv", "raftlab.io/server": "s1" });
        kubernetes.api.lock().put("persistentvolumeclaims", claim);
        kubernetes.patch("replicas", 1.into());
        kubernetes.wait_until_ready().await;

        kubernetes.patch("replicas", 2.into());
        kubernetes.wait_until_ready().await;
        assert_eq!(kubernetes.kv(2, &["get", "key"]).trim_ascii(), b"saved");
    });
}
