//! Loads snapshots that are correctly encoded, but inconsistent.

use kv_node::replication::load;
use kv_store::{Head, KeyHistory, Revision, Version};
use labrpc::encode;

/// Encodes a snapshot without sessions. Each change is a key and the revision that deleted it.
fn snapshot(head: Head, changes: &[(&str, Revision)]) -> Vec<u8> {
    let mut keys = Vec::new();
    for &(key, modified) in changes {
        let version = Version { modified, order: 0, value: None, created: 0, version: 0, lease: 0 };
        keys.push(KeyHistory { key: key.into(), versions: vec![version] });
    }

    let mut bytes = [&[0xff; 10][..], b"store\n"].concat();
    for part in [encode(&([0_u8; 3], head)), encode(&(1_u8, keys))] {
        bytes.extend((part.len() as u64).to_le_bytes());
        bytes.extend(part);
    }
    bytes
}

#[test]
fn inconsistent_revisions_are_rejected() {
    let head = |revision, compacted, gaps: &[_]| Head {
        revision,
        compacted,
        gaps: gaps.to_vec(),
        leases: Vec::new(),
    };
    let valid = snapshot(head(9, 3, &[(5, 9)]), &[("a", 4), ("a", 4), ("a", 5), ("b", 2)]);
    load(&valid[..]).expect("the snapshot is valid");

    for (head, changes) in [
        (head(Revision::MAX, 0, &[]), &[][..]),
        (head(9, 10, &[]), &[]),
        (head(9, -1, &[]), &[]),
        (head(9, 0, &[(5, 10)]), &[]),
        (head(9, 0, &[(5, Revision::MIN)]), &[]),
        (head(9, 0, &[(Revision::MIN, 5)]), &[]),
        (head(9, 0, &[]), &[("a", 10)]),
        (head(9, 0, &[]), &[("a", -1)]),
        (head(9, 0, &[]), &[("a", 5), ("a", 4)]),
        (head(9, 0, &[]), &[("a", 5), ("b", 6), ("a", 4)]),
    ] {
        let case = format!("{head:?}, {changes:?}");
        let error = load(&snapshot(head, changes)[..]).map(drop).expect_err(&case);
        assert!(error.to_string().contains("inconsistent"), "{case}: {error}");
    }
}
