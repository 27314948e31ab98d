//! The messages that requests share or save, and the guarantees that must survive this.

use crate::cluster::{Cluster, RecordingStore};
use crate::history::ms;
use futures::future::join_all;
use kv_node::replication::{Entry, Replica, RequestError, SERVICE};
use kv_store::{Command, Operation, Put};
use labrpc::encode;
use labrpc_sim::{Options, Outcome, Sim};
use raft::core::Server;

/// Runs a test with a new cluster, and with its servers, starting with the leader.
fn with_cluster(seed: u64, size: u8, test: impl AsyncFnOnce(&Cluster, &[Server]) + 'static) {
    let sim = Sim::new(seed, Options { record: false, ..Options::default() });
    let world = sim.clone();
    let (outcome, _) = sim.run(async move {
        let cluster = Cluster::start(world, size);
        cluster.sim.sleep(ms(3_000)).await;
        let mut servers = cluster.servers.clone();
        servers.sort_by_key(|server| !replica(&cluster, *server).raft().get_state().1);
        test(&cluster, &servers).await;
    });
    assert_eq!(outcome, Outcome::Completed, "seed {seed}");
}

fn replica(cluster: &Cluster, server: Server) -> Replica<RecordingStore> {
    cluster.server(server).expect("the server is running").replica
}

/// Writes a key. A leader has one second to accept the request, and the client waits for four.
async fn put(cluster: &Cluster, server: Server) -> Result<(), RequestError> {
    let put = Put { key: "key".into(), value: Some("value".into()), lease: Some(0), previous: false };
    let (command, now) = (encode(&Entry::Asked(Command::Do(Operation::Put(put)))), cluster.sim.now());
    let replica = replica(cluster, server);
    let done = replica.execute_until(&command, now + ms(1_000), now + ms(4_000));
    cluster.sim.on(server.into(), done).await.map(drop)
}

async fn catch_up(cluster: &Cluster, server: Server) -> Result<(), RequestError> {
    cluster.sim.on(server.into(), replica(cluster, server).catch_up(cluster.sim.now() + ms(100))).await
}

fn sent(cluster: &Cluster, server: Server, service: &'static str) -> u64 {
    cluster.sim.sent_by(server.into(), service).rpcs
}

#[test]
fn waiting_requests_share_their_messages_unless_the_leader_is_too_old() {
    for (is_old, expected) in [(false, 1), (true, 50)] {
        with_cluster(1, 3, async move |cluster, servers| {
            let (leader, follower) = (servers[0], servers[1]);
            replica(cluster, follower).set_version_check(move |server| is_old && server == leader);
            let before = sent(cluster, leader, "raft");
            assert_eq!(join_all((0..50).map(|_| put(cluster, follower))).await, [Ok(()); 50]);
            assert_eq!(sent(cluster, follower, SERVICE), expected);
            // Each follower gets the entries, the commit index, and possibly a heartbeat.
            assert!(is_old || sent(cluster, leader, "raft") - before <= 6);
        });
    }
}

#[test]
fn a_request_fails_at_its_deadline_and_is_refused_only_if_no_leader_took_it() {
    with_cluster(1, 3, async |cluster, servers| {
        cluster.sim.isolate(servers[0], servers);
        for (wait, why) in [(4_000, RequestError::Unknown), (1_000, RequestError::NoLeader)] {
            let start = cluster.sim.now();
            assert_eq!(put(cluster, servers[0]).await, Err(why));
            assert_eq!(cluster.sim.now() - start, ms(wait));
        }
    });
}

#[test]
fn a_follower_confirms_its_own_reads_only_if_it_completes_a_quorum() {
    for (size, needs_heartbeats) in [(2, false), (3, false), (4, true), (5, true)] {
        with_cluster(1, size, async move |cluster, servers| {
            let before = sent(cluster, servers[0], "raft");
            for _ in 0..100 {
                assert_eq!(catch_up(cluster, servers[1]).await, Ok(()));
            }
            let rounds = (sent(cluster, servers[0], "raft") - before) / u64::from(size - 1);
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
            minority.iter().for_each(|server| cluster.sim.pause(*server));
            cluster.sim.partition(servers, &[minority, majority]);
            cluster.sim.sleep(ms(3_000)).await;
            assert_eq!(put(cluster, majority[0]).await, Ok(()));
            minority.iter().for_each(|server| cluster.sim.resume(*server));
            for server in minority.iter().rev().cycle().take(10) {
                assert_eq!(catch_up(cluster, *server).await, Err(RequestError::NoLeader));
            }
        });
    }
}
