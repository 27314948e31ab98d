//! Tests of migrating clusters created by earlier versions to the store. Their servers run the lab service, as current
//! servers do when started with such data.

use crate::three::{Three, local};
use kv_cluster::protocol::{Consistency, NodeError};
use kv_node::{Node, Service, Settings};
use kv_store::{Answer, Command, Done, Keys, Operation, Put, Read};
use kvclient::Patience;
use kvclient::protocol::Server;
use labrpc::{context, real};
use raft::core::{Change, Entry, Hard, Write};
use raft::storage::Store;
use raft_wal::{Identity, Wal};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Starts servers with data from an earlier version.
fn start_legacy_cluster(change: impl Fn(&mut Settings)) -> Three {
    let mut three = Three::start_new_with(|_, settings| settings.service = Some(Service::Lab));
    local(async {
        let mut client = three.cluster().client(Patience::default()).await.expect("the servers answer");
        for number in 0..30 {
            client.put(&format!("key/{number}"), "x").await.expect("the write succeeds");
        }
        client.delete("key/7").await.expect("the deletion succeeds");
        client.append("greeting", "hello").await.expect("the write succeeds");
    });
    for server in 1..=3 {
        three.stop(server);
        three.restart(server, &change);
    }
    three
}

/// Retries the request until the migration completes.
async fn finalize(node: &Node) {
    while !matches!(node.client().finalize_upgrade(context()).await, Ok(Ok(true))) {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Returns the reason why the migration is refused. Like `kv`, retries only while there is no leader.
async fn refusal(node: &Node) -> String {
    loop {
        match node.client().finalize_upgrade(context()).await.expect("the server is running") {
            Err(NodeError::NoLeader) => tokio::time::sleep(Duration::from_millis(20)).await,
            answer => return answer.expect_err("a server cannot migrate").to_string(),
        }
    }
}

/// Waits until every server runs the store, and checks that all stores are identical.
async fn wait_until_migrated(three: &Three) {
    let put = Put { key: "new".into(), value: Some("".into()), lease: Some(0), previous: false };
    let node = &three.nodes[&Server(1)].client();
    while !matches!(node.execute(context(), Command::Do(Operation::Put(put.clone()))).await, Ok(Ok(Ok(_)))) {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let mut all = Vec::new();
    for node in three.nodes.values() {
        all.push(loop {
            match backup(node).await {
                Ok(backup) => break backup,
                Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        });
    }
    assert!(all.iter().all(|one| *one == all[0]), "the stores differ");
}

/// Returns a backup of a server.
async fn backup(node: &Node) -> Result<Vec<u8>, NodeError> {
    let (mut all, mut next) = (Vec::new(), None);
    loop {
        let part = node.client().backup(context(), next).await.expect("the server is running")?;
        let Some(part) = part else { return Ok(all) };
        next = Some((part.number, next.map_or(1, |(_, had)| had + 1)));
        all.extend(part.bytes);
    }
}

async fn read(node: &Node, read: Read) -> Answer {
    loop {
        if let Ok(answer) = node
            .client()
            .find(context(), read.clone(), Consistency::Strong)
            .await
            .expect("the server is running")
        {
            return answer.expect("the read is valid");
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[test]
fn a_cluster_migrates_to_the_store_while_it_is_in_use() {
    let mut three = start_legacy_cluster(|_| {});
    three.stop(3);
    let why = local(refusal(&three.nodes[&Server(1)]));
    assert!(why.contains("s3 is down or runs an earlier version"), "{why}");
    three.restart(3, |settings| settings.service = Some(Service::Lab));
    let why = local(refusal(&three.nodes[&Server(1)]));
    assert!(why.contains("s3: it is configured with `--service lab`"), "{why}");
    three.stop(3);
    three.restart(3, |_| {});

    let (end, cluster) = (AtomicBool::new(false), three.cluster());
    std::thread::scope(|scope| {
        let writing = scope.spawn(|| {
            local(async {
                let mut client =
                    three.cluster().client(Patience::default()).await.expect("the servers answer");
                let mut written = String::new();
                while !end.load(Ordering::Relaxed) {
                    client.append("log", &format!("{},", written.len())).await.expect("every write succeeds");
                    written += &format!("{},", written.len());
                }
                written
            })
        });
        local(async {
            finalize(&three.nodes[&Server(2)]).await;
            tokio::time::sleep(Duration::from_millis(500)).await;
        });
        end.store(true, Ordering::Relaxed);
        let written = writing.join().expect("every write succeeds");
        local(async {
            let mut client = cluster.client(Patience::default()).await.expect("the servers answer");
            assert_eq!(client.get("log").await, Ok(written));
            assert_eq!(client.get("greeting").await.as_deref(), Ok("hello"));
        });
    });
    local(async {
        wait_until_migrated(&three).await;
        let keys = Read { only_count: true, ..Read::of(Keys::with_prefix(b"key/")) };
        for node in three.nodes.values() {
            let Done::Read(found) = read(node, keys.clone()).await.done else {
                panic!("a read returns `Done::Read`")
            };
            assert_eq!(found.count, 29);
        }
    });
    // Each server keeps its service.
    for server in 1..=3 {
        three.stop(server);
        three.restart(server, |_| {});
    }
    local(wait_until_migrated(&three));
}

/// Appends the migration entry to a stopped server's log, as if the server had been about to replicate it.
fn append_migration_entry(settings: &Settings) {
    let identity = Identity { cluster: settings.cluster.clone(), server: settings.me };
    let mut wal = Wal::open(&settings.data, &identity, raft_wal::Options::default())
        .expect("the data directory is valid");
    let saved = wal.load();
    let (from, term) = (saved.log.last_index() + 1, saved.hard.term + 1);
    let entry = Entry { term, command: Some(kv_node::replication::migration_entry(2)) };
    wal.write(Write::Hard(Hard { term, vote: Some(settings.me) }));
    wal.write(Write::Log(Change { from, entries: vec![entry] }));
    real::run(wal.sync()).expect("the runtime starts").expect("the disk works");
}

#[test]
fn a_server_that_was_down_during_the_migration_migrates_later() {
    for (trailing, takes_snapshot) in [(10_240, false), (5, false), (5, true)] {
        let few = |settings: &mut Settings| settings.trailing_entries = trailing;
        let mut three = start_legacy_cluster(few);
        three.stop(3);
        local(async {
            let mut client = three.cluster().client(Patience::default()).await.expect("the servers answer");
            for number in 0..20 {
                client.append("greeting", &number.to_string()).await.expect("two servers are a majority");
            }
        });
        three.stop(2);
        three.stop(1);
        append_migration_entry(&three.settings(1));
        three.restart(1, few);
        three.restart(2, few);
        local(async {
            finalize(&three.nodes[&Server(1)]).await;
            if takes_snapshot {
                let mut client =
                    three.cluster().client(Patience::default()).await.expect("the servers answer");
                client.put("later", "x").await.expect("two servers are a majority");
                for server in 1..=2 {
                    let taken = three.nodes[&Server(server)].client().snapshot(context()).await;
                    taken.expect("the server is running").expect("the snapshot is taken");
                }
            }
        });
        three.restart(3, few);
        local(wait_until_migrated(&three));
    }
}
