//! Leases last at least as long as their holder was promised, and expire if they are not renewed.

use crate::cluster::Cluster;
use crate::history::{inject_faults, ms};
use futures::future::{join, join_all};
use kv_node::replication::{Entry, EntryResult};
use kv_store::*;
use labrpc::encode;
use labrpc_sim::{Options, Outcome, Sim};
use std::time::Duration;

const TTL_SECONDS: i64 = 1;

/// Grants a lease, attaches a key to it, and renews it for a while. Returns the earliest time at which the lease may
/// expire, if it was granted.
async fn hold_lease(cluster: Cluster, id: i64) -> Duration {
    let mut chance = fastrand::Rng::with_seed(cluster.sim.seed() * 100 + id as u64);
    let (mut holds, mut is_granted) = (Duration::ZERO, false);
    let key: Bytes = (&format!("{id}")).into();
    for _ in 0..30 {
        cluster.sim.sleep(ms(chance.u64(50..500))).await;
        let server = cluster.servers[chance.usize(..3)];
        let Some(running) = cluster.server(server) else { continue };
        let (from, end) = (cluster.sim.now(), cluster.sim.now() + ms(400));
        if is_granted {
            let renewed = cluster.sim.on(server.into(), running.leases.renew(vec![id], end)).await;
            match renewed.as_deref() {
                Ok([TTL_SECONDS]) => holds = from + Duration::from_secs(1),
                Ok([0]) => {
                    assert!(cluster.sim.now() >= holds, "lease {id} expired too early");
                    return holds;
                }
                _ => {}
            }
        } else {
            let grant = encode(&Entry::Asked(Command::Grant { lease: id, seconds: TTL_SECONDS }));
            let put =
                Put { key: key.clone(), value: Some(Bytes::default()), lease: Some(id), previous: false };
            let put = encode(&Entry::Asked(Command::Do(Operation::Put(put))));
            let granted = cluster.sim.on(server.into(), running.replica.execute(&grant, end)).await;
            is_granted = matches!(granted, Ok(EntryResult::Store(Ok(_))));
            if is_granted {
                holds = from + Duration::from_secs(1);
                let _ = cluster.sim.on(server.into(), running.replica.execute(&put, end)).await;
            }
        }
        // No server may delete the key before that time.
        let ended = cluster.servers.iter().filter_map(|server| cluster.server(*server)).any(|running| {
            let past = running
                .replica
                .with_machine(|machine| machine.machine.store.events(&Keys::One(key.clone()), 2, usize::MAX));
            past.expect("the history has not been compacted")
                .0
                .iter()
                .any(|event| matches!(event, Event::Delete(..)))
        });
        assert!(
            !ended || cluster.sim.now() >= holds,
            "seed {}: the key of lease {id} was deleted",
            cluster.sim.seed()
        );
    }
    holds
}

#[test]
fn a_lease_lasts_as_long_as_promised_and_then_expires() {
    for seed in 0..60 {
        let sim = Sim::new(seed, Options { record: false, ..Options::default() });
        let world = sim.clone();
        let (outcome, _) = sim.run(async move {
            let cluster = Cluster::start(world, 3);
            let holders = (1..=5).map(|id| hold_lease(cluster.clone(), id));
            let (holds, ()) = join(join_all(holders), inject_faults(cluster.clone())).await;
            assert!(
                holds.iter().any(|holds| *holds > ms(3_000)),
                "seed {seed}: no client could renew a lease"
            );
            cluster.sim.sleep(ms(5_000)).await;
            for server in &cluster.servers {
                let store = cluster.server(*server).expect("all servers are running").replica;
                let (leases, keys) = store.with_machine(|machine| {
                    let store = &machine.machine.store;
                    (store.leases().count(), store.read(&Read::of(Keys::all())))
                });
                let Ok(Answer { done: Done::Read(found), .. }) = keys else { panic!("the read is valid") };
                assert_eq!(
                    (leases, found.count),
                    (0, 0),
                    "seed {seed}: {server} still has expired leases or their keys"
                );
            }
        });
        assert_eq!(outcome, Outcome::Completed, "seed {seed}");
    }
}
