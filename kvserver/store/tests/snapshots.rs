//! Snapshots that are read while commands continue to execute.

use crate::random;
use fastrand::Rng;
use kv_store::*;

/// Returns a random command, which may change a key twice.
fn command(chance: &mut Rng, last: Revision) -> Command {
    match random::command(chance, last) {
        Command::Do(operation) => Command::DoOverlapping(operation),
        other => other,
    }
}

/// Returns the complete snapshot of a store as bytes.
fn snapshot_bytes(store: &mut Store) -> Vec<u8> {
    let mut snapshot = store.snapshot();
    let mut bytes = postcard::to_stdvec(&snapshot.head).expect("encoding to memory does not fail");
    while let Some(kept) = next_part(&mut snapshot, store, 50) {
        kept.iter().for_each(|one| {
            bytes.extend(postcard::to_stdvec(one).expect("encoding to memory does not fail"))
        });
    }
    bytes
}

/// Returns the next part of a snapshot, or `None` at the end.
pub(crate) fn next_part(snapshot: &mut Snapshot, store: &Store, most: usize) -> Option<Vec<KeyHistory>> {
    loop {
        match snapshot.next(store, most) {
            Next::Part(kept) => return Some(kept),
            Next::Soon => {}
            Next::End => return None,
            Next::Replaced => panic!("the store has not been replaced"),
        }
    }
}

/// Restores a copy of a store from its snapshot.
fn copy_via_snapshot(store: &mut Store) -> Store {
    let mut snapshot = store.snapshot();
    let mut restoring = StoreBuilder::new(snapshot.head.clone(), DEFAULT_HISTORY_BYTES);
    while let Some(kept) = next_part(&mut snapshot, store, 1_000) {
        restoring.add(kept);
    }
    restoring.finish()
}

#[test]
fn snapshots_contain_keys_after_many_deleted_ones() {
    // The last case has more deleted keys than one call scans.
    for gone in [1, 300, 20_000] {
        let mut store = Store::default();
        let put = |key: String| {
            let value = Some("x".into());
            Command::Do(Operation::Put(Put {
                key: key.as_str().into(),
                value,
                lease: Some(0),
                previous: false,
            }))
        };
        for key in (0..gone).map(|n| format!("a{n}")).chain(["b".to_owned(), "c".to_owned()]) {
            store.execute(&put(key)).expect("the put is valid");
        }
        let keys = Keys::with_prefix(b"a");
        let delete = Command::Do(Operation::Delete(Delete { keys, previous: false }));
        store.execute(&delete).expect("the deletion is valid");
        // Later changes must not appear in a snapshot that has already started.
        let mut begun = store.snapshot();
        for key in 0..gone {
            store.execute(&put(format!("aa{key}"))).expect("the put is valid");
        }
        let (mut all, mut parts) = (0, 0);
        while let Some(kept) = next_part(&mut begun, &store, 1_000) {
            (all, parts) = (all + kept.len(), parts + 1);
        }
        assert!(
            all == gone + 2 && parts > 0,
            "{all} keys instead of {gone} + 2; the deleted ones can still be watched"
        );
        drop(begun);
        store.execute(&Command::Compact(store.revision())).expect("the revision is available");
        assert_eq!(copy_via_snapshot(&mut store).count(), gone as u64 + 2);
        store.start_without_history(1 << 50);
        assert_eq!(copy_via_snapshot(&mut store).count(), gone as u64 + 2);
    }
}

#[test]
fn a_restored_store_has_its_history_but_no_revisions_after_the_backup() {
    let mut store = Store::default();
    let put = |value: &str| {
        let (key, value) = ("a".into(), Some(value.into()));
        Command::Do(Operation::Put(Put { key, value, lease: Some(0), previous: false }))
    };
    for (value, began) in [("1", 100), ("2", 200)] {
        store.execute(&put(value)).expect("the put is valid");
        store.start_from_backup(began);
        store = copy_via_snapshot(&mut store);
    }
    store.execute(&put("3")).expect("the put is valid");
    let held = |revision| -> Result<Vec<u8>, Refusal> {
        let read = Read { revision: Some(revision), ..Read::of(Keys::all()) };
        match store.read(&read)?.done {
            Done::Read(found) => Ok(found.pairs[0].value.to_vec()),
            _ => panic!("a read returns `Done::Read`"),
        }
    };
    for (revision, value) in [(2, b"1"), (100, b"1"), (101, b"2"), (200, b"2"), (201, b"3")] {
        assert_eq!(held(revision), Ok(value.to_vec()), "{revision}");
    }
    for (revision, known) in [(3, 100), (99, 100), (102, 200), (199, 200)] {
        assert_eq!(held(revision), Err(Refusal::Compacted(known)), "{revision}");
    }
    // A watcher that has seen nothing beyond the backup can resume, and so can one that starts at the new first
    // revision.
    let events = |from| store.events(&Keys::all(), from, 10).map(|(events, _)| events.len());
    let (read_again, more) = (|known| Err(Refusal::Compacted(known)), Ok);
    for (from, told) in [
        (2, more(3)),
        (3, more(2)),
        (4, read_again(100)),
        (100, more(2)),
        (102, more(1)),
        (103, read_again(200)),
    ] {
        assert_eq!(events(from), told, "{from}");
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
        let chance = &mut Rng::with_seed(seed);
        // Small enough for automatic compaction.
        let history = chance.u64(300..5_000);
        let mut store = Store::with_history(history);
        for _ in 0..chance.usize(..200) {
            let _ = store.execute(&command(chance, store.revision()));
        }
        let before = snapshot_bytes(&mut store);
        let mut snapshot = store.snapshot();
        let head = postcard::to_stdvec(&snapshot.head).expect("encoding to memory does not fail");
        let mut restoring =
            StoreBuilder::new(postcard::from_bytes(&head).expect("the encoded metadata is valid"), history);
        let mut later = Vec::new();
        while let Some(kept) = next_part(&mut snapshot, &store, chance.usize(1..400)) {
            let kept = postcard::to_stdvec(&kept).expect("encoding to memory does not fail");
            restoring.add(postcard::from_bytes(&kept).expect("the encoded keys are valid"));
            for _ in 0..chance.usize(..30) {
                let command = command(chance, store.revision());
                let _ = store.execute(&command);
                later.push(command);
            }
        }
        drop(snapshot);
        let mut restored = restoring.finish();
        assert_eq!(
            snapshot_bytes(&mut restored),
            before,
            "seed {seed}: the restored store differs from the state at the start of the snapshot"
        );
        // The same commands lead to the same state, even if the two stores have freed different amounts of memory.
        later.iter().for_each(|command| drop(restored.execute(command)));
        for _ in 0..100 {
            let command = command(chance, store.revision());
            assert_eq!(store.execute(&command), restored.execute(&command), "seed {seed}: {command:?}");
        }
        assert_eq!(snapshot_bytes(&mut restored), snapshot_bytes(&mut store), "seed {seed}");
        assert_eq!(restored.count(), store.count());
        let events = |store: &Store| store.events(&Keys::all(), store.compacted(), usize::MAX);
        assert_eq!(events(&restored), events(&store), "seed {seed}");
        while store.free_memory(1_000) || restored.free_memory(1_000) {}
        assert_eq!(restored.bytes(), store.bytes(), "seed {seed}");
    }
}
