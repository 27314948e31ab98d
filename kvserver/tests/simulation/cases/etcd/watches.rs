//! Watches.

use crate::cases::Servers;
use kv_fixture::etcd::{Client, Stream};
use kv_node::etcd::messages::*;
use scenario::Scenario;
use serde_json::json;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{sleep, timeout};

pub(super) const CASES: &[Scenario] = &[
    case!(1, watches_share_a_stream_and_report_progress),
    case!(1, progress_waits_for_a_watch_that_catches_up),
    case!(1, progress_waits_for_the_start_of_a_watch),
    case!(1, a_compacted_watch_ends_and_a_large_response_is_split),
    case!(1, identical_watches_each_receive_exactly_their_own_revisions),
    case!(1, unread_responses_are_not_copied_and_arrive_later),
];

pub(super) async fn put(client: &Client, key: &'static str, value: Vec<u8>) -> i64 {
    let put = PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() };
    let put: PutResponse =
        client.call("etcdserverpb.KV/Put", &put).await.expect("the write succeeds");
    put.header.expect("the field is set").revision
}

pub(super) fn create(stream: &mut Stream, create: WatchCreateRequest) {
    stream.send_message(&WatchRequest { create_request: Some(create), ..WatchRequest::default() });
}

fn request_progress(stream: &mut Stream) {
    let progress_request = Some(WatchProgressRequest {});
    stream.send_message(&WatchRequest { progress_request, ..WatchRequest::default() });
}

/// Returns the watch ID and the revision of the next response, which must report progress.
async fn next_progress(stream: &mut Stream) -> (i64, i64) {
    let response = next(stream).await;
    assert!(response.events.is_empty() && !response.created && !response.canceled);
    (response.watch_id, response.header.expect("the field is set").revision)
}

pub(super) async fn next(stream: &mut Stream) -> WatchResponse {
    stream.next().await.expect("the stream continues").expect("the stream continues")
}

async fn watches_share_a_stream_and_report_progress(servers: &Servers) {
    servers.start_all(|_| {}).await;
    let client = servers.etcd(1).await;
    put(&client, "a", vec![1]).await;
    let mut stream = client.open("etcdserverpb.Watch/Watch").await;
    let watch_request =
        |key: &'static str| WatchCreateRequest { key: key.into(), ..WatchCreateRequest::default() };
    create(&mut stream, WatchCreateRequest { start_revision: 1, ..watch_request("a") });
    let create_response = next(&mut stream).await;
    assert_eq!((create_response.watch_id, create_response.created), (0, true));
    assert_eq!(next(&mut stream).await.events.len(), 1);
    create(&mut stream, WatchCreateRequest { watch_id: 5, ..watch_request("b") });
    assert_eq!(next(&mut stream).await.watch_id, 5);
    create(&mut stream, WatchCreateRequest { watch_id: 5, ..watch_request("c") });
    let refusal = next(&mut stream).await;
    assert_eq!((refusal.watch_id, refusal.created, refusal.canceled), (-1, true, true));
    // Another key has changed, and all watches have received all of their events.
    let last = put(&client, "z", vec![1]).await;
    request_progress(&mut stream);
    let progress = next(&mut stream).await;
    assert_eq!(
        (progress.watch_id, progress.header.expect("the field is set").revision),
        (-1, last)
    );
    let cancel_request = Some(WatchCancelRequest { watch_id: 0 });
    stream.send_message(&WatchRequest { cancel_request, ..WatchRequest::default() });
    let cancellation = next(&mut stream).await;
    assert_eq!((cancellation.watch_id, cancellation.canceled), (0, true));
    put(&client, "a", vec![2]).await;
    put(&client, "b", vec![2]).await;
    let response = next(&mut stream).await;
    assert_eq!((response.watch_id, response.events.len()), (5, 1));
}

async fn progress_waits_for_a_watch_that_catches_up(servers: &Servers) {
    servers.start_all(|_| {}).await;
    let client = servers.etcd(1).await;
    for _ in 0..16 {
        put(&client, "slow", vec![7; 300_000]).await;
    }
    let last = put(&client, "fast", vec![1]).await;
    let mut stream = client.open("etcdserverpb.Watch/Watch").await;
    for key in ["fast", "slow"] {
        create(
            &mut stream,
            WatchCreateRequest { key: key.into(), start_revision: 1, ..Default::default() },
        );
    }
    request_progress(&mut stream);
    request_progress(&mut stream);
    sleep(Duration::from_secs(1)).await;

    let mut count = 0;
    while count < 17 {
        let response = next(&mut stream).await;
        assert_ne!(response.watch_id, -1, "progress after {count} events");
        count += response.events.len();
    }
    assert_eq!(next_progress(&mut stream).await, (-1, last));
    assert_eq!(next_progress(&mut stream).await, (-1, last));
}

/// This is also what a client does that resumes on a server that lags.
async fn progress_waits_for_the_start_of_a_watch(servers: &Servers) {
    servers.start_all(|settings| settings.etcd_progress_interval = Duration::from_secs(2)).await;
    let client = servers.etcd(1).await;
    let start_revision = put(&client, "other", vec![1]).await + 2;
    let mut stream = client.open("etcdserverpb.Watch/Watch").await;
    let request = WatchCreateRequest { key: "k".into(), start_revision, ..Default::default() };
    create(&mut stream, WatchCreateRequest { progress_notify: true, ..request });
    assert!(next(&mut stream).await.created);
    request_progress(&mut stream);
    timeout(Duration::from_secs(5), next(&mut stream)).await.expect_err("the store is behind");

    let last = put(&client, "other", vec![2]).await;
    assert_eq!(next_progress(&mut stream).await, (-1, last));
    assert_eq!(next_progress(&mut stream).await, (0, last));
}

async fn a_compacted_watch_ends_and_a_large_response_is_split(servers: &Servers) {
    servers.start_all(|_| {}).await;
    let client = servers.etcd(1).await;
    for key in ["a", "b", "c", "d", "e"] {
        put(&client, key, vec![7; 500_000]).await;
    }
    // A single revision with more than two megabytes of events, including the previous pairs.
    let delete = DeleteRangeRequest { key: "a".into(), range_end: "f".into(), prev_kv: false };
    let delete_response: DeleteRangeResponse =
        client.call("etcdserverpb.KV/DeleteRange", &delete).await.expect("the call succeeds");
    let last = delete_response.header.expect("the field is set").revision;
    let mut stream = client.open("etcdserverpb.Watch/Watch").await;
    let watch_all = WatchCreateRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        start_revision: 2,
        prev_kv: true,
        fragment: true,
        ..WatchCreateRequest::default()
    };
    create(&mut stream, watch_all.clone());
    assert!(next(&mut stream).await.created);
    let mut events = Vec::new();
    let mut fragments = 0;
    while events.len() < 10 {
        let response = next(&mut stream).await;
        fragments += usize::from(response.fragment);
        events.extend(response.events);
    }
    assert_eq!(fragments, 1);
    let revision = |event: &Event| event.kv.as_ref().expect("the field is set").mod_revision;
    assert!(events.iter().map(revision).eq((2..7).chain([last; 5])));
    let compaction = CompactionRequest { revision: last, physical: false };
    client
        .call::<CompactionResponse>("etcdserverpb.KV/Compact", &compaction)
        .await
        .expect("the call succeeds");
    create(&mut stream, watch_all);
    assert!(next(&mut stream).await.created);
    let cancellation = next(&mut stream).await;
    assert_eq!(
        (cancellation.watch_id, cancellation.canceled, cancellation.compact_revision),
        (1, true, last)
    );
    // A watch that has ended does not hold up the progress of the others.
    request_progress(&mut stream);
    assert_eq!(next_progress(&mut stream).await, (-1, last));
}

async fn identical_watches_each_receive_exactly_their_own_revisions(servers: &Servers) {
    servers.start_all(|_| {}).await;
    let client = servers.etcd(1).await;
    let dice = &servers.world.dice;
    // On the same connection, unread events would hold up the responses to the puts.
    let watch_client = servers.etcd(1).await;
    let mut stream = watch_client.open("etcdserverpb.Watch/Watch").await;
    let mut last = put(&client, "k", vec![0]).await;
    let mut start_revisions = BTreeMap::new();
    for id in 1..=200 {
        // Some start now, some in the past, and some in the future.
        let start_revision = dice.pick(&[0, 0, last, last + 1, last + 2]);
        let request = WatchCreateRequest {
            key: "k".into(),
            watch_id: id,
            start_revision,
            ..Default::default()
        };
        create(&mut stream, WatchCreateRequest { prev_kv: id % 2 == 0, ..request });
        start_revisions.insert(id, start_revision);
        if id % 3 == 0 {
            let cancel_request = Some(WatchCancelRequest { watch_id: id - 2 });
            stream.send_message(&WatchRequest { cancel_request, ..WatchRequest::default() });
        }
        if dice.percent(25) {
            last = put(&client, "k", vec![0]).await;
        }
    }
    // The next revision of each open watch.
    let mut open_watches = BTreeMap::new();
    let mut end_revision = None;
    while end_revision.is_none() || open_watches.values().any(|next| Some(*next - 1) < end_revision)
    {
        let response = next(&mut stream).await;
        let id = response.watch_id;
        let now = response.header.expect("the field is set").revision;
        if response.created {
            open_watches
                .insert(id, if start_revisions[&id] == 0 { now + 1 } else { start_revisions[&id] });
        }
        for event in response.events {
            let expected = open_watches.get_mut(&id).expect("no event follows a cancellation");
            assert_eq!(event.kv.expect("the field is set").mod_revision, *expected, "watch {id}");
            assert_eq!(event.prev_kv.is_some(), id % 2 == 0 && *expected > 2, "watch {id}");
            *expected += 1;
        }
        if response.canceled {
            open_watches.remove(&id);
        }
        if response.created && id == 200 {
            put(&client, "k", vec![0]).await;
            end_revision = Some(put(&client, "k", vec![0]).await);
        }
    }
    assert_eq!(open_watches.len(), 200 - 200 / 3);
}

async fn unread_responses_are_not_copied_and_arrive_later(servers: &Servers) {
    servers.start_all(|_| {}).await;
    let client = servers.etcd(1).await;
    for key in ["a", "b", "c", "d", "e", "f", "g", "h"].repeat(5) {
        put(&client, key, vec![7; 100_000]).await;
    }
    let (key, range_end) = (bytes::Bytes::from("a"), bytes::Bytes::from("z"));
    let range =
        RangeRequest { key: key.clone(), range_end: range_end.clone(), ..Default::default() };
    let read = RequestOp { request_range: Some(range), ..RequestOp::default() };
    let txn = TxnRequest { success: vec![read; 5], ..TxnRequest::default() };
    let mut watch = servers.etcd(1).await.open("etcdserverpb.Watch/Watch").await;
    let mut call = servers.etcd(1).await.open("etcdserverpb.KV/Txn").await;
    sleep(Duration::from_secs(5)).await;

    // Each of the two calls is owed 4 MB.
    let before = scenario::total_allocated();
    create(
        &mut watch,
        WatchCreateRequest { key, range_end, start_revision: 1, ..Default::default() },
    );
    call.send_message(&txn);
    sleep(Duration::from_millis(200)).await;
    let allocated = scenario::total_allocated() - before;
    assert!((100_000..3_000_000).contains(&allocated), "{allocated} bytes");
    super::grant_lease(&client, 1).await;
    let (_, metrics) = client.http("/metrics", &[], "").await;
    for name in ["_watcher", "slow_watcher", "watch_stream", "lease_granted"] {
        assert!(metrics.contains(&format!("{name}_total 1\n")), "{name} in {metrics}");
    }

    let response: TxnResponse = call.next().await.expect("it succeeds").expect("it has a result");
    assert_eq!(response.responses[4].response_range.as_ref().map(|range| range.kvs.len()), Some(8));
    let mut as_json = servers.json(1, "kv/txn", &json!(txn)).await.expect("it succeeds");
    assert!(as_json["responses"].take() == json!(response.responses));
    assert!(next(&mut watch).await.created);
    for _ in 0..40 {
        assert_eq!(next(&mut watch).await.events.len(), 1);
    }
}
