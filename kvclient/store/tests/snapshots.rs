//! Snapshots that are read while commands continue to execute.

use crate::random;
use crate::rules::put;
use fastrand::Rng;
use kv_store::*;

/// Returns a random command, which may change a key twice.
fn command(rng: &mut Rng, last: Revision) -> Command {
    match random::command(rng, last) {
        Command::Do(operation) => Command::DoOverlapping(operation),
        other => other,
    }
}

/// Returns the complete snapshot of a store as bytes.
fn snapshot_bytes(store: &mut Store) -> Vec<u8> {
    let mut snapshot = store.snapshot();
    let mut bytes = postcard::to_stdvec(&snapshot.head).expect("encoding to memory does not fail");
    while let Some(keys) = next_part(&mut snapshot, store, 50) {
        for key in &keys {
            bytes.extend(postcard::to_stdvec(key).expect("encoding to memory does not fail"));
        }
    }
    bytes
}

/// Returns the next part of a snapshot, or `None` at the end.
pub(crate) fn next_part(
    snapshot: &mut Snapshot,
    store: &Store,
    max_bytes: usize,
) -> Option<Vec<KeyHistory>> {
    loop {
        match snapshot.next(store, max_bytes) {
            Next::Part(keys) => return Some(keys),
            Next::Pending => {}
            Next::End => return None,
            Next::Replaced => panic!("the store has not been replaced"),
        }
    }
}

/// Restores a copy of a store from its snapshot.
pub(crate) fn copy_via_snapshot(store: &mut Store) -> Store {
    let mut snapshot = store.snapshot();
    let mut builder = StoreBuilder::new(snapshot.head.clone(), DEFAULT_HISTORY_BYTES);
    while let Some(keys) = next_part(&mut snapshot, store, 1_000) {
        builder.add(keys);
    }
    builder.finish()
}

#[test]
fn snapshots_contain_keys_after_many_deleted_ones() {
    // The last case has more deleted keys than one call scans.
    for deleted_count in [1, 300, 20_000] {
        let mut store = Store::default();
        let put = |key: String| put(&key, b"x");
        for key in
            (0..deleted_count).map(|n| format!("a{n}")).chain(["b".to_owned(), "c".to_owned()])
        {
            store.execute(&put(key)).expect("the put is valid");
        }
        let keys = Keys::with_prefix(b"a");
        let delete = Command::Do(Operation::Delete(Delete { keys, previous: false }));
        store.execute(&delete).expect("the deletion is valid");
        // Later changes must not appear in a snapshot that has already started.
        let mut snapshot = store.snapshot();
        for key in 0..deleted_count {
            store.execute(&put(format!("aa{key}"))).expect("the put is valid");
        }
        let mut keys_seen = 0;
        let mut parts = 0;
        while let Some(keys) = next_part(&mut snapshot, &store, 1_000) {
            keys_seen += keys.len();
            parts += 1;
        }
        assert!(
            keys_seen == deleted_count + 2 && parts > 0,
            "{keys_seen} keys instead of {deleted_count} + 2; the deleted ones can still be watched"
        );
        drop(snapshot);
        store.execute(&Command::Compact(store.revision())).expect("the revision is available");
        assert_eq!(copy_via_snapshot(&mut store).count(), deleted_count as u64 + 2);
        store.start_without_history(1 << 50);
        assert_eq!(copy_via_snapshot(&mut store).count(), deleted_count as u64 + 2);
    }
}

#[test]
fn a_restored_store_has_its_history_but_no_revisions_after_the_backup() {
    let mut store = Store::default();
    let put = |value: &str| put("a", value.as_bytes());
    for (value, first_revision) in [("1", 100), ("2", 200)] {
        store.execute(&put(value)).expect("the put is valid");
        store.start_from_backup(first_revision);
        store = copy_via_snapshot(&mut store);
    }
    store.execute(&put("3")).expect("the put is valid");
    let value_at = |revision| -> Result<Vec<u8>, CommandError> {
        let read = Read { revision: Some(revision), ..Read::of(Keys::all()) };
        match store.read(&read)?.done {
            Done::Read(found) => Ok(found.pairs[0].value.to_vec()),
            _ => panic!("a read returns `Done::Read`"),
        }
    };
    for (revision, value) in [(2, b"1"), (100, b"1"), (101, b"2"), (200, b"2"), (201, b"3")] {
        assert_eq!(value_at(revision), Ok(value.to_vec()), "{revision}");
    }
    for (revision, oldest) in [(3, 100), (99, 100), (102, 200), (199, 200)] {
        assert_eq!(value_at(revision), Err(CommandError::Compacted(oldest)), "{revision}");
    }
    // A watcher that has seen nothing beyond the backup can resume, and so can one that starts at
    // the new first revision.
    let count_events =
        |from| store.events(&Keys::all(), from, 10).map(|(count_events, _)| count_events.len());
    let compacted_error = |oldest| Err(CommandError::Compacted(oldest));
    for (from, expected) in [
        (2, Ok(3)),
        (3, Ok(2)),
        (4, compacted_error(100)),
        (100, Ok(2)),
        (102, Ok(1)),
        (103, compacted_error(200)),
    ] {
        assert_eq!(count_events(from), expected, "{from}");
    }
    let oldest: Vec<_> = (1..=6).map(|count| store.oldest_of_latest(count)).collect();
    assert_eq!(oldest, [201, 200, 101, 100, 2, 1]);
    // Compacting beyond a gap removes it.
    store.execute(&Command::Compact(150)).expect("the revision has not been compacted yet");
    assert_eq!(store.compacted(), 200);
    assert!(store.snapshot().head.gaps.is_empty());
}

#[test]
fn a_snapshot_ends_when_its_store_is_replaced() {
    let mut store = Store::default();
    let mut snapshot = store.snapshot();
    assert_eq!(snapshot.next(&Store::default(), 1), Next::Replaced);
    let mut other = copy_via_snapshot(&mut store);
    drop(other.snapshot());
    assert_eq!(snapshot.next(&other, 1), Next::Replaced);
    assert_eq!(snapshot.next(&store, 1), Next::End);
}

#[test]
fn a_restored_store_behaves_like_the_original() {
    for seed in 0..300 {
        let rng = &mut Rng::with_seed(seed);
        // Small enough for automatic compaction.
        let history_bytes = rng.u64(300..5_000);
        let mut store = Store::with_history(history_bytes);
        for _ in 0..rng.usize(..200) {
            let _ = store.execute(&command(rng, store.revision()));
        }
        let before = snapshot_bytes(&mut store);
        let mut snapshot = store.snapshot();
        let head = postcard::to_stdvec(&snapshot.head).expect("encoding to memory does not fail");
        let mut builder = StoreBuilder::new(
            postcard::from_bytes(&head).expect("the encoded metadata is valid"),
            history_bytes,
        );
        let mut later_commands = Vec::new();
        while let Some(keys) = next_part(&mut snapshot, &store, rng.usize(1..400)) {
            let keys = postcard::to_stdvec(&keys).expect("encoding to memory does not fail");
            builder.add(postcard::from_bytes(&keys).expect("the encoded keys are valid"));
            for _ in 0..rng.usize(..30) {
                let command = command(rng, store.revision());
                let _ = store.execute(&command);
                later_commands.push(command);
            }
        }
        drop(snapshot);
        let mut restored = builder.finish();
        assert_eq!(
            snapshot_bytes(&mut restored),
            before,
            "seed {seed}: the restored store differs from the state at the start of the snapshot"
        );
        // The same commands lead to the same state, even if the two stores have freed different
        // amounts of memory.
        for command in &later_commands {
            let _ = restored.execute(command);
        }
        for _ in 0..100 {
            let command = command(rng, store.revision());
            assert_eq!(
                store.execute(&command),
                restored.execute(&command),
                "seed {seed}: {command:?}"
            );
        }
        assert_eq!(snapshot_bytes(&mut restored), snapshot_bytes(&mut store), "seed {seed}");
        assert_eq!(restored.count(), store.count());
        let events_of = |store: &Store| store.events(&Keys::all(), store.compacted(), usize::MAX);
        assert_eq!(events_of(&restored), events_of(&store), "seed {seed}");
        while store.free_memory(1_000) || restored.free_memory(1_000) {}
        assert_eq!(restored.bytes(), store.bytes(), "seed {seed}");
    }
}
