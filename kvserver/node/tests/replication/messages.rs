//! The messages that requests share or save, and the guarantees that must survive this.

use crate::cluster::{Cluster, RecordingStore, simulate};
use crate::history::ms;
use futures::future::{join, join_all};
use kv_node::replication::{Entry, Replica, RequestError, SERVICE};
use kv_store::Command;
use labrpc::encode;
use labrpc_sim::Link;
use raft::core::{Membership, Server};
use std::time::Duration;

/// Runs a test with a new cluster, and with its servers, starting with the leader.
fn with_cluster(seed: u64, size: u8, test: impl AsyncFnOnce(&Cluster, &[Server]) + 'static) {
    simulate(seed, size, async move |cluster| {
        cluster.sim.sleep(ms(3_000)).await;
        let mut servers = cluster.servers.clone();
        servers.sort_by_key(|server| !replica(&cluster, *server).raft().get_state().1);
        test(&cluster, &servers).await;
    });
}

fn replica(cluster: &Cluster, server: Server) -> Replica<RecordingStore> {
    cluster.running(server).replica
}

/// Writes a key. A leader has one second to accept the request, and the client waits for four.
async fn put(cluster: &Cluster, server: Server) -> Result<(), RequestError> {
    let command = encode(&Entry::Command(Command::Do(crate::cluster::put(b"key", "value"))));
    let now = cluster.sim.now();
    let replica = replica(cluster, server);
    let request = replica.execute_until(&command, now + ms(1_000), now + ms(4_000));
    cluster.sim.on(server.into(), request).await.map(drop)
}

async fn catch_up(cluster: &Cluster, server: Server) -> Result<(), RequestError> {
    cluster
        .sim
        .on(server.into(), replica(cluster, server).catch_up(cluster.sim.now() + ms(100)))
        .await
}

fn sent_count(cluster: &Cluster, server: Server, service: &'static str) -> u64 {
    cluster.sim.sent_by(server.into(), service).rpcs
}

#[test]
fn pending_requests_are_batched_unless_the_leader_is_an_old_version() {
    for (is_old, expected) in [(false, 1), (true, 50)] {
        with_cluster(1, 3, async move |cluster, servers| {
            let leader = servers[0];
            let follower = servers[1];
            replica(cluster, follower).set_version_check(move |server| is_old && server == leader);
            let before = sent_count(cluster, leader, "raft");
            assert_eq!(join_all((0..50).map(|_| put(cluster, follower))).await, [Ok(()); 50]);
            assert_eq!(sent_count(cluster, follower, SERVICE), expected);
            // Each follower gets the entries, the commit index, and possibly a heartbeat.
            assert!(is_old || sent_count(cluster, leader, "raft") - before <= 6);
        });
    }
}

/// With three remaining voters, the follower's request confirms the leader. With four, a round of
/// heartbeats does.
#[test]
fn catching_up_includes_membership_changes() {
    for size in [4, 5] {
        with_cluster(1, size, async move |cluster, servers| {
            let sim = &cluster.sim;
            let leader = replica(cluster, servers[0]);
            let follower = replica(cluster, servers[1]);
            assert_eq!(catch_up(cluster, servers[1]).await, Ok(()));
            sim.isolate(servers[1], servers);
            let remaining = Membership::of(servers[..servers.len() - 1].iter().copied());
            let change = leader.raft().change(remaining.clone());
            sim.on(servers[0].into(), change).await.expect("the leader has a quorum");
            sim.heal_all(servers);
            assert_eq!(
                sim.on(servers[1].into(), follower.catch_up(sim.now() + ms(3_000))).await,
                Ok(())
            );
            assert_eq!(follower.raft().members(), remaining, "{size} servers");
        });
    }
}

/// Sends the leader 200 writes, ten per millisecond. Returns the longest response time, and how
/// many entries the log had when the last write arrived.
async fn put_at_fixed_rate(cluster: &Cluster, leader: Server) -> (Duration, u64) {
    let last_index = || replica(cluster, leader).raft().state().last_index;
    let before = last_index();
    let writes = (0..200).map(async |number| {
        cluster.sim.sleep(ms(number) / 10).await;
        let start = cluster.sim.now();
        let appended = last_index() - before;
        assert_eq!(put(cluster, leader).await, Ok(()));
        (cluster.sim.now() - start, appended)
    });
    let (latencies, appended): (Vec<_>, Vec<_>) = join_all(writes).await.into_iter().unzip();
    (latencies.into_iter().max().unwrap_or_default(), appended[199])
}

#[test]
fn writes_during_a_commit_are_batched() {
    for (seed, size) in [(1, 3), (2, 5)] {
        with_cluster(seed, size, async move |cluster, servers| {
            cluster.sim.links(&Link::reliable().with_fixed_delay(1));
            let before = sent_count(cluster, servers[0], "raft");
            let (max_latency, _) = put_at_fixed_rate(cluster, servers[0]).await;
            // A commit takes 2.5 to 4 ms, so there are at most nine groups, the last commit index,
            // and a heartbeat.
            let messages = (sent_count(cluster, servers[0], "raft") - before) / u64::from(size - 1);
            assert!(messages <= 11, "{messages} messages");
            assert!(max_latency <= ms(10), "{max_latency:?}");
        });
    }
}

#[test]
fn replication_continues_after_a_reply_to_an_abandoned_message() {
    for delay in 1..=10 {
        with_cluster(delay, 2, async move |cluster, servers| {
            cluster.sim.links(&Link::reliable().with_fixed_delay(1));
            let announce = async {
                cluster.sim.sleep(ms(delay)).await;
                replica(cluster, servers[0]).raft().joined(servers[1]);
            };
            let ((max_latency, _), ()) =
                join(put_at_fixed_rate(cluster, servers[0]), announce).await;
            assert!(max_latency <= ms(20), "{max_latency:?}");
        });
    }
}

#[test]
fn writes_do_not_wait_for_each_other_on_a_slow_network() {
    with_cluster(1, 3, async |cluster, servers| {
        cluster.sim.links(&Link::reliable().with_fixed_delay(20));
        assert_eq!(put(cluster, servers[0]).await, Ok(()));
        assert_eq!(put_at_fixed_rate(cluster, servers[0]).await.1, 199);
    });
}

#[test]
fn pending_writes_survive_a_leader_change() {
    for is_planned in [false, true] {
        with_cluster(1, 3, async move |cluster, servers| {
            cluster.sim.links(&Link::reliable().with_fixed_delay(1));
            let leader = replica(cluster, servers[0]);
            let writes = (0..20).map(async |number| {
                cluster.sim.sleep(ms(number) / 10).await;
                put(cluster, servers[1]).await
            });
            let change = async {
                cluster.sim.sleep(ms(2)).await;
                if is_planned {
                    let transfer = leader.raft().transfer(Some(servers[2]));
                    assert_eq!(cluster.sim.on(servers[0].into(), transfer).await, Ok(()));
                } else {
                    cluster.sim.isolate(servers[0], servers);
                }
            };
            assert_eq!(join(join_all(writes), change).await.0, [Ok(()); 20]);
            assert_eq!(cluster.executed.borrow().len(), 20);
        });
    }
}

#[test]
fn timed_out_request_is_refused_only_if_no_leader_accepted_it() {
    with_cluster(1, 3, async |cluster, servers| {
        cluster.sim.isolate(servers[0], servers);
        for (timeout_ms, error) in [(4_000, RequestError::Unknown), (1_000, RequestError::NoLeader)]
        {
            let start = cluster.sim.now();
            assert_eq!(put(cluster, servers[0]).await, Err(error));
            assert_eq!(cluster.sim.now() - start, ms(timeout_ms));
        }
    });
}

#[test]
fn a_follower_confirms_its_own_reads_only_if_it_completes_a_quorum() {
    for (size, needs_heartbeats) in [(2, false), (3, false), (4, true), (5, true)] {
        with_cluster(1, size, async move |cluster, servers| {
            let before = sent_count(cluster, servers[0], "raft");
            for _ in 0..100 {
                assert_eq!(catch_up(cluster, servers[1]).await, Ok(()));
            }
            let rounds = (sent_count(cluster, servers[0], "raft") - before) / u64::from(size - 1);
            assert_eq!(rounds >= 100, needs_heartbeats, "{rounds} rounds with {size} servers");
        });
    }
}

#[test]
fn a_deposed_leader_and_its_follower_serve_no_reads() {
    for (seed, size) in (0..12).zip([5, 7].into_iter().cycle()) {
        with_cluster(seed, size, async |cluster, servers| {
            let (minority, majority) = servers.split_at(2);
            assert_eq!(catch_up(cluster, minority[1]).await, Ok(()));
            // While they are paused, they do not notice that the others elect a leader.
            for server in minority {
                cluster.sim.pause(*server);
            }
            cluster.sim.partition(servers, &[minority, majority]);
            cluster.sim.sleep(ms(3_000)).await;
            assert_eq!(put(cluster, majority[0]).await, Ok(()));
            for server in minority {
                cluster.sim.resume(*server);
            }
            for server in minority.iter().rev().cycle().take(10) {
                assert_eq!(catch_up(cluster, *server).await, Err(RequestError::NoLeader));
            }
        });
    }
}
