//! The memory quota, and the limits on the log and the queue of writes.

use super::{Servers, wait_until};
use futures::future::join_all;
use kv_cluster::protocol::NodeError;
use kv_store::{Command, Delete, Keys, Operation};
use kv_workload::put;
use labrpc::context;
use scenario::Scenario;

pub(super) const CASES: &[Scenario] = &[
    case!(3, a_store_above_the_quota_of_one_follower_can_be_repaired),
    case!(3, entries_leave_the_memory_long_before_the_next_snapshot),
    case!(1, waiting_writes_are_limited_in_bytes),
];

/// Returns the revision after the command.
async fn execute(servers: &Servers, command: Command) -> Result<i64, NodeError> {
    loop {
        match servers.node(1).execute(context(), command.clone()).await.expect("s1 is running") {
            Err(NodeError::NoLeader) => {}
            result => return Ok(result?.expect("the command is valid").revision),
        }
    }
}

async fn write(servers: &Servers, key: &str, bytes: usize) -> Result<i64, NodeError> {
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

async fn entries_leave_the_memory_long_before_the_next_snapshot(servers: &Servers) {
    servers.start_all(|settings| settings.snapshot_bytes = 400_000).await;
    write(servers, "a", 1).await.expect("the write succeeds");
    servers.stop(3).await;
    for _ in 0..30 {
        write(servers, "a", 10_000).await.expect("the write succeeds");
    }
    tokio::time::sleep(std::time::Duration::from_secs(5)).await;
    assert_eq!(servers.status(1).await.snapshot_index, 0, "no snapshot is due");

    // The leader no longer has the entries that s3 lacks, so it takes a snapshot after all.
    servers.restart(3, |_| {}).await;
    wait_until("s3 has a snapshot", async || servers.status(3).await.snapshot_index > 30).await;
}

async fn waiting_writes_are_limited_in_bytes(servers: &Servers) {
    servers.start_all(|settings| settings.memory_quota = Some(32 << 20)).await;
    write(servers, "a", 1).await.expect("the write succeeds");
    let results = join_all((0..12).map(|_| write(servers, "a", 1 << 20))).await;
    assert!(results.contains(&Err(NodeError::Busy)), "{results:?}");
    write(servers, "a", 1 << 20).await.expect("the queue is empty again");
}
