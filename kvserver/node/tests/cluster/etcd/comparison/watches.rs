//! Streams on which watches come and go. Each of our servers has one, paired with a stream to etcd.

use super::{ServerPair, has_inverted_range, random};
use fastrand::Rng;
use kv_fixture::etcd::Stream;
use kv_node::etcd::messages::*;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use tokio::time::timeout;

/// etcd reports progress only on a stream that has a watch, so this one always exists.
const PERMANENT_WATCH: i64 = 0;

/// What a watch has received. How events are grouped into responses is up to the server.
#[derive(Debug, PartialEq)]
enum Notification {
    Event(Box<Event>),
    Compacted(i64),
}

struct WatchStream {
    stream: Stream,
    active_ids: BTreeSet<i64>,
    pending_cancels: BTreeSet<i64>,
    /// The notifications since the last comparison.
    notifications: BTreeMap<i64, Vec<Notification>>,
}

impl WatchStream {
    async fn receive(&mut self) -> WatchResponse {
        let response: WatchResponse =
            self.stream.next().await.expect("no error").expect("the stream continues");
        let id = response.watch_id;
        assert!(
            response.events.is_empty() || self.active_ids.contains(&id),
            "an unknown watch has events: {response:?}"
        );
        for event in &response.events {
            self.notifications
                .entry(id)
                .or_default()
                .push(Notification::Event(Box::new(event.clone())));
        }
        if response.compact_revision > 0 {
            self.notifications
                .entry(id)
                .or_default()
                .push(Notification::Compacted(response.compact_revision));
            self.cancel(id);
        } else if response.canceled {
            self.pending_cancels.remove(&id);
        } else if response.created {
            self.active_ids.insert(id);
        }
        response
    }

    async fn create(&mut self, request: WatchCreateRequest) -> WatchResponse {
        self.stream.send_message(&WatchRequest {
            create_request: Some(request),
            ..WatchRequest::default()
        });
        loop {
            let response = self.receive().await;
            if response.created {
                return WatchResponse { header: None, ..response };
            }
        }
    }

    fn cancel(&mut self, watch_id: i64) {
        self.active_ids.remove(&watch_id);
        self.pending_cancels.insert(watch_id);
        let cancel_request = Some(WatchCancelRequest { watch_id });
        self.stream.send_message(&WatchRequest { cancel_request, ..WatchRequest::default() });
    }

    /// Receives everything up to this revision.
    async fn catch_up(&mut self, revision: i64) {
        let start = Instant::now();
        let mut progress = 0;
        while progress < revision || !self.pending_cancels.is_empty() {
            assert!(
                start.elapsed() < testkit::TIMEOUT,
                "the watches are stuck at revision {progress} of {revision}"
            );
            let progress_request = Some(WatchProgressRequest {});
            self.stream.send_message(&WatchRequest { progress_request, ..WatchRequest::default() });
            // etcd ignores the request while a watch is behind.
            while let Ok(response) = timeout(Duration::from_millis(50), self.receive()).await {
                if response.watch_id == -1 {
                    progress = response.header.expect("the header is set").revision;
                    break;
                }
            }
        }
    }
}

pub(super) struct StreamPair {
    streams: Vec<WatchStream>,
    /// The number of events that have been compared.
    pub(super) compared_count: usize,
}

impl ServerPair {
    pub(super) async fn open_watch_streams(&mut self) {
        for _ in 0..=self.other_servers.len() {
            self.rotate();
            let mut streams = Vec::new();
            for client in &self.clients {
                let mut side = WatchStream {
                    stream: client.open("etcdserverpb.Watch/Watch").await,
                    active_ids: BTreeSet::new(),
                    pending_cancels: BTreeSet::new(),
                    notifications: BTreeMap::new(),
                };
                let key = vec![0].into();
                let range_end = vec![0].into();
                let all_keys = WatchCreateRequest {
                    key,
                    range_end,
                    prev_kv: true,
                    ..WatchCreateRequest::default()
                };
                assert_eq!(side.create(all_keys).await.watch_id, PERMANENT_WATCH);
                streams.push(side);
            }
            self.watch_streams.push(StreamPair { streams, compared_count: 0 });
        }
    }

    /// Checks that all watches have received the same.
    pub(super) async fn compare_watches(&mut self) {
        if self.watch_streams.is_empty() {
            return;
        }
        let revision = self.compare_keys().await;
        for StreamPair { streams, compared_count } in &mut self.watch_streams {
            for side in streams.iter_mut() {
                side.catch_up(revision).await;
            }
            let [ours, theirs] =
                [0, 1].map(|side| std::mem::take(&mut streams[side].notifications));
            for id in ours.keys().chain(theirs.keys()) {
                assert_eq!(ours.get(id), theirs.get(id), "watch {id}, up to revision {revision}");
            }
            *compared_count += ours.values().map(Vec::len).sum::<usize>();
        }
    }

    /// Creates or cancels a watch on one of the streams.
    pub(super) async fn change_watches(&mut self, rng: &mut Rng, last: i64) {
        let index = rng.usize(..self.watch_streams.len());
        let mut active = self.watch_streams[index].streams[0]
            .active_ids
            .iter()
            .copied()
            .filter(|id| *id != PERMANENT_WATCH);
        if let Some(id) = active.nth(rng.usize(..12)) {
            self.compare_watches().await;
            for side in &mut self.watch_streams[index].streams {
                side.cancel(id);
            }
        } else {
            let RangeRequest { key, range_end, .. } = random::range(rng, 0);
            let starts_earlier = rng.u8(..4) == 0;
            let has_id = rng.bool();
            let past_revision = (last - rng.i64(0..200)).max(1);
            let request = WatchCreateRequest {
                key,
                range_end,
                start_revision: if starts_earlier { past_revision } else { 0 },
                filters: (0..2).filter(|_| rng.u8(..5) == 0).collect(),
                prev_kv: rng.bool(),
                watch_id: if has_id { rng.i64(1..10) } else { 0 },
                ..WatchCreateRequest::default()
            };
            let streams = &mut self.watch_streams[index].streams;
            let ours = streams[0].create(request.clone()).await;
            assert_eq!(ours, streams[1].create(request.clone()).await, "{request:?}");
        }
        self.compare_watches().await;
    }

    /// Starts a random watch on both servers, and checks that both accept it or refuse it for the
    /// same reason.
    pub(super) async fn compare_watch_permission(&self, rng: &mut Rng) {
        let RangeRequest { key, range_end, .. } = random::range(rng, 0);
        // For a watch without an upper bound, etcd checks only the permission for the first key.
        if *range_end == [0] {
            return;
        }
        let create_request =
            Some(WatchCreateRequest { key, range_end, ..WatchCreateRequest::default() });
        let request = WatchRequest { create_request, ..WatchRequest::default() };
        let mut responses = Vec::new();
        if has_inverted_range(&serde_json::json!(request)) {
            return;
        }
        for (side, client) in self.clients.iter().enumerate() {
            let token = self.tokens.as_ref().map(|tokens| ("token", tokens[side].as_str()));
            let mut stream = client.open_with("etcdserverpb.Watch/Watch", token.as_slice()).await;
            stream.send_message(&request);
            let response = stream.next::<WatchResponse>().await;
            responses.push(response.map(|response| {
                response.map(|response| WatchResponse { header: None, ..response })
            }));
            stream.cancel();
        }
        assert_eq!(responses[0], responses[1], "{request:?}");
    }
}
