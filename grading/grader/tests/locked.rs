//! What a student's program may read and connect to in a checkout.

use grader::commands::locked::{checkout_root, cores_socket};
use labs::files::{self, Files};
use std::ffi::OsString;

#[test]
fn a_workspace_around_a_checkout_is_not_part_of_it() {
    let home = tempfile::tempdir().expect("a folder");
    let locks = ["Cargo.lock", "ana/Cargo.lock", "ana/.copies/mutants/tree/Cargo.lock"];
    let locks = Files::from(locks.map(|path| (path.to_owned(), Vec::new())));
    files::write(&locks, home.path()).expect("the folder is writable");
    for folder in ["ana", "ana/raft", "ana/.copies/mutants/tree/raft"] {
        assert_eq!(checkout_root(&home.path().join(folder)), home.path().join("ana"));
    }
}

#[test]
fn a_test_filter_is_not_taken_for_a_socket() {
    assert!(cores_socket(&["--raftlab", "cores", "/run/s"].map(OsString::from)).is_some());
    assert!(cores_socket(&["cores", "--nocapture"].map(OsString::from)).is_none());
}
