//! Requests, restarts, snapshots, and the clients and disks that a server refuses.

use super::servers::assert_fails_with;
use super::{Servers, wait_until};
use kv_cluster::protocol::{Consistency, NodeError};
use kv_cluster::{Cluster, Options};
use kv_node::Settings;
use kvclient::protocol::{KvCall, KvOutcome, Server};
use labrpc::context;
use raft_wal::memory::MemoryDisk;
use scenario::Scenario;
use std::time::Duration;
use tokio::time::sleep;

pub(super) const CASES: &[Scenario] = &[
    case!(5, a_slow_election_is_not_reported_as_a_lost_quorum),
    case!(3, any_server_accepts_any_request_and_a_restart_loses_nothing),
    case!(3, a_lagging_server_receives_a_snapshot),
    case!(3, a_lagging_server_receives_entries_that_were_replayed_at_startup),
    case!(3, a_server_with_a_nearly_full_disk_refuses_only_writes),
    case!(3, a_server_with_a_wiped_disk_is_refused),
    case!(3, a_server_with_an_older_copy_of_its_disk_is_refused),
    case!(3, a_data_directory_keeps_its_initial_members),
    case!(3, clients_without_a_certificate_are_refused),
    case!(3, clients_of_another_cluster_are_refused_with_an_explanation),
    case!(3, a_server_without_a_majority_reports_that_there_is_no_leader),
];

async fn a_slow_election_is_not_reported_as_a_lost_quorum(servers: &Servers) {
    servers.start_all(|settings| settings.election_timeout = Duration::from_secs(5)).await;
    let leader = servers.wait_for_status(|status| status.ready).await.server.0;
    sleep(Duration::from_secs(20)).await;
    servers.machine(leader).kill();
    let node = servers.node(leader % 3 + 1);
    for _ in 0..200 {
        let checks = format!("{:?}", node.checks(context()).await);
        assert!(!checks.contains("no quorum"), "{checks}");
        sleep(Duration::from_millis(100)).await;
    }
}

fn put(key: &str, value: &str) -> KvCall {
    KvCall::Put { key: key.to_owned(), value: value.to_owned() }
}

async fn any_server_accepts_any_request_and_a_restart_loses_nothing(servers: &Servers) {
    servers.start().await;
    let cluster = servers.cluster();
    let mut client = servers.client().await;
    client.put("greeting", "hello").await.expect("the write succeeds");
    for (number, (_, node)) in cluster.nodes().iter().enumerate() {
        let result = node
            .operate(context(), put(&format!("by/{number}"), "x"))
            .await
            .expect("the server answers");
        let result = result.expect("the write succeeds");
        assert_eq!(result.outcome, KvOutcome::Done {});
        for consistency in [Consistency::Strong, Consistency::Leader, Consistency::Stale] {
            let read = node.read(context(), format!("by/{number}"), consistency).await;
            let read = read.expect("the server answers").expect("the read succeeds");
            assert_eq!((read.value.as_str(), read.how.consistency), ("x", consistency));
            assert!(read.how.age_ms.is_some());
        }
    }
    let metrics = async || {
        let status = servers.status(1).await;
        servers.machine(1).metrics.borrow().render(&status)
    };
    // The last write was acknowledged once two of the three servers had it.
    wait_until("s1 has every key", async || metrics().await.contains("kv_keys 4")).await;
    let metrics = metrics().await;
    for line in [
        "raft_apply_total{command=\"put\"} 4",
        "raft_has_leader 1",
        "raft_commit_duration_seconds_bucket",
        "kv_keys 4",
    ] {
        assert!(metrics.contains(line), "{line} is missing from:\n{metrics}");
    }
    servers.stop_all().await;
    servers.start_all(|_| {}).await;
    let cluster = servers.cluster();
    let mut client = servers.client().await;
    assert_eq!(client.get("greeting").await.as_deref(), Ok("hello"));
    let page = cluster.ask(async |node| {
        node.list(context(), "by/".to_owned(), None, 2, Consistency::Strong).await
    });
    let page = page.await.expect("the server answers").expect("the read succeeds");
    assert_eq!(page.keys.keys().collect::<Vec<_>>(), ["by/0", "by/1"]);
    assert!(page.more);
}

async fn a_lagging_server_receives_a_snapshot(servers: &Servers) {
    servers.start().await;
    servers.stop(3).await;
    let use_small_snapshots = |settings: &mut Settings| {
        (settings.snapshot_bytes, settings.trailing_entries) = (50_000, 10)
    };
    for server in 1..=2 {
        servers.reboot(server, use_small_snapshots).await;
    }
    let mut client = servers.client().await;
    let mut write_count = 0;
    while servers.status(1).await.snapshot_index == 0 {
        for _ in 0..200 {
            client
                .put(&format!("key{write_count}"), &"x".repeat(100))
                .await
                .expect("the write succeeds");
            write_count += 1;
        }
    }
    servers.restart(3, use_small_snapshots).await;
    let node = servers.node(3);
    wait_until("s3 has every key", async || {
        let page = node.list(context(), "key".to_owned(), None, u32::MAX, Consistency::Stale).await;
        page.expect("the server answers").expect("the read succeeds").keys.len() == write_count
    })
    .await;
}

async fn a_lagging_server_receives_entries_that_were_replayed_at_startup(servers: &Servers) {
    const KEYS: usize = 300;
    // The judge cannot tell what is on the disk of a server that starts from a snapshot without a
    // file.
    servers.disable_judge();
    servers.start().await;
    servers.stop(3).await;
    let mut client = servers.client().await;
    for number in 0..KEYS {
        client.put(&format!("key{number}"), "x").await.expect("the write succeeds");
    }
    let use_short_log = |settings: &mut Settings| settings.trailing_entries = 10;
    for server in 1..=2 {
        // A server learns the commit index with some delay, possibly not until its next start.
        while servers.status(server).await.snapshot_index == 0 {
            sleep(Duration::from_millis(100)).await;
            servers.reboot(server, use_short_log).await;
        }
    }
    servers.restart(3, use_short_log).await;
    wait_until("s3 has every key", async || {
        let status = servers.status(3).await;
        status.keys == KEYS as u64 && status.snapshot_index > 0
    })
    .await;
}

async fn a_server_with_a_nearly_full_disk_refuses_only_writes(servers: &Servers) {
    servers.start().await;
    let mut client = servers.client().await;
    client.put("greeting", "hello").await.expect("the write succeeds");
    for server in 1..=3 {
        servers.reboot(server, |settings| settings.reserve_bytes = Some(u64::MAX)).await;
    }
    let operate = |call: KvCall| {
        let cluster = servers.cluster();
        async move {
            loop {
                let result =
                    cluster.ask(async |node| node.operate(context(), call.clone()).await).await;
                match result.expect("the server answers") {
                    Err(NodeError::NoLeader) => sleep(Duration::from_millis(10)).await,
                    result => return result.map(|result| result.outcome),
                }
            }
        }
    };
    let key = || "greeting".to_owned();
    assert_eq!(operate(put("a", "b")).await, Err(NodeError::NoSpace));
    assert_eq!(
        operate(KvCall::Get { key: key() }).await,
        Ok(KvOutcome::Value { value: "hello".to_owned() })
    );
    servers.stop_all().await;
    servers.start_all(|_| {}).await;
    let mut client = servers.client().await;
    client.put("a", "b").await.expect("there is disk space again");
}

async fn a_server_with_a_wiped_disk_is_refused(servers: &Servers) {
    assert_excluded_with(servers, |_| servers.world.new_disk()).await;
}

async fn a_server_with_an_older_copy_of_its_disk_is_refused(servers: &Servers) {
    assert_excluded_with(servers, |old_image| old_image).await;
}

async fn a_data_directory_keeps_its_initial_members(servers: &Servers) {
    servers.start().await;
    servers
        .reboot(3, |settings| drop(settings.members.insert(Server(4), "host4:1".to_owned())))
        .await;
    let status = servers.status(3).await;
    assert_eq!(status.members.iter().map(|member| member.server.0).collect::<Vec<_>>(), [1, 2, 3]);
}

/// Checks that s2 does not participate with another disk. `choose_disk` gets an image from before
/// its last start.
async fn assert_excluded_with(
    servers: &Servers,
    choose_disk: impl FnOnce(MemoryDisk) -> MemoryDisk,
) {
    servers.start().await;
    servers.stop(2).await;
    let old_image = servers.disk(2).image(0);
    servers.restart(2, |_| {}).await;
    let mut client = servers.client().await;
    client.put("greeting", "hello").await.expect("the write succeeds");
    // Wait until the other servers have recorded its start.
    wait_until("s2 knows the leader", async || servers.status(2).await.leader.is_some()).await;
    servers.stop(2).await;
    servers.replace_disk(2, choose_disk(old_image));
    servers.restart(2, |_| {}).await;
    // Longer than an election takes.
    sleep(Duration::from_secs(1)).await;
    assert_eq!(servers.status(2).await.leader, None);
    let mut client = servers.client().await;
    assert_eq!(client.get("greeting").await.as_deref(), Ok("hello"));
}

async fn clients_without_a_certificate_are_refused(servers: &Servers) {
    servers.start().await;
    servers.stop_all().await;
    servers.use_tls();
    servers.start_all(|_| {}).await;
    servers.put("greeting").await;
    let options = Options { timeout: Duration::from_millis(500), ..Options::default() };
    Cluster::new(servers.addresses(), options)
        .ask(async |node| node.status(context()).await)
        .await
        .expect_err("the client has no certificate");
}

async fn clients_of_another_cluster_are_refused_with_an_explanation(servers: &Servers) {
    servers.start().await;
    let options = Options { cluster: Some("other".to_owned()), ..Options::default() };
    let cluster = Cluster::new(vec![servers.address(1)], options);
    let result = cluster.ask(async |node| node.status(context()).await).await;
    assert_fails_with(result, "cluster `test`, but the caller expected cluster `other`");
}

async fn a_server_without_a_majority_reports_that_there_is_no_leader(servers: &Servers) {
    servers.start().await;
    servers.stop(2).await;
    servers.stop(3).await;
    let node = servers.node(1);
    // If it was the leader, it takes a while to notice that it has lost its quorum.
    servers.wait_for_leader_loss(1).await;
    assert_eq!(
        node.operate(context(), put("a", "b")).await.expect("the server answers"),
        Err(NodeError::NoLeader)
    );
    let stale_read =
        node.read(context(), "a".to_owned(), Consistency::Stale).await.expect("the server answers");
    assert_eq!(stale_read.expect("a stale read needs no other server").value, "");
}
