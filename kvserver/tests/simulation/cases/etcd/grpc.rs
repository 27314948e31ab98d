//! The rules of gRPC itself: compression, deadlines, cancellation and malformed requests.

use crate::cases::Servers;
use flate2::Compression;
use flate2::read::GzEncoder;
use kv_fixture::etcd::encode_frame;
use kv_node::etcd::messages::*;
use prost::Message;
use scenario::Scenario;
use std::io::Read;
use std::time::Duration;
use tokio::time::{Instant, sleep};

pub(super) const CASES: &[Scenario] = &[
    case!(1, requests_are_decompressed_and_malformed_ones_get_the_standard_codes),
    case!(2, a_write_is_never_proposed_after_its_caller_has_given_up),
    case!(1, a_window_full_of_renewals_leaves_the_connection_open),
    case!(2, without_a_leader_only_requests_that_accept_stale_data_are_served),
];

const PUT: &str = "etcdserverpb.KV/Put";

fn put(length: usize) -> PutRequest {
    PutRequest { key: "a".into(), value: vec![b'x'; length].into(), ..PutRequest::default() }
}

fn compress(message: &impl Message) -> Vec<u8> {
    let mut bytes = Vec::new();
    let read =
        GzEncoder::new(&*message.encode_to_vec(), Compression::fast()).read_to_end(&mut bytes);
    [&[1][..], &(read.expect("compression cannot fail") as u32).to_be_bytes(), &bytes].concat()
}

async fn requests_are_decompressed_and_malformed_ones_get_the_standard_codes(servers: &Servers) {
    servers.start_all(|_| {}).await;
    let gzip = ("grpc-encoding", "gzip");
    let plain_frame = encode_frame(&put(1)).to_vec();
    let timeout_header = |value| ("grpc-timeout", value);
    let client = servers.etcd(1).await;
    for (header, body, expected) in [
        (gzip, compress(&put(100_000)), 0),
        // The flag of each message says whether it is compressed.
        (gzip, plain_frame.clone(), 0),
        (gzip, compress(&put(3 << 20)), 8),
        (gzip, vec![1, 0, 0, 0, 2, 7, 7], 13),
        (("grpc-encoding", "identity"), compress(&put(1)), 13),
        (("grpc-encoding", "snappy"), plain_frame.clone(), 12),
        (timeout_header("99999999H"), plain_frame.clone(), 0),
        (timeout_header("0n"), plain_frame.clone(), 4),
        (timeout_header("5"), plain_frame.clone(), 13),
        (timeout_header("+5S"), plain_frame.clone(), 13),
        (timeout_header("123456789S"), plain_frame.clone(), 13),
        (gzip, plain_frame[..plain_frame.len() - 1].to_vec(), 13),
        (gzip, Vec::new(), 13),
    ] {
        let mut call = client.open_with(PUT, &[header]).await;
        call.send_body(body);
        let response = call.next::<PutResponse>().await;
        assert_eq!(
            response.as_ref().map_or_else(|(code, _)| *code, |_| 0),
            expected,
            "{header:?}: {response:?}"
        );
    }

    // The operations are counted first: decoding would fail at the malformed byte after them.
    let request_txn =
        Some(TxnRequest { failure: vec![RequestOp::default(); 70_000], ..TxnRequest::default() });
    let success = vec![RequestOp { request_txn, ..RequestOp::default() }];
    let txn = TxnRequest { success, ..TxnRequest::default() }.encode_to_vec();
    let mut call = client.open("etcdserverpb.KV/Txn").await;
    call.send_body([&[0][..], &(txn.len() as u32 + 1).to_be_bytes(), &txn, &[0xff]].concat());
    assert!(matches!(call.next::<TxnResponse>().await, Err((3, _))));
}

async fn a_write_is_never_proposed_after_its_caller_has_given_up(servers: &Servers) {
    servers.start_all(|_| {}).await;
    let client = servers.etcd(1).await;
    client.call::<PutResponse>(PUT, &put(1)).await.expect("the write succeeds");
    servers.stop(2).await;
    servers.wait_for_leader_loss(1).await;
    let start = Instant::now();
    let delete = DeleteRangeRequest { key: "a".into(), ..Default::default() };
    let deadline = [("grpc-timeout", "100m")];
    let expired_result = client
        .call_with::<DeleteRangeResponse>("etcdserverpb.KV/DeleteRange", &deadline, &delete)
        .await;
    assert!(
        matches!(expired_result, Err((4, _))) && start.elapsed() >= Duration::from_millis(100),
        "{expired_result:?}"
    );
    let mut cancelled_call = client.open(PUT).await;
    cancelled_call.send_message(&put(2));
    sleep(Duration::from_millis(100)).await;
    cancelled_call.cancel();
    client
        .call::<StatusResponse>("etcdserverpb.Maintenance/Status", &StatusRequest {})
        .await
        .expect("a status");

    servers.restart(2, |_| {}).await;
    let next_put = PutRequest { prev_kv: true, ..put(3) };
    let response = loop {
        if let Ok(response) = client.call::<PutResponse>(PUT, &next_put).await {
            break response;
        }
    };
    assert_eq!(response.prev_kv.map(|pair| pair.version), Some(1));
}

async fn a_window_full_of_renewals_leaves_the_connection_open(servers: &Servers) {
    const RENEWALS: i64 = 50_000;
    servers.start_all(|_| {}).await;
    let client = servers.etcd(1).await;
    let mut stream = client.open("etcdserverpb.Lease/LeaseKeepAlive").await;
    for id in 0..RENEWALS {
        stream.send_message(&LeaseKeepAliveRequest { ID: id });
    }
    // An unreadable message ends the stream, but only after those before it have been answered.
    stream.send_body(vec![0, 0, 0, 0, 1, 0xff]);
    for id in 0..RENEWALS {
        let response = stream.next::<LeaseKeepAliveResponse>().await.expect("the stream continues");
        assert_eq!(response.map(|response| response.ID), Some(id));
    }
    assert!(matches!(stream.next::<LeaseKeepAliveResponse>().await, Err((13, _))));
    client.call::<PutResponse>(PUT, &put(1)).await.expect("the connection is open");
}

async fn without_a_leader_only_requests_that_accept_stale_data_are_served(servers: &Servers) {
    servers.start_all(|_| {}).await;
    let range = RangeRequest { key: "a".into(), serializable: true, ..RangeRequest::default() };
    let compare = vec![Compare { key: "a".into(), ..Compare::default() }];
    let compare_only_txn = TxnRequest { compare, ..TxnRequest::default() };
    let stale_read = RequestOp { request_range: Some(range), ..RequestOp::default() };
    let nested_txn =
        RequestOp { request_txn: Some(compare_only_txn.clone()), ..RequestOp::default() };
    let txn = |success| TxnRequest { success, ..TxnRequest::default() };
    let client = servers.etcd(1).await;
    client.call::<PutResponse>(PUT, &put(1)).await.expect("the write succeeds");
    let mut watches = client.open("etcdserverpb.Watch/Watch").await;
    let mut create_watch = async |key: &'static str| {
        let create_request =
            Some(WatchCreateRequest { key: key.into(), ..WatchCreateRequest::default() });
        watches.send_message(&WatchRequest { create_request, ..WatchRequest::default() });
        let response = watches.next::<WatchResponse>().await.expect("the stream continues");
        assert!(response.is_some_and(|response| response.created && !response.canceled));
    };
    create_watch("a").await;
    servers.stop(2).await;
    // The first of these may still expect a response from the leader.
    create_watch("a").await;
    servers.wait_for_leader_loss(1).await;
    create_watch("a").await;

    let requests = [
        txn(vec![stale_read.clone()]),
        txn(vec![nested_txn.clone()]),
        txn(vec![stale_read, nested_txn]),
        compare_only_txn,
    ];
    let is_served =
        async |txn| client.call::<TxnResponse>("etcdserverpb.KV/Txn", txn).await.is_ok();
    assert_eq!(
        futures::future::join_all(requests.iter().map(is_served)).await,
        [true, false, false, false]
    );

    servers.restart(2, |_| {}).await;
    while client.call::<PutResponse>(PUT, &put(2)).await.is_err() {}
    let mut notified = Vec::new();
    for _ in 0..3 {
        let response = watches.next::<WatchResponse>().await.expect("the stream continues");
        notified.extend(response.map(|response| response.watch_id));
    }
    notified.sort_unstable();
    assert_eq!(notified, [0, 1, 2]);
}
