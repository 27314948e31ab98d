//! Copied, cloned or restored data directories must never displace the running original or lose an
//! acknowledged write.

use super::servers::assert_fails_with;
use super::{Servers, wait_until};
use kv_cluster::protocol::{Consistency, NodeError};
use kv_node::{DataDir, Settings, StartError};
use kvclient::protocol::Server;
use labrpc::context;
use raft_wal::Folder;
use raft_wal::memory::MemoryDisk;
use scenario::Scenario;
use std::time::Duration;
use tokio::time::sleep;

pub(super) const CASES: &[Scenario] = &[
    case!(3, a_copied_directory_runs_only_after_recover_or_adopt),
    case!(3, a_clone_is_refused_while_the_original_is_running),
    case!(3, a_server_of_another_cluster_with_the_same_name_excludes_nobody),
    case!(3, a_server_that_is_down_no_longer_counts_as_refused),
    case!(3, a_server_learns_again_what_its_emptied_files_said_about_the_others),
    case!(3, servers_without_fsync_do_not_report_durable_entries),
    case!(3, peers_detect_a_disk_rollback),
    case!(3, a_stalled_peer_does_not_hide_a_rollback_from_the_others),
    case!(3, a_copy_is_adopted_after_its_first_segment_was_deleted),
];

/// The machines that start from copies.
const COPY_MACHINE: u8 = 7;
const SECOND_COPY_MACHINE: u8 = 8;

/// Puts a copy of the disk of s2 into a machine. Returns the settings of s2 at that machine's
/// address.
fn install(servers: &Servers, machine: u8, copy: MemoryDisk) -> Settings {
    servers.replace_disk(machine, copy);
    let mut settings =
        Settings { listen: servers.address(machine), etcd: None, ..servers.settings(2) };
    settings.members.insert(Server(2), settings.listen.clone());
    settings
}

async fn adopt(servers: &Servers, machine: u8, settings: &Settings) -> Result<(), StartError> {
    servers.run_offline(machine, settings, async |dir, settings| dir.adopt(settings)).await
}

async fn a_copied_directory_runs_only_after_recover_or_adopt(servers: &Servers) {
    servers.disable_judge();
    servers.start().await;
    servers.put("k").await;
    let live_copy = install(servers, COPY_MACHINE, servers.disk(2).copy(1));
    assert_fails_with(servers.try_start(COPY_MACHINE, live_copy.clone()).await, "is a copy");
    // The copy may lack writes that were acknowledged later.
    assert_fails_with(adopt(servers, COPY_MACHINE, &live_copy).await, "--cluster-replace s2");
    servers
        .run_offline(COPY_MACHINE, &live_copy, DataDir::recover)
        .await
        .expect("no server is running there");
    servers
        .try_start(COPY_MACHINE, live_copy.clone())
        .await
        .expect("the copy is now a separate cluster");
    servers.stop(COPY_MACHINE).await;
    servers.stop(2).await;
    let original = servers.settings(2);
    assert_fails_with(adopt(servers, 2, &original).await, "is not a copy");

    let stopped_copy = install(servers, SECOND_COPY_MACHINE, servers.disk(2).copy(2));
    let text = servers.read_file(SECOND_COPY_MACHINE, "origin");
    // As if an earlier version, which does not update this file, had run since then.
    servers.write_file(SECOND_COPY_MACHINE, "origin", &text.replace("stopped 1", "stopped 0"));
    assert_fails_with(
        adopt(servers, SECOND_COPY_MACHINE, &stopped_copy).await,
        "was copied while s2 was running",
    );
    servers.write_file(SECOND_COPY_MACHINE, "origin", &text);
    assert_fails_with(
        servers.try_start(SECOND_COPY_MACHINE, stopped_copy.clone()).await,
        "kvserver adopt",
    );
    adopt(servers, SECOND_COPY_MACHINE, &stopped_copy).await.expect("the copy is complete");
    servers
        .try_start(SECOND_COPY_MACHINE, stopped_copy.clone())
        .await
        .expect("the copy may replace the original");
    assert_eq!(
        servers.read(SECOND_COPY_MACHINE, "k", Consistency::Strong).await.as_deref(),
        Ok("x")
    );
    servers.stop(SECOND_COPY_MACHINE).await;
    servers
        .try_start(SECOND_COPY_MACHINE, stopped_copy.clone())
        .await
        .expect("the directory no longer counts as a copy");
}

async fn a_clone_is_refused_while_the_original_is_running(servers: &Servers) {
    servers.start().await;
    servers.put("k").await;
    let settings = install(servers, COPY_MACHINE, servers.disk(2).image(0));
    servers.try_start(COPY_MACHINE, settings).await.expect("the directory looks like the original");
    servers.wait_for_problem(COPY_MACHINE, "another instance of s2 is running at").await;
    assert_eq!(
        servers.read(COPY_MACHINE, "k", Consistency::Strong).await,
        Err(NodeError::NoLeader)
    );
    // The others still accept the original: it forms a majority with the first server, so writes
    // succeed.
    servers.stop(3).await;
    servers.put("l").await;
    servers.restart(3, |_| {}).await;
    servers.stop(1).await;
    servers.put("m").await;
}

async fn a_server_of_another_cluster_with_the_same_name_excludes_nobody(servers: &Servers) {
    servers.disable_judge();
    servers.start().await;
    servers.put("other").await;
    servers.stop_all().await;
    let other_disk = servers.disk(3);
    servers.wipe(&[1, 2, 3]);
    servers.start().await;
    servers.put("k").await;
    servers.stop(3).await;
    servers.replace_disk(3, other_disk);
    servers.restart(3, |_| {}).await;

    let assert_unharmed = async || {
        sleep(Duration::from_secs(10)).await;
        for server in 1..=2 {
            assert_eq!(servers.read(server, "k", Consistency::Strong).await.as_deref(), Ok("x"));
        }
    };
    assert_unharmed().await;
    servers.wait_for_problem(3, "another cluster with the same name").await;
    assert_eq!(servers.read(3, "other", Consistency::Strong).await, Err(NodeError::NoLeader));

    // A restarted server asks for objections, and a former member's address still gets gossip.
    servers.reboot(1, |_| {}).await;
    assert_unharmed().await;
    while servers.node(1).leave(context(), Server(3)).await.expect("s1 is running").is_err() {}
    assert_unharmed().await;
}

async fn a_server_that_is_down_no_longer_counts_as_refused(servers: &Servers) {
    servers.start().await;
    servers.stop(3).await;
    servers.wipe(&[3]);
    servers.restart(3, |settings| settings.cluster = "other".to_owned()).await;
    let is_refused = async || servers.status(1).await.members[2].refused.is_some();
    wait_until("the refusal", async || is_refused().await).await;
    servers.stop(3).await;
    wait_until("the end of the refusal", async || !is_refused().await).await;
}

async fn a_server_learns_again_what_its_emptied_files_said_about_the_others(servers: &Servers) {
    servers.use_tls();
    servers.start().await;
    for file in ["profiles", "roster"] {
        servers.stop(2).await;
        servers.write_file(2, file, "");
        servers.restart(2, |_| {}).await;
        wait_until(file, async || servers.read_file(2, file).contains("s1")).await;
    }
}

async fn servers_without_fsync_do_not_report_durable_entries(servers: &Servers) {
    for fsync in [false, true] {
        servers.wipe(&[1, 2, 3]);
        servers.start_all(|settings| settings.fsync = fsync).await;
        servers.put("k").await;
        servers.stop_all().await;
        let text = servers.read_file(3, "disks");
        let has_reported = text.lines().any(|line| !line.ends_with(" 0"));
        assert_eq!(has_reported, fsync, "{text}");
    }
}

async fn peers_detect_a_disk_rollback(servers: &Servers) {
    servers.start().await;
    servers.put("k").await;
    let old_image = servers.disk(2).image(0);
    for _ in 0..10 {
        servers.put("l").await;
    }
    servers.stop(2).await;
    servers.replace_disk(2, old_image);
    servers.restart(2, |_| {}).await;
    servers
        .wait_for_problem(
            2,
            "s2 may have lost votes and entries that it had acknowledged: its log ends at entry",
        )
        .await;
    // It stays excluded even if the servers that rejected it are down.
    servers.stop(2).await;
    servers.stop(1).await;
    servers.restart(2, |_| {}).await;
    servers.wait_for_problem(2, "its log ends at entry").await;
    servers.restart(1, |_| {}).await;
    servers.put("m").await;
}

async fn a_stalled_peer_does_not_hide_a_rollback_from_the_others(servers: &Servers) {
    servers.start().await;
    // Only the leader can tell s1 how far its own log has got.
    while servers
        .node(2)
        .transfer(context(), Some(Server(2)))
        .await
        .expect("s2 is running")
        .is_err()
    {}
    servers.world.sim.pause(Server(3));
    servers.put("k").await;
    // Each report since the pause is still waiting for s3.
    sleep(Duration::from_millis(300)).await;
    let old_image = servers.disk(2).image(0);
    servers.put("l").await;
    sleep(Duration::from_millis(500)).await;
    servers.machine(2).kill();
    sleep(Duration::from_millis(1)).await;
    servers.replace_disk(2, old_image);
    servers.restart(2, |_| {}).await;
    servers.wait_for_problem(2, "its log ends at entry").await;
}

async fn a_copy_is_adopted_after_its_first_segment_was_deleted(servers: &Servers) {
    servers.disable_judge();
    servers
        .start_all(|settings| (settings.snapshot_bytes, settings.trailing_entries) = (1_000, 1))
        .await;
    let origin = servers.read_file(2, "origin");
    let segment = origin.split_whitespace().nth(1).expect("the first line names the segment");
    while servers.disk(2).names().expect("the disk works").iter().any(|name| name == segment) {
        servers.put(&"k".repeat(1_000)).await;
    }
    servers.stop(2).await;
    let settings = install(servers, COPY_MACHINE, servers.disk(2).copy(1));
    adopt(servers, COPY_MACHINE, &settings).await.expect("the copy is complete");
}
