//! Backs up a store and creates a new cluster from the backup.

use crate::{TestCluster, run};
use kv_cluster::backup;
use kv_node::{Node, Settings, restore};
use raftlab_types::Server;
use std::collections::BTreeMap;
use std::fs::{self, File};

fn revision(shown: &str) -> i64 {
    let number = shown.split("\"revision\":").nth(1).expect(shown);
    number.split(|c: char| !c.is_ascii_digit()).next().and_then(|digits| digits.parse().ok()).expect(shown)
}

#[test]
fn restoring_a_backup_restores_the_complete_store() {
    let mut three = TestCluster::start();
    let lease = three.ok(&["lease", "grant", "600"]);
    three.ok(&["put", "--lease", lease.trim(), "who", "me"]);
    let first = revision(&three.ok(&["txn", "{}"]));
    three.ok(&["put", "--lease", lease.trim(), "who", "you"]);
    // Large enough that the backup spans multiple parts.
    let large = "x".repeat(900_000);
    for key in ["a", "b", "c", "d"] {
        assert_eq!(three.kv(&["put", key, "-"], &large), (0, String::new(), String::new()));
    }
    let file = three.folder.path().join("store.backup");
    let named = file.to_str().expect("text");
    fs::write(&file, "the previous backup").expect("the file is written");
    assert!(backup::open(File::open(&file).expect("the file exists")).is_err());
    three.ok(&["backup", named]);
    let before = revision(&three.ok(&["txn", "{}"]));
    // Later writes are not part of the backup.
    three.ok(&["put", "later", "x"]);
    assert_eq!(
        fs::read_dir(three.folder.path()).expect("the directory exists").count(),
        3,
        "temporary files remain"
    );
    (0..3).for_each(|at| three.stop(at));

    let me = Server(1);
    let address = three.members[&me].clone();
    let folder = three.folder.path().join("restored");
    let settings = || Settings::new("test", me, BTreeMap::from([(me, address.clone())]), folder.clone());
    let held = || backup::open(File::open(&file).expect("the file exists")).expect("the backup is complete");
    assert_eq!(restore(&settings(), held()).expect("the backup is valid"), 5);
    assert!(restore(&settings(), held()).is_err(), "restored into a directory with data");
    let node = Node::start(settings()).expect("the server starts");
    let kv =
        |arguments: &[&str]| run(three.folder.path(), &[arguments, &["--servers", &address]].concat(), "");
    assert_eq!(kv(&["get", "--raw", "d"]), (0, large, String::new()));
    assert_eq!(kv(&["get", "later"]).0, 1);
    // New revisions are higher than any that a client of the old cluster has seen.
    let (_, shown, _) = kv(&["txn", "{}"]);
    assert!(revision(&shown) > before + 1_000_000, "{shown}");
    let (code, _, why) = kv(&["watch", "who", "--rev", &(before + 2).to_string()]);
    assert!(code != 0 && why.contains("compacted"), "{why}");
    // The history is restored, too.
    for (revision, value) in [(first, "me\n"), (before, "you\n")] {
        assert_eq!(kv(&["get", "who", "--rev", &revision.to_string()]).1, value);
    }
    // The lease still exists, and revoking it deletes its key.
    assert_eq!(kv(&["lease", "revoke", lease.trim()]).0, 0);
    assert_eq!(kv(&["get", "who"]).0, 1);
    node.stop().expect("the server stops cleanly");
    // A directory that contains only a log does not count as empty.
    fs::remove_file(folder.join("members")).expect("the file exists");
    assert!(restore(&settings(), held()).is_err());
}
