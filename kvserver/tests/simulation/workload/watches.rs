//! The client that watches keys. With etcd's protocol, its watches share a stream, where they start
//! at different revisions, ask for progress, and are not read for a while.

use super::api::{Etcd, key_range, revision, to_pair};
use super::clients::PREFIX;
use super::cluster::{Cluster, failure, violated};
use kv_fixture::etcd::{CallError, DEFAULT_WINDOW_BYTES, Stream, encode_frame};
use kv_node::etcd::messages as etcd;
use kv_store::auth::ROOT;
use kv_store::{Event, Keys, Revision};
use kv_workload::{Client, Environment, REQUEST_TIMEOUT, Violation, Watcher};
use scenario::ScenarioResult;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// The servers' interval between progress notifications.
pub(super) const PROGRESS_INTERVAL: Duration = Duration::from_millis(300);
/// From busy to idle. A server treats identical watches as a group.
const PREFIXES: [&str; 5] = [PREFIX, PREFIX, "key/1", "key/pair", "key/none"];
/// The ID in the response to a progress request.
const ALL_WATCHES: i64 = -1;
const UNAVAILABLE: u16 = 14;
const UNAUTHENTICATED: u16 = 16;
/// What the test client reports in place of a code.
const CONNECTION_LOST: u16 = u16::MAX;
/// A few unread responses fill this window.
const SMALL_WINDOW_BYTES: u32 = 500;
/// The answers to this many progress requests fill that window, and twice as many a server's queue.
const BURST: usize = 32;

/// Watches the keys, and resumes after every interruption, with either protocol.
pub(super) async fn watch(cluster: Rc<Cluster>) -> ScenarioResult {
    let dice = &cluster.world.dice;
    let prefixes = [vec![PREFIX], dice.sample(&PREFIXES, 0..=3)].concat();
    let mut watchers: Vec<_> =
        prefixes.iter().map(|prefix| Watcher::new(&*cluster, prefix)).collect();
    while cluster.pause_randomly(200).await {
        // Sometimes one watch has to catch up, or to wait for its first revision.
        let index = dice.draw(1..=watchers.len() as u64) as usize - 1;
        if dice.percent(50) {
            let offset = dice.pick(&[-30, -5, 3, 6]);
            watchers[index].from = (cluster.history.floor().revision + offset).max(1);
        }

        if dice.percent(35) {
            watchers[index].poll(&cluster.root(&cluster.addresses())).await.map_err(violated)?;
        } else if let Some(stream) = WatchStream::open(&cluster, &mut watchers).await {
            stream.use_randomly().await.map_err(violated)?;
        }
    }
    Ok(())
}

/// Checks that, without faults, a watch catches up and gets both kinds of progress notification.
pub(super) async fn await_progress(cluster: &Cluster) -> ScenarioResult {
    let last = cluster.history.last();
    let at = cluster.note(format!("a watch waits for progress to revision {last}"));
    // The faults may have left a member with a stalled connection.
    for _ in 0..5 {
        let mut watchers = [Watcher::new(cluster, PREFIX)];
        watchers[0].from = (last - 50).max(cluster.history.compacted().at_most).max(1);
        if let Some(stream) = WatchStream::open(cluster, &mut watchers).await
            && stream.reports_progress(last).await.map_err(violated)?
        {
            return cluster.history.check_claims().map_err(violated);
        }
    }
    let message = format!("A watch lacked a notification of its progress to revision {last}.");
    Err(failure(message, "It should get one on request, and one when it is idle.", [at]))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Closed,
    Creating,
    Open,
}

/// A stream of etcd's protocol.
struct WatchStream<'a, 'b> {
    cluster: &'a Cluster,
    stream: Stream,
    window_bytes: u32,
    watchers: &'b mut [Watcher<'a, Cluster>],
    /// The ID and state of each watcher's latest watch.
    watches: Vec<(i64, State)>,
    last_id: i64,
    /// The watches that the client has asked to cancel. A compaction may end them first.
    cancelled_ids: Vec<i64>,
}

impl<'a, 'b> WatchStream<'a, 'b> {
    async fn open(cluster: &'a Cluster, watchers: &'b mut [Watcher<'a, Cluster>]) -> Option<Self> {
        let machine = cluster.world.dice.pick(&cluster.member_machines());
        let window_bytes = cluster.pick(&[SMALL_WINDOW_BYTES, DEFAULT_WINDOW_BYTES]);
        let etcd = Etcd::connect_to(cluster, &machine, ROOT, window_bytes).await?;
        let mut metadata = etcd.metadata();
        metadata.retain(|(name, _)| *name != "grpc-timeout");
        let opening = etcd.client.try_open("etcdserverpb.Watch/Watch", &metadata);
        let stream = timeout(REQUEST_TIMEOUT, opening).await.ok()?.ok()?;
        let watches = vec![(0, State::Closed); watchers.len()];
        Some(WatchStream {
            cluster,
            stream,
            window_bytes,
            watchers,
            watches,
            last_id: 0,
            cancelled_ids: Vec::new(),
        })
    }

    /// Sends random requests and checks the responses, for a few seconds or until the stream ends.
    async fn use_randomly(mut self) -> Result<(), Violation> {
        let dice = &self.cluster.world.dice;
        for _ in 0..dice.draw(5..=15) {
            for index in 0..self.watches.len() {
                match self.watches[index] {
                    (_, State::Closed) if dice.percent(70) => self.create(index, dice.percent(70)),
                    (id, State::Open) if dice.percent(5) => self.cancel(id),
                    _ => {}
                }
            }
            if dice.percent(40) {
                self.request_progress();
            }
            if self.window_bytes == SMALL_WINDOW_BYTES && dice.percent(25) {
                self.stall().await;
            }

            let deadline = Instant::now() + Duration::from_millis(dice.draw(1..=500));
            while let Ok(response) = timeout_at(deadline, self.stream.next()).await {
                match response {
                    Ok(Some(response)) => self.check(response)?,
                    Ok(None) => return Ok(()),
                    Err(error) => return self.check_end(error),
                }
            }
        }
        Ok(())
    }

    /// Checks that etcd's client would resume after this error, and not give up its watches.
    fn check_end(&self, (code, text): CallError) -> Result<(), Violation> {
        // These streams require no leader. The client logs in again if it is unauthenticated.
        if [UNAVAILABLE, UNAUTHENTICATED, CONNECTION_LOST].contains(&code)
            && text != "etcdserver: no leader"
        {
            return Ok(());
        }
        let message = format!("A stream of watches ended with code {code}: {text}.");
        Err(Violation {
            witnesses: vec![self.cluster.note(message.clone())],
            message,
            expected: "It should end only with an error after which its client resumes.",
            loses_data: false,
        })
    }

    /// Reads nothing until the server's queue is full, so that its watches fall behind.
    async fn stall(&mut self) {
        self.cluster.note("the watcher stops reading".to_owned());
        for _ in 0..6 {
            self.stream.send_part(encode_frame(&progress_request()).repeat(BURST).into());
            self.cluster.pause_randomly(200).await;
        }
        // Make sure that there is something to miss, if the cluster accepts writes.
        let writer = self.cluster.root(&self.cluster.addresses());
        let _ = writer.put(&format!("{PREFIX}stalled"), "", 0).await;
        self.cluster.pause_randomly(1_500).await;
    }

    /// Returns whether a requested and a periodic notification reach this revision in time.
    async fn reports_progress(mut self, last: Revision) -> Result<bool, Violation> {
        self.create(0, true);
        self.request_progress();
        let mut missing_ids = vec![ALL_WATCHES, self.last_id];
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        while !missing_ids.is_empty() {
            let response = timeout_at(deadline, self.stream.next()).await;
            let Ok(Ok(Some(response))) = response else { return Ok(false) };
            if is_progress(&response) && revision(&response.header) >= last {
                missing_ids.retain(|id| *id != response.watch_id);
            }
            self.check(response)?;
        }
        Ok(true)
    }

    fn create(&mut self, index: usize, progress_notify: bool) {
        self.last_id += 1;
        self.watches[index] = (self.last_id, State::Creating);
        let watcher = &self.watchers[index];
        let (key, range_end) = key_range(&Keys::with_prefix(watcher.prefix.as_bytes()));
        let create_request = Some(etcd::WatchCreateRequest {
            key,
            range_end,
            watch_id: self.last_id,
            start_revision: watcher.from,
            progress_notify,
            prev_kv: true,
            ..Default::default()
        });
        self.stream.send_message(&etcd::WatchRequest { create_request, ..Default::default() });
    }

    fn cancel(&mut self, watch_id: i64) {
        self.cancelled_ids.push(watch_id);
        let cancel_request = Some(etcd::WatchCancelRequest { watch_id });
        self.stream.send_message(&etcd::WatchRequest { cancel_request, ..Default::default() });
    }

    fn request_progress(&mut self) {
        self.stream.send_message(&progress_request());
    }

    /// Advances the watchers as etcd's Go client does: to the last event of a response, or else to
    /// the revision in its header.
    fn check(&mut self, response: etcd::WatchResponse) -> Result<(), Violation> {
        let is_broadcast = response.watch_id == ALL_WATCHES && is_progress(&response);
        let events: Vec<Event> = response.events.into_iter().map(decode_event).collect();
        let reached = events.last().map_or(revision(&response.header), Event::revision);
        for (watcher, (id, state)) in self.watchers.iter_mut().zip(&mut self.watches) {
            let is_open = *state == State::Open;
            let is_addressed = if is_broadcast { is_open } else { *id == response.watch_id };
            if !is_addressed {
                continue;
            }
            let violation = |problem: &str, expected| Violation {
                message: format!("Watch {id} {problem}."),
                expected,
                witnesses: vec![self.cluster.note(format!("watch {id}: revision {reached}"))],
                loses_data: false,
            };

            if response.compact_revision > 0 {
                watcher.skip_to(response.compact_revision)?;
            } else if response.canceled && !self.cancelled_ids.contains(id) {
                let problem = format!("was cancelled: {:?}", response.cancel_reason);
                return Err(violation(&problem, "Only its client or a compaction should end it."));
            }

            if response.canceled {
                *state = State::Closed;
            } else if response.created {
                *state = State::Open;
            } else if is_open {
                watcher.receive(reached, events.clone())?;
            } else {
                let expected = "It should get none before its creation or after its cancellation.";
                return Err(violation("got a response while it was not open", expected));
            }
        }
        Ok(())
    }
}

fn progress_request() -> etcd::WatchRequest {
    etcd::WatchRequest { progress_request: Some(Default::default()), ..Default::default() }
}

fn is_progress(response: &etcd::WatchResponse) -> bool {
    response.events.is_empty() && !response.created && !response.canceled
}

pub(super) fn decode_event(event: etcd::Event) -> Event {
    const PUT: i32 = 0;
    let pair = to_pair(event.kv.unwrap_or_default());
    let previous = event.prev_kv.map(to_pair);
    if event.r#type == PUT {
        Event::Put(pair, previous)
    } else {
        Event::Delete(pair.key, pair.modified, previous)
    }
}
