//! The etcd protocol from a client's perspective.

mod calls;
mod documented;
mod grpc;
mod health;
mod leader;
mod locks;
mod logins;
mod maintenance;
mod operations;
mod overtaking;
mod settings;
mod shutdown;
mod watches;

use kv_fixture::etcd::Client;
use kv_node::etcd::messages::{
    LeaseGrantRequest, LeaseGrantResponse, SnapshotRequest, SnapshotResponse,
};
use scenario::Scenario;

async fn grant_lease(client: &Client, id: i64) {
    let request = LeaseGrantRequest { TTL: 60, ID: id };
    let response =
        client.call::<LeaseGrantResponse>("etcdserverpb.Lease/LeaseGrant", &request).await;
    response.expect("the lease is granted");
}

pub(super) async fn download_snapshot(client: &Client, metadata: &[(&str, &str)]) -> Vec<u8> {
    let mut parts = client.open_with("etcdserverpb.Maintenance/Snapshot", metadata).await;
    parts.send_message(&SnapshotRequest {});
    let mut file = Vec::new();
    while let Some(SnapshotResponse { blob, .. }) =
        parts.next().await.expect("the snapshot is sent")
    {
        file.extend(blob);
    }
    file
}

pub(super) fn cases() -> Vec<Scenario> {
    [
        calls::CASES,
        documented::CASES,
        grpc::CASES,
        leader::CASES,
        locks::CASES,
        health::CASES,
        logins::CASES,
        maintenance::CASES,
        operations::CASES,
        overtaking::CASES,
        settings::CASES,
        shutdown::CASES,
        watches::CASES,
    ]
    .concat()
}
