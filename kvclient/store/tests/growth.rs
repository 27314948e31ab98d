//! Stores with many keys or versions.

use crate::rules::put;
use crate::snapshots::copy_via_snapshot;
use kv_store::*;
use std::collections::BTreeMap;

#[test]
fn many_keys_can_be_read_at_old_revisions_and_are_freed_after_their_deletion() {
    let mut rng = fastrand::Rng::with_seed(1);
    let mut store = Store::with_history(500_000);
    let (mut model, mut checkpoint) = (BTreeMap::<Bytes, Bytes>::new(), (1, Vec::new()));
    let delete = |keys| Command::Do(Operation::Delete(Delete { keys, previous: false }));
    for step in 0..20_000 {
        let key = format!("{}{}", rng.u32(..2_000), "-".repeat(rng.usize(..2) * 30));
        let command = if rng.u8(..30) == 0 {
            model.retain(|other, _| !other.starts_with(key.as_bytes()));
            delete(Keys::with_prefix(key.as_bytes()))
        } else {
            model.insert((&key).into(), (&step.to_string()).into());
            put(&key, step.to_string().as_bytes())
        };
        store.execute(&command).expect("the command is valid");
        if step % 500 == 0 {
            let (revision, pairs) = checkpoint;
            assert_eq!(store.page(&Keys::all(), revision, usize::MAX), Ok(pairs));
            let (events, _) = store.events(&Keys::all(), revision, 1).expect("it is recent");
            assert_eq!(events[0].revision(), revision.max(2));
            assert!(store.pairs(std::ops::Bound::Unbounded).eq(&model));
            checkpoint = (store.revision(), store.scan(&Keys::all()).collect());
        }
    }
    store.execute(&delete(Keys::all())).expect("the deletion is valid");
    store.start_without_history(0);
    while store.free_memory(100) {}
    assert_eq!(store.bytes(), Store::default().bytes());
}

#[test]
fn a_long_history_of_one_key_is_copied_and_freed_in_small_steps() {
    let mut store = Store::default();
    for _ in 0..25_000 {
        store.execute(&put("counter", b"1")).expect("the put is valid");
    }
    assert_eq!(store.snapshot().next(&store, 1), Next::Pending);
    let full_size = store.bytes();
    assert_eq!(copy_via_snapshot(&mut store).bytes(), full_size);
    store.execute(&Command::Compact(store.revision())).expect("the revision is available");
    assert!(store.bytes() > full_size - 10_000, "one command has freed too much");
    while store.free_memory(100) {}
    assert!(store.bytes() < 1_000, "{} bytes", store.bytes());
}

fn delete_all(previous: bool) -> Command {
    Command::Do(Operation::Delete(Delete { keys: Keys::all(), previous }))
}

/// Returns a store with this many keys, which a lease may hold.
fn store_with_keys(count: u32, prefix: &str, lease: LeaseId) -> Store {
    let mut store = Store::default();
    store.execute(&Command::grant(1, 60)).expect("the lease is new");
    for key in 0..count {
        let key = format!("{prefix}{key}").as_str().into();
        let put = Put { key, value: Some("".into()), lease: Some(lease), previous: false };
        store.execute(&Command::Do(Operation::Put(put))).expect("the put is valid");
    }
    store
}

#[test]
fn a_deletion_needs_little_memory_and_after_a_compaction_none_counts() {
    for (prefix, lease, removal) in
        [("", 0, delete_all(false)), (&"long".repeat(20), 1, Command::Revoke(1))]
    {
        let mut store = store_with_keys(5_000, prefix, lease);
        let full_size = store.bytes();
        let revision = store.execute(&removal).expect("the command is valid").revision;
        assert!(store.bytes() <= full_size + full_size / 2);

        store.execute(&Command::Compact(revision)).expect("the revision is available");
        while store.free_memory(100) {}
        for mut store in [copy_via_snapshot(&mut store), store] {
            assert!(store.bytes() < 1_000 && !store.can_compact_deletions());
            let (events, _) = store.events(&Keys::all(), revision, 1).expect("it is available");
            assert_eq!(events.len(), 5_000);

            store.execute(&put("new", b"1")).expect("the put is valid");
            assert!(store.can_compact_deletions());
            store.execute(&Command::Compact(revision + 1)).expect("the revision is available");
            while store.free_memory(100) {}
            assert!(store.total_bytes() < 2_000 && store.version_count() == 1);
        }
    }
}

#[test]
fn a_store_that_is_never_idle_does_not_grow_while_it_has_compacted_data() {
    let mut store = store_with_keys(20_000, "", 0);
    let revision = store.execute(&delete_all(false)).expect("the deletion is valid").revision;
    store.execute(&Command::Compact(revision)).expect("the revision is available");
    let size = store.total_bytes();
    for key in ["a", "b"] {
        store.execute(&put(key, &[0; 500_000])).expect("the put is valid");
        assert!(store.total_bytes() <= size);
    }
}

#[test]
fn the_limit_on_results_changes_only_the_result() {
    let mut omitted_count = 0;
    for seed in 0..200 {
        let rng = &mut fastrand::Rng::with_seed(seed);
        let (mut unlimited, mut limited) = (Store::default(), Store::default());
        for _ in 0..100 {
            let command = crate::random::command(rng, unlimited.revision());
            let expected = unlimited.execute(&command);
            let actual = limited.execute_within(&command, rng.usize(..4) * size_of::<Pair>());
            let omitted = expected.clone().map(|answer| Answer { done: Done::Settled, ..answer });
            assert!(actual == expected || actual == omitted, "seed {seed}: {command:?}");
            omitted_count += u32::from(actual != expected);
        }
        let history = |store: &Store| store.events(&Keys::all(), store.compacted(), usize::MAX);
        assert_eq!(history(&limited), history(&unlimited), "seed {seed}");
    }
    assert!(omitted_count > 1_000, "{omitted_count} results were omitted");

    let mut store = store_with_keys(3_000, "", 0);
    let answer = store.execute_within(&delete_all(true), 2_999 * size_of::<Pair>());
    assert_eq!((answer.map(|answer| answer.done), store.count()), (Ok(Done::Settled), 0));
}

#[test]
#[should_panic(expected = "the snapshot does not have the store's keys")]
fn a_snapshot_that_lacks_a_key_is_not_completed() {
    let mut builder = StoreBuilder::new(Store::default().snapshot().head, DEFAULT_HISTORY_BYTES);
    let value = Some("from a future revision".into());
    let version = Version { modified: 9, order: 0, value, created: 9, version: 1, lease: 0 };
    builder.add_version(&"a".into(), version);
    copy_via_snapshot(&mut builder.finish());
}
