//! Reads that are executed in steps, and the index of waiters.

use crate::random::{KEYS, command, keys};
use fastrand::Rng;
use kv_store::*;

#[test]
fn commands_between_steps_do_not_change_a_result() {
    let mut step_count = 0;
    for seed in 0..300 {
        let (rng, mut store) = (&mut Rng::with_seed(seed), Store::with_history(2_000));
        let mut write = |store: &mut Store, rng: &mut Rng| {
            let _ = store.execute(&command(rng, store.revision()));
            store.free_memory(usize::MAX);
            step_count += 1;
        };
        for _ in 0..100 {
            write(&mut store, rng);
            let Command::Do(mut operation) = command(rng, store.revision()) else { continue };
            make_read_only(&mut operation);
            let (expected, keys) = (store.execute_read_only(&operation), keys(rng));
            let (from, _hold) = (store.compacted(), store.hold());
            let (events, _) = store.events(&keys, from, 9).expect("it is available");
            let mut event_scan = store.scan_events(from, 9).expect("it is available");
            let mut scan = Scan::new(&store, operation.clone());
            let actual = loop {
                match scan.step(&store, 1).transpose() {
                    Some(answer) => break answer,
                    None => write(&mut store, rng),
                }
            };
            assert_eq!(actual, expected, "seed {seed}: {operation:?}");
            while !event_scan.step(&store, &keys, 1) {
                write(&mut store, rng);
            }
            assert!(event_scan.events.starts_with(&events), "seed {seed}");
        }
    }
    assert!(step_count > 200_000, "{step_count} steps");
}

fn make_read_only(operation: &mut Operation) {
    match operation {
        Operation::Txn(txn) => {
            txn.success.iter_mut().chain(&mut txn.failure).for_each(make_read_only)
        }
        Operation::Read(_) => {}
        _ => *operation = Operation::Read(Read::of(Keys::all())),
    }
}

#[test]
fn a_key_wakes_exactly_the_waiters_whose_range_contains_it() {
    let rng = &mut Rng::with_seed(1);
    let (mut waiters, mut model) = (Waiters::default(), Vec::new());
    for id in 0..5_000 {
        model.push((id, keys(rng)));
        waiters.wait(&model[model.len() - 1].1, id, |id| id % 3 == 0);
        if rng.u8(..20) == 0 {
            let (key, mut woken) = (KEYS[rng.usize(..KEYS.len())], Vec::new());
            waiters.take(&key.into(), |id| woken.extend((id % 3 != 0).then_some(id)));
            woken.sort_unstable();
            let expected = model.extract_if(.., |(_, keys)| keys.contains(key)).map(|(id, _)| id);
            assert_eq!(woken, expected.filter(|id| id % 3 != 0).collect::<Vec<_>>());
        }
    }
    assert!(waiters.len() < model.len() && waiters.len() == waiters.take_all().count());
}
