//! Behaviour that etcd's documentation promises beyond the calls themselves: calls that require a
//! leader, health, alarms, and JSON.

use crate::cases::Servers;
use kv_fixture::etcd::Client;
use kv_node::etcd::messages::*;
use scenario::Scenario;
use serde_json::{Value, json as value};
use std::time::Duration;
use tokio::time::{Instant, sleep};

pub(super) const CASES: &[Scenario] = &[
    case!(3, calls_that_need_a_leader_are_refused_without_one),
    case!(3, every_server_reports_the_alarm_for_a_full_disk),
    case!(1, json_and_grpc_share_a_connection_that_outlives_cancelled_calls),
    case!(3, a_lease_may_have_a_negative_id),
    case!(1, a_renewal_reports_a_revision_at_which_the_lease_existed),
    case!(1, the_status_contains_the_size_of_the_data),
];

const REQUIRE_LEADER_HEADER: (&str, &str) = ("hasleader", "true");

/// Repeats a request until it returns the expected response.
async fn wait_for_response(client: &Client, path: &str, expected: (u16, &str)) {
    let start = Instant::now();
    loop {
        let response = client.http(path, &[], "").await;
        if (response.0, &*response.1) == expected {
            return;
        }
        assert!(start.elapsed() < Duration::from_secs(30), "{path}: {response:?}");
        sleep(Duration::from_millis(50)).await;
    }
}

async fn calls_that_need_a_leader_are_refused_without_one(servers: &Servers) {
    servers.start_all(|_| {}).await;
    let client = servers.etcd(1).await;
    wait_for_response(&client, "/health", (200, r#"{"health":"true","reason":""}"#)).await;
    let mut keep_alive =
        client.open_with("etcdserverpb.Lease/LeaseKeepAlive", &[REQUIRE_LEADER_HEADER]).await;
    keep_alive.send_message(&LeaseKeepAliveRequest { ID: 7 });
    keep_alive.next::<LeaseKeepAliveResponse>().await.expect("the server answers");
    servers.stop(2).await;
    servers.stop(3).await;

    let no_leader_error = (14, "etcdserver: no leader".to_owned());
    assert_eq!(
        keep_alive.next::<LeaseKeepAliveResponse>().await,
        Err(no_leader_error.clone()),
        "the stream must end"
    );
    wait_for_response(&client, "/health", (503, r#"{"health":"false","reason":"RAFT NO LEADER"}"#))
        .await;
    wait_for_response(
        &client,
        "/health?serializable=true",
        (200, r#"{"health":"true","reason":""}"#),
    )
    .await;
    for method in [
        "etcdserverpb.KV/Range",
        "etcdserverpb.KV/Put",
        "etcdserverpb.Watch/Watch",
        "etcdserverpb.Lease/LeaseKeepAlive",
        "etcdserverpb.Lease/LeaseLeases",
        "etcdserverpb.Cluster/MemberList",
        "etcdserverpb.Maintenance/Status",
        "v3lockpb.Lock/Lock",
        "v3electionpb.Election/Observe",
    ] {
        let mut call = client.open_with(method, &[REQUIRE_LEADER_HEADER]).await;
        call.send_message(&StatusRequest {});
        assert_eq!(call.next::<StatusResponse>().await, Err(no_leader_error.clone()), "{method}");
    }
    // Other calls are served if this server can handle them on its own.
    let local_read =
        RangeRequest { key: "a".into(), serializable: true, ..RangeRequest::default() };
    client
        .call::<RangeResponse>("etcdserverpb.KV/Range", &local_read)
        .await
        .expect("a serializable read needs no leader");

    // The same checks over JSON. Streaming methods have a different error format.
    let header = [("grpc-metadata-hasleader", "true")];
    let error = "etcdserver: no leader";
    let unary_error = value!({"error": error, "message": error, "code": 14});
    let error = value!({"grpc_code": 14, "http_code": 503, "message": error, "http_status": "Service Unavailable"});
    for (path, expected) in [
        ("/v3/kv/range", &unary_error),
        ("/v3/watch", &value!({"error": error})),
        ("/v3/lease/leases", &unary_error),
    ] {
        let (status, response) = client.http(path, &header, "{}").await;
        let response: Value = serde_json::from_str(&response).expect("the JSON is valid");
        assert_eq!((status, &response), (503, expected), "{path}");
    }
}

async fn every_server_reports_the_alarm_for_a_full_disk(servers: &Servers) {
    servers
        .start_all(|settings| settings.reserve_bytes = (settings.me.0 == 2).then_some(u64::MAX))
        .await;
    let client = servers.etcd(1).await;
    wait_for_response(
        &client,
        "/health?exclude=NOSPACE",
        (200, r#"{"health":"true","reason":""}"#),
    )
    .await;
    wait_for_response(&client, "/health", (503, r#"{"health":"false","reason":"ALARM NOSPACE"}"#))
        .await;
    let alarms: AlarmResponse = client
        .call("etcdserverpb.Maintenance/Alarm", &AlarmRequest::default())
        .await
        .expect("the server answers");
    assert_eq!(alarms.alarms, [AlarmMember { memberID: 2, alarm: 1 }]);
    let status: StatusResponse = client
        .call("etcdserverpb.Maintenance/Status", &StatusRequest {})
        .await
        .expect("the server answers");
    assert_eq!(status.errors, ["memberID:2 alarm:NOSPACE "]);
}

async fn json_and_grpc_share_a_connection_that_outlives_cancelled_calls(servers: &Servers) {
    servers.start_all(|_| {}).await;
    let client = servers.etcd(1).await;
    wait_for_response(&client, "/health", (200, r#"{"health":"true","reason":""}"#)).await;
    for _ in 0..3 {
        // All of them are cancelled before the server has seen the first one.
        for _ in 0..300 {
            client.open("v3lockpb.Lock/Lock").await.cancel();
        }
        let (status, put) =
            client.http("/v3/kv/put", &[], r#"{"key":"YQ==","value":"Yg=="}"#).await;
        assert_eq!(status, 200, "{put}");
    }
    let range = RangeRequest { key: "a".into(), ..RangeRequest::default() };
    let read: RangeResponse =
        client.call("etcdserverpb.KV/Range", &range).await.expect("the read succeeds");
    assert_eq!(read.kvs[0].version, 3);
    let long_value = "x".repeat(1 << 20);
    let put = PutRequest { key: "long".into(), value: long_value.into(), ..PutRequest::default() };
    client.call::<PutResponse>("etcdserverpb.KV/Put", &put).await.expect("the write succeeds");
    let (_, read) = client.http("/v3/kv/range", &[], r#"{"key":"bG9uZw=="}"#).await;
    assert!(
        read.len() > 4 << 18,
        "the response must exceed the flow-control window: {}",
        read.len()
    );

    // The status for an undecodable request depends on whether the method streams, as in etcd.
    for (path, expected) in
        [("/v3/watch", 500), ("/v3/election/observe", 400), ("/v3/kv/range", 400)]
    {
        assert_eq!(client.http(path, &[], "{").await.0, expected, "{path}");
    }
    assert_eq!(client.http("/v3/nothing", &[], "").await.0, 404);
}

async fn a_lease_may_have_a_negative_id(servers: &Servers) {
    servers.start_all(|_| {}).await;
    wait_for_response(&servers.etcd(3).await, "/health", (200, r#"{"health":"true","reason":""}"#))
        .await;
    for id in [-31, i64::MIN] {
        let lease = value!({"ID": id, "TTL": 60});
        assert_eq!(
            servers.json(3, "lease/grant", &lease).await.expect("the lease is granted")["ID"],
            id.to_string()
        );
        assert_eq!(
            servers.json(3, "lease/grant", &lease).await,
            Err((9, "etcdserver: lease already exists".to_owned()))
        );
        let put = value!({"key": "YQ==", "value": "Yg==", "lease": id});
        servers.json(3, "kv/put", &put).await.expect("the lease exists");
        let ttl_response = servers
            .json(3, "lease/timetolive", &value!({"ID": id, "keys": true}))
            .await
            .expect("the lease exists");
        assert_eq!(
            (&ttl_response["grantedTTL"], &ttl_response["keys"]),
            (&value!("60"), &value!(["YQ=="]))
        );
        servers.json(3, "lease/revoke", &value!({"ID": id})).await.expect("the lease is revoked");
        assert_eq!(
            servers.json(3, "kv/range", &value!({"key": "YQ=="})).await.expect("the read succeeds")
                ["kvs"],
            Value::Null
        );
    }
    // Encoded the way etcd's own clients do it.
    servers
        .json(3, "lease/grant", &value!({"ID": -31, "TTL": 60}))
        .await
        .expect("the lease is granted");
    let lock = servers
        .json(3, "lock/lock", &value!({"name": "YQ==", "lease": -31}))
        .await
        .expect("the lock is granted");
    assert_eq!(lock["key"], "YS8tMWY=", "a/-1f");
}

/// A client that learns of a renewal at some revision knows that the lease existed at that
/// revision. Here the responses are delayed until the lease has been revoked.
async fn a_renewal_reports_a_revision_at_which_the_lease_existed(servers: &Servers) {
    const RENEWALS: usize = 5_000;
    servers.start_all(|_| {}).await;
    let client = servers.etcd(1).await;
    super::grant_lease(&client, 7).await;
    let put = PutRequest { key: "a".into(), lease: 7, ..PutRequest::default() };
    client.call::<PutResponse>("etcdserverpb.KV/Put", &put).await.expect("the write succeeds");
    let slow_client = servers.etcd(1).await;
    let mut stream = slow_client.open("etcdserverpb.Lease/LeaseKeepAlive").await;
    for _ in 0..RENEWALS {
        stream.send_message(&LeaseKeepAliveRequest { ID: 7 });
    }
    // Long enough for the server to fill the flow-control window.
    sleep(Duration::from_millis(500)).await;
    let revoke = LeaseRevokeRequest { ID: 7 };
    let revoke_response: LeaseRevokeResponse =
        client.call("etcdserverpb.Lease/LeaseRevoke", &revoke).await.expect("the lease is revoked");
    let revoked_at = revoke_response.header.expect("the field is set").revision;
    let mut late_renewals = 0;
    for _ in 0..RENEWALS {
        let renewal: LeaseKeepAliveResponse =
            stream.next().await.expect("the stream continues").expect("the stream continues");
        let revision = renewal.header.expect("the field is set").revision;
        assert!(
            renewal.TTL == 0 || revision < revoked_at,
            "renewed at revision {revision}, but revoked at {revoked_at}"
        );
        late_renewals += usize::from(renewal.TTL == 0);
    }
    assert!(
        late_renewals > 0,
        "all responses arrived before the lease was revoked, so this test proves nothing"
    );
}

async fn the_status_contains_the_size_of_the_data(servers: &Servers) {
    servers.start_all(|_| {}).await;
    let fetch_size = async || {
        let status =
            servers.json(1, "maintenance/status", &value!({})).await.expect("the server answers");
        status["dbSize"]
            .as_str()
            .expect("the field is a number")
            .parse::<u64>()
            .expect("the field is a number")
    };
    let put = async |key: &str, bytes: usize| {
        // Four characters of base64 encode three bytes.
        let put = value!({"key": key, "value": "eHh4".repeat(bytes / 3)});
        servers.json(1, "kv/put", &put).await.expect("the write succeeds")["header"]["revision"]
            .clone()
    };
    let empty_size = fetch_size().await;
    assert!(empty_size < 10_000, "{empty_size}");
    for _ in 0..5 {
        put("YQ==", 300_000).await;
    }
    assert!(
        (1_500_000..1_600_000).contains(&fetch_size().await),
        "old revisions must remain readable: {}",
        fetch_size().await
    );
    servers
        .json(1, "kv/deleterange", &value!({"key": "YQ=="}))
        .await
        .expect("the deletion succeeds");
    put("Yg==", 3).await;
    let revision = put("Yg==", 3).await;
    servers
        .json(1, "kv/compaction", &value!({"revision": revision}))
        .await
        .expect("the revision has not been compacted yet");
    assert!(
        fetch_size().await < empty_size + 1_000,
        "{} bytes, but {empty_size} at the start",
        fetch_size().await
    );

    // No write follows this compaction, and the value was written before the previous one.
    put("Yw==", 300_000).await;
    let compact = async |revision| {
        let request = value!({"revision": revision});
        servers.json(1, "kv/compaction", &request).await.expect("the revision is available");
    };
    compact(put("Yg==", 3).await).await;
    compact(put("Yw==", 3).await).await;
    sleep(Duration::from_secs(2)).await;
    assert!(fetch_size().await < empty_size + 1_000, "the replaced value is still in memory");
}
