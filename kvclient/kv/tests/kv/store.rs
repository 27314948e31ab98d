//! Commands that require the store.

use crate::{TestCluster, negative_result};
use std::fs;
use std::time::{Duration, Instant};

#[test]
fn a_transaction_checks_its_conditions_first() {
    let three = TestCluster::start();
    let first =
        three.ok(&["txn", r#"{"if":[{"key":"a","exists":false}],"then":[{"put":{"key":"a","value":"1"}}]}"#]);
    assert_eq!(first, "{\"revision\":2,\"succeeded\":true,\"answers\":[{\"revision\":2}]}\n");
    let (code, out, said) =
        three.kv(&["txn", "-"], r#"{"if":[{"key":"a","value":"2"}],"then":[{"delete":{"key":"a"}}]}"#);
    assert_eq!((code, said.as_str()), (1, "the transaction's conditions were not met\n"), "{out}");
    three.ok(&["put", "a", "2"]);
    assert_eq!(three.ok(&["get", "a", "--rev", "2"]), "1\n");
    assert_eq!(
        three.kv(&["get", "a", "--rev", "9"], ""),
        negative_result("the revision is in the future; the current revision is 3")
    );
    three.ok(&["put", "b/1", "x"]);
    assert_eq!(three.ok(&["delete", "b/", "--prefix"]), "1 deleted\n");
    assert_eq!(three.kv(&["txn", "{}x"], "").0, 2);
    for (is, holds) in [("greater", false), ("less", true), ("notEqual", true), ("equal", false)] {
        let txn = format!(r#"{{"if":[{{"key":"a","value":"3","is":"{is}"}}]}}"#);
        assert_eq!(three.kv(&["txn", &txn], "").0 == 0, holds, "2 {is} 3");
    }
}

#[test]
fn keys_are_deleted_when_their_lease_expires() {
    let three = TestCluster::start();
    let lease = three.ok(&["lease", "grant", "1"]);
    let lease = lease.trim();
    three.ok(&["put", "a", "1", "--lease", lease]);
    assert_eq!(three.ok(&["lease", "renew", lease]), "1 s\n");
    let began = Instant::now();
    while three.kv(&["get", "a"], "").0 == 0 {
        assert!(began.elapsed() < Duration::from_secs(10), "the lease does not expire");
    }
    assert_eq!(
        three.kv(&["lease", "renew", lease], ""),
        negative_result("the lease does not exist or has expired; grant a new one")
    );
}

#[test]
fn a_lease_is_kept_alive_until_it_is_revoked() {
    let three = TestCluster::start();
    let [kept, long] = ["3", "60"].map(|time| three.ok(&["lease", "grant", time]).trim().to_owned());
    assert_eq!(three.ok(&["lease", "list"]).lines().count(), 2);
    three.ok(&["put", "a", "1", "--lease", &kept]);
    std::thread::scope(|scope| {
        let keeping = scope.spawn(|| three.kv(&["lease", "keep-alive", &kept], ""));
        std::thread::sleep(Duration::from_secs(5));
        assert_eq!(three.ok(&["get", "a"]), "1\n");
        three.ok(&["lease", "revoke", &kept]);
        let (code, said, _) = keeping.join().expect("the process exits");
        assert!(code == 1 && said.starts_with("3 s\n3 s\n"), "{said}");
    });
    let left = format!("{{\"lease\":\"{long}\",\"seconds\":60}}\n");
    assert_eq!(three.ok(&["lease", "list", "--json"]), left);
}

#[test]
fn locks_are_mutually_exclusive() {
    let three = TestCluster::start();
    let file = three.folder.path().join("count");
    fs::write(&file, "0").expect("the file is written");
    // If two clients are in the critical section at the same time, an increment is lost.
    let add = format!("n=$(cat {0}); sleep 0.05; echo $((n + 1)) > {0}", file.display());
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| (0..3).for_each(|_| drop(three.ok(&["lock", "count", "sh", "-c", &add]))));
        }
    });
    assert_eq!(fs::read_to_string(&file).expect("the file exists").trim(), "12");
    assert_eq!(three.kv(&["lock", "count", "sh", "-c", "exit 7"], "").0, 7);
    assert_eq!(three.kv(&["elect", "scheduler"], ""), negative_result("no leader for \"scheduler\""));
}

#[test]
fn services_are_registered_until_their_lease_expires() {
    let three = TestCluster::start();
    three.ok(&["service", "register", "web", "10.0.0.1:80", "10.0.0.2:80", "--ttl", "60"]);
    three.ok(&["service", "register", "mail", "[::1]:25", "--ttl", "1"]);
    assert_eq!(three.ok(&["service", "list", "web"]), "web\t10.0.0.1:80\nweb\t10.0.0.2:80\n");
    assert_eq!(three.ok(&["service", "renew", "web", "10.0.0.2:80"]), "60 s\n");
    // The name of another service may have the same prefix.
    let run = ["service", "run", "we", "here:1", "--", "sh", "-c", "exit 3"];
    assert_eq!(three.kv(&run, "").0, 3);
    assert_eq!(three.kv(&["service", "list", "we"], ""), negative_result("we has no registered addresses"));
    three.ok(&["service", "deregister", "web", "10.0.0.1:80"]);
    assert_eq!(three.kv(&["service", "deregister", "web", "10.0.0.1:80"], "").0, 1);
    let began = Instant::now();
    while three.kv(&["service", "list", "mail"], "").0 == 0 {
        assert!(began.elapsed() < Duration::from_secs(10), "the registration does not expire");
    }
    let gone = negative_result(
        "mail is not registered at [::1]:25, or its registration has expired. Register it again",
    );
    assert_eq!(three.kv(&["service", "renew", "mail", "[::1]:25"], ""), gone);
    assert_eq!(three.ok(&["service", "list", "--json"]), "{\"address\":\"10.0.0.2:80\",\"name\":\"web\"}\n");
}

#[test]
fn binary_and_empty_values_are_exported_and_imported() {
    let three = TestCluster::start();
    three.ok(&["put", "a", "1"]);
    let export = || three.kv(&["export", "all.json"], "").2;
    assert_eq!(export(), "exported 1 key to all.json\n");
    let read = || three.ok(&["txn", r#"{"then":[{"get":{"prefix":""}}]}"#]);
    let puts = r#"{"then":[{"put":{"key":"b","valueBase64":"/w=="}},{"put":{"key":"c","value":""}},{"put":{"keyBase64":"/w==","value":"x"}}]}"#;
    three.ok(&["txn", puts]);
    assert_eq!(export(), "exported 4 keys to all.json\n");
    three.ok(&["delete", "", "--prefix"]);
    assert_eq!(three.kv(&["import", "all.json"], "").2, "imported 4 keys from all.json\n");
    for held in [
        r#""key":"a","value":"1""#,
        r#""valueBase64":"/w==""#,
        r#""key":"c","value":"""#,
        r#""keyBase64":"/w==""#,
    ] {
        assert!(read().contains(held), "{held} is not in {}", read());
    }

    let etcd = r#"{"header":{"revision":5},"kvs":[{"key":"ZA==","create_revision":2,"mod_revision":3,"version":2},{"key":"ZQ==","mod_revision":4,"value":"gA=="}],"count":2}"#;
    let consul = r#"[{"key":"f","flags":0,"value":null},{"key":"g","flags":0,"value":""},{"key":"h","flags":0,"value":"gA=="}]"#;
    for (file, keys) in [(etcd, 2), (consul, 3)] {
        assert_eq!(three.kv(&["import", "-"], file).2, format!("imported {keys} keys from standard input\n"));
    }
    for held in ["d", "f", "g"].map(|key| format!(r#""key":"{key}","value":"""#)) {
        assert!(read().contains(&held), "{held} is not in {}", read());
    }
    assert_eq!(read().matches(r#""valueBase64":"gA==""#).count(), 2);
}
