//! Watchers that move between servers receive every event exactly once and in order.

use crate::cluster::Cluster;
use crate::history::{inject_faults, ms};
use futures::future::{Either, join, join_all, select};
use kv_node::replication::{Entry, Watcher};
use kv_store::*;
use labrpc::encode;
use labrpc_sim::{Options, Outcome, Sim};
use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::rc::Rc;

async fn writer(cluster: Cluster) {
    let mut chance = fastrand::Rng::with_seed(cluster.sim.seed());
    for number in 0..250 {
        let server = cluster.servers[chance.usize(..3)];
        let Some(running) = cluster.server(server) else {
            cluster.sim.sleep(ms(10)).await;
            continue;
        };
        let put = |key: &[u8]| {
            let value = Some((&format!("{number}")).into());
            Operation::Put(Put { key: key.into(), value, lease: Some(0), previous: false })
        };
        let delete = Operation::Delete(Delete { keys: Keys::One(b"b".into()), previous: false });
        let success = if chance.bool() { vec![put(b"a"), put(b"b")] } else { vec![delete, put(b"c")] };
        let txn = Operation::Txn(Txn { success, ..Txn::default() });
        let command = encode(&Entry::Asked(Command::Do(txn)));
        let end = cluster.sim.now() + ms(300);
        let _ = cluster.sim.on(server.into(), running.replica.execute(&command, end)).await;
    }
}

/// Watches on one server for a while, then on the next one, until all events up to `last` have arrived.
async fn watch(cluster: Cluster, keys: Keys, id: u64, last: Rc<Cell<Revision>>) -> Vec<Event> {
    let mut chance = fastrand::Rng::with_seed(id);
    let (mut next, mut told) = (2, Vec::new());
    while last.get() == 0 || next <= last.get() {
        let server = cluster.servers[chance.usize(..3)];
        let Some(running) = cluster.server(server) else {
            cluster.sim.sleep(ms(10)).await;
            continue;
        };
        let mut watcher = Watcher::new(keys.clone(), next);
        for _ in 0..chance.u8(1..20) {
            let time = ms(chance.u64(1..100));
            let events = cluster.sim.on(server.into(), watcher.events(&running.replica));
            match select(pin!(events), pin!(cluster.sim.sleep(time))).await {
                Either::Left((events, _)) => told.extend(events.expect("the history has not been compacted")),
                Either::Right(_) => break,
            }
        }
        next = watcher.next_revision(&running.replica);
    }
    told
}

#[test]
fn watchers_receive_every_event_once_and_in_order() {
    for seed in 0..40 {
        let sim = Sim::new(seed, Options { record: false, ..Options::default() });
        let (world, heard) = (sim.clone(), Rc::new(RefCell::new(Vec::new())));
        let to = heard.clone();
        let (outcome, _) = sim.run(async move {
            let cluster = Cluster::start(world, 3);
            let last = Rc::new(Cell::new(0));
            let all = [Keys::all(), Keys::One(b"b".into()), Keys::From(b"b".into())];
            let watchers =
                (0..).zip(&all).map(|(id, keys)| watch(cluster.clone(), keys.clone(), id, last.clone()));
            let writing = async {
                join(writer(cluster.clone()), inject_faults(cluster.clone())).await;
                cluster.sim.sleep(ms(2_000)).await;
                let store = cluster.server(cluster.servers[0]).expect("all servers are running");
                last.set(store.replica.with_machine(|machine| machine.machine.store.revision()));
            };
            let (told, ()) = join(join_all(watchers), writing).await;
            let store = cluster.server(cluster.servers[0]).expect("all servers are running");
            for (keys, told) in all.iter().zip(told) {
                let should =
                    store.replica.with_machine(|machine| machine.machine.store.events(keys, 2, usize::MAX));
                assert_eq!(told, should.expect("the history has not been compacted").0, "seed {seed}");
                to.borrow_mut().push(told.len());
            }
        });
        assert_eq!(outcome, Outcome::Completed, "seed {seed}");
        assert!(heard.borrow().iter().all(|events| *events > 30), "seed {seed}: {heard:?}");
    }
}

#[test]
fn a_watcher_of_an_idle_key_does_not_fall_behind() {
    let sim = Sim::new(1, Options::default());
    let world = sim.clone();
    let (outcome, _) = sim.run(async move {
        let cluster = Cluster::start(world, 1);
        let server = cluster.servers[0];
        let replica = cluster.server(server).expect("the server is running").replica;
        let execute = async |command: Command| {
            let command = encode(&Entry::Asked(command));
            let end = cluster.sim.now() + ms(3_000);
            cluster
                .sim
                .on(server.into(), replica.execute(&command, end))
                .await
                .expect("the server is the leader")
        };
        let put = |key: &str| {
            let value = Some("x".into());
            Command::Do(Operation::Put(Put { key: key.into(), value, lease: Some(0), previous: false }))
        };
        let mut next = 2;
        for _ in 0..3 {
            let mut watcher = Watcher::new(Keys::One("quiet".into()), next);
            let events = cluster.sim.on(server.into(), watcher.events(&replica));
            let writing = async {
                for _ in 0..5 {
                    execute(put("loud")).await;
                }
                cluster.sim.sleep(ms(10)).await;
            };
            assert!(matches!(select(pin!(events), pin!(writing)).await, Either::Right(_)));
            next = watcher.next_revision(&replica);
            let last = replica.with_machine(|machine| machine.machine.store.revision());
            execute(Command::Compact(last)).await;
        }
        execute(put("quiet")).await;
        let mut watcher = Watcher::new(Keys::One("quiet".into()), next);
        assert_eq!(watcher.events(&replica).await.expect("the revision is available").len(), 1);
    });
    assert_eq!(outcome, Outcome::Completed);
}
