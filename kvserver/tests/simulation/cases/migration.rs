//! Tests of migrating clusters created by earlier versions to the store. Their servers run the lab
//! service, as current servers do when started with such data.

use super::Servers;
use super::requests::back_up;
use kv_cluster::NodeClient;
use kv_cluster::protocol::{Consistency, NodeError};
use kv_node::{Service, Settings};
use kv_store::{Answer, Command, Done, Keys, Operation, Put, Read};
use kvclient::protocol::KvCall;
use labrpc::context;
use labrpc::schema::Node;
use raft::core::{Change, Entry, Hard, Write};
use raft::storage::Store;
use raft_wal::{Identity, Wal};
use scenario::Scenario;
use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

pub(super) const CASES: &[Scenario] = &[
    case!(3, a_cluster_migrates_to_the_store_while_it_is_in_use),
    case!(3, a_refused_append_stays_refused),
    case!(3, a_server_that_was_down_during_the_migration_migrates_later),
];

/// Starts servers with data from an earlier version.
async fn start_legacy_cluster(servers: &Servers, change: impl Fn(&mut Settings)) {
    // The judge does not know the entry that ends the lab service.
    servers.disable_judge();
    servers.start_all(|settings| settings.service = Some(Service::Lab)).await;
    let mut client = servers.client().await;
    for number in 0..30 {
        client.put(&format!("key/{number}"), "x").await.expect("the write succeeds");
    }
    client.delete("key/7").await.expect("the deletion succeeds");
    client.append("greeting", "hello").await.expect("the write succeeds");
    for server in 1..=3 {
        servers.reboot(server, &change).await;
    }
}

/// Retries the request until the migration completes.
async fn finalize(node: &NodeClient) {
    while !matches!(node.finalize_upgrade(context()).await, Ok(Ok(true))) {
        sleep(Duration::from_millis(20)).await;
    }
}

/// Returns the reason why the migration is refused. Like `kv`, retries only while there is no
/// leader.
async fn expect_refusal(node: &NodeClient) -> String {
    loop {
        match node.finalize_upgrade(context()).await.expect("the server is running") {
            Err(NodeError::NoLeader) => sleep(Duration::from_millis(20)).await,
            answer => return answer.expect_err("a server cannot migrate").to_string(),
        }
    }
}

/// Waits until every server runs the store, and checks that all stores are identical.
async fn wait_until_migrated(servers: &Servers) {
    let put = Put { key: "new".into(), value: Some("".into()), lease: Some(0), previous: false };
    let node = &servers.node(1);
    while !matches!(
        node.execute(context(), Command::Do(Operation::Put(put.clone()))).await,
        Ok(Ok(Ok(_)))
    ) {
        sleep(Duration::from_millis(20)).await;
    }
    let mut backups = Vec::new();
    for server in 1..=3 {
        backups.push(loop {
            match back_up(&servers.node(server)).await {
                Ok(backup) => break backup,
                Err(_) => sleep(Duration::from_millis(20)).await,
            }
        });
    }
    assert!(backups.iter().all(|backup| *backup == backups[0]), "the stores differ");
}

async fn read(node: &NodeClient, read: Read) -> Answer {
    loop {
        if let Ok(answer) = node
            .find(context(), read.clone(), Consistency::Strong)
            .await
            .expect("the server is running")
        {
            return answer.expect("the read is valid");
        }
        sleep(Duration::from_millis(20)).await;
    }
}

async fn a_cluster_migrates_to_the_store_while_it_is_in_use(servers: &Servers) {
    start_legacy_cluster(servers, |_| {}).await;
    servers.stop(3).await;
    let error = expect_refusal(&servers.node(1)).await;
    assert!(error.contains("s3 is down or runs an earlier version"), "{error}");
    servers.restart(3, |settings| settings.service = Some(Service::Lab)).await;
    let error = expect_refusal(&servers.node(1)).await;
    assert!(error.contains("s3: it is configured with `--service lab`"), "{error}");
    servers.reboot(3, |_| {}).await;

    let is_done = Cell::new(false);
    let mut client = servers.client().await;
    let mut expected_log = String::new();
    let write = async {
        while !is_done.get() {
            client
                .append("log", &format!("{},", expected_log.len()))
                .await
                .expect("every write succeeds");
            expected_log += &format!("{},", expected_log.len());
        }
    };
    let migrate = async {
        finalize(&servers.node(2)).await;
        sleep(Duration::from_millis(500)).await;
        is_done.set(true);
    };
    futures::join!(write, migrate);
    let mut client = servers.client().await;
    assert_eq!(client.get("log").await, Ok(expected_log));
    assert_eq!(client.get("greeting").await.as_deref(), Ok("hello"));
    wait_until_migrated(servers).await;
    let keys = Read { only_count: true, ..Read::of(Keys::with_prefix(b"key/")) };
    for server in 1..=3 {
        let Done::Read(result) = read(&servers.node(server), keys.clone()).await.done else {
            panic!("a read returns `Done::Read`")
        };
        assert_eq!(result.count, 29);
    }
    // Each server keeps its service.
    for server in 1..=3 {
        servers.reboot(server, |_| {}).await;
    }
    wait_until_migrated(servers).await;
}

/// Appends the migration entry to a stopped server's log, as if the server had been about to
/// replicate it.
async fn append_migration_entry(servers: &Servers, settings: &Settings) {
    let identity = Identity { cluster: settings.cluster.clone(), server: settings.me };
    let sim = &servers.world.sim;
    let disk = Arc::new(servers.disk(settings.me.0));
    let options = raft_wal::Options { segment_bytes: settings.segment_bytes, ..Default::default() };
    // The log's tasks need a node.
    let mut wal = Wal::open_simulated(disk, &identity, &options, &sim.start(Node::Client(1)))
        .expect("the data directory is valid");
    let saved = wal.load();
    let from = saved.log.last_index() + 1;
    let term = saved.hard.term + 1;
    let entry = Entry { term, command: Some(kv_node::replication::migration_entry(2)) };
    wal.write(Write::Hard(Hard { term, vote: Some(settings.me) }));
    wal.write(Write::Log(Change { from, entries: vec![entry] }));
    wal.sync().await.expect("the disk works");
    sim.exit(Node::Client(1));
}

async fn a_refused_append_stays_refused(servers: &Servers) {
    start_legacy_cluster(servers, |_| {}).await;
    let value = "x".repeat(600_000);
    servers.client().await.put("long", &value).await.expect("the write succeeds");
    let call = KvCall::Append { key: "long".to_owned(), value: value.clone() };
    let append = servers.request(async |node| node.operate(context(), call.clone()).await).await;
    assert!(matches!(append, Err(NodeError::TooLarge(_))), "{append:?}");
    servers.put("later").await;
    servers.wait_for_key(1, "later").await;

    // The servers execute the entry again: for a snapshot, at startup, and as the store.
    servers.node(1).snapshot(context()).await.expect("s1 is running").expect("it is taken");
    servers.reboot(3, |settings| settings.trailing_entries = u64::MAX).await;
    finalize(&servers.node(1)).await;
    wait_until_migrated(servers).await;
    for server in 1..=3 {
        let read = servers.read(server, "long", Consistency::Strong).await;
        assert_eq!(read.map(|value| value.len()), Ok(value.len()), "s{server}");
    }
}

async fn a_server_that_was_down_during_the_migration_migrates_later(servers: &Servers) {
    for (trailing_entries, takes_snapshot) in [(10_240, false), (5, false), (5, true)] {
        let use_short_log = |settings: &mut Settings| settings.trailing_entries = trailing_entries;
        start_legacy_cluster(servers, use_short_log).await;
        servers.stop(3).await;
        let mut client = servers.client().await;
        for number in 0..20 {
            client
                .append("greeting", &number.to_string())
                .await
                .expect("two servers are a majority");
        }
        servers.stop(2).await;
        servers.stop(1).await;
        append_migration_entry(servers, &servers.settings(1)).await;
        servers.restart(1, use_short_log).await;
        servers.restart(2, use_short_log).await;
        finalize(&servers.node(1)).await;
        if takes_snapshot {
            let mut client = servers.client().await;
            client.put("later", "x").await.expect("two servers are a majority");
            for server in 1..=2 {
                let response = servers.node(server).snapshot(context()).await;
                response.expect("the server is running").expect("the snapshot is taken");
            }
        }
        servers.restart(3, use_short_log).await;
        wait_until_migrated(servers).await;
        servers.stop_all().await;
        servers.wipe(&[1, 2, 3]);
    }
}
