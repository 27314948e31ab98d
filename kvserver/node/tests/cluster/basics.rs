//! Tests against real clusters: three servers in one process.

use crate::three::{Three, local};
use kv_cluster::certificates::{Holder, make};
use kv_cluster::protocol::{Consistency, NodeError};
use kv_cluster::{Cluster, Files, Options, Tls};
use kv_node::{Node, Settings};
use kvclient::Patience;
use kvclient::protocol::{KvCall, KvOutcome, Server};
use labrpc::context;
use std::fs;
use std::path::Path;
use std::time::Duration;

fn put(key: &str, value: &str) -> KvCall {
    KvCall::Put { key: key.to_owned(), value: value.to_owned() }
}

#[test]
fn any_server_accepts_any_request_and_a_restart_loses_nothing() {
    let mut three = Three::start();
    local(async {
        let cluster = three.cluster();
        let mut client = cluster.client(Patience::default()).await.expect("the servers answer");
        client.put("greeting", "hello").await.expect("the write succeeds");
        for (number, (_, node)) in cluster.nodes().iter().enumerate() {
            let done =
                node.operate(context(), put(&format!("by/{number}"), "x")).await.expect("the server answers");
            let done = done.expect("the write succeeds");
            assert_eq!(done.outcome, KvOutcome::Done {});
            for consistency in [Consistency::Strong, Consistency::Leader, Consistency::Stale] {
                let held = node.read(context(), format!("by/{number}"), consistency).await;
                let held = held.expect("the server answers").expect("the read succeeds");
                assert_eq!((held.value.as_str(), held.how.consistency), ("x", consistency));
                assert!(held.how.age_ms.is_some());
            }
        }
    });
    let node = &three.nodes[&Server(1)];
    // The last write was acknowledged once two of the three servers had it.
    let status = local(async {
        loop {
            let status = node.client().status(context()).await.expect("the server is running");
            if node.metrics().render(&status).contains("kv_keys 4") {
                return status;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    });
    let metrics = node.metrics().render(&status);
    for line in [
        "raft_apply_total{command=\"put\"} 4",
        "raft_has_leader 1",
        "raft_commit_duration_seconds_bucket",
        "kv_keys 4",
    ] {
        assert!(metrics.contains(line), "{line} is missing from:\n{metrics}");
    }
    (1..=3).for_each(|server| three.stop(server));
    (1..=3).for_each(|server| three.restart(server, |_| {}));
    local(async {
        let cluster = three.cluster();
        let mut client = cluster.client(Patience::default()).await.expect("the servers answer");
        assert_eq!(client.get("greeting").await.as_deref(), Ok("hello"));
        let page = cluster
            .ask(async |node| node.list(context(), "by/".to_owned(), None, 2, Consistency::Strong).await);
        let page = page.await.expect("the server answers").expect("the read succeeds");
        assert_eq!(page.keys.keys().collect::<Vec<_>>(), ["by/0", "by/1"]);
        assert!(page.more);
    });
}

#[test]
fn a_lagging_server_receives_a_snapshot() {
    let mut three = Three::start();
    three.stop(3);
    let small = |settings: &mut Settings| (settings.snapshot_bytes, settings.trailing_entries) = (50_000, 10);
    for server in 1..=2 {
        three.stop(server);
        three.restart(server, small);
    }
    let written = local(async {
        let cluster = three.cluster();
        let mut client = cluster.client(Patience::default()).await.expect("the servers answer");
        let mut written = 0;
        loop {
            for _ in 0..200 {
                client.put(&format!("key{written}"), &"x".repeat(100)).await.expect("the write succeeds");
                written += 1;
            }
            let taken =
                cluster.ask(async |node| node.status(context()).await).await.expect("the server answers");
            if taken.snapshot_index > 0 {
                return written;
            }
        }
    });
    three.restart(3, small);
    local(async {
        let cluster = Cluster::new(vec![three.members[&Server(3)].clone()], Options::default());
        loop {
            let page = cluster.ask(async |node| {
                node.list(context(), "key".to_owned(), None, u32::MAX, Consistency::Stale).await
            });
            if page.await.expect("the server answers").expect("the read succeeds").keys.len() == written {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    });
}

#[test]
fn a_lagging_server_receives_entries_that_were_replayed_at_startup() {
    const KEYS: usize = 300;
    let mut three = Three::start();
    three.stop(3);
    local(async {
        let mut client = three.cluster().client(Patience::default()).await.expect("the servers answer");
        for number in 0..KEYS {
            client.put(&format!("key{number}"), "x").await.expect("the write succeeds");
        }
    });
    let few = |settings: &mut Settings| settings.trailing_entries = 10;
    for server in 1..=2 {
        // A server learns the commit index with some delay, possibly not until its next start.
        let executed_at_start = |node: &Node| {
            local(async { node.client().status(context()).await })
                .expect("the server is running")
                .snapshot_index
                > 0
        };
        let deadline = std::time::Instant::now() + testkit::TIMEOUT;
        while !executed_at_start(&three.nodes[&Server(server)]) {
            assert!(std::time::Instant::now() < deadline, "s{server} never starts from its snapshot");
            std::thread::sleep(Duration::from_millis(100));
            three.stop(server);
            three.restart(server, few);
        }
    }
    three.restart(3, few);
    local(async {
        let cluster = Cluster::new(vec![three.members[&Server(3)].clone()], Options::default());
        let node = &cluster.nodes()[0].1;
        loop {
            let status = node.status(context()).await.expect("the server answers");
            if status.keys == KEYS as u64 && status.snapshot_index > 0 {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    });
}

#[test]
fn a_server_with_a_nearly_full_disk_refuses_only_writes() {
    let mut three = Three::start();
    local(async {
        let mut client = three.cluster().client(Patience::default()).await.expect("the servers answer");
        client.put("greeting", "hello").await.expect("the write succeeds");
    });
    for server in 1..=3 {
        three.stop(server);
        three.restart(server, |settings| settings.reserve_bytes = Some(u64::MAX));
    }
    let operate = |call: KvCall| {
        let cluster = three.cluster();
        async move {
            loop {
                let done = cluster.ask(async |node| node.operate(context(), call.clone()).await).await;
                match done.expect("the server answers") {
                    Err(NodeError::NoLeader) => tokio::time::sleep(Duration::from_millis(10)).await,
                    done => return done.map(|done| done.outcome),
                }
            }
        }
    };
    local(async {
        let key = || "greeting".to_owned();
        assert_eq!(operate(put("a", "b")).await, Err(NodeError::NoSpace));
        assert_eq!(
            operate(KvCall::Get { key: key() }).await,
            Ok(KvOutcome::Value { value: "hello".to_owned() })
        );
    });
    (1..=3).for_each(|server| three.stop(server));
    (1..=3).for_each(|server| three.restart(server, |_| {}));
    local(async {
        let mut client = three.cluster().client(Patience::default()).await.expect("the servers answer");
        client.put("a", "b").await.expect("there is disk space again");
    });
}

pub(crate) fn copy(from: &Path, to: &Path) {
    fs::create_dir(to).expect("the directory does not exist yet");
    for file in fs::read_dir(from).expect("the directory exists") {
        let file = file.expect("the entry can be read");
        fs::copy(file.path(), to.join(file.file_name())).expect("the file can be copied");
    }
}

#[test]
fn a_server_with_a_wiped_disk_is_refused() {
    assert_excluded_after(|folder| fs::remove_dir_all(folder).expect("the directory can be deleted"));
}

#[test]
fn a_server_with_an_older_copy_of_its_disk_is_refused() {
    assert_excluded_after(|folder| {
        fs::remove_dir_all(folder).expect("the directory can be deleted");
        fs::rename(folder.with_extension("old"), folder).expect("the older copy exists");
        crate::copies::disguise_as_clone(folder);
    });
}

#[test]
fn a_data_directory_keeps_its_initial_members() {
    let mut three = Three::start();
    three.stop(3);
    three.restart(3, |settings| drop(settings.members.insert(Server(4), "127.0.0.1:1".to_owned())));
    let status = local(async { three.nodes[&Server(3)].client().status(context()).await })
        .expect("the server is running");
    assert_eq!(status.members.iter().map(|member| member.server.0).collect::<Vec<_>>(), [1, 2, 3]);
}

/// Checks that server 2 does not participate after `damage` has changed its data directory. A copy of the directory is
/// made before the server's last start.
fn assert_excluded_after(damage: impl FnOnce(&Path)) {
    let mut three = Three::start();
    let folder = three.folder.path().join("2");
    three.stop(2);
    copy(&folder, &folder.with_extension("old"));
    three.restart(2, |_| {});
    local(async {
        let mut client = three.cluster().client(Patience::default()).await.expect("the servers answer");
        client.put("greeting", "hello").await.expect("the write succeeds");
        let cluster = Cluster::new(vec![three.members[&Server(2)].clone()], Options::default());
        // Wait until the other servers have recorded its start.
        while cluster.nodes()[0].1.status(context()).await.expect("the server answers").leader.is_none() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    });
    three.stop(2);
    damage(&folder);
    three.restart(2, |_| {});
    local(async {
        let cluster = Cluster::new(vec![three.members[&Server(2)].clone()], Options::default());
        let node = &cluster.nodes()[0].1;
        // Longer than an election takes.
        tokio::time::sleep(Duration::from_secs(1)).await;
        let status = node.status(context()).await.expect("the server answers");
        assert_eq!(status.leader, None);
        let mut client = three.cluster().client(Patience::default()).await.expect("the others answer");
        assert_eq!(client.get("greeting").await.as_deref(), Ok("hello"));
    });
}

#[test]
fn clients_without_a_certificate_are_refused() {
    let mut three = Three::start();
    (1..=3).for_each(|server| three.stop(server));
    let folder = three.folder.path().join("tls");
    let holder = |name: &str, server| Holder { name: name.to_owned(), server, hosts: Vec::new() };
    let holders = [holder("s1", true), holder("s2", true), holder("s3", true), holder("kv", false)];
    make(&folder, &holders, 2026).expect("the files do not exist yet");
    let files = |name: String| Files {
        authority: folder.join("ca.pem"),
        certificate: folder.join(format!("{name}.pem")),
        key: folder.join(format!("{name}-key.pem")),
    };
    for server in 1..=3 {
        three.restart(server, |settings| settings.tls = Some(files(format!("s{server}"))));
    }
    local(async {
        let servers: Vec<String> = three.members.values().cloned().collect();
        let tls = Some(Tls::open(files("kv".to_owned())).expect("the files match"));
        let cluster = Cluster::new(servers.clone(), Options { tls, ..Options::default() });
        let mut client = cluster.client(Patience::default()).await.expect("the servers answer");
        client.put("greeting", "hello").await.expect("the write succeeds");
        let without = Options { timeout: Duration::from_millis(500), ..Options::default() };
        Cluster::new(servers, without)
            .ask(async |node| node.status(context()).await)
            .await
            .expect_err("the client has no certificate");
    });
}

#[test]
fn clients_of_another_cluster_are_refused_with_an_explanation() {
    let three = Three::start();
    local(async {
        let options = Options { cluster: Some("other".to_owned()), ..Options::default() };
        let cluster = Cluster::new(vec![three.members[&Server(1)].clone()], options);
        let refused = cluster
            .ask(async |node| node.status(context()).await)
            .await
            .expect_err("the server refuses the connection");
        let said = refused.to_string();
        assert!(said.contains("cluster `test`, but the caller expected cluster `other`"), "{said}");
    });
}

#[test]
fn a_server_without_a_majority_reports_that_there_is_no_leader() {
    let mut three = Three::start();
    three.stop(2);
    three.stop(3);
    local(async {
        let cluster = Cluster::new(vec![three.members[&Server(1)].clone()], Options::default());
        let node = &cluster.nodes()[0].1;
        // If it was the leader, it takes a while to notice that it has lost its quorum.
        while node.status(context()).await.expect("the server answers").leader.is_some() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        assert_eq!(
            node.operate(context(), put("a", "b")).await.expect("the server answers"),
            Err(NodeError::NoLeader)
        );
        let stale =
            node.read(context(), "a".to_owned(), Consistency::Stale).await.expect("the server answers");
        assert_eq!(stale.expect("a stale read needs no other server").value, "");
    });
}
