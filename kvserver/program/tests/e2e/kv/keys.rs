//! Single keys, transactions and generated load.

use super::command::{Kv, negative_result};
use kv_fixture::{Cluster, block_on};
use labrpc::context;
use std::fs;

/// Needs a cluster that has not issued a client ID yet.
pub(crate) fn consecutive_writes_use_one_session(cluster: &mut Cluster) {
    let node = cluster.node(1).client();
    let next_client_id =
        || block_on(node.lease(context())).expect("the server is running").client_id;
    let first = next_client_id();
    for write in
        [&["put", "k", "a"][..], &["append", "k", "b"], &["cas", "k", "ab", "c"], &["delete", "k"]]
    {
        cluster.ok(write);
    }
    // `kv` does not wait for the server to take the ID back.
    cluster.kv(&["get", "k"], "");
    assert_eq!(next_client_id(), first + 1);
}

pub(crate) fn keys_are_written_read_and_listed(cluster: &mut Cluster) {
    assert_eq!(cluster.ok(&["put", "greeting", "hello"]), "");
    assert_eq!(cluster.ok(&["append", "greeting", " world"]), "");
    assert_eq!(cluster.ok(&["get", "greeting"]), "hello world\n");
    assert_eq!(
        cluster.kv(&["put", "a/b\u{1b}[1m", "-"], "two\nlines\n"),
        (0, String::new(), String::new())
    );
    assert_eq!(cluster.ok(&["list", "a"]), "a/b\\u{1b}[1m\ttwo\\nlines\\n\n");
    assert_eq!(cluster.ok(&["get", "a/b\u{1b}[1m"]), "two\nlines\n");
    assert_eq!(cluster.ok(&["get", "--raw", "greeting"]), "hello world");
    assert!(
        cluster
            .ok(&["get", "greeting", "--json", "--consistency", "leader"])
            .contains("\"consistency\":\"leader\"")
    );
    assert_eq!(cluster.ok(&["cas", "greeting", "hello world", "-5"]), "");
    assert_eq!(
        cluster.kv(&["cas", "greeting", "hello", "bye"], ""),
        negative_result("\"greeting\" does not have the value \"hello\"; nothing was changed")
    );
    assert_eq!(cluster.ok(&["delete", "greeting"]), "");
    assert_eq!(
        cluster.kv(&["get", "greeting"], ""),
        negative_result("key not found: \"greeting\"")
    );
}

pub(crate) fn a_transaction_checks_its_conditions_first(cluster: &mut Cluster) {
    let next_revision = cluster.revision() + 1;
    let first = cluster.ok(&[
        "txn",
        r#"{"if":[{"key":"a","exists":false}],"then":[{"put":{"key":"a","value":"1"}}]}"#,
    ]);
    assert_eq!(
        first,
        format!(
            "{{\"revision\":{next_revision},\"succeeded\":true,\"answers\":[{{\"revision\":{next_revision}}}]}}\n"
        )
    );
    let (code, out, stderr) = cluster
        .kv(&["txn", "-"], r#"{"if":[{"key":"a","value":"2"}],"then":[{"delete":{"key":"a"}}]}"#);
    assert_eq!(
        (code, stderr.as_str()),
        (1, "the transaction's conditions were not met\n"),
        "{out}"
    );
    cluster.ok(&["put", "a", "2"]);
    assert_eq!(cluster.ok(&["get", "a", "--rev", &next_revision.to_string()]), "1\n");
    assert_eq!(
        cluster.kv(&["get", "a", "--rev", &(next_revision + 7).to_string()], ""),
        negative_result(&format!(
            "the revision is in the future; the current revision is {}",
            next_revision + 1
        ))
    );
    cluster.ok(&["put", "b/1", "x"]);
    assert_eq!(cluster.ok(&["delete", "b/", "--prefix"]), "1 deleted\n");
    assert_eq!(cluster.kv(&["txn", "{}x"], "").0, 2);
    for (relation, expected) in
        [("greater", false), ("less", true), ("notEqual", true), ("equal", false)]
    {
        let txn = format!(r#"{{"if":[{{"key":"a","value":"3","is":"{relation}"}}]}}"#);
        assert_eq!(cluster.kv(&["txn", &txn], "").0 == 0, expected, "2 {relation} 3");
    }
}

pub(crate) fn load_writes_results_and_history(cluster: &mut Cluster) {
    let path_of = |name: &str| {
        cluster.folder().join(name).to_str().expect("the path is valid UTF-8").to_owned()
    };
    let json = path_of("load.json");
    let svg = path_of("load.svg");
    let history = path_of("load.jsonl");
    let out = cluster.ok(&[
        "load",
        "--operations",
        "300",
        "--clients",
        "6",
        "--keys",
        "5",
        "--json",
        &json,
        "--svg",
        &svg,
        "--history",
        &history,
    ]);
    assert!(
        out.starts_with("6 clients, unlimited rate, 300 operations: get=1,put=1 on 5 keys"),
        "{out}"
    );
    assert!(out.contains("\n300 operations in "), "{out}");
    assert!(
        fs::read_to_string(json).expect("the file was written").contains("\"operations\": 300,")
    );
    assert!(fs::read_to_string(svg).expect("the file was written").starts_with("<svg"));
    // A header, two lines per operation, and a trailer.
    assert_eq!(fs::read_to_string(&history).expect("the file was written").lines().count(), 602);

    // A value from before the run would look like a violation to whoever checks the history.
    cluster.ok(&["put", "used/7", "earlier"]);
    for (keys, mix, expected) in
        [("8", "get", 2), ("9", "cas", 2), ("7", "get", 0), ("8", "put", 0)]
    {
        let load =
            ["load", "--operations=1", "--clients=1", "--prefix=used/", "--history", &history];
        let (code, _, stderr) =
            cluster.kv(&[&load[..], &["--keys", keys, "--mix", mix]].concat(), "");
        assert_eq!(code, expected, "{keys} {mix}: {stderr}");
    }

    let (code, _, stderr) = cluster.kv(&["load", "--http"], "");
    assert_eq!((code, &*stderr), (3, "error: no server reports an address for its HTTP API\n"));
    let (code, _, stderr) = cluster.kv(&["load", "--clients", "0"], "");
    assert_eq!((code, &*stderr), (2, "error: the number of clients must be at least 1\n"));
    let (code, _, stderr) = cluster.kv(&["load", "--mix", "write=1"], "");
    assert_eq!(code, 2);
    assert!(
        stderr.contains("unknown operation `write`; expected get, put, append, cas or delete"),
        "{stderr}"
    );
}

pub(crate) fn unused_options_are_reported(cluster: &mut Cluster) {
    for (line, code, is_reported) in [
        ("--trace . put a 1", 0, false),
        ("--trace . get a --consistency stale", 0, true),
        ("--trace . delete a --prefix", 0, true),
        ("--trace . txn {}", 0, true),
        ("--consistency stale list", 0, false),
        ("--consistency stale lease list", 0, true),
        ("--consistency leader load --operations 1 --clients 1 --mix get=1", 0, true),
    ] {
        let words: Vec<&str> = line.split(' ').collect();
        let (actual, _, error) = cluster.kv(&words, "");
        assert_eq!((actual, error.contains(words[0])), (code, is_reported), "{line}: {error}");
    }
}
