//! Tests the names that `cargo labs new` accepts.

use labs::new::check_name;

#[test]
fn name_must_be_valid_as_crate_and_test_filter() {
    let lock = "name = \"tokio\"\nname = \"raft-wal\"\n";
    for name in ["gossip", "two-phase", "paxos2", "label", "wal"] {
        assert_eq!(check_name(name, lock), None, "{name}");
    }
    for name in [
        "", "Gossip", "2pc", "a--b", "../up", "a b", "lab7", "store-x", "match", "tokio",
        "raft_wal",
    ] {
        assert!(check_name(name, lock).is_some(), "{name}");
    }
}
