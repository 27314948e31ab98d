//! `kv export` and `kv import`.

use super::command::Kv;
use kv_cluster::protocol::MAX_REQUEST_BYTES;
use kv_fixture::{Cluster, wait_until};
use std::fs;
use std::io::Write;
use std::process::Stdio;

pub(crate) fn files_are_exported_and_imported_completely(cluster: &mut Cluster) {
    let lines: String = (0..1000).map(|n| format!("k{n:04},value {n}\n")).collect();
    let (code, _, stderr) = cluster.kv(&["import", "-"], &lines);
    assert_eq!((code, stderr.as_str()), (0, "imported 1000 keys from standard input\n"));
    let file = cluster.folder().join("all.json");
    fs::write(&file, "old").expect("the file is written");
    let path = file.to_str().expect("the path is valid UTF-8");
    cluster.ok(&["export", path]);
    let export = fs::read_to_string(&file).expect("the export exists");
    assert_eq!(export.lines().count(), 1002);
    assert_eq!(cluster.ok(&["export", "--prefix", "k099"]).lines().count(), 12);
    cluster.ok(&["delete", "k0500"]);
    cluster.ok(&["import", path]);
    assert_eq!(cluster.ok(&["get", "k0500"]), "value 500\n");
    // The error reports its position in the file and the number of keys imported so far.
    let (code, _, stderr) = cluster.kv(&["import", "-"], "a,1\nb\n");
    assert_eq!(code, 2);
    assert_eq!(
        stderr,
        "error: standard input: line 2: expected 2 columns, a key and a value, but found 1 (1 key \
         imported before the error; it is safe to rerun the import)\n"
    );
}

pub(crate) fn invalid_files_are_not_partially_imported(cluster: &mut Cluster) {
    let path =
        cluster.folder().join("keys.csv").to_str().expect("the path is valid UTF-8").to_owned();
    let lines: String = (0..1000).map(|n| format!("k{n:04},{n}\n")).collect();
    let expected_error = "expected 2 columns, a key and a value, but found 1";
    fs::write(&path, format!("{lines}b\n")).expect("the file is written");
    let (code, _, stderr) = cluster.kv(&["import", &path], "");
    assert_eq!(
        (code, stderr),
        (2, format!("error: {path}: line 1001: {expected_error}. Nothing was written\n"))
    );
    assert_eq!(cluster.ok(&["list"]), "");

    // The validation accepts exactly what the servers do.
    for (key_bytes, overhead) in [(127, 11), (128, 12)] {
        let import = |total_bytes: usize| {
            let (key, value) = ("k".repeat(key_bytes), "v".repeat(total_bytes - key_bytes));
            fs::write(&path, format!("a,1\n{key},{value}\n")).expect("the file is written");
            cluster.kv(&["import", &path], "").2
        };
        let error = import(MAX_REQUEST_BYTES - overhead + 1);
        assert!(error.ends_with("Nothing was written\n"), "{error}");
        assert!(import(MAX_REQUEST_BYTES - overhead).starts_with("imported 2 keys"));
    }
}

pub(crate) fn a_failed_import_ends_before_its_input(cluster: &mut Cluster) {
    let mut command = cluster.kv_command(&["import", "-", "--delimiter", ","]);
    let mut kv = command.stdin(Stdio::piped()).spawn().expect("kv starts");
    let mut input = kv.stdin.take().expect("the stream is piped");
    let lines = format!("a,1\nb,{}\nc,3\nd,4\n", "x".repeat(1_600_000));
    input.write_all(lines.as_bytes()).expect("kv reads its input");
    wait_until("kv has ended", || kv.try_wait().is_ok_and(|status| status.is_some()));

    let output = kv.wait_with_output().expect("kv has ended");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(cluster.ok(&["get", "a"]), "1\n");
    assert!(stderr.contains("up to 2 keys imported before the error"), "{stderr}");
}

pub(crate) fn files_of_other_formats_are_not_imported(cluster: &mut Cluster) {
    cluster.ok(&["put", "old", "stays"]);
    let import = |name: &str, content: &str| {
        let path = cluster.folder().join(name);
        fs::write(&path, content).expect("the file is written");
        let (code, _, stderr) =
            cluster.kv(&["import", path.to_str().expect("the path is valid UTF-8")], "");
        assert_eq!(code == 0, !stderr.starts_with("error: "), "{stderr}");
        code == 0
    };
    // Each line has one comma or contains the key.
    for (name, content) in [
        ("hosts.ini", "[servers]\nweb=a,b\n"),
        ("crontab", "0,30 * * * * backup\n15,45 * * * * sync\n"),
        ("notes.md", "Ann,hello\nBob,bye\n"),
        ("users.json", "{\"name\":\"old\"}\n{\"name\":\"new\"}\n"),
        (
            "keys.json",
            r#"{"header":{"revision":5},"kvs":[{"key":"b2xk","create_revision":2,"mod_revision":2,"version":1}],"count":1}"#,
        ),
    ] {
        assert!(!import(name, content), "{name}");
        assert_eq!(cluster.ok(&["list"]), "old\tstays\n", "{name}");
    }
    assert!(import("mine.json", r#"{"a":"1","b":""}"#));
    assert!(import("two.csv", "c,3\nd,\n"));
    assert!(import("titled.txt", "key,value\ne: f,5\n"));
    assert_eq!(cluster.ok(&["list"]), "a\t1\nb\t\nc\t3\nd\t\ne: f\t5\nold\tstays\n");
}

pub(crate) fn binary_and_empty_values_are_exported_and_imported(cluster: &mut Cluster) {
    cluster.ok(&["put", "a", "1"]);
    let export = || cluster.kv(&["export", "all.json"], "").2;
    assert_eq!(export(), "exported 1 key to all.json\n");
    let read = || cluster.ok(&["txn", r#"{"then":[{"get":{"prefix":""}}]}"#]);
    let puts = r#"{"then":[{"put":{"key":"b","valueBase64":"/w=="}},{"put":{"key":"c","value":""}},{"put":{"keyBase64":"/w==","value":"x"}}]}"#;
    cluster.ok(&["txn", puts]);
    assert_eq!(export(), "exported 4 keys to all.json\n");
    cluster.ok(&["delete", "", "--prefix"]);
    assert_eq!(cluster.kv(&["import", "all.json"], "").2, "imported 4 keys from all.json\n");
    for expected in [
        r#""key":"a","value":"1""#,
        r#""valueBase64":"/w==""#,
        r#""key":"c","value":"""#,
        r#""keyBase64":"/w==""#,
    ] {
        assert!(read().contains(expected), "{expected} is not in {}", read());
    }

    let etcd_dump = r#"{"header":{"revision":5},"kvs":[{"key":"ZA==","create_revision":2,"mod_revision":3,"version":2},{"key":"ZQ==","mod_revision":4,"value":"gA=="}],"count":2}"#;
    let consul_dump = r#"[{"key":"f","flags":0,"value":null},{"key":"g","flags":0,"value":""},{"key":"h","flags":0,"value":"gA=="}]"#;
    for (file, keys) in [(etcd_dump, 2), (consul_dump, 3)] {
        assert_eq!(
            cluster.kv(&["import", "-"], file).2,
            format!("imported {keys} keys from standard input\n")
        );
    }
    for expected in ["d", "f", "g"].map(|key| format!(r#""key":"{key}","value":"""#)) {
        assert!(read().contains(&expected), "{expected} is not in {}", read());
    }
    assert_eq!(read().matches(r#""valueBase64":"gA==""#).count(), 2);
}
