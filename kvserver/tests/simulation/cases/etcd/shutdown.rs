//! A planned stop leaves no request undecided.

use crate::cases::Servers;
use futures::future::join_all;
use kv_cluster::protocol::NodeError;
use kv_cluster::{Cluster, NodeClient, Options};
use kv_fixture::etcd::{Client, encode_frame};
use kv_node::etcd::messages::*;
use kv_store::{Command, Operation, Put};
use scenario::Scenario;
use std::cell::Cell;
use std::time::Duration;
use tokio::time::{Instant, sleep};

pub(super) const CASES: &[Scenario] = &[
    case!(3, every_write_is_acknowledged_or_has_no_effect),
    case!(3, streams_and_lock_waiters_are_sent_to_another_server),
];

/// Writes over gRPC until the server accepts no more calls.
async fn write_over_grpc(client: &Client, ack_count: &Cell<i64>) {
    while let Ok(mut call) = client.try_open("etcdserverpb.KV/Put", &[]).await {
        call.send_body(
            encode_frame(&PutRequest { key: "count".into(), ..PutRequest::default() }).into(),
        );
        match call.next::<PutResponse>().await {
            Ok(_) => ack_count.set(ack_count.get() + 1),
            // GOAWAY says that the server has not accepted the call.
            Err((_, error)) => {
                return assert!(error.contains("not a result of an error"), "{error}");
            }
        }
    }
}

/// Writes as `kv txn` does, until the server has refused the write for a while.
async fn write_natively(cluster: &Cluster, ack_count: &Cell<i64>) {
    let put = Put { key: "count".into(), value: Some("".into()), lease: Some(0), previous: false };
    let execute = async |node: &NodeClient| {
        node.execute(labrpc::context(), Command::Do(Operation::Put(put.clone()))).await
    };
    loop {
        match cluster.send_once(Instant::now() + Duration::from_secs(3), execute).await {
            Ok(_) => ack_count.set(ack_count.get() + 1),
            Err(error) => return assert_ne!(error, NodeError::Unknown),
        }
    }
}

async fn every_write_is_acknowledged_or_has_no_effect(servers: &Servers) {
    servers.start_all(|_| {}).await;

    let ack_count = Cell::new(0);
    let client = servers.etcd(1).await;
    let cluster = Cluster::new(vec![servers.address(1)], Options::default());
    let range = RangeRequest { key: "count".into(), ..RangeRequest::default() };
    while client.call::<RangeResponse>("etcdserverpb.KV/Range", &range).await.is_err() {}
    let stop = async {
        while ack_count.get() < 200 {
            sleep(Duration::from_millis(1)).await;
        }
        servers.stop(1).await;
    };
    futures::join!(
        join_all((0..8).map(|_| write_over_grpc(&client, &ack_count))),
        join_all((0..8).map(|_| write_natively(&cluster, &ack_count))),
        stop
    );

    let response = servers.json(2, "kv/range", &serde_json::json!({"key": "Y291bnQ="})).await;
    assert_eq!(
        response.expect("a majority is running")["kvs"][0]["version"],
        ack_count.get().to_string()
    );
}

async fn streams_and_lock_waiters_are_sent_to_another_server(servers: &Servers) {
    servers.start_all(|_| {}).await;
    let client = servers.etcd(1).await;
    let observer = servers.etcd(2).await;
    let lock = LockRequest { name: "door".into(), lease: 0 };
    observer.call::<LockResponse>("v3lockpb.Lock/Lock", &lock).await.expect("the lock is free");
    let mut waiter = client.open("v3lockpb.Lock/Lock").await;
    waiter.send_message(&lock);
    let watch = client.open("etcdserverpb.Watch/Watch").await;
    let queue =
        RangeRequest { key: "door/".into(), range_end: "door0".into(), ..RangeRequest::default() };
    let queue_length = async || {
        observer
            .call::<RangeResponse>("etcdserverpb.KV/Range", &queue)
            .await
            .expect("a leader exists")
            .count
    };
    while queue_length().await < 2 {}
    servers.stop(1).await;
    for mut call in [waiter, watch] {
        assert_eq!(
            call.next::<LockResponse>().await,
            Err((14, "etcdserver: server stopped".to_owned()))
        );
    }
    assert_eq!(queue_length().await, 1);
}
