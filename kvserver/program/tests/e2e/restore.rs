//! Restores a snapshot that etcd 3.5.30 wrote after these commands:
//!
//! ```text
//! put a 1; put a 2; put gone x; put leased me --lease 1a; compaction 3; del gone; put large (6,000 bytes); put a 3
//! ```

use crate::support::kvserver;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kv_fixture::{Cluster, wait_for};
use kv_store::{CommandError, Keys, Read};
use labrpc::process::http;
use std::io::Write;
use std::path::Path;
use std::process::Stdio;

const SNAPSHOT: &[u8] = include_bytes!("etcd-3.5.30.db");
/// What `etcdctl endpoint hashkv` printed.
const EXPECTED_HASH: u32 = 1_040_528_067;

/// Pipes a file into `kvserver restore`. Returns the exit code and the output.
fn restore(folder: &Path, options: &[&str], file: &[u8]) -> (Option<i32>, String) {
    let mut command = kvserver(&["restore", "-"]);
    command
        .args(options)
        .current_dir(folder)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut process = command.spawn().expect("the program starts");
    process
        .stdin
        .take()
        .expect("the input is a pipe")
        .write_all(file)
        .expect("the program reads its input");
    let output = process.wait_with_output().expect("the program exits");
    (
        output.status.code(),
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
    )
}

#[test]
fn an_etcd_snapshot_keeps_its_revisions_and_leases() {
    for bump_revision in [false, true] {
        let mut cluster = Cluster::new(1);
        let nodes = format!("--cluster-nodes=s1={}", cluster.address(1));
        let etcd = cluster.etcd_address(1);
        let (code, output) = restore(
            cluster.folder(),
            &[&nodes, "--bump-revision"][..1 + usize::from(bump_revision)],
            SNAPSHOT,
        );
        assert!(code == Some(0) && output.starts_with("restored 3 keys"), "{output}");
        let mut command = cluster.command(testkit::built_program("kvserver"), 1);
        cluster
            .start_program(1, command.args(["--api-listen=off", &format!("--etcd-listen={etcd}")]));
        let call = |path: &str, body| {
            let response = || {
                http(etcd.port(), "POST", &format!("/v3/{path}"), body)
                    .filter(|(status, _)| *status != 503)
            };
            wait_for("there is a leader", response).1
        };
        for (path, body, expected) in [
            ("kv/range", r#"{"key":"YQ==","revision":3}"#, r#""value":"Mg==""#),
            ("kv/range", r#"{"key":"YQ==","revision":2}"#, "has been compacted"),
            ("lease/timetolive", r#"{"ID":26,"keys":true}"#, r#""keys":["bGVhc2Vk"]"#),
            ("maintenance/hash", r#"{"revision":8}"#, &format!(r#""hash":{EXPECTED_HASH}"#)),
        ] {
            let response = call(path, body);
            assert!(response.contains(expected), "{path} {body}: {response}");
        }
        assert_eq!(
            call("kv/put", r#"{"key":"Yg=="}"#).contains(r#""revision":"9""#),
            !bump_revision
        );

        // etcd cannot skip revisions, so in a snapshot for it, they are compacted.
        let decode_part = |line: &str| {
            let blob = line.split_once(r#""blob":""#)?.1.split_once('"')?.0;
            Some(STANDARD.decode(blob).expect("the part is base64"))
        };
        let file: Vec<u8> =
            call("maintenance/snapshot", "{}").lines().filter_map(decode_part).flatten().collect();
        let backup =
            kv_node::etcd::EtcdSnapshot::read(&file, false).expect("the snapshot is valid").backup;
        let store =
            kv_node::replication::load(&*backup).expect("the backup is valid").machine.store;
        let read =
            |revision| store.read(&Read { revision: Some(revision), ..Read::of(Keys::all()) });
        assert_eq!(matches!(read(9), Err(CommandError::Compacted(_))), bump_revision);
        assert!(read(store.revision() - 1).is_ok());
    }
}

#[test]
fn invalid_input_is_rejected_without_leaving_files() {
    let mut corrupted_snapshot = SNAPSHOT.to_vec();
    corrupted_snapshot[20_000] ^= 1;
    for (file, expected) in [
        (&corrupted_snapshot[..], "truncated or corrupted"),
        (&SNAPSHOT[..SNAPSHOT.len() - 1], "truncated or corrupted"),
        (&SNAPSHOT[..8_192], "truncated or corrupted"),
        (b"", "it is empty"),
        (b"age-encryption.org/v1\n", "age --decrypt"),
        (b"{}", "not a backup file"),
    ] {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let (code, output) = restore(folder.path(), &[], file);
        assert!(code == Some(2) && output.contains(expected), "{output}");
        assert_eq!(folder.path().read_dir().expect("the directory exists").count(), 0);
    }
}
