//! Lost disks: no acknowledged write is silently lost, and the last surviving server's data can be recovered.

use crate::three::{Three, local};
pub(crate) use kv_cluster::protocol::{Consistency, NodeError, NodeStatus};
use kv_cluster::{Cluster, Options};
use kv_node::{Node, Settings, last_entry, recover};
use kv_store::{Keys, Read};
use kvclient::Patience;
use kvclient::protocol::Server;
use labrpc::context;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};
use testkit::wait_until;

impl Three {
    pub(crate) fn put(&self, key: &str) {
        local(async {
            let mut client = self.cluster().client(Patience::default()).await.expect("the servers answer");
            client.put(key, "x").await.expect("the write succeeds");
        });
    }

    /// Wipes the disks of these servers, which must be stopped.
    pub(crate) fn wipe(&self, servers: &[u8]) {
        for server in servers {
            fs::remove_dir_all(self.folder.path().join(server.to_string()))
                .expect("the directory can be deleted");
        }
    }

    /// Reads a key from a server.
    pub(crate) fn read(&self, server: u8, key: &str, how: Consistency) -> Result<String, NodeError> {
        let node = self.nodes[&Server(server)].client();
        let held = local(async { node.read(context(), key.to_owned(), how).await });
        held.expect("the server is running").map(|held| held.value)
    }

    pub(crate) fn status(&self, server: u8) -> NodeStatus {
        local(async { self.nodes[&Server(server)].client().status(context()).await })
            .expect("the server is running")
    }

    /// Returns the problems that a server reports.
    fn problems(&self, server: u8) -> String {
        let checks = local(async { self.nodes[&Server(server)].client().checks(context()).await });
        checks
            .expect("the server is running")
            .into_iter()
            .filter_map(|check| check.problem)
            .collect::<Vec<_>>()
            .join("\n")
    }

    /// Waits until a server reports a problem that contains `words`.
    pub(crate) fn wait_for_problem(&self, server: u8, words: &str) {
        // The timeout is generous, like the others in these tests, because the machine may be busy.
        let end = Instant::now() + Duration::from_secs(60);
        while Instant::now() < end {
            if self.problems(server).contains(words) {
                return;
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        panic!("{words:?} is missing from: {}", self.problems(server));
    }
}

fn make_sole_member(settings: &mut Settings) {
    settings.members.retain(|member, _| *member == settings.me);
}

#[test]
fn a_majority_without_data_does_not_create_a_new_cluster() {
    let mut three = Three::start();
    three.put("k");
    // A follower learns from the next heartbeat that the write is committed.
    wait_until("s1 has the write", || three.read(1, "k", Consistency::Stale).as_deref() == Ok("x"));
    (1..=3).for_each(|server| three.stop(server));
    three.wipe(&[2, 3]);
    // No other server is running that could warn them.
    (2..=3).for_each(|server| three.restart(server, |_| {}));
    three.wait_for_problem(2, "Missing: s1");
    three.restart(1, |_| {});
    three.wait_for_problem(2, "s1 has a different disk ID on record for s2");
    three.wait_for_problem(3, "s1 has a different disk ID on record for s3");
    for server in 1..=3 {
        assert_eq!(three.read(server, "k", Consistency::Strong), Err(NodeError::NoLeader), "s{server}");
    }
    assert_eq!(three.read(1, "k", Consistency::Stale).as_deref(), Ok("x"));
}

#[test]
fn new_servers_join_an_existing_cluster_instead_of_creating_one() {
    let mut three = Three::start_new();
    (1..=3).for_each(|server| three.stop(server));
    three.wipe(&[1, 2, 3]);
    three.restart(1, make_sole_member);
    three.put("k");
    three.stop(1);
    // Now every server's settings list three servers.
    (1..=3).for_each(|server| three.restart(server, |_| {}));
    three.wait_for_problem(2, "`--cluster-join` and the address of s1");
    assert_eq!(three.read(1, "k", Consistency::Strong).as_deref(), Ok("x"));
    let join = vec![three.members[&Server(1)].clone()];
    for server in 2..=3 {
        three.stop(server);
        // Follow the advice in the message, keeping the existing data directory.
        three.restart(server, |settings| settings.join = join.clone());
    }
    wait_until("the new server votes", || {
        three.status(1).members.iter().filter(|member| member.votes).count() >= 3
    });
    assert_eq!(three.read(3, "k", Consistency::Strong).as_deref(), Ok("x"));
}

#[test]
fn a_cluster_can_be_created_without_an_excluded_server() {
    let mut three = Three::start_new();
    (1..=3).for_each(|server| three.stop(server));
    three.wipe(&[1, 2, 3]);
    (2..=3).for_each(|server| three.restart(server, |_| {}));
    three.wait_for_problem(3, "Missing: s1");
    let begin = |without: Vec<Server>| {
        let node = three.nodes[&Server(3)].client();
        local(async { node.bootstrap(context(), without).await }).expect("the server is running")
    };
    assert!(matches!(begin(Vec::new()), Err(NodeError::Invalid(why)) if why.contains("Missing: s1")));
    assert!(
        matches!(begin(vec![Server(1), Server(2)]), Err(NodeError::Invalid(why)) if why.contains("requires at least 2"))
    );
    assert_eq!(begin(vec![Server(1)]), Ok(()));
    three.put("k");
    // It starts late, so no other server has a record of it.
    three.restart(1, |_| {});
    wait_until("s1 has the write", || three.read(1, "k", Consistency::Stale).as_deref() == Ok("x"));
}

#[test]
fn the_last_server_becomes_a_cluster_that_refuses_the_old_servers() {
    let mut three = Three::start();
    for key in ["a", "b", "c"] {
        three.put(key);
    }
    let held = || three.read(1, "c", Consistency::Stale);
    wait_until("s1 has the write", || held().as_deref() == Ok("x"));
    (1..=3).for_each(|server| three.stop(server));
    let (term, last) = last_entry(&three.settings(1)).expect("the server is stopped");
    assert!(term >= 1 && last > 3);
    let recovered = recover(&three.settings(1)).expect("the server is stopped");
    assert_eq!(recovered.last_index, last);
    assert_eq!((recovered.keys, recovered.previous_voters.len()), (3, 3));
    three.restart(1, |_| {});
    three.put("new");
    // The others still have their disks, and form a majority of the previous cluster.
    (2..=3).for_each(|server| three.restart(server, |_| {}));
    wait_until("s2 knows the leader", || three.status(2).leader.is_some());
    let old = Cluster::new(vec![three.members[&Server(2)].clone()], Options::default());
    local(async {
        let mut client = old.client(Patience::default()).await.expect("the server answers");
        client.put("old", "x").await.expect("the write succeeds");
    });
    assert_eq!(three.read(1, "old", Consistency::Strong).as_deref(), Ok(""));
    assert_eq!(three.read(1, "new", Consistency::Strong).as_deref(), Ok("x"));
    assert_eq!(three.read(2, "new", Consistency::Strong).as_deref(), Ok(""));
    let node = three.nodes[&Server(1)].client();
    let taken =
        local(async { node.join(context(), Server(2), Some(three.members[&Server(2)].clone()), None).await });
    let refused = format!("{:?}", taken.expect("the server is running"));
    assert!(refused.contains("is now a separate cluster"), "{refused}");
    // With an empty data directory, it counts as a new server.
    three.stop(2);
    three.wipe(&[2]);
    let join = vec![three.members[&Server(1)].clone()];
    three.restart(2, |settings| settings.join = join);
    wait_until("the new server votes", || {
        three.status(1).members.iter().filter(|member| member.votes).count() >= 2
    });
    assert_eq!(three.read(2, "a", Consistency::Strong).as_deref(), Ok("x"));
    three.stop(1);
    three.restart(1, |_| {});
    assert!(recover(&three.settings(1)).is_err(), "the server is running");
}

#[test]
fn an_empty_directory_cannot_be_recovered() {
    let folder = tempfile::tempdir().expect("a temporary directory can be created");
    let members = [(Server(1), "127.0.0.1:1".to_owned())].into();
    let settings = Settings::new("test", Server(1), members, folder.path().join("1"));
    let why = recover(&settings).expect_err("the directory is empty").to_string();
    assert!(why.contains("nothing to recover"), "{why}");
    assert!(!settings.data.exists());
    assert!(Node::start(settings).is_ok());
}

#[test]
fn an_interrupted_recovery_must_be_completed_before_starting() {
    let mut three = Three::start();
    three.put("k");
    let revision = |three: &Three| {
        let all = Read::of(Keys::all());
        let told =
            local(async { three.nodes[&Server(1)].client().find(context(), all, Consistency::Strong).await });
        told.expect("the server is running")
            .expect("a leader confirms the read")
            .expect("the read is valid")
            .revision
    };
    let before = revision(&three);
    (1..=3).for_each(|server| three.stop(server));
    let mut settings = three.settings(1);
    make_sole_member(&mut settings);
    let mark = settings.data.join("recovering");
    fs::write(&mark, "").expect("the file can be written");
    let why = Node::start(settings.clone()).err().expect("the recovery was interrupted").to_string();
    assert!(why.contains("run it again"), "{why}");
    recover(&settings).expect("the server is stopped");
    assert!(!mark.exists());
    three.restart(1, make_sole_member);
    // The lost servers may have committed later writes. Their revisions must never be reused, even if the recovery is
    // repeated.
    let first = revision(&three);
    assert!(first > before + 1_000_000, "revision {first} follows {before}");
    three.stop(1);
    recover(&settings).expect("the server is stopped");
    three.restart(1, make_sole_member);
    assert!(revision(&three) > first + 1_000);
    assert_eq!(three.read(1, "k", Consistency::Strong).as_deref(), Ok("x"));
}

/// Changes a byte in the middle of the newest snapshot in a directory.
fn damage_snapshot(folder: &Path) {
    let files = fs::read_dir(folder)
        .expect("the directory exists")
        .map(|file| file.expect("the entry can be read").path());
    let snapshots: Vec<_> =
        files.filter(|file| file.extension().is_some_and(|end| end == "snapshot")).collect();
    let newest = snapshots.iter().max().expect("there is a snapshot");
    let mut bytes = fs::read(newest).expect("the file can be read");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 0x5a;
    fs::write(newest, bytes).expect("the file can be written");
}

#[test]
fn a_recovered_cluster_does_not_start_without_its_snapshot() {
    let mut three = Three::start();
    (0..10).for_each(|_| three.put("k"));
    (1..=3).for_each(|server| three.stop(server));
    let mut settings = three.settings(1);
    make_sole_member(&mut settings);
    recover(&settings).expect("the server is stopped");
    damage_snapshot(&settings.data);
    let why = Node::start(settings).err().expect("the snapshot is damaged").to_string();
    assert!(why.contains("the log is missing entries 1 to"), "{why}");
    // Earlier versions left behind log entries that appear to make up for the missing snapshot.
    let mut settings = three.settings(2);
    make_sole_member(&mut settings);
    fs::write(settings.data.join("members"), "s2\nstore\n").expect("the file can be written");
    fs::write(settings.data.join("recovered"), "test, restored from s2\n").expect("the file can be written");
    let why = Node::start(settings).err().expect("the snapshot is missing").to_string();
    assert!(why.contains("the snapshot containing the restored data is corrupt or missing"), "{why}");
}
