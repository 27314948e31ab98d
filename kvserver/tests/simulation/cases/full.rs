//! A full store or disk can be emptied, and no request needs more memory than the limits allow.

use super::limits::{execute, write};
use super::servers::assert_fails_with;
use super::{Servers, wait_until};
use kv_cluster::NodeClient;
use kv_cluster::protocol::{Consistency, NodeError};
use kv_fixture::etcd::CallError;
use kv_node::etcd::messages::{
    HashKVRequest, HashKVResponse, WatchCreateRequest, WatchRequest, WatchResponse,
};
use kv_store::{
    Command, CommandError, Compare, Delete, Keys, MAX_OPERATIONS, Operand, Operation, Read,
    Relation, Txn,
};
use kv_workload::put;
use kvclient::protocol::Server;
use labrpc::context;
use scenario::Scenario;
use serde_json::json;
use std::time::Duration;
use tokio::time::sleep;

pub(super) const CASES: &[Scenario] = &[
    case!(3, deleted_keys_do_not_keep_the_store_full),
    case!(3, the_quota_of_a_member_counts_while_it_is_down),
    case!(2, a_server_with_too_small_a_quota_joins_only_after_it_is_raised),
    case!(1, a_server_that_is_outgrown_while_it_catches_up_is_not_promoted),
    case!(2, a_full_cluster_accepts_a_server_with_the_same_quota),
    case!(1, the_quota_of_a_learner_does_not_stop_writes),
    case!(3, newer_commands_work_while_a_member_is_down),
    case!(3, the_limit_on_results_does_not_change_what_a_transaction_does),
    case!(1, a_transaction_is_refused_if_its_response_exceeds_a_message),
    case!(1, ranges_and_watches_say_that_they_exceed_a_message),
    case!(1, a_watch_ends_at_a_revision_with_too_many_events),
    case!(3, a_snapshot_replaces_the_data_if_there_is_no_memory_for_both),
    case!(1, the_history_is_listed_only_within_the_memory_limit),
    case!(1, the_log_gives_way_before_writes_are_refused),
];

pub(super) fn transaction(success: impl IntoIterator<Item = Operation>) -> Command {
    Command::Do(Operation::Txn(Txn { success: success.into_iter().collect(), ..Txn::default() }))
}

fn delete_all() -> Operation {
    Operation::Delete(Delete { keys: Keys::all(), previous: false })
}

/// Writes up to `count` batches of new keys. Returns how many were accepted.
pub(super) async fn write_batches(servers: &Servers, prefix: &str, count: usize) -> usize {
    for batch in 0..count {
        let puts = (0..MAX_OPERATIONS).map(|key| put(&format!("{prefix}{batch}/{key}"), "", 0));
        if execute(servers, transaction(puts)).await.is_err() {
            return batch;
        }
    }
    count
}

async fn hash(servers: &Servers, server: u8) -> u32 {
    try_hash(servers, server).await.expect("there is memory for the hash")
}

async fn try_hash(servers: &Servers, server: u8) -> Result<u32, CallError> {
    servers.read(server, "a", Consistency::Strong).await.expect("the server catches up");
    let request = HashKVRequest::default();
    let client = servers.etcd(server).await;
    let response = client.call::<HashKVResponse>("etcdserverpb.Maintenance/HashKV", &request).await;
    Ok(response?.hash)
}

/// Deletes all keys, compacts, and waits for a write. Returns the revision of the deletion.
async fn repair(servers: &Servers) -> i64 {
    let revision = execute(servers, Command::Do(delete_all())).await.expect("deletes work");
    execute(servers, Command::Compact(revision)).await.expect("compaction works");
    wait_until("a write succeeds", async || write(servers, "a", 1).await.is_ok()).await;
    revision
}

async fn deleted_keys_do_not_keep_the_store_full(servers: &Servers) {
    servers.start_all(|settings| settings.memory_quota = Some(300_000)).await;
    // The deletion of a long key takes almost as much memory as the key did.
    for prefix in ["k", &"long".repeat(50)] {
        let capacity = write_batches(servers, &format!("a{prefix}"), 100).await;
        let deletion = repair(servers).await;
        let accepted = write_batches(servers, &format!("b{prefix}"), 100).await;
        assert!((capacity - 1..100).contains(&accepted), "{accepted} of {capacity} batches");

        // The deletions have made room for the new keys, and nothing else has.
        sleep(Duration::from_secs(5)).await;
        let watch = servers.node(1).events(context(), Keys::all(), Some(deletion), 0).await;
        assert_eq!(watch.expect("s1 is running"), Ok(Err(CommandError::Compacted(deletion + 1))));
        repair(servers).await;
    }
}

async fn the_quota_of_a_member_counts_while_it_is_down(servers: &Servers) {
    servers.start().await;
    servers.reboot(3, |settings| settings.memory_quota = Some(100_000)).await;
    sleep(Duration::from_secs(3)).await;
    servers.stop(3).await;
    for server in [1, 2] {
        servers.reboot(server, |_| {}).await;
    }
    write(servers, "large", 200_000).await.expect("there is space");
    assert_eq!(write(servers, "a", 1).await, Err(NodeError::NoSpace));
    servers.wait_for_problem(1, "memory quota of s3").await;
    assert!(servers.cluster().is_full().await);

    // This server has never met s3.
    servers.add(4, |_| {}).await;
    servers.wait_for_voters(4, 4).await;
    let transfer = async |node: &NodeClient| node.transfer(context(), Some(Server(4))).await;
    servers.request(transfer).await.expect("s4 takes over");
    sleep(Duration::from_secs(2)).await;
    assert_eq!(write(servers, "a", 1).await, Err(NodeError::NoSpace));

    let leave = async |node: &NodeClient| node.leave(context(), Server(3)).await;
    servers.request(leave).await.expect("s3 is removed");
    wait_until("a write succeeds", async || write(servers, "a", 1).await.is_ok()).await;
}

async fn a_server_with_too_small_a_quota_joins_only_after_it_is_raised(servers: &Servers) {
    servers.use_tls();
    servers.start().await;
    write(servers, "large", 200_000).await.expect("there is no quota");
    // The second quota would be reached a moment after the server has joined.
    for quota in [100_000, 215_000] {
        servers.add(3, |settings| settings.memory_quota = Some(quota)).await;
        sleep(Duration::from_secs(10)).await;
        let join = async |node: &NodeClient| {
            node.join(context(), Server(3), Some(servers.address(3)), None).await
        };
        assert_fails_with(servers.request(join).await, "of its memory quota");
        write(servers, "a", 1).await.expect("s3 is not a member");
        servers.stop(3).await;
        sleep(Duration::from_secs(3)).await;
        write(servers, "a", 1).await.expect("s3 is not a member");
    }
    servers.add(3, |settings| settings.memory_quota = Some(1 << 20)).await;
    servers.wait_for_voters(1, 3).await;
}

async fn a_server_that_is_outgrown_while_it_catches_up_is_not_promoted(servers: &Servers) {
    servers.start_all(|settings| settings.max_entries = 1).await;
    for _ in 0..200 {
        write(servers, "a", 1).await.expect("there is no quota");
    }
    let slow_link = labrpc_sim::Link::reliable().with_fixed_delay(20);
    servers.world.sim.link(Server(1).into(), Server(2).into(), |link| *link = slow_link);
    servers.add(2, |settings| settings.memory_quota = Some(100_000)).await;
    servers.wait_for_status(|status| status.changing).await;
    write(servers, "large", 200_000).await.expect("s2 does not vote");
    sleep(Duration::from_secs(15)).await;
    write(servers, "a", 1).await.expect("s2 does not vote");
    servers.wait_for_members(&[1]).await;

    repair(servers).await;
    servers.wait_for_members(&[1, 2]).await;
}

async fn a_full_cluster_accepts_a_server_with_the_same_quota(servers: &Servers) {
    servers.start_all(|settings| settings.memory_quota = Some(100_000)).await;
    write(servers, "large", 200_000).await.expect("there is space");
    servers.add(3, |settings| settings.memory_quota = Some(100_000)).await;
    servers.wait_for_voters(1, 3).await;
}

async fn the_quota_of_a_learner_does_not_stop_writes(servers: &Servers) {
    servers.start().await;
    let url = format!("http://{}", servers.address(2));
    let learner = json!({"peerURLs": [url], "isLearner": true});
    servers.json(1, "cluster/member/add", &learner).await.expect("the URL is new");
    servers.add(2, |settings| settings.memory_quota = Some(100_000)).await;
    servers.wait_for_members(&[1, 2]).await;
    write(servers, "large", 200_000).await.expect("there is space");
    sleep(Duration::from_secs(3)).await;

    write(servers, "a", 1).await.expect("s2 does not vote");
    assert!(!servers.cluster().is_full().await);
    servers.wait_for_problem(2, "s2 may run out of memory").await;
    let promotion = servers.json(1, "cluster/member/promote", &json!({"ID": 2})).await;
    assert_fails_with(promotion.map_err(|(_, message)| message), "of its memory quota");
    // A learner that restarts while it catches up asks again, which is not a promotion.
    let again = servers.node(1).join(context(), Server(2), Some(servers.address(2)), None).await;
    assert_eq!(again.expect("s1 is running"), Ok(()));

    servers.stop(2).await;
    sleep(Duration::from_secs(3)).await;
    write(servers, "a", 1).await.expect("s2 does not vote");
}

async fn newer_commands_work_while_a_member_is_down(servers: &Servers) {
    servers.start().await;
    sleep(Duration::from_secs(3)).await;
    servers.stop(3).await;
    servers.reboot(1, |_| {}).await;

    execute(servers, Command::grant(-1, 60)).await.expect("s3 knew negative IDs");
    let txn = Txn { success: vec![put("a", "1", 0), delete_all()], ..Txn::default() };
    let overlapping = Command::DoOverlapping(Operation::Txn(txn));
    execute(servers, overlapping).await.expect("s3 knew overlapping changes");
}

async fn the_limit_on_results_does_not_change_what_a_transaction_does(servers: &Servers) {
    servers.start().await;
    servers.reboot(1, |settings| settings.memory_quota = Some(1 << 20)).await;
    write_batches(servers, "k", 4).await;
    let ranges = |key| {
        let mut operations = vec![Operation::Read(Read::of(Keys::all())); 120];
        operations.push(put(key, "1", 0));
        operations
    };

    assert_fails_with(execute(servers, transaction(ranges("refused"))).await, "was not applied");
    let answer = servers.node(2).execute(context(), transaction(ranges("applied"))).await;
    assert!(matches!(answer, Ok(Ok(Ok(_)))), "s2 has no limit");
    for (key, value) in [("refused", ""), ("applied", "1")] {
        assert_eq!(servers.read(1, key, Consistency::Strong).await.as_deref(), Ok(value));
    }
    assert_eq!(hash(servers, 1).await, hash(servers, 2).await);

    // If the flag is set after the dry run, the transaction is applied without its results.
    let compare = vec![Compare {
        keys: Keys::One("flag".into()),
        is: Relation::Greater,
        to: Operand::Version(0),
    }];
    let txn = Txn { compare, success: ranges("late"), failure: Vec::new() };
    let txn = Command::Do(Operation::Txn(txn));
    let node = servers.node(1);
    let flag = Command::Do(put("flag", "1", 0));
    let (late, _) = futures::join!(node.execute(context(), txn), node.execute(context(), flag));
    let late = late.expect("s1 is running").map(drop);
    let is_applied = servers.read(1, "late", Consistency::Strong).await.as_deref() == Ok("1");
    assert_eq!(is_applied, late == Err(NodeError::Unknown), "{late:?}");
}

async fn a_transaction_is_refused_if_its_response_exceeds_a_message(servers: &Servers) {
    servers.start().await;
    write(servers, "large", 200_000).await.expect("there is no quota");
    for keys in [Keys::all(), Keys::One("large".into())] {
        let reads = vec![Operation::Read(Read::of(keys)); 100];
        for operations in [reads.clone(), [vec![put("a", "1", 0)], reads].concat()] {
            assert_fails_with(execute(servers, transaction(operations)).await, "limit of 16.0 MiB");
        }
    }
    assert_eq!(servers.read(1, "a", Consistency::Strong).await.as_deref(), Ok(""));
}

async fn ranges_and_watches_say_that_they_exceed_a_message(servers: &Servers) {
    servers.disable_judge();
    servers.start().await;
    for number in 0..17 {
        let key = format!("{number:02}{}", "k".repeat(1 << 20));
        write(servers, &key, 0).await.expect("there is no quota");
    }
    let node = servers.node(1);
    let range = node.find(context(), Read::of(Keys::all()), Consistency::Strong).await;
    assert_fails_with(range.expect("s1 answers"), "limit of 16.0 MiB");

    let before = write(servers, "a", 1).await.expect("there is no quota");
    let deletion = execute(servers, Command::Do(delete_all())).await.expect("deletes work");
    let events =
        async |keys, from| node.events(context(), keys, Some(from), 0).await.expect("s1 answers");
    // Ten of the keys fit, but only without their previous pairs.
    for (keys, count, next) in
        [(Keys::all(), 1, deletion), (Keys::with_prefix(b"0"), 10, deletion + 1)]
    {
        let Ok(Ok(batch)) = events(keys, before).await else { panic!("these events fit") };
        assert_eq!((batch.events.len(), batch.next), (count, next));
    }
    let advice = format!("watch from revision {}", deletion + 1);
    assert_fails_with(events(Keys::all(), deletion).await, &advice);
}

async fn a_watch_ends_at_a_revision_with_too_many_events(servers: &Servers) {
    servers.disable_judge();
    servers.start_all(|settings| settings.memory_quota = Some(32 << 20)).await;
    write_batches(servers, "k", 220).await;
    let before = write(servers, "a", 1).await.expect("there is space");
    let deletion = execute(servers, Command::Do(delete_all())).await.expect("deletes work");

    let node = servers.node(1);
    let events = async |from| node.events(context(), Keys::all(), Some(from), 0).await;
    let Ok(Ok(Ok(earlier))) = events(before).await else { panic!("the put is delivered") };
    assert_eq!((earlier.events.len(), earlier.next), (1, deletion));
    let advice = format!("watch from revision {}", deletion + 1);
    assert_fails_with(events(deletion).await.expect("s1 is running"), &advice);

    let mut stream = servers.etcd(1).await.open("etcdserverpb.Watch/Watch").await;
    let (key, range_end) = ("k".into(), "l".into());
    let create =
        WatchCreateRequest { key, range_end, start_revision: deletion, ..Default::default() };
    stream.send_message(&WatchRequest { create_request: Some(create), ..Default::default() });
    let mut next =
        async || stream.next::<WatchResponse>().await.ok().flatten().expect("a response");
    assert!(next().await.created);
    let end = next().await;
    assert_eq!((end.canceled, end.compact_revision), (true, deletion + 1));
}

async fn a_snapshot_replaces_the_data_if_there_is_no_memory_for_both(servers: &Servers) {
    servers.start().await;
    // Twice this exceeds what even the smallest quota leaves.
    for key in 0..3 {
        write(servers, &key.to_string(), 750_000).await.expect("there is no quota");
    }
    write(servers, "seen", 1).await.expect("there is no quota");
    servers.wait_for_key(3, "seen").await;
    servers.stop(3).await;
    write(servers, "missed", 1).await.expect("there is no quota");
    for server in [1, 2] {
        servers.node(server).snapshot(context()).await.expect("it runs").expect("it is taken");
    }

    let small_quota = |settings: &mut kv_node::Settings| {
        (settings.memory_quota, settings.trailing_entries) = (Some(1), 0)
    };
    servers.restart(3, small_quota).await;
    servers.wait_for_key(3, "missed").await;
    assert!(servers.status(3).await.snapshot_index > 0);
    assert_eq!(hash(servers, 3).await, hash(servers, 1).await);
}

async fn the_history_is_listed_only_within_the_memory_limit(servers: &Servers) {
    servers.disable_judge();
    servers.start().await;
    // The data takes 4.6 MB, and its list 5.6 MB.
    write_batches(servers, "k", 280).await;
    let limited = |mib: u64| {
        move |settings: &mut kv_node::Settings| {
            (settings.memory_quota, settings.memory_limit) = (Some(5 << 20), Some(mib << 20))
        }
    };
    let expected = hash(servers, 1).await;
    servers.reboot(1, limited(128)).await;
    assert_eq!(hash(servers, 1).await, expected);

    servers.reboot(1, limited(120)).await;
    let (_, message) = try_hash(servers, 1).await.expect_err("the list does not fit");
    assert!(message.contains("too many versions"), "{message}");

    // This limit leaves 307 KB. The leases take 260 KB in the store, and 101 KB in the list.
    servers.reboot(1, limited(122)).await;
    assert_eq!(hash(servers, 1).await, expected);
    for id in 1..=650 {
        execute(servers, Command::grant(id, 3_600)).await.expect("there is space");
    }
    let (_, message) = try_hash(servers, 1).await.expect_err("the leases are listed too");
    assert!(message.contains("too many versions and leases"), "{message}");
}

async fn the_log_gives_way_before_writes_are_refused(servers: &Servers) {
    let configure = |settings: &mut kv_node::Settings| settings.snapshot_bytes = 60_000;
    servers.start_all(configure).await;
    for key in 0..20 {
        write(servers, &key.to_string(), 10_000).await.expect("there is space");
    }
    // Two snapshots and the log between and after them would leave less than the reserve.
    servers.disk(1).set_free_space(Some(650_000));
    for _ in 0..150 {
        let revision = write(servers, "0", 10_000).await.expect("the log makes room");
        execute(servers, Command::Compact(revision)).await.expect("compaction works");
        // The simulated housekeeper runs about once per second.
        sleep(Duration::from_millis(250)).await;
    }
}
