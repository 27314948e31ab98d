//! Unary calls.

use crate::cases::Servers;
use kv_node::etcd::messages::*;
use scenario::Scenario;
use serde_json::json as value;
use std::time::Duration;
use tokio::time::sleep;

pub(super) const CASES: &[Scenario] = &[
    case!(1, a_lock_is_exclusive_and_passes_to_the_next_waiter),
    case!(1, missing_leases_are_reported_as_in_etcd),
    case!(1, json_numbers_and_bytes_have_several_spellings),
    case!(3, json_calls_accept_a_token_as_metadata),
    case!(3, a_json_stream_without_a_login_is_not_taken_for_malformed),
    case!(1, auth_calls_report_no_users),
    case!(1, a_large_range_is_complete_and_consistent),
];

fn put(key: &'static str, value: &'static str) -> PutRequest {
    PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() }
}

async fn a_lock_is_exclusive_and_passes_to_the_next_waiter(servers: &Servers) {
    servers.start_all(|_| {}).await;
    let client = servers.etcd(1).await;
    let lock_request = |lease| LockRequest { name: "door".into(), lease };
    for id in [1, 2, 3] {
        super::grant_lease(&client, id).await;
    }
    let first: LockResponse =
        client.call("v3lockpb.Lock/Lock", &lock_request(1)).await.expect("the lock is granted");
    assert_eq!(&*first.key, b"door/1");
    // A client that gives up must leave the queue.
    let cancelling_client = servers.etcd(1).await;
    let second = lock_request(2);
    let pending_call = cancelling_client.call::<LockResponse>("v3lockpb.Lock/Lock", &second);
    assert!(tokio::time::timeout(Duration::from_millis(200), pending_call).await.is_err());
    let second = async {
        let response: LockResponse = client
            .call("v3lockpb.Lock/Lock", &lock_request(3))
            .await
            .expect("the lock is granted later");
        assert_eq!(&*response.key, b"door/3");
    };
    let unlock = async {
        sleep(Duration::from_millis(100)).await;
        let key = first.key.clone();
        client
            .call::<UnlockResponse>("v3lockpb.Lock/Unlock", &UnlockRequest { key })
            .await
            .expect("the lock is granted");
    };
    futures::join!(second, unlock);
}

async fn missing_leases_are_reported_as_in_etcd(servers: &Servers) {
    servers.start_all(|_| {}).await;
    let client = servers.etcd(1).await;
    let mut stream = client.open("etcdserverpb.Lease/LeaseKeepAlive").await;
    stream.send_message(&LeaseKeepAliveRequest { ID: 7 });
    let renewal: LeaseKeepAliveResponse =
        stream.next().await.expect("the stream stays open").expect("the server answers");
    assert_eq!((renewal.ID, renewal.TTL), (7, 0));
    let request = LeaseTimeToLiveRequest { ID: 7, keys: true };
    let ttl_response: LeaseTimeToLiveResponse = client
        .call("etcdserverpb.Lease/LeaseTimeToLive", &request)
        .await
        .expect("the server answers");
    assert_eq!((ttl_response.TTL, ttl_response.grantedTTL), (-1, 0));
    let leased_put = PutRequest { lease: 7, ..put("a", "b") };
    let result = client.call::<PutResponse>("etcdserverpb.KV/Put", &leased_put).await;
    assert_eq!(result, Err((5, "etcdserver: requested lease not found".to_owned())));
}

async fn json_numbers_and_bytes_have_several_spellings(servers: &Servers) {
    servers.start().await;
    for (ttl, is_valid) in [(value!(60.0), true), (value!("6e1"), true), (value!(60.5), false)] {
        let response = servers.json(1, "lease/grant", &value!({"TTL": ttl})).await;
        assert_eq!(response.is_ok_and(|lease| lease["TTL"] == "60"), is_valid, "{ttl}");
    }
    servers.json(1, "lease/grant", &value!({"ID": 1e17})).await.expect_err("it may be rounded");

    servers.json(1, "kv/put", &value!({"key": "YQ=="})).await.expect("the write succeeds");
    for key in ["YR==", "Y\r\nQ==\r\n"] {
        let range = servers.json(1, "kv/range", &value!({"key": key})).await;
        assert_eq!(range.expect(key)["count"], "1");
    }
}

async fn json_calls_accept_a_token_as_metadata(servers: &Servers) {
    servers.start().await;
    let token = crate::cases::users::add_users(servers).await;
    let client = servers.etcd(1).await;
    for header in ["grpc-metadata-token", "grpc-metadata-authorization"] {
        assert_eq!(client.http("/v3/auth/status", &[(header, &token)], "{}").await.0, 200);
    }
}

async fn a_json_stream_without_a_login_is_not_taken_for_malformed(servers: &Servers) {
    servers.start().await;
    crate::cases::users::add_users(servers).await;
    for (path, body) in [("/v3/lease/keepalive", "{}"), ("/v3/watch", r#"{"progress_request":{}}"#)]
    {
        let (status, text) = servers.etcd(1).await.http(path, &[], body).await;
        assert!(status == 400 && text.contains(r#""grpc_code":3"#), "{status} {text}");
    }
}

async fn auth_calls_report_no_users(servers: &Servers) {
    servers.start_all(|_| {}).await;
    for path in ["auth/user/list", "auth/role/list", "auth/disable"] {
        let response = servers.json(1, path, &value!({})).await.expect("the server answers");
        assert!(
            response.as_object().is_some_and(|fields| fields.keys().eq(["header"])),
            "{path}: {response}"
        );
    }
    for (path, error) in [
        ("auth/user/get", "etcdserver: user name not found"),
        ("auth/role/get", "etcdserver: role name not found"),
        ("auth/authenticate", "etcdserver: authentication is not enabled"),
    ] {
        assert_eq!(servers.json(1, path, &value!({"name": "a"})).await, Err((9, error.to_owned())));
    }
}

async fn a_large_range_is_complete_and_consistent(servers: &Servers) {
    const KEYS: usize = 11_000;
    servers.start_all(|_| {}).await;
    let client = servers.etcd(1).await;
    let key_for = |number: usize| bytes::Bytes::from(format!("key{number:05}"));
    for first in (0..KEYS).step_by(100) {
        let put = |number| PutRequest {
            key: key_for(number),
            value: "v".into(),
            ..PutRequest::default()
        };
        let put_op = |number| RequestOp { request_put: Some(put(number)), ..RequestOp::default() };
        let txn = TxnRequest {
            success: (first..first + 100).map(put_op).collect(),
            ..TxnRequest::default()
        };
        client.call::<TxnResponse>("etcdserverpb.KV/Txn", &txn).await.expect("the write succeeds");
    }
    let all_keys =
        RangeRequest { key: "key".into(), range_end: "kez".into(), ..RangeRequest::default() };
    let read = async |range: RangeRequest| {
        let read: RangeResponse =
            client.call("etcdserverpb.KV/Range", &range).await.expect("the read succeeds");
        read
    };
    // Writes must be possible while a large range is being read.
    let delete = async {
        let delete = DeleteRangeRequest { key: key_for(KEYS - 1), ..DeleteRangeRequest::default() };
        client
            .call::<DeleteRangeResponse>("etcdserverpb.KV/DeleteRange", &delete)
            .await
            .expect("the revision is compacted");
    };
    let (full_range, ()) = futures::join!(read(all_keys.clone()), delete);
    assert_eq!((full_range.kvs.len() as i64, full_range.more), (full_range.count, false));
    assert!(full_range.kvs.iter().enumerate().all(|(number, pair)| pair.key == key_for(number)));
    for (limit, keys, more) in
        [(5_000, 5_000, true), (10_500, 10_500, true), (10_999, 10_999, false)]
    {
        let page = read(RangeRequest { limit, keys_only: true, ..all_keys.clone() }).await;
        assert_eq!((page.count, page.kvs.len(), page.more), (10_999, keys, more), "{limit}");
        assert!(page.kvs.iter().all(|pair| pair.value.is_empty() && pair.version == 1));
    }
}
