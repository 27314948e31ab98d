//! The memory quota, and the limits on the log and the queue of writes.

use super::{Servers, wait_until};
use futures::future::join_all;
use kv_cluster::protocol::{Check, Consistency, NodeError};
use kv_fixture::etcd::encode_frame;
use kv_node::etcd::messages::{PutRequest, PutResponse};
use kv_store::{Command, Delete, Keys, Operation};
use kv_workload::put;
use labrpc::context;
use scenario::Scenario;
use std::time::Duration;
use tokio::time::sleep;

pub(super) const CASES: &[Scenario] = &[
    case!(3, a_store_above_the_quota_of_one_follower_can_be_repaired),
    case!(3, a_write_succeeds_right_after_a_full_store_is_compacted),
    case!(3, a_follower_frees_its_memory_as_soon_as_its_snapshot_ends),
    case!(1, an_interrupted_backup_does_not_keep_the_store_full),
    case!(3, entries_leave_the_memory_long_before_the_next_snapshot),
    case!(1, waiting_writes_are_limited_in_bytes),
    case!(1, unfinished_requests_are_limited_in_bytes),
    case!(2, stale_reads_load_a_copy_only_without_a_leader_and_within_the_limits),
];

/// Returns the revision after the command.
pub(super) async fn execute(servers: &Servers, command: Command) -> Result<i64, NodeError> {
    loop {
        match servers.node(1).execute(context(), command.clone()).await.expect("s1 is running") {
            Err(NodeError::NoLeader) => {}
            result => return Ok(result?.expect("the command is valid").revision),
        }
    }
}

pub(super) async fn write(servers: &Servers, key: &str, bytes: usize) -> Result<i64, NodeError> {
    execute(servers, Command::Do(put(key, &"x".repeat(bytes), 0))).await
}

async fn a_store_above_the_quota_of_one_follower_can_be_repaired(servers: &Servers) {
    servers.start().await;
    write(servers, "large", 200_000).await.expect("there is no quota");
    servers.reboot(3, |settings| settings.memory_quota = Some(100_000)).await;
    servers.wait_for_problem(3, "memory quota of s3").await;
    wait_until("a refusal", async || write(servers, "a", 1).await == Err(NodeError::NoSpace)).await;
    assert_eq!(execute(servers, Command::grant(1, 5)).await, Err(NodeError::NoSpace));

    let delete = Operation::Delete(Delete { keys: Keys::One("large".into()), previous: false });
    let revision = execute(servers, Command::Do(delete)).await.expect("deletes work");
    assert_eq!(write(servers, "a", 1).await, Err(NodeError::NoSpace), "the history has the value");
    execute(servers, Command::Compact(revision)).await.expect("compaction works");
    write(servers, "a", 1).await.expect("the alarm has cleared");
}

async fn a_write_succeeds_right_after_a_full_store_is_compacted(servers: &Servers) {
    servers.start_all(|settings| settings.memory_quota = Some(300_000)).await;
    // Far more versions than a command frees by itself.
    for _ in 0..200 {
        write(servers, "hot", 1).await.expect("there is space");
    }
    write(servers, "hot", 400_000).await.expect("there is space");
    assert_eq!(write(servers, "a", 1).await, Err(NodeError::NoSpace));
    let delete = Operation::Delete(Delete { keys: Keys::all(), previous: false });
    let revision = execute(servers, Command::Do(delete)).await.expect("deletes work");
    execute(servers, Command::Compact(revision)).await.expect("compaction works");
    write(servers, "a", 1).await.expect("the memory has been freed");
}

/// A full follower makes the leader reject writes, although the cluster has been repaired.
async fn a_follower_frees_its_memory_as_soon_as_its_snapshot_ends(servers: &Servers) {
    servers.start().await;
    servers.reboot(3, |settings| settings.memory_quota = Some(300_000)).await;
    write(servers, "large", 400_000).await.expect("there is space");
    servers.wait_for_problem(3, "memory quota of s3").await;
    let follower = servers.node(3);
    let is_full = async || {
        let checks = follower.checks(context()).await.expect("s3 is running");
        checks.iter().any(|check| check.fails(Check::MEMORY))
    };

    servers.machine(3).delay_syncs(Duration::from_millis(150));
    let repair = async {
        sleep(Duration::from_millis(20)).await;
        let delete = Operation::Delete(Delete { keys: Keys::all(), previous: false });
        let revision = execute(servers, Command::Do(delete)).await.expect("deletes work");
        execute(servers, Command::Compact(revision)).await.expect("compaction works");
    };
    let (snapshot, ()) = futures::join!(follower.snapshot(context()), repair);
    snapshot.expect("s3 is running").expect("it is taken");
    assert!(!is_full().await);
}

async fn an_interrupted_backup_does_not_keep_the_store_full(servers: &Servers) {
    servers.start_all(|settings| settings.memory_quota = Some(100_000)).await;
    write(servers, "large", 200_000).await.expect("there is space");
    servers.request(async |node| node.backup(context(), None).await).await.expect("it starts");
    let delete = Operation::Delete(Delete { keys: Keys::all(), previous: false });
    let revision = execute(servers, Command::Do(delete)).await.expect("deletes work");
    execute(servers, Command::Compact(revision)).await.expect("compaction works");
    assert_eq!(write(servers, "a", 1).await, Err(NodeError::NoSpace), "the backup has the value");
    sleep(Duration::from_secs(7)).await;
    write(servers, "a", 1).await.expect("the backup has been abandoned");
}

async fn entries_leave_the_memory_long_before_the_next_snapshot(servers: &Servers) {
    servers.start_all(|settings| settings.snapshot_bytes = 400_000).await;
    write(servers, "a", 1).await.expect("the write succeeds");
    servers.stop(3).await;
    for _ in 0..30 {
        write(servers, "a", 10_000).await.expect("the write succeeds");
    }
    sleep(Duration::from_secs(5)).await;
    assert_eq!(servers.status(1).await.snapshot_index, 0, "no snapshot is due");

    // The leader no longer has the entries that s3 lacks, so it takes a snapshot after all.
    servers.restart(3, |_| {}).await;
    wait_until("s3 has a snapshot", async || servers.status(3).await.snapshot_index > 30).await;
}

async fn waiting_writes_are_limited_in_bytes(servers: &Servers) {
    servers.start_all(|settings| settings.memory_quota = Some(32 << 20)).await;
    write(servers, "a", 1).await.expect("the write succeeds");
    let results = join_all((0..16).map(|_| write(servers, "a", 1 << 20))).await;
    assert!(results.contains(&Err(NodeError::Busy)), "{results:?}");
    write(servers, "a", 1 << 20).await.expect("the queue is empty again");
}

async fn unfinished_requests_are_limited_in_bytes(servers: &Servers) {
    const PUT: &str = "etcdserverpb.KV/Put";
    servers.start_all(|settings| settings.memory_quota = Some(32 << 20)).await;
    write(servers, "a", 1).await.expect("the write succeeds");
    let put =
        |size| PutRequest { key: "a".into(), value: vec![0; size].into(), ..Default::default() };
    let (stalled_client, client) = (servers.etcd(1).await, servers.etcd(1).await);
    let mut stalled_calls = Vec::new();
    for _ in 0..8 {
        let mut call = stalled_client.open(PUT).await;
        call.send_part(encode_frame(&put(1 << 20)).slice(..100));
        stalled_calls.push(call);
    }
    sleep(Duration::from_millis(100)).await;

    let call = async |size| client.call::<PutResponse>(PUT, &put(size)).await.map(drop);
    let json = serde_json::json!({"key": "YQ==", "value": "A".repeat(100_000)});
    let busy = Err((8, "etcdserver: too many requests".to_owned()));
    assert_eq!(call(100_000).await, busy);
    assert_eq!(servers.json(1, "kv/put", &json).await.map(drop), busy);
    assert_eq!(call(50_000).await, Ok(()));
    sleep(Duration::from_secs(4)).await;
    assert_eq!(call(100_000).await, Ok(()), "a stalled call has lost its memory");
    servers.json(1, "kv/put", &json).await.expect("there is memory again");
}

async fn stale_reads_load_a_copy_only_without_a_leader_and_within_the_limits(servers: &Servers) {
    // The judge does not expect a server to apply its log at startup.
    servers.disable_judge();
    servers.start().await;
    for key in 0..9 {
        write(servers, &key.to_string(), 1 << 20).await.expect("there is no quota");
    }
    // The disk learns with the next write that an entry is committed.
    for key in ["last", "other"] {
        write(servers, key, 1).await.expect("there is no quota");
    }
    servers.stop_all().await;
    let read = async || servers.read(1, "last", Consistency::Stale).await;
    let small_quota = |settings: &mut kv_node::Settings| {
        (settings.memory_quota, settings.trailing_entries) = (Some(1), 2)
    };
    servers.restart(1, small_quota).await;
    super::servers::assert_fails_with(read().await, "loaded twice");
    let small_limit = |settings: &mut kv_node::Settings| {
        (settings.memory_quota, settings.memory_limit) = (Some(12 << 20), Some(70 << 20))
    };
    servers.reboot(1, small_limit).await;
    super::servers::assert_fails_with(read().await, "loaded twice");
    servers.reboot(1, |_| {}).await;
    assert_eq!(join_all([read(), read()]).await, [Ok("x".to_owned()), Ok("x".to_owned())]);

    servers.reboot(1, small_quota).await;
    let (value, ()) = futures::join!(read(), servers.restart(2, |_| {}));
    assert_eq!(value.as_deref(), Ok("x"), "the read waits for the election");
}
