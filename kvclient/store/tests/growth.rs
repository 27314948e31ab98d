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

#[test]
#[should_panic(expected = "the snapshot does not have the store's keys")]
fn a_snapshot_that_lacks_a_key_is_not_completed() {
    let mut builder = StoreBuilder::new(Store::default().snapshot().head, DEFAULT_HISTORY_BYTES);
    let value = Some("from a future revision".into());
    let version = Version { modified: 9, order: 0, value, created: 9, version: 1, lease: 0 };
    builder.add_version(&"a".into(), version);
    copy_via_snapshot(&mut builder.finish());
}
