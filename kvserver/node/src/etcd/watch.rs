//! Watches. Many watches can share a stream, and each one advances at its own pace.
//!
//! ```text
//! watch 0 ─┐
//! watch 1 ─┼─▶ a few waiting responses ─▶ the caller
//! requests ┘
//! ```
//!
//! Invariants:
//! - A watch reads the store's history only when its response can be queued, so a slow caller holds only a few
//!   responses in memory and blocks nothing.
//! - All events from one revision are sent in the same response, unless the caller accepts fragments.
//! - A progress notification for a revision is sent only after all events up to that revision have been sent.

use crate::etcd::convert;
use crate::etcd::encoded::{EncodedEvent, EncodedResponse};
use crate::etcd::exchange::{RequestStream, ResponseStream};
use crate::etcd::messages::{ResponseHeader, WatchCreateRequest, WatchRequest, WatchResponse};
use crate::etcd::node::{Node, ServerContext};
use crate::etcd::status::Status;
use crate::replication::Watcher;
use futures::future::join_all;
use kv_cluster::protocol::NodeError;
use kv_store::auth::{Access, AuthError};
use kv_store::{Refusal, Requirement, Revision, Store};
use prost::Message;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep_until};

/// The maximum number of responses queued for the caller. Large enough that the responses to all watches on a key are
/// sent together rather than in many small packets.
const MAX_QUEUED_RESPONSES: usize = 64;
/// The approximate maximum size of a response. A single revision may exceed it.
const MAX_RESPONSE_BYTES: usize = 1 << 16;
/// The maximum size of a fragment.
const MAX_FRAGMENT_BYTES: usize = 2 << 20;
/// The interval between progress notifications on an idle watch, if requested.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(600);

/// A response, and whether the caller accepts fragments.
type QueuedResponse = (EncodedResponse, bool);

/// A request for the revision up to which a watch has sent all events.
type ProgressRequest = oneshot::Sender<Revision>;

struct Watch {
    progress: mpsc::UnboundedSender<ProgressRequest>,
    task: AbortHandle,
}

/// The watches on one stream.
struct Stream<'a, N> {
    ctx: &'a ServerContext<N>,
    watches: BTreeMap<i64, Watch>,
    tasks: JoinSet<()>,
    next_id: i64,
    responses: mpsc::Sender<QueuedResponse>,
}

/// Serves a stream of watches until its caller disconnects.
pub(crate) async fn watch<N: Node>(
    ctx: &ServerContext<N>,
    mut requests: impl RequestStream,
    responses: &mut impl ResponseStream,
) -> Result<(), Status> {
    let (to_caller, mut answered) = mpsc::channel(MAX_QUEUED_RESPONSES);
    let reading = async {
        let (watches, tasks) = (BTreeMap::new(), JoinSet::new());
        let mut stream = Stream { ctx, watches, tasks, next_id: 0, responses: to_caller };
        while let Some(request) = requests.next().await? {
            stream.handle_request(request).await?;
        }
        // A caller that has finished sending requests still receives events.
        std::future::pending::<Result<(), Status>>().await
    };
    let running = async {
        let mut queued = Vec::new();
        loop {
            tokio::select! {
                1.. = answered.recv_many(&mut queued, MAX_QUEUED_RESPONSES) => {
                    let mut parts = Vec::with_capacity(queued.len());
                    queued.drain(..).for_each(|response| add_fragments(response, &mut parts));
                    responses.send_all(parts).await?;
                }
                () = responses.disconnected() => return Ok(()),
            }
        }
    };
    tokio::select! {
        ended = reading => ended,
        ended = running => ended,
    }
}

impl<N: Node> Stream<'_, N> {
    async fn send(&self, answer: WatchResponse) {
        // If sending fails, the stream is about to end.
        let _ = self.responses.send((EncodedResponse { head: answer, events: Vec::new() }, false)).await;
    }

    async fn handle_request(&mut self, request: WatchRequest) -> Result<(), Status> {
        if let Some(create) = request.create_request {
            self.create(create).await?;
        }
        if let Some(cancel) = request.cancel_request
            && let Some(watch) = self.watches.remove(&cancel.watch_id)
        {
            watch.task.abort();
            let (header, watch_id) = (self.ctx.current_header(), cancel.watch_id);
            self.send(WatchResponse { header, watch_id, canceled: true, ..WatchResponse::default() }).await;
        }
        if request.progress_request.is_some() {
            self.ctx.authorize(Requirement::Login).await?;
            let header = self.ctx.header(self.sent_up_to().await?);
            self.send(WatchResponse { header, watch_id: -1, ..WatchResponse::default() }).await;
        }
        Ok(())
    }

    /// Returns the revision up to which all watches have sent their events.
    async fn sent_up_to(&self) -> Result<Revision, Status> {
        let revisions = self.watches.values().map(|watch| {
            let (requester, answered) = oneshot::channel();
            // Sending fails if the watch has ended.
            let _ = watch.progress.send(requester);
            answered
        });
        let answered = join_all(revisions).await;
        let last = self.ctx.with_store(Store::revision)?;
        Ok(answered.into_iter().flatten().fold(last, Revision::min))
    }

    async fn create(&mut self, create: WatchCreateRequest) -> Result<(), Status> {
        if create.start_revision <= 0 {
            // Start after the latest write in the cluster, not just the latest one that this server has seen.
            self.ctx.catch_up().await?;
        }
        let mut header = self.ctx.current_header();
        let last = header.as_ref().map_or(0, |header| header.revision);
        let (first, end) =
            (if create.key.is_empty() { &[0][..] } else { &create.key }, &create.range_end[..]);
        let keys = convert::keys(first, end);
        let caller = match self.ctx.node.authorize(Requirement::Keys(Access::Read, &keys)).await {
            Err(NodeError::Auth(why)) if why.needs_login() && self.ctx.node.lacks_certificate() => {
                // Do not even reveal the revision.
                header = Some(ResponseHeader::default());
                Err(denial(why))
            }
            Err(NodeError::Auth(why)) => Err(denial(why)),
            Err(why) => return Err(why.into()),
            Ok(_) if create.start_revision < 0 => Err(Status::from(Refusal::Compacted(0)).text.into_owned()),
            Ok(_) if !end.is_empty() && end != [0] && first >= end => {
                Err("mvcc: watcher range is empty".to_owned())
            }
            Ok(_) if create.watch_id != 0 && self.watches.contains_key(&create.watch_id) => {
                Err("mvcc: duplicate watch ID provided on the WatchStream".to_owned())
            }
            Ok(caller) => Ok(caller),
        };
        let caller = match caller {
            Ok(caller) => caller,
            Err(cancel_reason) => {
                let refusal =
                    WatchResponse { header, watch_id: -1, cancel_reason, ..WatchResponse::default() };
                self.send(WatchResponse { created: true, canceled: true, ..refusal }).await;
                return Ok(());
            }
        };
        let id = match create.watch_id {
            0 => {
                while self.watches.contains_key(&self.next_id) {
                    self.next_id += 1;
                }
                self.next_id += 1;
                self.next_id - 1
            }
            id => id,
        };
        self.send(WatchResponse { header, watch_id: id, created: true, ..WatchResponse::default() }).await;
        let from = if create.start_revision > 0 { create.start_revision } else { last + 1 };
        let watcher = Watcher::new(keys, from).for_caller(caller);
        let (progress, progress_wanted) = mpsc::unbounded_channel();
        let running = RunningWatch { ctx: self.ctx.clone(), id, create, responses: self.responses.clone() };
        let task = self.tasks.spawn_local(running.run(watcher, progress_wanted));
        self.watches.insert(id, Watch { progress, task });
        Ok(())
    }
}

/// Returns the reason for cancelling a watch as Go prints it. etcd's client compares the text to decide whether to log in
/// again.
fn denial(why: AuthError) -> String {
    let Status { code, text } = why.into();
    format!("rpc error: code = {code:?} desc = {text}")
}

/// A running watch.
struct RunningWatch<N> {
    ctx: ServerContext<N>,
    id: i64,
    create: WatchCreateRequest,
    responses: mpsc::Sender<QueuedResponse>,
}

impl<N: Node> RunningWatch<N> {
    async fn run(self, mut watcher: Watcher, mut progress: mpsc::UnboundedReceiver<ProgressRequest>) {
        // The server has been removed from the cluster, and will close the connection.
        let Ok(replica) = self.ctx.replica().cloned() else { return };
        let mut idle_until = Instant::now() + PROGRESS_INTERVAL;
        loop {
            tokio::select! {
                events = watcher.events(&replica) => {
                    let went_on = match events {
                        Ok(events) => self.send(events).await,
                        Err(why) => {
                            self.end(&why).await;
                            return;
                        }
                    };
                    if !went_on {
                        return;
                    }
                    if self.create.progress_notify {
                        idle_until = Instant::now() + PROGRESS_INTERVAL;
                    }
                }
                Some(requester) = progress.recv() => {
                    // Sending fails if the requester has given up.
                    let _ = requester.send(watcher.next_revision(&replica) - 1);
                }
                // The block keeps the timer from being created when it is not needed.
                () = async move { sleep_until(idle_until).await }, if self.create.progress_notify => {
                    let last = self.ctx.with_store(Store::revision).unwrap_or_default();
                    let header = self.ctx.header(last.min(watcher.next_revision(&replica) - 1));
                    self.queue_response(WatchResponse { header, ..WatchResponse::default() }, Vec::new()).await;
                    idle_until = Instant::now() + PROGRESS_INTERVAL;
                }
            }
        }
    }

    /// Queues a response. Returns false if the caller has disconnected.
    async fn queue_response(&self, head: WatchResponse, events: Vec<Arc<EncodedEvent>>) -> bool {
        let head = WatchResponse { watch_id: self.id, ..head };
        self.responses.send((EncodedResponse { head, events }, self.create.fragment)).await.is_ok()
    }

    async fn send(&self, events: Vec<kv_store::Event>) -> bool {
        let (mut part, mut bytes, mut last) = (Vec::new(), 0, 0);
        for event in events {
            let revision = event.revision();
            if bytes >= MAX_RESPONSE_BYTES && revision > last {
                if !self.send_part(std::mem::take(&mut part)).await {
                    return false;
                }
                bytes = 0;
            }
            last = revision;
            let event = self.ctx.cache.encode(event, self.create.prev_kv);
            if !self.create.filters.contains(&event.event.r#type) {
                bytes += event.length();
                part.push(event);
            }
        }
        part.is_empty() || self.send_part(part).await
    }

    async fn send_part(&self, events: Vec<Arc<EncodedEvent>>) -> bool {
        let head = WatchResponse { header: self.ctx.current_header(), ..WatchResponse::default() };
        self.queue_response(head, events).await
    }

    async fn end(&self, why: &Refusal) {
        let compact_revision = if let Refusal::Compacted(oldest) = why { *oldest } else { 0 };
        let cancel_reason = match why {
            Refusal::Auth(why) => denial(*why),
            why => Status::from(why.clone()).text.into_owned(),
        };
        let (header, canceled) = (self.ctx.current_header(), true);
        let head =
            WatchResponse { header, canceled, compact_revision, cancel_reason, ..WatchResponse::default() };
        self.queue_response(head, Vec::new()).await;
    }
}

/// Adds a response to `parts`. A large one is split if the caller accepts fragments.
fn add_fragments((answer, in_fragments): QueuedResponse, parts: &mut Vec<EncodedResponse>) {
    if !in_fragments || answer.encoded_len() < MAX_FRAGMENT_BYTES {
        return parts.push(answer);
    }
    let EncodedResponse { head, events } = answer;
    let part = EncodedResponse { head: WatchResponse { fragment: true, ..head }, events: Vec::new() };
    parts.push(part.clone());
    let mut bytes = 0;
    for event in events {
        if bytes > 0 && bytes + event.length() > MAX_FRAGMENT_BYTES {
            parts.push(part.clone());
            bytes = 0;
        }
        bytes += event.length();
        parts.last_mut().expect("there is at least one part").events.push(event);
    }
    parts.last_mut().expect("there is at least one part").head.fragment = false;
}
