//! Rules that random commands rarely exercise.

use crate::snapshots::next_part;
use kv_store::*;

pub(crate) fn put(key: &str, value: &[u8]) -> Command {
    let put = Put { key: key.into(), value: Some(value.into()), lease: Some(0), previous: false };
    Command::Do(Operation::Put(put))
}

#[test]
fn memory_is_bounded_without_compaction() {
    let mut store = Store::with_history(100_000);
    let watch = |store: &Store| {
        store
            .events(&Keys::all(), store.compacted(), usize::MAX)
            .expect("the revision is available")
            .0
    };
    for number in 0..10_000 {
        store.execute(&put(&format!("key{}", number % 10), &[0; 100])).expect("the put is valid");
    }
    // 100 bytes for the value, 4 for the key, and 64 for the change itself.
    assert_eq!(watch(&store).len(), 100_000 / 168);
    assert_eq!(store.compacted(), store.revision() - 100_000 / 168 + 1);
    while store.free_memory(1_000) {}
    let mut snapshot = store.snapshot();
    let bytes = postcard::to_stdvec(&next_part(&mut snapshot, &store, usize::MAX))
        .expect("encoding to memory does not fail");
    assert!(bytes.len() < 100_000, "{} bytes", bytes.len());
}

#[test]
fn a_deletion_can_be_watched_at_the_compacted_revision() {
    let mut store = Store::default();
    store.execute(&put("a", b"1")).expect("the put is valid");
    let delete = Delete { keys: Keys::all(), previous: false };
    let delete_revision = store
        .execute(&Command::Do(Operation::Delete(delete)))
        .expect("the deletion is valid")
        .revision;
    store.execute(&put("b", b"2")).expect("the put is valid");
    store.execute(&Command::Compact(delete_revision)).expect("the revision is available");
    while store.free_memory(10) {}
    let (events, _) = store
        .events(&Keys::One("a".into()), delete_revision, 10)
        .expect("the revision is available");
    // As in etcd, the deleted value is not available. Otherwise its memory could not be freed.
    assert!(matches!(&events[..], [Event::Delete(_, _, None)]), "{events:?}");
    let snapshot = store.snapshot().next(&store, 1000);
    assert!(!format!("{snapshot:?}").contains("\"1\""), "{snapshot:?}");
    store.execute(&Command::Compact(delete_revision + 1)).expect("the revision is available");
    assert_eq!(
        store.events(&Keys::all(), delete_revision, 10),
        Err(CommandError::Compacted(delete_revision + 1))
    );
}

#[test]
fn every_key_has_the_empty_prefix() {
    let mut store = Store::default();
    store.execute(&put("\0", b"1")).expect("the put is valid");
    let answer = store.read(&Read::of(Keys::with_prefix(b""))).expect("the read is valid");
    assert!(matches!(answer.done, Done::Read(ReadResult { count: 1, .. })));
}

#[test]
fn a_dry_run_finds_the_previous_pair_of_a_put() {
    let mut store = Store::default();
    store.execute(&put("a", b"1")).expect("the put is valid");
    for previous in [false, true] {
        let put = Operation::Put(Put { previous, ..Put::new("a", "2") });
        let answer = store.execute_read_only(&put.dry_run()).expect("the read is valid");
        assert_eq!(answer.pair_bytes() > 0, previous);
    }
}

#[test]
fn nested_transactions_share_the_operation_limit() {
    let nested_txn = |outer: usize, inner: usize| {
        let read = Operation::Read(Read::of(Keys::all()));
        let inner_txn =
            Operation::Txn(Txn { success: vec![read.clone(); inner], ..Txn::default() });
        let mut success = vec![read; outer - 1];
        success.push(inner_txn);
        Operation::Txn(Txn { success, ..Txn::default() }).check()
    };
    assert_eq!(nested_txn(MAX_OPERATIONS - 3, 3), Ok(()));
    assert_eq!(nested_txn(MAX_OPERATIONS - 3, 4), Err(CommandError::TooManyOperations));
    assert_eq!(nested_txn(MAX_OPERATIONS + 1, 0), Err(CommandError::TooManyOperations));
}

#[test]
fn decoding_limits_the_nesting_of_transactions() {
    // Each level is a transaction without conditions that has one operation in one branch.
    for (opening, closing) in [(&[3, 0, 1][..], &[0][..]), (&[3, 0, 0, 1], &[])] {
        let decode = |depth| {
            let bytes = [opening.repeat(depth), vec![3, 0, 0, 0], closing.repeat(depth)].concat();
            postcard::from_bytes::<Operation>(&bytes).map(|operation| operation.check())
        };
        decode(200_000).expect_err("it would overflow the stack");
        assert_eq!(decode(MAX_OPERATIONS), Ok(Ok(())));
        assert_eq!(decode(MAX_OPERATIONS + 1), Ok(Err(CommandError::TooManyOperations)));
    }
}

#[test]
fn the_version_of_a_restored_key_does_not_overflow() {
    let head = Head { revision: 2, compacted: 0, gaps: Vec::new(), leases: Vec::new() };
    let mut builder = StoreBuilder::new(head, DEFAULT_HISTORY_BYTES);
    let value = Some("old".into());
    let version = Version { modified: 2, order: 0, value, created: 2, version: i64::MAX, lease: 0 };
    builder.add_version(&"k".into(), version);
    let mut store = builder.finish();
    store.execute(&put("k", b"new")).expect("the put is valid");
    assert_eq!(store.scan(&Keys::all()).next().map(|pair| pair.version), Some(i64::MAX));
}

#[test]
fn a_key_is_changed_twice_only_where_etcd_allows_it() {
    let write = |value: Option<&str>| {
        Operation::Put(Put {
            key: "k".into(),
            value: value.map(Into::into),
            lease: Some(0),
            previous: false,
        })
    };
    let delete = |keys| Operation::Delete(Delete { keys, previous: false });
    let delete_one = || delete(Keys::One("k".into()));
    let delete_all = || delete(Keys::all());
    let txn_of = |success| Operation::Txn(Txn { success, ..Txn::default() });
    let put_new = || write(Some("new"));
    for (operations, expected) in [
        (vec![put_new(), delete_all()], Ok("put 2, delete")),
        (vec![delete_all(), put_new(), delete_all()], Ok("delete, put 1, delete")),
        (vec![txn_of(vec![put_new()]), txn_of(vec![delete_one()])], Ok("put 2, delete")),
        (
            vec![txn_of(vec![delete_one()]), txn_of(vec![put_new()])],
            Err(CommandError::ChangedTwice),
        ),
        (vec![put_new(), txn_of(vec![delete_one()])], Err(CommandError::ChangedTwice)),
        (vec![put_new(), delete_all(), put_new()], Err(CommandError::ChangedTwice)),
        (vec![delete_all(), write(None)], Err(CommandError::NothingToKeep)),
    ] {
        let mut store = Store::default();
        let operation = txn_of(operations);
        store.execute(&put("k", b"old")).expect("the put is valid");
        assert_eq!(store.execute(&Command::Do(operation.clone())), Err(CommandError::ChangedTwice));
        let result = store.execute(&Command::DoOverlapping(operation.clone()));
        let describe = |event| match event {
            Event::Put(pair, _) => format!("put {}", pair.version),
            Event::Delete(..) => "delete".to_owned(),
        };
        let (events, _) = store.events(&Keys::all(), 3, 10).expect("the revision is available");
        let events = events.into_iter().map(describe).collect::<Vec<_>>().join(", ");
        assert_eq!(result.map(|_| &*events), expected, "{operation:?}");
        assert_eq!(store.count(), u64::from(expected.is_err()));
    }
}

#[test]
fn metadata_changes_only_from_the_expected_value_and_has_no_revision() {
    let mut store = Store::default();
    for (from, to, succeeded) in
        [(None, Some("a"), true), (None, Some("b"), false), (Some("a"), None, true)]
    {
        let command = Command::SetMetadata {
            name: "n".to_owned(),
            from: from.map(Into::into),
            to: to.map(Into::into),
        };
        assert_eq!(
            store.execute(&command),
            Ok(Answer { revision: 1, done: Done::Txn(succeeded, Vec::new()) })
        );
        assert_eq!(store.metadata("n").is_some(), to.is_some());
    }
}
