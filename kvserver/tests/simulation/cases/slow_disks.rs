//! Disks that are slow or hang, with the default settings.

use super::{Servers, wait_until};
use crate::world::HUNG;
use kvclient::protocol::Server;
use labrpc::context;
use scenario::Scenario;
use serde_json::json;
use std::time::Duration;
use tokio::time::{Instant, sleep};

pub(super) const CASES: &[Scenario] = &[
    case!(3, slow_disks_cause_no_election_and_no_failed_write),
    case!(3, a_killed_leader_is_replaced_on_slow_disks),
    case!(5, fast_candidates_wait_for_voters_with_slow_disks),
    case!(3, members_and_leaders_change_on_slow_disks),
    case!(3, a_leader_with_a_hung_disk_hands_over_and_is_unhealthy),
    case!(3, a_follower_with_a_hung_disk_is_unhealthy_in_an_idle_cluster),
    case!(3, a_leader_with_a_hung_disk_lets_a_restarted_follower_in),
];

const SLOW: Duration = Duration::from_millis(800);
/// The manual's limit for noticing that a disk hangs, plus a handover.
const DETECTION_TIME: Duration = Duration::from_secs(10);

/// Starts the servers, and returns their numbers, the leader's first.
async fn start(servers: &Servers) -> Vec<u8> {
    servers.start().await;
    servers.put("first").await;
    let leader = servers.wait_for_status(|_| true).await.server.0;
    let mut numbers = servers.running_machines();
    numbers.sort_by_key(|number| *number != leader);
    numbers
}

fn delay_syncs(servers: &Servers, numbers: &[u8], delay: Duration) {
    for number in numbers {
        servers.machine(*number).delay_syncs(delay);
    }
}

/// Writes without a retry.
async fn put(servers: &Servers, server: u8) {
    servers.json(server, "kv/put", &json!({"key": "YQ=="})).await.expect("the write succeeds");
}

async fn slow_disks_cause_no_election_and_no_failed_write(servers: &Servers) {
    let numbers = start(servers).await;
    let term = servers.status(1).await.term;
    for delay in [SLOW, SLOW / 2] {
        delay_syncs(servers, &numbers, delay);
        for round in 0..12 {
            put(servers, round % 3 + 1).await;
            sleep(Duration::from_millis(40) * round.into()).await;
        }
        assert_health(servers, numbers[0], numbers[1], true).await;
    }
    assert_eq!(servers.status(1).await.term, term);
}

async fn replace_leader(servers: &Servers, numbers: &[u8], limit: Duration) {
    let start = Instant::now();
    servers.machine(numbers[0]).kill();
    servers.wait_for_status(|status| status.commit_index == status.last_index).await;
    assert!(start.elapsed() < limit, "the election took {:?}", start.elapsed());
    put(servers, numbers[1]).await;
}

/// The survivors have not written since their disks became slow.
async fn a_killed_leader_is_replaced_on_slow_disks(servers: &Servers) {
    let numbers = start(servers).await;
    sleep(Duration::from_secs(1)).await;
    delay_syncs(servers, &numbers, SLOW);
    replace_leader(servers, &numbers, Duration::from_secs(5)).await;

    let term = servers.status(numbers[1]).await.term;
    servers.restart(numbers[0], |_| {}).await;
    wait_until("it rejoins", async || servers.status(numbers[0]).await.ready).await;
    assert_eq!(servers.status(numbers[1]).await.term, term);
}

async fn fast_candidates_wait_for_voters_with_slow_disks(servers: &Servers) {
    let numbers = start(servers).await;
    delay_syncs(servers, &numbers[3..], SLOW);
    put(servers, numbers[0]).await;
    replace_leader(servers, &numbers, Duration::from_secs(10)).await;
}

async fn members_and_leaders_change_on_slow_disks(servers: &Servers) {
    let numbers = start(servers).await;
    delay_syncs(servers, &[1, 2, 3, 4], SLOW);
    put(servers, 1).await;
    let successor = Server(numbers[1]);
    let transfer = async |server| {
        let response = servers.node(server).transfer(context(), Some(successor)).await;
        assert_eq!(response.expect("the server is running"), Ok(successor));
    };
    // A client repeats a slow request on another server.
    futures::join!(transfer(numbers[0]), transfer(numbers[2]));

    // The new server needs this snapshot.
    let snapshot = servers.node(successor.0).snapshot(context()).await;
    snapshot.expect("the server is running").expect("the disk has space");
    let term = servers.status(1).await.term;
    servers.add(4, |_| {}).await;
    servers.wait_for_members(&[1, 2, 3, 4]).await;
    put(servers, 4).await;
    assert_eq!(servers.status(1).await.term, term);
}

/// Checks all reports on one of three servers. `other` may be stopped only if that one is healthy.
async fn assert_health(servers: &Servers, server: u8, other: u8, is_healthy: bool) {
    let checks = servers.node(server).checks(context()).await.expect("the server is running");
    let problems: Vec<_> = checks.into_iter().filter_map(|check| check.problem).collect();
    assert_eq!(problems.len(), usize::from(!is_healthy), "{problems:?}");

    for path in ["/readyz", "/health"] {
        let (code, body) = servers.etcd(server).await.http(path, &[], "").await;
        assert_eq!((code == 200, body.contains("sync")), (is_healthy, !is_healthy), "{body}");
    }
    assert_eq!(servers.etcd(server).await.http("/livez", &[], "").await.0, 200);

    let response = servers.node(other).may_stop(context(), Server(other)).await;
    match response.expect("the server is running").expect("there is a leader") {
        Some(reason) => assert!(!is_healthy && reason.contains("sync"), "{reason}"),
        None => assert!(is_healthy, "s{other} may be stopped"),
    }
}

async fn assert_unhealthy_until_repaired(servers: &Servers, server: u8, other: u8) {
    assert_health(servers, server, other, false).await;
    let transfer = servers.node(other).transfer(context(), Some(Server(server))).await;
    let refusal = transfer.expect("the server is running").expect_err("it cannot lead");
    assert!(refusal.to_string().contains("sync"), "{refusal}");

    let term = servers.status(other).await.term;
    servers.machine(server).delay_syncs(Duration::ZERO);
    sleep(Duration::from_secs(2)).await;
    assert_health(servers, server, other, true).await;
    assert_eq!(servers.status(other).await.term, term);
}

async fn a_leader_with_a_hung_disk_hands_over_and_is_unhealthy(servers: &Servers) {
    let numbers = start(servers).await;
    servers.machine(numbers[0]).delay_syncs(HUNG);
    for _ in 0..50 {
        put(servers, numbers[1]).await;
        sleep(DETECTION_TIME / 50).await;
    }
    assert_ne!(servers.wait_for_status(|_| true).await.server.0, numbers[0]);
    assert_unhealthy_until_repaired(servers, numbers[0], numbers[1]).await;
}

async fn a_follower_with_a_hung_disk_is_unhealthy_in_an_idle_cluster(servers: &Servers) {
    let numbers = start(servers).await;
    sleep(Duration::from_secs(1)).await;
    servers.machine(numbers[1]).delay_syncs(HUNG);
    sleep(DETECTION_TIME).await;
    assert_unhealthy_until_repaired(servers, numbers[1], numbers[2]).await;
}

async fn a_leader_with_a_hung_disk_lets_a_restarted_follower_in(servers: &Servers) {
    let numbers = start(servers).await;
    sleep(Duration::from_secs(2)).await;
    servers.machine(numbers[0]).delay_syncs(HUNG);
    let changes = servers.disk(numbers[0]).state().changes;

    servers.stop(numbers[1]).await;
    servers.move_to(numbers[1], "host9:7001".to_owned());
    servers.restart(numbers[1], |_| {}).await;
    sleep(DETECTION_TIME).await;
    put(servers, numbers[1]).await;
    // The simulation delays only other threads. On a real disk, such a write would never return.
    let blocking_changes = servers.disk(numbers[0]).state().changes - changes;
    assert_eq!(blocking_changes, 0, "the server's own thread has used the disk");
}
