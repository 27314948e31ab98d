//! The whole cluster counts and times a request once, whichever server receives it. The tables in
//! `kvserver/program/tests/e2e/access.rs` add HTTP, denials and the administrative requests.

use super::Servers;
use kv_cluster::protocol::Consistency;
use kv_fixture::RequestCounts;
use kv_node::etcd::messages::*;
use kv_store::{Command, Keys, Operation, Read, Txn};
use kvclient::protocol::KvCall;
use labrpc::context;
use scenario::Scenario;
use std::time::Duration;
use tokio::time::{sleep, timeout};

pub(super) const CASES: &[Scenario] = &[
    case!(3, native_requests_are_counted_once),
    case!(1, idle_time_does_not_count_as_commit_latency),
    case!(3, etcd_requests_are_counted_once),
    case!(3, failed_and_cancelled_requests_are_counted_once),
];

const SECOND: Duration = Duration::from_secs(1);
const PUT: &str = "etcdserverpb.KV/Put";

async fn counts(servers: &Servers) -> RequestCounts {
    // The counts do not depend on the status, so any server's will do.
    let running = servers.running_machines();
    let status = servers.status(running[0]).await;
    let mut metrics = String::new();
    for server in running {
        metrics += &servers.machine(server).metrics.borrow().render(&status);
    }
    RequestCounts::parse(&metrics)
}

async fn check(servers: &Servers, counted_as: &str, timed_as: &str, request: impl Future) {
    let before = counts(servers).await;
    request.await;
    // A cancellation has to reach the server.
    sleep(SECOND / 10).await;
    assert_eq!(counts(servers).await.since(&before), [counted_as, &format!("timed as {timed_as}")]);
}

async fn native_requests_are_counted_once(servers: &Servers) {
    servers.start().await;
    let mut client = servers.client().await;
    check(servers, "put done", "write", client.put("a", "1")).await;
    check(servers, "get done", "read", client.get("a")).await;
    check(servers, "cas done", "write", client.cas("a", "other", "2")).await;

    for node in [1, 2, 3].map(|server| servers.node(server)) {
        let append = KvCall::Append { key: "a".to_owned(), value: "1".to_owned() };
        check(servers, "append done", "write", node.operate(context(), append)).await;
        for level in [Consistency::Strong, Consistency::Leader, Consistency::Stale] {
            check(servers, "get done", "read", node.read(context(), "a".to_owned(), level)).await;
            let read = Read::of(Keys::One("".into()));
            check(servers, "get invalid", "read", node.find(context(), read, level)).await;
        }
        let txn = Command::Do(Operation::Txn(Txn::default()));
        check(servers, "txn_read done", "read", node.execute(context(), txn)).await;
        check(servers, "lease done", "write", node.renew(context(), vec![7])).await;
        check(servers, "lease_read done", "read", node.remaining(context(), 7)).await;
        check(servers, "watch done", "other", node.events(context(), Keys::all(), None, 9)).await;
    }
}

async fn idle_time_does_not_count_as_commit_latency(servers: &Servers) {
    servers.start().await;
    servers.add(2, |_| {}).await;
    servers.wait_for_voters(1, 2).await;
    sleep(30 * SECOND).await;
    servers.put("a").await;
    let status = servers.status(1).await;
    let metrics = servers.machine(1).metrics.borrow().render(&status);
    let sum =
        metrics.lines().find_map(|line| line.strip_prefix("raft_commit_duration_seconds_sum "));
    let seconds: f64 = sum.expect("the metric exists").parse().expect("it is a number");
    assert!(seconds > 0.0 && seconds < 5.0, "{seconds} s");
}

async fn etcd_requests_are_counted_once(servers: &Servers) {
    servers.start().await;
    servers.json(1, "lease/grant", &serde_json::json!({"ID": 7, "TTL": 600})).await.expect("free");
    let put = PutRequest { key: "a".into(), ..Default::default() };
    let range = RangeRequest { key: "a".into(), ..Default::default() };
    let delete = DeleteRangeRequest { key: "a".into(), ..Default::default() };
    let write = RequestOp { request_put: Some(put.clone()), ..Default::default() };
    let txn = TxnRequest { failure: vec![write], ..Default::default() };
    let create = WatchCreateRequest { key: "a".into(), ..Default::default() };
    let watch = WatchRequest { create_request: Some(create), ..Default::default() };
    let campaign = CampaignRequest { name: "e".into(), lease: 7, value: "v".into() };

    let leader = servers.wait_for_status(|status| status.ready).await.server.0;
    for server in [leader, leader % 3 + 1] {
        let client = servers.etcd(server).await;
        // Sends each request as gRPC and as JSON.
        macro_rules! table {
            ($($method:expr, $path:literal, $request:expr => $counted:literal, $timed:literal;)*) => {$(
                check(servers, $counted, $timed, async {
                    let mut call = client.open($method).await;
                    call.send_message(&$request);
                    call.next::<()>().await
                }).await;
                let body = serde_json::json!($request).to_string();
                let call = client.http(concat!("/v3/", $path), &[], &body);
                check(servers, $counted, $timed, timeout(SECOND / 4, call)).await;
            )*};
        }
        table! {
            PUT, "kv/put", put => "put done", "write";
            PUT, "kv/put", PutRequest::default() => "put invalid", "write";
            "etcdserverpb.KV/Range", "kv/range", range => "get done", "read";
            "etcdserverpb.KV/DeleteRange", "kv/deleterange", delete => "delete done", "write";
            "etcdserverpb.KV/Txn", "kv/txn", txn => "txn done", "write";
            "etcdserverpb.KV/Txn", "kv/txn", TxnRequest::default() => "txn_read done", "read";
            "etcdserverpb.Watch/Watch", "watch", watch => "watch done", "other";
            "etcdserverpb.Lease/LeaseKeepAlive", "lease/keepalive", LeaseKeepAliveRequest { ID: 7 }
                => "lease done", "write";
            "etcdserverpb.Lease/LeaseRevoke", "lease/revoke", LeaseRevokeRequest { ID: 8 }
                => "lease done", "write";
            "v3lockpb.Lock/Lock", "lock/lock", LockRequest { name: "l".into(), lease: 7 }
                => "lock done", "other";
            "v3electionpb.Election/Campaign", "election/campaign", campaign => "lock done", "other";
            "v3electionpb.Election/Observe", "election/observe", LeaderRequest { name: "e".into() }
                => "watch done", "other";
        }
    }
}

async fn failed_and_cancelled_requests_are_counted_once(servers: &Servers) {
    servers.start().await;
    let leader = servers.wait_for_status(|status| status.ready).await.server.0;
    let client = servers.etcd(leader).await;
    let request = PutRequest { key: "a".into(), ..Default::default() };
    let put = async |metadata: &[_]| client.call_with::<()>(PUT, metadata, &request).await;
    let post = async |headers: &[_]| client.http("/v3/kv/put", headers, r#"{"key":"YQ=="}"#).await;
    check(servers, "put invalid", "write", put(&[("grpc-timeout", "soon")])).await;
    check(servers, "put invalid", "write", post(&[("grpc-timeout", "soon")])).await;
    check(servers, "put denied", "write", post(&[("origin", "http://page")])).await;

    for follower in (1..=3).filter(|server| *server != leader) {
        servers.machine(follower).kill();
    }
    check(servers, "put unknown", "write", put(&[])).await;
    check(servers, "put refused", "write", put(&[])).await;
    check(servers, "put refused", "write", post(&[])).await;
    check(servers, "put refused", "write", put(&[("hasleader", "true")])).await;
    check(servers, "put cancelled", "write", put(&[("grpc-timeout", "1S")])).await;
    check(servers, "put cancelled", "write", timeout(SECOND, put(&[]))).await;
    check(servers, "get refused", "read", servers.read(leader, "a", Consistency::Strong)).await;
}
