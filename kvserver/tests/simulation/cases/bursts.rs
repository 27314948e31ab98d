//! Many ordinary writes at once share their syncs, and wait for memory.

use super::Servers;
use super::full::{transaction, write_batches};
use super::limits::write;
use futures::future::join_all;
use kv_cluster::protocol::NodeError;
use kv_node::etcd::messages::{PutRequest, PutResponse};
use kv_store::{Command, Compare, Delete, Keys, Operand, Operation, Read, Relation, Txn};
use kv_workload::put;
use kvclient::protocol::KvCall;
use labrpc::context;
use scenario::Scenario;

pub(super) const CASES: &[Scenario] = &[
    case!(3, small_transactions_share_their_syncs),
    case!(1, transactions_that_enlarge_each_others_results_are_answered),
    case!(1, results_that_have_grown_unexpectedly_share_one_limit),
    case!(1, a_burst_of_puts_waits_for_memory_in_every_protocol),
];

/// This leaves 4 MiB for results, and as much for writes.
const QUOTA: Option<u64> = Some(32 << 20);

fn list(prefix: &str) -> Operation {
    Operation::Read(Read::of(Keys::with_prefix(prefix.as_bytes())))
}

/// Returns a transaction that creates a key, or lists a prefix if the key exists.
fn create_or_list(key: &str, prefix: &str) -> Command {
    let keys = Keys::One(key.into());
    let compare = vec![Compare { keys, is: Relation::Equal, to: Operand::Version(0) }];
    let txn = Txn { compare, success: vec![put(key, "1", 0)], failure: vec![list(prefix)] };
    Command::Do(Operation::Txn(txn))
}

/// Sends commands at once over one connection, and returns the errors.
async fn send_all(servers: &Servers, commands: impl Iterator<Item = Command>) -> Vec<NodeError> {
    let node = servers.node(1);
    let results = join_all(commands.map(|command| node.execute(context(), command))).await;
    results.into_iter().filter_map(|result| result.expect("s1 is running").err()).collect()
}

async fn small_transactions_share_their_syncs(servers: &Servers) {
    let commands: [fn(&str) -> Command; 3] = [
        |key| transaction([put(key, "1", 0), list(key)]),
        |key| create_or_list(key, "small/"),
        |key| {
            let keys = Keys::with_prefix(key.as_bytes());
            Command::Do(Operation::Delete(Delete { keys, previous: true }))
        },
    ];
    let disk_changes = || servers.machine(1).disk.borrow().state().changes;
    for quota in [None, QUOTA] {
        servers.start_all(|settings| settings.memory_quota = quota).await;
        write(servers, "a", 1).await.expect("there is space");
        for command in commands {
            let before = disk_changes();
            let burst = (0..120).map(|number| command(&format!("small/{number}/")));
            assert_eq!(send_all(servers, burst).await, []);
            let count = disk_changes() - before;
            assert!(count < 40, "{count} writes and syncs for {:?}", command("key"));
        }
        servers.stop_all().await;
    }
}

async fn transactions_that_enlarge_each_others_results_are_answered(servers: &Servers) {
    servers.start_all(|settings| settings.memory_quota = QUOTA).await;
    write(servers, "a", 1).await.expect("there is space");
    let put_and_list = |client| {
        let puts = (0..50).map(|key| put(&format!("k{client}/{key}"), "", 0));
        transaction(puts.chain([list("k")]))
    };
    assert_eq!(send_all(servers, (0..50).map(put_and_list)).await, []);
    assert_eq!(send_all(servers, (0..25).map(|_| create_or_list("flag", "k"))).await, []);
}

async fn results_that_have_grown_unexpectedly_share_one_limit(servers: &Servers) {
    servers.start_all(|settings| settings.memory_quota = QUOTA).await;
    write_batches(servers, "a", 1).await;
    // The lists are measured while the prefix is empty. Then each result takes 2.6 MB.
    let fill = |batch| {
        let puts = (0..127).map(|key| put(&format!("k{batch}/{key}"), "", 0));
        transaction(puts.chain([list("none")]))
    };
    let lists = transaction([vec![put("b", "1", 0)], vec![list("k"); 64]].concat());
    let errors = send_all(servers, (0..4).map(fill).chain(vec![lists.clone(); 4])).await;
    assert!(errors.len() < 4 && errors.contains(&NodeError::Unknown), "{errors:?}");
    assert_eq!(send_all(servers, [lists].into_iter()).await, []);
}

async fn a_burst_of_puts_waits_for_memory_in_every_protocol(servers: &Servers) {
    servers.disable_judge();
    servers.start_all(|settings| settings.memory_quota = QUOTA).await;
    write(servers, "a", 1).await.expect("there is space");
    let value = "A".repeat(100_000);
    let etcd_put =
        PutRequest { key: "a".into(), value: value.clone().into(), ..Default::default() };
    let json = serde_json::json!({"key": "YQ==", "value": value});
    let call = KvCall::Put { key: "a".to_owned(), value };
    let client = servers.etcd(1).await;
    let node = servers.node(1);

    async fn count_failures(succeeds: impl AsyncFn() -> bool) -> usize {
        join_all((0..64).map(|_| succeeds())).await.into_iter().filter(|is_ok| !is_ok).count()
    }
    let grpc = async || client.call::<PutResponse>("etcdserverpb.KV/Put", &etcd_put).await.is_ok();
    let operate = async || matches!(node.operate(context(), call.clone()).await, Ok(Ok(_)));
    let failures = [
        count_failures(grpc).await,
        count_failures(async || servers.json(1, "kv/put", &json).await.is_ok()).await,
        count_failures(async || write(servers, "a", 100_000).await.is_ok()).await,
        count_failures(operate).await,
    ];
    assert_eq!(failures, [0; 4]);
}
