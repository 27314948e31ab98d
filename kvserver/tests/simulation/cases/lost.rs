//! Lost disks: no acknowledged write is silently lost, and the last surviving server's data can be
//! recovered.

use super::servers::assert_fails_with;
use super::{Servers, wait_until};
use kv_cluster::protocol::{Consistency, NodeError};
use kv_cluster::{Cluster, Options};
use kv_node::{DataDir, Settings};
use kv_store::{Keys, Read};
use kvclient::protocol::Server;
use labrpc::context;
use raft_wal::Folder;
use scenario::Scenario;
use std::time::Duration;
use tokio::time::sleep;

pub(super) const CASES: &[Scenario] = &[
    case!(3, a_majority_without_data_does_not_create_a_new_cluster),
    case!(1, a_server_that_has_lost_its_log_does_not_start),
    case!(1, a_server_starts_only_once_a_lost_file_is_back),
    case!(3, a_late_member_does_not_vouch_for_a_wiped_one),
    case!(3, a_replacement_joins_although_the_first_address_has_lost_its_data),
    case!(2, an_address_can_be_corrected_until_the_cluster_exists),
    case!(1, a_similar_name_is_another_cluster),
    case!(3, new_servers_join_an_existing_cluster_instead_of_creating_one),
    case!(3, a_cluster_can_be_created_without_an_excluded_server),
    case!(3, the_last_server_becomes_a_cluster_that_refuses_the_old_servers),
    case!(1, a_damaged_file_is_named_with_a_remedy),
    case!(3, an_interrupted_recovery_must_be_completed_before_starting),
    case!(3, a_recovered_cluster_does_not_start_without_its_snapshot),
];

fn make_sole_member(settings: &mut Settings) {
    settings.members.retain(|member, _| *member == settings.me);
}

async fn a_majority_without_data_does_not_create_a_new_cluster(servers: &Servers) {
    servers.start().await;
    servers.put("k").await;
    // A follower learns from the next heartbeat that the write is committed.
    servers.wait_for_key(1, "k").await;
    servers.stop_all().await;
    servers.wipe(&[2, 3]);
    // No other server is running that could warn them.
    for server in 2..=3 {
        servers.restart(server, |_| {}).await;
    }
    servers.wait_for_problem(2, "Missing: s1").await;
    servers.restart(1, |_| {}).await;
    servers.wait_for_problem(2, "s1 has a different disk ID on record for s2").await;
    servers.wait_for_problem(3, "s1 has a different disk ID on record for s3").await;
    for server in 1..=3 {
        assert_eq!(
            servers.read(server, "k", Consistency::Strong).await,
            Err(NodeError::NoLeader),
            "s{server}"
        );
    }
    assert_eq!(servers.read(1, "k", Consistency::Stale).await.as_deref(), Ok("x"));
}

async fn a_server_that_has_lost_its_log_does_not_start(servers: &Servers) {
    servers.start().await;
    servers.stop(1).await;
    for (name, text) in [("members", "s1\nstore\n"), ("members", "s1, s2\n"), ("origin", "")] {
        servers.wipe(&[1]);
        servers.write_file(1, name, text);
        // A refused start must not hide the loss from the next one.
        for _ in 0..2 {
            assert_fails_with(servers.try_start(1, servers.settings(1)).await, "log is missing");
        }
    }
}

async fn a_server_starts_only_once_a_lost_file_is_back(servers: &Servers) {
    servers.disable_judge();
    servers.start().await;
    let settings = servers.settings(1);
    servers.add(2, |_| {}).await;
    servers.wait_for_members(&[1, 2]).await;
    servers.put("k").await;
    for name in ["places", "members"] {
        servers.stop(1).await;
        servers.disk(1).remove(name).expect("the file exists");
        assert_fails_with(servers.try_start(1, settings.clone()).await, name);
        servers.write_file(1, name, &servers.read_file(2, name));
        servers.try_start(1, settings.clone()).await.expect("the file is back");
        servers.put(name).await;
        servers.wait_for_key(1, "k").await;
    }
    servers.stop(2).await;
    servers.write_file(2, "recovered", "");
    assert_fails_with(servers.try_start(2, servers.settings(2)).await, "recovered");
}

async fn a_late_member_does_not_vouch_for_a_wiped_one(servers: &Servers) {
    for server in 1..=2 {
        servers.restart(server, |_| {}).await;
    }
    let created = servers.node(1).bootstrap(context(), vec![Server(3)]).await;
    assert_eq!(created.expect("s1 is running"), Ok(()));
    servers.put("k").await;
    servers.stop(1).await;
    servers.wipe(&[1]);
    servers.restart(1, |_| {}).await;
    servers.restart(3, |_| {}).await;
    servers.wait_for_key(3, "k").await;
    servers.stop(2).await;
    servers.wait_for_problem(1, "s3 has a different disk ID on record for s1").await;
}

async fn a_replacement_joins_although_the_first_address_has_lost_its_data(servers: &Servers) {
    servers.start().await;
    servers.stop(1).await;
    servers.wipe(&[1]);
    servers.restart(1, |_| {}).await;
    servers.add(4, |settings| settings.replaces = Some(Server(1))).await;
    servers.wait_for_members(&[2, 3, 4]).await;
}

async fn an_address_can_be_corrected_until_the_cluster_exists(servers: &Servers) {
    let misspell = |settings: &mut Settings| {
        settings.members.insert(Server(2), "misspelt:7001".to_owned());
    };
    servers.restart(1, misspell).await;
    servers.stop(1).await;
    servers.start().await;
    sleep(Duration::from_secs(10)).await;
    assert_eq!(servers.status(1).await.members[1].address, servers.address(2));
}

async fn a_similar_name_is_another_cluster(servers: &Servers) {
    servers.start().await;
    for name in ["test2", "test-staging"] {
        servers.wipe(&[2]);
        let settings = Settings { cluster: name.to_owned(), ..crate::world::settings(2, 1) };
        assert_fails_with(servers.try_start(2, settings).await, "check the address");
    }
}

async fn new_servers_join_an_existing_cluster_instead_of_creating_one(servers: &Servers) {
    // The judge would expect three initial members.
    servers.disable_judge();
    servers.restart(1, make_sole_member).await;
    servers.put("k").await;
    servers.stop(1).await;
    // Now every server's settings list three servers.
    servers.start_all(|_| {}).await;
    servers.wait_for_problem(2, "`--cluster-join` and the address of s1").await;
    assert_eq!(servers.read(1, "k", Consistency::Strong).await.as_deref(), Ok("x"));
    let join = vec![servers.address(1)];
    for server in 2..=3 {
        servers.stop(server).await;
        // Follow the advice in the message, keeping the existing data directory.
        servers.restart(server, |settings| settings.join = join.clone()).await;
    }
    servers.wait_for_voters(1, 3).await;
    assert_eq!(servers.read(3, "k", Consistency::Strong).await.as_deref(), Ok("x"));
}

async fn a_cluster_can_be_created_without_an_excluded_server(servers: &Servers) {
    for server in 2..=3 {
        servers.restart(server, |_| {}).await;
    }
    servers.wait_for_problem(3, "Missing: s1").await;
    let bootstrap = async |excluded: Vec<Server>| {
        let node = servers.node(3);
        node.bootstrap(context(), excluded).await.expect("the server is running")
    };
    assert!(
        matches!(bootstrap(Vec::new()).await, Err(NodeError::Invalid(error)) if error.contains("Missing: s1"))
    );
    assert!(
        matches!(bootstrap(vec![Server(1), Server(2)]).await, Err(NodeError::Invalid(error)) if error.contains("requires at least 2"))
    );
    assert_eq!(bootstrap(vec![Server(1)]).await, Ok(()));
    servers.put("k").await;
    // It starts late, so no other server has a record of it.
    servers.restart(1, |_| {}).await;
    servers.wait_for_key(1, "k").await;
}

async fn the_last_server_becomes_a_cluster_that_refuses_the_old_servers(servers: &Servers) {
    servers.disable_judge();
    servers.start().await;
    for key in ["a", "b", "c"] {
        servers.put(key).await;
    }

    servers.wait_for_key(1, "c").await;
    servers.stop_all().await;

    let report = servers
        .run_offline(1, &servers.settings(1), DataDir::recover)
        .await
        .expect("the server is stopped");

    assert_eq!((report.keys, report.previous_voters.len()), (3, 3));
    servers.restart(1, |_| {}).await;
    servers.put("new").await;
    // The others still have their disks, and form a majority of the previous cluster.
    for server in 2..=3 {
        servers.restart(server, |_| {}).await;
    }
    wait_until("s2 knows the leader", async || servers.status(2).await.leader.is_some()).await;
    let old_cluster = Cluster::new(vec![servers.address(2)], Options::default());
    let mut client = servers.client_for_cluster(&old_cluster).await;
    client.put("old", "x").await.expect("the write succeeds");
    assert_eq!(servers.read(1, "old", Consistency::Strong).await.as_deref(), Ok(""));
    assert_eq!(servers.read(1, "new", Consistency::Strong).await.as_deref(), Ok("x"));
    assert_eq!(servers.read(2, "new", Consistency::Strong).await.as_deref(), Ok(""));
    let node = servers.node(1);
    let response = node.join(context(), Server(2), Some(servers.address(2)), None).await;
    let message = format!("{:?}", response.expect("the server is running"));
    assert!(message.contains("is now a separate cluster"), "{message}");
    assert!(message.contains("To join `test, recovered from s1"), "{message}");
    // With an empty data directory, it counts as a new server.
    servers.stop(2).await;
    servers.wipe(&[2]);
    let join = vec![servers.address(1)];
    servers.restart(2, |settings| settings.join = join).await;
    servers.wait_for_voters(1, 2).await;
    assert_eq!(servers.read(2, "a", Consistency::Strong).await.as_deref(), Ok("x"));
    servers.reboot(1, |_| {}).await;
}

async fn a_damaged_file_is_named_with_a_remedy(servers: &Servers) {
    servers.start().await;
    servers.stop(1).await;
    for (name, bytes) in [("members", &b""[..]), ("origin", b"\xff")] {
        let file = servers.disk(1).create(name).expect("the disk works");
        file.write_at(0, bytes).expect("the disk works");
        let error = servers.try_start(1, servers.settings(1)).await.expect_err(name).to_string();
        assert!(error.contains(&format!("{name} is ")) && error.contains("replace"), "{error}");
    }
}

async fn an_interrupted_recovery_must_be_completed_before_starting(servers: &Servers) {
    servers.start().await;
    servers.put("k").await;
    let read_revision = async || {
        let read = Read::of(Keys::all());
        let response = servers.node(1).find(context(), read, Consistency::Strong).await;
        response
            .expect("the server is running")
            .expect("a leader confirms the read")
            .expect("the read is valid")
            .revision
    };
    let before = read_revision().await;
    servers.stop_all().await;
    let mut settings = servers.settings(1);
    make_sole_member(&mut settings);
    servers.write_file(1, "recovering", "");
    assert_fails_with(servers.try_start(1, settings.clone()).await, "run it again");
    servers.run_offline(1, &settings, DataDir::recover).await.expect("the server is stopped");
    assert!(servers.disk(1).open("recovering").is_err());
    servers.restart(1, make_sole_member).await;
    // The lost servers may have committed later writes. Their revisions must never be reused, even
    // if the recovery is repeated.
    let first = read_revision().await;
    assert!(first > before + 1_000_000, "revision {first} follows {before}");
    servers.stop(1).await;
    servers.run_offline(1, &settings, DataDir::recover).await.expect("the server is stopped");
    servers.restart(1, make_sole_member).await;
    assert!(read_revision().await > first + 1_000);
    assert_eq!(servers.read(1, "k", Consistency::Strong).await.as_deref(), Ok("x"));
}

async fn a_recovered_cluster_does_not_start_without_its_snapshot(servers: &Servers) {
    servers.start().await;
    for _ in 0..10 {
        servers.put("k").await;
    }
    servers.stop_all().await;
    let mut settings = servers.settings(1);
    make_sole_member(&mut settings);
    servers.run_offline(1, &settings, DataDir::recover).await.expect("the server is stopped");
    let disk = servers.disk(1);
    let snapshots = disk
        .names()
        .expect("the disk works")
        .into_iter()
        .filter(|name| name.ends_with(".snapshot"));
    let newest = snapshots.max().expect("there is a snapshot");
    disk.flip(&newest, disk.bytes(&newest).len() / 2, 1);
    assert_fails_with(servers.try_start(1, settings).await, "the log is missing entries 1 to");
    // Earlier versions left behind log entries that appear to make up for the missing snapshot.
    let mut settings = servers.settings(2);
    make_sole_member(&mut settings);
    servers.write_file(2, "members", "s2\nstore\n");
    servers.write_file(2, "recovered", "test, restored from s2\n");
    assert_fails_with(
        servers.try_start(2, settings).await,
        "the snapshot containing the restored data is corrupt or missing",
    );
}
