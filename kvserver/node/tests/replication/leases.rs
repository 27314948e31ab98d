//! Leases last at least as long as their holder was promised, and expire if they are not renewed.

use crate::cluster::{Cluster, simulate};
use crate::history::{inject_faults, ms};
use futures::future::{join, join_all};
use kv_node::replication::{Entry, EntryResult};
use kv_store::*;
use labrpc::encode;
use std::time::Duration;

const TTL_SECONDS: i64 = 1;
const CLIENTS: usize = 200;

/// Grants a lease, attaches a key to it, and renews it for a while. Returns the earliest time at
/// which the lease may expire, if it was granted.
async fn hold_lease(cluster: Cluster, id: i64) -> Duration {
    let mut rng = fastrand::Rng::with_seed(cluster.sim.seed() * 100 + id as u64);
    let mut valid_until = Duration::ZERO;
    let mut is_granted = false;
    let key: Bytes = (&format!("{id}")).into();
    for _ in 0..30 {
        cluster.sim.sleep(ms(rng.u64(50..500))).await;
        let server = cluster.servers[rng.usize(..3)];
        let Some(running) = cluster.server(server) else { continue };
        let start = cluster.sim.now();
        let deadline = cluster.sim.now() + ms(400);
        if is_granted {
            let renewal =
                cluster.sim.on(server.into(), running.leases.renew(vec![id], deadline)).await;
            match renewal.as_deref() {
                Ok([TTL_SECONDS]) => valid_until = start + Duration::from_secs(1),
                Ok([0]) => {
                    assert!(cluster.sim.now() >= valid_until, "lease {id} expired too early");
                    return valid_until;
                }
                _ => {}
            }
        } else {
            let grant = encode(&Entry::Command(Command::Grant { lease: id, seconds: TTL_SECONDS }));
            let put = Put {
                key: key.clone(),
                value: Some(Bytes::default()),
                lease: Some(id),
                previous: false,
            };
            let put = encode(&Entry::Command(Command::Do(Operation::Put(put))));
            let grant_result =
                cluster.sim.on(server.into(), running.replica.execute(&grant, deadline)).await;
            is_granted = matches!(grant_result, Ok(EntryResult::Store(Ok(_))));
            if is_granted {
                valid_until = start + Duration::from_secs(1);
                let _ =
                    cluster.sim.on(server.into(), running.replica.execute(&put, deadline)).await;
            }
        }
        // No server may delete the key before that time.
        let is_deleted =
            cluster.servers.iter().filter_map(|server| cluster.server(*server)).any(|running| {
                let history = running
                    .with_store(|store| store.events(&Keys::One(key.clone()), 2, usize::MAX));
                let (events, _) = history.expect("the history has not been compacted");
                events.iter().any(|event| matches!(event, Event::Delete(..)))
            });
        assert!(
            !is_deleted || cluster.sim.now() >= valid_until,
            "seed {}: the key of lease {id} was deleted",
            cluster.sim.seed()
        );
    }
    valid_until
}

#[test]
fn lease_lasts_for_its_ttl_and_then_expires() {
    for seed in 0..60 {
        simulate(seed, 3, async move |cluster| {
            let holders = (1..=5).map(|id| hold_lease(cluster.clone(), id));
            let (valid_until, ()) = join(join_all(holders), inject_faults(cluster.clone())).await;
            assert!(
                valid_until.iter().any(|valid_until| *valid_until > ms(3_000)),
                "seed {seed}: no client could renew a lease"
            );
            cluster.sim.sleep(ms(5_000)).await;
            for server in &cluster.servers {
                let running = cluster.running(*server);
                let leases = running.with_store(|store| store.leases().count());
                let keys = running.with_store(|store| store.read(&Read::of(Keys::all())));
                let Ok(Answer { done: Done::Read(result), .. }) = keys else {
                    panic!("the read is valid")
                };
                assert_eq!(
                    (leases, result.count),
                    (0, 0),
                    "seed {seed}: {server} still has expired leases or their keys"
                );
            }
        });
    }
}

/// Executes a command on a server of a healthy cluster. Returns whether the store accepted it.
async fn execute(cluster: &Cluster, server: usize, command: Command) -> bool {
    let result =
        cluster.execute(cluster.servers[server], command, cluster.sim.now() + ms(5_000)).await;
    matches!(result.expect("the cluster is healthy"), EntryResult::Store(Ok(_)))
}

/// Runs a client for each of many lease IDs. Returns the expiry entries in the log, and the leases
/// that are left.
fn run_clients(seed: u64, client: impl AsyncFn(&Cluster, i64) + 'static) -> (usize, usize) {
    simulate(seed, 3, async move |cluster| {
        cluster.sim.sleep(ms(2_000)).await;
        join_all((1..=CLIENTS).map(|lease| client(&cluster, lease as i64))).await;
        cluster.sim.sleep(ms(3_000)).await;
        let is_expiry =
            |(command, _): &&(Vec<u8>, _)| matches!(Entry::decode(command), Entry::Expiry { .. });
        let leases = cluster.running(cluster.servers[0]).with_store(|store| store.leases().count());
        (cluster.executed.borrow().values().filter(is_expiry).count(), leases)
    })
}

#[test]
fn a_revoked_lease_does_not_expire() {
    let counts = run_clients(1, async |cluster, lease| {
        assert!(execute(cluster, 0, Command::grant(lease, TTL_SECONDS)).await);
        cluster.sim.sleep(ms(500)).await;
        assert!(execute(cluster, 1, Command::Revoke(lease)).await);
    });
    assert_eq!(counts, (0, 0));
}

#[test]
fn stale_expiry_does_not_revoke_a_new_lease_with_the_same_id() {
    for seed in 0..10 {
        let (_, leases) = run_clients(seed, async |cluster, lease| {
            let server = lease as usize % 3;
            assert!(execute(cluster, server, Command::grant(lease, TTL_SECONDS)).await);
            // Around the moment of the expiry, both commands are in the log, but not committed.
            cluster.sim.sleep(ms(900 + 3 * lease as u64)).await;
            let grant = || execute(cluster, server, Command::grant(lease, 600));
            let (_, is_granted) =
                join(execute(cluster, server, Command::Revoke(lease)), grant()).await;
            assert!(is_granted || grant().await);
            let server = cluster.servers[server];
            let deadline = cluster.sim.now() + ms(5_000);
            let leases = cluster.running(server).leases;
            let remaining = cluster.sim.on(server.into(), leases.remaining(lease, deadline)).await;
            assert!(matches!(remaining, Ok(Some((599.., 600)))), "lease {lease}: {remaining:?}");
            assert_eq!(
                cluster.sim.on(server.into(), leases.renew(vec![lease], deadline)).await,
                Ok(vec![600])
            );
        });
        assert_eq!(leases, CLIENTS, "seed {seed}");
    }
}
