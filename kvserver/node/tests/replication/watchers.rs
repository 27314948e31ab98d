//! Watchers that move between servers receive every event exactly once and in order.

use crate::cluster::{Cluster, put, simulate};
use crate::history::{inject_faults, ms};
use futures::future::{Either, join, join_all, select};
use kv_node::replication::Watcher;
use kv_store::*;
use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;

async fn run_writer(cluster: Cluster) {
    let mut rng = fastrand::Rng::with_seed(cluster.sim.seed());
    for number in 0..250 {
        let server = cluster.servers[rng.usize(..3)];
        if cluster.server(server).is_none() {
            cluster.sim.sleep(ms(10)).await;
            continue;
        }
        let put = |key| put(key, &number.to_string());
        let delete = Operation::Delete(Delete { keys: Keys::One(b"b".into()), previous: false });
        let success = if rng.bool() { vec![put(b"a"), put(b"b")] } else { vec![delete, put(b"c")] };
        let txn = Operation::Txn(Txn { success, ..Txn::default() });
        let _ = cluster.execute(server, Command::Do(txn), cluster.sim.now() + ms(300)).await;
    }
}

/// Watches on one server for a while, then on the next one, until all events up to `last` have
/// arrived.
async fn watch(cluster: Cluster, keys: Keys, id: u64, last: Rc<Cell<Revision>>) -> Vec<Event> {
    let mut rng = fastrand::Rng::with_seed(id);
    let mut next = 2;
    let mut received = Vec::new();
    while last.get() == 0 || next <= last.get() {
        let server = cluster.servers[rng.usize(..3)];
        let Some(running) = cluster.server(server) else {
            cluster.sim.sleep(ms(10)).await;
            continue;
        };
        let mut watcher = Watcher::new(keys.clone(), next);
        for _ in 0..rng.u8(1..20) {
            let duration = ms(rng.u64(1..100));
            let events = cluster.sim.on(server.into(), watcher.events(&running.replica));
            match select(pin!(events), pin!(cluster.sim.sleep(duration))).await {
                Either::Left((events, _)) => {
                    received.extend(events.expect("the history has not been compacted"))
                }
                Either::Right(_) => break,
            }
        }
        next = watcher.next_revision(&running.replica);
    }
    received
}

#[test]
fn watchers_receive_every_event_once_and_in_order() {
    for seed in 0..40 {
        simulate(seed, 3, async move |cluster| {
            let last = Rc::new(Cell::new(0));
            let ranges = [Keys::all(), Keys::One(b"b".into()), Keys::From(b"b".into())];
            let watchers = (0..)
                .zip(&ranges)
                .map(|(id, keys)| watch(cluster.clone(), keys.clone(), id, last.clone()));
            let writes = async {
                join(run_writer(cluster.clone()), inject_faults(cluster.clone())).await;
                cluster.sim.sleep(ms(2_000)).await;
                last.set(cluster.running(cluster.servers[0]).with_store(Store::revision));
            };
            let (received, ()) = join(join_all(watchers), writes).await;
            let server = cluster.running(cluster.servers[0]);
            for (keys, received) in ranges.iter().zip(received) {
                let expected = server.with_store(|store| store.events(keys, 2, usize::MAX));
                assert_eq!(
                    received,
                    expected.expect("the history has not been compacted").0,
                    "seed {seed}"
                );
                assert!(received.len() > 30, "seed {seed}: only {} events", received.len());
            }
        });
    }
}

#[test]
fn a_watcher_of_an_idle_key_does_not_fall_behind() {
    simulate(1, 1, async |cluster| {
        let server = cluster.servers[0];
        let replica = cluster.running(server).replica;
        let execute = async |command: Command| {
            cluster
                .execute(server, command, cluster.sim.now() + ms(3_000))
                .await
                .expect("the server is the leader")
        };
        let put = |key: &str| Command::Do(put(key.as_bytes(), "x"));
        let mut next = 2;
        for _ in 0..3 {
            let mut watcher = Watcher::new(Keys::One("quiet".into()), next);
            let events = cluster.sim.on(server.into(), watcher.events(&replica));
            let writes = async {
                for _ in 0..5 {
                    execute(put("loud")).await;
                }
                cluster.sim.sleep(ms(10)).await;
            };
            assert!(matches!(select(pin!(events), pin!(writes)).await, Either::Right(_)));
            next = watcher.next_revision(&replica);
            let last = cluster.running(server).with_store(Store::revision);
            execute(Command::Compact(last)).await;
        }
        execute(put("quiet")).await;
        let mut watcher = Watcher::new(Keys::One("quiet".into()), next);
        assert_eq!(watcher.events(&replica).await.expect("the revision is available").len(), 1);
    });
}
