//! Watches that require a leader. etcd's client gives them up after the error "no leader", and
//! opens them again after any other with the same code.

use crate::cases::Servers;
use crate::world::HUNG;
use kv_cluster::protocol::NodeError;
use kv_fixture::etcd::{CallError, Stream};
use kv_node::etcd::messages::{WatchCreateRequest, WatchRequest, WatchResponse};
use kv_store::Keys;
use labrpc::context;
use scenario::Scenario;
use serde_json::json;
use std::time::Duration;
use tokio::time::sleep;

pub(super) const CASES: &[Scenario] = &[
    case!(3, watches_continue_and_start_during_an_election),
    case!(3, a_restarted_server_never_reports_no_leader_to_a_watch),
    case!(3, watches_move_away_from_a_hung_disk),
    case!(3, disks_that_recover_cancel_no_watch),
];

async fn watch(servers: &Servers, server: u8) -> Result<Stream, CallError> {
    let client = servers.etcd(server).await;
    let mut stream = client.open_with("etcdserverpb.Watch/Watch", &[("hasleader", "true")]).await;
    let create_request = Some(WatchCreateRequest { key: "a".into(), ..Default::default() });
    stream.send_message(&WatchRequest { create_request, ..Default::default() });
    stream.next::<WatchResponse>().await?;
    Ok(stream)
}

#[track_caller]
fn assert_is_retried<T>(result: Result<T, CallError>) {
    let (code, message) = result.err().expect("the stream ends");
    assert!(code == 14 && message != "etcdserver: no leader", "{code}: {message}");
}

async fn watches_continue_and_start_during_an_election(servers: &Servers) {
    servers.start().await;
    for sync_ms in [0, 1_500] {
        let leader = servers.wait_for_status(|_| true).await.server.0;
        let follower = leader % 3 + 1;
        let earlier = watch(servers, follower).await.expect("there is a leader");
        for server in 1..=3 {
            servers.machine(server).delay_syncs(Duration::from_millis(sync_ms));
        }
        servers.machine(leader).kill();
        while servers.status(follower).await.leader == Some(kvclient::protocol::Server(leader)) {}
        let later = watch(servers, follower).await.expect("it waits for the election");

        let put = json!({"key": "YQ=="});
        servers.json(follower, "kv/put", &put).await.expect("there is a leader");
        for mut stream in [earlier, later] {
            let response = stream.next::<WatchResponse>().await.expect("the stream continues");
            assert_eq!(response.map(|response| response.events.len()), Some(1));
        }
        servers.restart(leader, |_| {}).await;
        sleep(Duration::from_secs(3)).await;
    }
}

async fn a_restarted_server_never_reports_no_leader_to_a_watch(servers: &Servers) {
    servers.start().await;
    servers.reboot(1, |_| {}).await;
    watch(servers, 1).await.expect("it waits until the server has rejoined");

    servers.stop_all().await;
    servers.restart(1, |_| {}).await;
    sleep(Duration::from_secs(20)).await;
    assert_is_retried(watch(servers, 1).await);
}

async fn watches_move_away_from_a_hung_disk(servers: &Servers) {
    servers.start().await;
    let mut stream = watch(servers, 1).await.expect("there is a leader");
    let mut without_header = servers.etcd(1).await.open("etcdserverpb.Watch/Watch").await;
    servers.machine(1).delay_syncs(HUNG);
    assert_is_retried(without_header.next::<WatchResponse>().await);
    // `kv watch` and the HTTP API use this call.
    let events = servers.node(1).events(context(), Keys::all(), Some(1), 0).await;
    assert_eq!(events.expect("the server is running"), Err(NodeError::NoLeader));
    assert_is_retried(stream.next::<WatchResponse>().await);
    assert_is_retried(watch(servers, 1).await);
}

async fn disks_that_recover_cancel_no_watch(servers: &Servers) {
    servers.start().await;
    // A client that knows only this server keeps asking it, also just after the disk has recovered.
    let keep_watching = async || loop {
        match watch(servers, 1).await {
            Ok(mut stream) => assert_is_retried(stream.next::<WatchResponse>().await),
            result => assert_is_retried(result),
        }
        sleep(Duration::from_millis(15)).await;
    };
    let hang = async |machines: &[u8], duration_ms| {
        for machine in machines {
            servers.machine(*machine).delay_syncs(HUNG);
        }
        sleep(Duration::from_millis(duration_ms)).await;
        for machine in machines {
            servers.machine(*machine).delay_syncs(Duration::ZERO);
        }
        sleep(Duration::from_secs(3)).await;
    };
    let story = async {
        hang(&[1], 32_000).await;
        hang(&[1, 2, 3], 32_000).await;

        // An election that waits for the disks, for less time than counts as a stall.
        let leader = servers.wait_for_status(|_| true).await.server.0;
        servers.machine(if leader == 1 { 2 } else { leader }).kill();
        hang(&[1, 2, 3], 4_500).await;
    };
    tokio::select! {
        () = keep_watching() => {}
        () = story => {}
    }
}
