//! The Maintenance and Election services, and compaction.

use crate::cases::users::{add_users, log_in};
use crate::cases::{Servers, wait_until};
use kv_node::etcd::EtcdSnapshot;
use kv_node::etcd::messages::*;
use scenario::Scenario;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{sleep, timeout};

pub(super) const CASES: &[Scenario] = &[
    case!(3, servers_report_equal_hashes_and_move_the_leader),
    case!(3, an_etcd_snapshot_restores_keys_leases_and_users),
    case!(1, stalled_snapshots_end_only_when_another_scan_waits),
    case!(3, an_election_passes_to_the_next_candidate_when_the_leader_resigns_or_expires),
    case!(1, old_revisions_are_compacted_by_count_and_by_age),
];

async fn servers_report_equal_hashes_and_move_the_leader(servers: &Servers) {
    servers.start().await;
    let call = async |server, path, request: Value| servers.json(server, path, &request).await;
    let mut hashes = Vec::new();
    for key in ["a", "b"] {
        servers.put(key).await;
    }
    for server in 1..=3 {
        call(server, "maintenance/transfer-leadership", json!({"targetID": server}))
            .await
            .expect("it votes");
        assert_eq!(servers.wait_for_status(|status| status.keys == 2).await.server.0, server);
        call(server, "maintenance/defragment", json!({})).await.expect("the log is truncated");
        assert!(servers.status(server).await.snapshot_index > 0);
        let response: Result<HashResponse, _> =
            servers.etcd(server).await.call("etcdserverpb.Maintenance/Hash", &HashRequest {}).await;
        hashes.push(response.expect("the server answers").hash);
    }
    let earlier_hash =
        call(1, "maintenance/hashkv", json!({"revision": 2})).await.expect("the revision exists");
    assert!(
        hashes == [hashes[0]; 3] && earlier_hash["hash"] != hashes[0],
        "{hashes:?}, {earlier_hash}"
    );
    for (path, request, code) in [
        ("maintenance/hashkv", json!({"revision": 9}), 11),
        ("maintenance/transfer-leadership", json!({"targetID": 9}), 9),
        ("maintenance/alarm", json!({"action": "ACTIVATE", "alarm": "NOSPACE"}), 12),
        ("maintenance/downgrade", json!({}), 12),
    ] {
        assert_eq!(call(1, path, request).await.map_err(|(code, _)| code), Err(code), "{path}");
    }
    let client = servers.etcd(1).await;
    let health: Result<HealthCheckResponse, _> =
        client.call("grpc.health.v1.Health/Check", &HealthCheckRequest::default()).await;
    assert_eq!(health.map(|health| health.status), Ok(1));
    assert!(client.http("/version", &[], "").await.1.contains("etcdcluster"));
    assert_eq!(client.http("/v3/kv/put", &[("origin", "http://page")], "{}").await.0, 403);
}

async fn an_etcd_snapshot_restores_keys_leases_and_users(servers: &Servers) {
    servers.start().await;
    servers.json(1, "lease/grant", &json!({"ID": 7, "TTL": 600})).await.expect("the ID is free");
    // Enough for several pages, and a value that exceeds one.
    for length in (0..100).chain([3_000]) {
        let put =
            json!({"key": format!("{length:04}"), "value": "eHh4".repeat(length), "lease": 7});
        servers.json(1, "kv/put", &put).await.expect("the write succeeds");
    }
    servers.json(1, "kv/compaction", &json!({"revision": 50})).await.expect("the revision exists");
    let token = add_users(servers).await;
    let read_contents = async |token: &str| {
        let call = async |path, request| {
            servers.json_with_token(1, path, Some(token), &request).await.expect(path)
        };
        let range = call("kv/range", json!({"key": "AA==", "range_end": "AA=="})).await;
        let leases = call("lease/leases", json!({})).await;
        let role = call("auth/role/get", json!({"role": "writer"})).await;
        [&range["kvs"], &range["header"]["revision"], &leases["leases"], &role["perm"]]
            .map(Value::clone)
    };
    let before = read_contents(&token).await;
    let client = servers.etcd(1).await;
    let file = super::download_snapshot(&client, &[("token", &token)]).await;
    EtcdSnapshot::read(&file[..file.len() - 1], false).expect_err("the checksum is incomplete");
    let backup = EtcdSnapshot::read(&file, false).expect("the snapshot is valid").backup;

    servers.stop_all().await;
    servers.wipe(&[1, 2, 3]);
    assert_eq!(servers.restore(1, &backup).await.expect("the data directory is empty"), 101);
    servers.start().await;
    servers.wait_for_members(&[1, 2, 3]).await;
    let token = log_in(servers, "root", "secret").await.expect("the password is the same");
    assert_eq!(read_contents(&token).await, before);
}

async fn stalled_snapshots_end_only_when_another_scan_waits(servers: &Servers) {
    servers.start().await;
    for key in ["YQ==", "Yg==", "Yw=="] {
        let put = json!({"key": key, "value": "eHh4".repeat(100_000)});
        servers.json(1, "kv/put", &put).await.expect("the write succeeds");
    }
    let open = async || servers.etcd(1).await.open("etcdserverpb.Maintenance/Snapshot").await;
    let mut paused = open().await;
    let _stalled = open().await;
    sleep(Duration::from_secs(10)).await;
    while paused.next::<SnapshotResponse>().await.expect("nobody has waited").is_some() {}

    let _also_stalled = open().await;
    sleep(Duration::from_secs(1)).await;
    let scans = async {
        servers.json(1, "maintenance/hashkv", &json!({})).await.expect("there is memory");
        super::download_snapshot(&servers.etcd(1).await, &[]).await;
    };
    timeout(Duration::from_secs(10), scans).await.expect("a stalled snapshot makes room");
}

async fn an_election_passes_to_the_next_candidate_when_the_leader_resigns_or_expires(
    servers: &Servers,
) {
    servers.start().await;
    let call = async |path, request: Value| {
        servers.json(1, path, &request).await.map_err(|(_, error)| error)
    };
    let campaign = async |lease: u8, ttl: u8, value: &str| {
        call("lease/grant", json!({"ID": lease, "TTL": ttl})).await.expect("the ID is free");
        let request = json!({"name": "ZQ==", "lease": lease, "value": value});
        servers.json(lease, "election/campaign", &request).await.expect("it is elected")["leader"]
            .clone()
    };
    let get_leader = async || {
        Ok::<_, String>(call("election/leader", json!({"name": "ZQ=="})).await?["kv"].clone())
    };
    assert_eq!(get_leader().await, Err("election: no leader".to_owned()));
    let client = servers.etcd(2).await;
    let mut observer = client.open("v3electionpb.Election/Observe").await;
    observer.send_message(&LeaderRequest { name: "e".into() });
    let mut observe = async |expected: &str| {
        let response: LeaderResponse =
            observer.next().await.expect("it runs").expect("the stream continues");
        assert_eq!(response.kv.expect("the field is set").value, expected);
    };
    let first = campaign(1, 60, "YQ==").await;
    observe("a").await;
    let proclaim =
        async || call("election/proclaim", json!({"leader": first, "value": "Yg=="})).await;
    proclaim().await.expect("it leads");
    observe("b").await;
    let resign = async {
        sleep(Duration::from_secs(1)).await;
        assert_eq!(get_leader().await.expect("there is one")["value"], "Yg==");
        call("election/resign", json!({"leader": first})).await.expect("it leads");
    };
    futures::join!(campaign(2, 5, "Yw=="), resign);
    observe("c").await;
    assert_eq!(proclaim().await, Err("election: not leader".to_owned()));
    campaign(3, 60, "ZA==").await;
    observe("d").await;
    assert_eq!(call("lease/timetolive", json!({"ID": 2})).await.expect("it answers")["TTL"], "-1");
}

async fn old_revisions_are_compacted_by_count_and_by_age(servers: &Servers) {
    servers.start_all(|settings| settings.max_history_revisions = Some(3)).await;
    for _ in 2..=10 {
        servers.put("a").await;
    }
    let read_at = async |revision| {
        servers.json(1, "kv/range", &json!({"key": "YQ==", "revision": revision})).await
    };
    wait_until("the compaction by count", async || read_at(7).await.is_err()).await;
    read_at(8).await.expect("it is one of the last three");
    servers.reboot(1, |settings| settings.max_history_age = Some(Duration::from_secs(10))).await;
    sleep(Duration::from_secs(9)).await;
    read_at(8).await.expect("the server cannot know that it is older");
    wait_until("the compaction by age", async || read_at(9).await.is_err()).await;
    read_at(10).await.expect("it is the current revision");
}
