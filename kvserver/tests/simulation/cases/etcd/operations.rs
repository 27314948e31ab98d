//! Tests what operators use: members, health checks, metrics and snapshots. `kvserver/tests/etcd`
//! compares the same with etcd.

use crate::cases::{Servers, wait_until};
use kv_fixture::etcd::CallError;
use kv_node::etcd::EtcdSnapshot;
use kv_node::etcd::messages::*;
use kv_store::Keys;
use scenario::Scenario;
use serde_json::{Value, json as value};
use std::time::Duration;
use tokio::time::timeout;

pub(super) const CASES: &[Scenario] = &[
    case!(1, added_members_count_only_once_they_run_and_learners_only_once_promoted),
    case!(3, a_server_that_removes_itself_responds_at_once),
    case!(2, a_server_without_a_leader_is_alive_but_not_ready),
    case!(1, a_snapshot_and_a_watch_have_both_changes_of_a_key_in_one_revision),
];

async fn call_member_api(
    servers: &Servers,
    server: u8,
    verb: &str,
    request: &Value,
) -> Result<Value, CallError> {
    servers.json(server, &format!("cluster/member/{verb}"), request).await
}

/// Returns each member's ID and state, for example `1 voter, 2 unstarted learner`.
async fn describe_members(servers: &Servers, server: u8) -> String {
    let response = call_member_api(servers, server, "list", &value!({"linearizable": true}))
        .await
        .unwrap_or_default();
    let describe = |member: &Value| {
        let started = if member["name"].is_string() { "" } else { "unstarted " };
        let role = if member["isLearner"] == true { "learner" } else { "voter" };
        format!("{} {started}{role}", member["ID"].as_str().unwrap_or_default())
    };
    response["members"]
        .as_array()
        .into_iter()
        .flatten()
        .map(describe)
        .collect::<Vec<_>>()
        .join(", ")
}

async fn get(servers: &Servers, server: u8, path: &str) -> (u16, String) {
    servers.etcd(server).await.http(path, &[], "").await
}

async fn added_members_count_only_once_they_run_and_learners_only_once_promoted(servers: &Servers) {
    servers.start_all(|_| {}).await;
    let urls_of = |server| value!([format!("http://{}", servers.address(server))]);
    let expect_error = async |verb, request| {
        call_member_api(servers, 1, verb, &request).await.expect_err("the request is invalid").1
    };
    call_member_api(
        servers,
        1,
        "add",
        &value!({"peerURLs": ["http://host2:1"], "isLearner": true}),
    )
    .await
    .expect("the URL is new");
    call_member_api(servers, 1, "update", &value!({"ID": 2, "peerURLs": urls_of(2)}))
        .await
        .expect("the member exists");
    call_member_api(servers, 1, "add", &value!({"peerURLs": urls_of(3)}))
        .await
        .expect("the URL is new");
    assert_eq!(
        describe_members(servers, 1).await,
        "1 voter, 2 unstarted learner, 3 unstarted voter"
    );
    assert_eq!(
        expect_error("add", value!({"peerURLs": urls_of(2)})).await,
        "etcdserver: Peer URLs already exists"
    );
    assert_eq!(
        expect_error("add", value!({"peerURLs": ["kv:7001"]})).await,
        "etcdserver: given member URLs are invalid"
    );
    let moved = |id| value!({"ID": id, "peerURLs": ["http://elsewhere:1"]});
    call_member_api(servers, 1, "update", &moved(1)).await.expect("the URL is new");
    for verb in ["add", "update"] {
        assert_eq!(expect_error(verb, moved(2)).await, "etcdserver: Peer URLs already exists");
    }
    assert!(expect_error("promote", value!({"ID": 2})).await.ends_with("in sync with leader"));

    servers.add(2, |_| {}).await;
    wait_until("the learner", async || {
        describe_members(servers, 2).await == "1 voter, 2 learner, 3 unstarted voter"
    })
    .await;
    assert_eq!(get(servers, 2, "/readyz/non_learner").await.0, 503);
    // Another change leaves the learner as it is.
    servers.add(3, |_| {}).await;
    wait_until("the voter", async || {
        describe_members(servers, 3).await == "1 voter, 2 learner, 3 voter"
    })
    .await;
    wait_until("the promotion", async || {
        call_member_api(servers, 3, "promote", &value!({"ID": 2})).await.is_ok()
            || !describe_members(servers, 1).await.contains("learner")
    })
    .await;
    assert_eq!(
        expect_error("promote", value!({"ID": 2})).await,
        "etcdserver: can only promote a learner member"
    );

    // IDs are not reused, and members that were removed do not come back as unstarted ones.
    wait_until("the removal", async || {
        call_member_api(servers, 1, "remove", &value!({"ID": 3})).await.is_ok()
            || describe_members(servers, 1).await == "1 voter, 2 voter"
    })
    .await;
    let response = call_member_api(servers, 1, "add", &value!({"peerURLs": urls_of(3)}))
        .await
        .expect("the URL is free again");
    assert_eq!(response["member"]["ID"], "4");
    call_member_api(servers, 2, "remove", &value!({"ID": 4})).await.expect("the member exists");
    assert_eq!(describe_members(servers, 1).await, "1 voter, 2 voter");
}

async fn a_server_that_removes_itself_responds_at_once(servers: &Servers) {
    servers.start().await;
    let mut remaining = vec![1, 2, 3];
    let leader = servers.wait_for_status(|_| true).await.server.0;
    for server in [leader % 3 + 1, leader] {
        servers.wait_for_members(&remaining).await;
        remaining.retain(|id| *id != server);
        let request = value!({"ID": server});
        let response =
            timeout(Duration::from_secs(1), call_member_api(servers, server, "remove", &request))
                .await;
        let response = response.expect("it responds in time").expect("the member exists");
        let members = response["members"].as_array().expect("the response lists the members");
        let ids: Vec<_> = members.iter().map(|member| member["ID"].clone()).collect();
        assert_eq!(ids, remaining.iter().map(u8::to_string).collect::<Vec<_>>());
        servers.stop(server).await;
    }
}

async fn a_server_without_a_leader_is_alive_but_not_ready(servers: &Servers) {
    servers.start_all(|_| {}).await;
    wait_until("a leader", async || get(servers, 1, "/readyz").await == (200, "ok\n".to_owned()))
        .await;
    servers.json(1, "kv/put", &value!({"key": "YQ=="})).await.expect("the write succeeds");
    servers.json(1, "kv/put", &value!({})).await.expect_err("the key is missing");
    let (_, metrics) = get(servers, 1, "/metrics").await;
    let put = r#"grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}"#;
    for line in [
        format!("grpc_server_started_total{{{put} 2"),
        format!(r#"grpc_server_handled_total{{grpc_code="InvalidArgument",{put} 1"#),
        "etcd_debugging_mvcc_keys_total 1".to_owned(),
    ] {
        assert!(metrics.lines().any(|actual| actual == line), "`{line}` is missing in {metrics}");
    }
    // Only the leader measures round trips.
    let dashboard_metrics = include_str!("../../../etcd/dashboard-metrics");
    for name in dashboard_metrics.lines().filter(|name| !name.contains("round_trip")) {
        assert!(
            metrics.lines().any(|line| line.starts_with(name)),
            "{name} is missing in {metrics}"
        );
    }

    servers.stop(2).await;
    wait_until("the loss of the leader", async || {
        get(servers, 1, "/readyz").await.1.contains("[-]linearizable_read failed")
    })
    .await;
    assert_eq!(get(servers, 1, "/readyz?exclude=linearizable_read").await.0, 200);
    assert_eq!(
        get(servers, 1, "/livez?verbose").await,
        (200, "[+]serializable_read ok\nok\n".to_owned())
    );
    assert_eq!(get(servers, 1, "/livez/non_learner").await.0, 404);
}

async fn a_snapshot_and_a_watch_have_both_changes_of_a_key_in_one_revision(servers: &Servers) {
    servers.start_all(|_| {}).await;
    let put = value!({"request_put": {"key": "YQ=="}});
    let delete = value!({"request_delete_range": {"key": "AA==", "range_end": "AA=="}});
    servers
        .json(1, "kv/txn", &value!({"success": [put, delete]}))
        .await
        .expect("etcd accepts this");
    let client = servers.etcd(1).await;
    let file = super::download_snapshot(&client, &[]).await;
    let mut watch = client.open("etcdserverpb.Watch/Watch").await;
    let create =
        WatchCreateRequest { key: "a".into(), start_revision: 2, ..WatchCreateRequest::default() };
    watch.send_message(&WatchRequest { create_request: Some(create), ..WatchRequest::default() });
    watch.next::<WatchResponse>().await.expect("the watch is created");
    let response = watch.next::<WatchResponse>().await.expect("the stream continues");
    let events = response.expect("there are events").events;
    assert_eq!(events.iter().map(|event| event.r#type).collect::<Vec<_>>(), [0, 1]);
    let snapshot = EtcdSnapshot::read(&file, false).expect("the snapshot is valid");
    let store =
        kv_node::replication::load(&*snapshot.backup).expect("the backup is valid").machine.store;
    let (events, next) = store.events(&Keys::all(), 1, 10).expect("nothing is compacted");
    assert_eq!((snapshot.has_checksum, store.count(), events.len(), next), (true, 0, 2, 3));
}
