//! What operators can set as they do in etcd, and the cluster's ID.

use crate::cases::servers::assert_fails_with;
use crate::cases::{Servers, wait_until};
use kv_cluster::StoreClient;
use kv_cluster::protocol::HIGHEST_REQUEST_LIMIT;
use kv_node::etcd::messages::*;
use kv_node::{RequestLimits, Settings};
use kv_store::{Command, Operation, Put, Txn};
use scenario::Scenario;
use serde_json::json;
use std::time::Duration;
use tokio::time::sleep;

pub(super) const CASES: &[Scenario] = &[
    case!(3, each_protocol_applies_the_limits_of_its_own_server),
    case!(3, the_history_changes_once_all_members_ask_for_it),
    case!(3, nothing_new_takes_effect_while_a_member_is_older),
    case!(3, a_new_cluster_has_a_random_id_and_keeps_it),
    case!(1, each_cluster_of_one_server_has_its_own_id),
];

const RAISED: RequestLimits = RequestLimits { max_bytes: 3 << 20, max_txn_ops: 1_000 };

#[derive(Clone, Copy, Debug)]
enum Protocol {
    Native,
    Grpc,
    Json,
}

/// Puts `count` keys with values of this size in one transaction.
async fn transact(
    servers: &Servers,
    server: u8,
    protocol: Protocol,
    count: usize,
    value_bytes: usize,
) -> Result<(), String> {
    let keys = (0..count).map(|number| format!("k{number}"));
    if let Protocol::Native = protocol {
        let success = keys.map(|key| Operation::Put(Put::new(key, vec![0; value_bytes]))).collect();
        let command = Command::Do(Operation::Txn(Txn { success, ..Txn::default() }));
        let client = StoreClient::new(vec![servers.address(server)], servers.options());
        return client.execute(&command).await.map(drop).map_err(|error| error.to_string());
    }

    let to_put = |key: String| {
        let value = vec![0; value_bytes].into();
        let request_put = Some(PutRequest { key: key.into(), value, ..Default::default() });
        RequestOp { request_put, ..Default::default() }
    };
    let txn = TxnRequest { success: keys.map(to_put).collect(), ..Default::default() };
    let result = if let Protocol::Grpc = protocol {
        servers.etcd(server).await.call::<TxnResponse>("etcdserverpb.KV/Txn", &txn).await.map(drop)
    } else {
        servers.json(server, "kv/txn", &json!(txn)).await.map(drop)
    };
    result.map_err(|(_, text)| text)
}

/// Waits until these servers have the same history, and returns the compacted revision.
async fn agreed_compaction(servers: &Servers, numbers: &[u8]) -> i64 {
    let mut hashes = Vec::new();
    for server in numbers {
        // A linearizable read makes the server catch up.
        servers.json(*server, "kv/range", &json!({"key": "YQ=="})).await.expect("it has a leader");
        let client = servers.etcd(*server).await;
        let request = HashKVRequest::default();
        let response = client.call::<HashKVResponse>("etcdserverpb.Maintenance/HashKV", &request);
        let response = response.await.expect("it has a store");
        hashes.push((response.hash, response.compact_revision));
    }
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
    hashes[0].1
}

async fn each_protocol_applies_the_limits_of_its_own_server(servers: &Servers) {
    let limits = [RAISED, RequestLimits::default(), RequestLimits { max_txn_ops: 8, ..RAISED }];
    servers.disable_judge();
    let configure = |settings: &mut Settings| {
        settings.request_limits = limits[usize::from(settings.me.0) - 1];
        settings.segment_bytes = 8 << 20;
    };
    servers.start_all(configure).await;
    servers.wait_for_members(&[1, 2, 3]).await;

    for protocol in [Protocol::Native, Protocol::Grpc, Protocol::Json] {
        for (server, RequestLimits { max_bytes, max_txn_ops }) in (1..).zip(limits) {
            let send = async |count, bytes| transact(servers, server, protocol, count, bytes).await;
            assert_eq!(send(max_txn_ops, 1).await, Ok(()), "{protocol:?}");
            assert_fails_with(send(max_txn_ops + 1, 1).await, "too many");
            if server < 3 {
                assert_eq!(send(1, max_bytes - 100).await, Ok(()), "{protocol:?}");
                assert_fails_with(send(1, max_bytes).await, "large");
            }
        }
    }

    // The log gives the same result with any settings.
    servers.reboot(1, |settings| settings.segment_bytes = 8 << 20).await;
    agreed_compaction(servers, &[1, 2, 3]).await;
    const { assert!(HIGHEST_REQUEST_LIMIT < raft::MAX_COMMAND_BYTES) };
}

/// Writes 200 KB, and returns how many of those 20 revisions these servers keep.
async fn kept_revisions(servers: &Servers, numbers: &[u8]) -> i64 {
    sleep(Duration::from_secs(3)).await;
    let client = servers.etcd(1).await;
    let mut last = 0;
    for _ in 0..20 {
        last = super::watches::put(&client, "a", vec![0; 10_000]).await;
    }
    (last + 1 - agreed_compaction(servers, numbers).await).min(20)
}

fn with_history(kilobytes: u64) -> impl Fn(&mut Settings) {
    move |settings| {
        settings.max_history_bytes = kilobytes * 1_024;
        // Servers then start from snapshots, and new ones receive one.
        settings.snapshot_bytes = 1_000;
        settings.trailing_entries = 2;
    }
}

async fn the_history_changes_once_all_members_ask_for_it(servers: &Servers) {
    servers.start().await;
    for (server, kilobytes, expected) in
        [(1, 50, 20), (2, 30, 20), (3, 40, 5), (1, 100, 5), (2, 80, 5), (3, 90, 8)]
    {
        servers.reboot(server, with_history(kilobytes)).await;
        assert_eq!(kept_revisions(servers, &[1, 2, 3]).await, expected, "s{server}: {kilobytes}");
    }

    servers.add(4, with_history(10)).await;
    servers.wait_for_members(&[1, 2, 3, 4]).await;
    assert_eq!(kept_revisions(servers, &[1, 2, 3, 4]).await, 8);
}

async fn cluster_id(servers: &Servers, server: u8) -> String {
    let response = servers.json(server, "kv/range", &json!({"key": "YQ=="})).await;
    response.expect("it has a leader")["header"]["cluster_id"].to_string()
}

/// The ID that earlier versions report for a cluster with the name `test`.
const NAME_HASH: &str = r#""11441948532827618368""#;

async fn nothing_new_takes_effect_while_a_member_is_older(servers: &Servers) {
    servers.start().await;
    let random_id = cluster_id(servers, 1).await;
    servers.stop_all().await;
    let raise = |settings: &mut Settings| {
        settings.request_limits = RAISED;
        settings.max_history_bytes = 50 << 10;
    };
    for server in [1, 2] {
        let mut profiles: serde_json::Value =
            servers.read_file(server, "profiles").parse().expect("it is JSON");
        profiles["s3"] = json!({"start": 1, "memory_quota": null, "command_kinds": 8});
        servers.write_file(server, "profiles", &profiles.to_string());
        servers.restart(server, raise).await;
    }

    assert_eq!(kept_revisions(servers, &[1, 2]).await, 20);
    assert_eq!(cluster_id(servers, 1).await, NAME_HASH);
    for (count, bytes) in [(129, 1), (1, 2 << 20)] {
        let result = transact(servers, 1, Protocol::Grpc, count, bytes).await;
        assert_fails_with(result, "running an earlier version (s3)");
    }

    servers.restart(3, raise).await;
    assert_eq!(kept_revisions(servers, &[1, 2, 3]).await, 5);
    assert_eq!(transact(servers, 1, Protocol::Grpc, 129, 1).await, Ok(()));
    assert_eq!(cluster_id(servers, 1).await, random_id);
}

async fn a_new_cluster_has_a_random_id_and_keeps_it(servers: &Servers) {
    servers.disable_judge();
    servers.start().await;
    let id = cluster_id(servers, 1).await;
    assert_ne!(id, NAME_HASH);

    // A new member learns it without the server that drew it, and all remember it.
    servers.stop(1).await;
    servers.add(4, |_| {}).await;
    wait_until("s4 has joined", async || servers.status(4).await.leader.is_some()).await;
    servers.wait_for_voters(4, 4).await;
    for server in [2, 3, 4] {
        servers.reboot(server, |_| {}).await;
        servers.wait_for_status(|_| true).await;
        assert_eq!(cluster_id(servers, server).await, id);
    }

    // The files of an earlier version have no ID, and such a cluster gets none.
    servers.stop_all().await;
    for server in 1..=4 {
        servers.write_file(server, "profiles", "{}");
        servers.restart(server, |_| {}).await;
    }
    servers.wait_for_status(|_| true).await;
    assert_eq!(cluster_id(servers, 1).await, NAME_HASH);
}

async fn each_cluster_of_one_server_has_its_own_id(servers: &Servers) {
    let mut ids = vec![NAME_HASH.to_owned()];
    for _ in 0..2 {
        servers.wipe(&[1]);
        servers.start().await;
        let id = cluster_id(servers, 1).await;
        assert!(!ids.contains(&id), "{id} is one of {ids:?}");
        servers.reboot(1, |_| {}).await;
        assert_eq!(cluster_id(servers, 1).await, id);
        servers.stop(1).await;
        ids.push(id);
    }
}
