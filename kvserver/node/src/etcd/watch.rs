//! etcd's Watch service, which sends clients the changes to their keys. Many watches can share a
//! gRPC stream, and each one advances at its own pace.
//!
//! ```text
//! watch 0       ─┐
//! watches 1, 2  ─┼─▶ a few waiting responses ─▶ the caller
//! requests      ─┘
//! ```
//!
//! Identical watches at the same revision form a *group*, whose task reads and queues each event
//! once for all of them. The stream's queue is limited in bytes by a semaphore, whose permits are
//! called *room*. A *fragment* is a response that has only some of the events of a revision.
//!
//! Invariants:
//! - A watch reads the store's history only when its response can be queued, so a slow caller holds
//!   only a few batches of events, whose values it shares with the store.
//! - All events from one revision are sent in the same response, unless the caller accepts
//!   fragments.
//! - A watch that cannot be created does not affect the others.
//! - A progress notification for a revision is sent only after all events up to that revision have
//!   been sent.

use crate::etcd::context::ServerContext;
use crate::etcd::convert;
use crate::etcd::encoded::{Output, event_length, off_thread};
use crate::etcd::exchange::{RequestStream, ResponseStream};
use crate::etcd::messages::{ResponseHeader, WatchCreateRequest, WatchRequest, WatchResponse};
use crate::etcd::status::Status;
use crate::replication::pacer::{FIRST_STEP, LARGE_RESULT, Pacer, STEP, Unsent};
use crate::replication::{Replica, WatchError, Watcher};
use crate::requests::node_machine::NodeMachine;
use crate::requests::results::too_many_events;
use futures::future::join_all;
use kv_cluster::protocol::NodeError;
use kv_http::metrics::{Counted, EtcdMetrics, RequestKind, RequestOutcome};
use kv_store::auth::{Access, Caller};
use kv_store::{CommandError, Event, Keys, Requirement, Revision, Store};
use prost::Message;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep_until};

/// The maximum number of responses queued for the caller. Large enough that the responses to all
/// watches on a key are sent together rather than in many small packets.
const MAX_QUEUED_RESPONSES: usize = 64;
/// The approximate maximum size of a response. A single revision may exceed it.
const MAX_RESPONSE_BYTES: usize = 1 << 16;
/// The room in a stream's queue, in bytes.
const QUEUE_BYTES: usize = 1 << 20;
/// The room that a watch needs to read a batch of events. A larger batch counts as this size.
const BATCH_BYTES: usize = QUEUE_BYTES / 2;
/// The maximum size of a fragment.
const MAX_FRAGMENT_BYTES: usize = 2 << 20;
/// The ID in a response that belongs to no particular watch.
const NO_WATCH: i64 = -1;
/// The ID in a request that leaves the choice of the ID to the server.
const ANY_ID: i64 = 0;
// The filters that a watch can ask for.
const NO_PUT: i32 = 0;
const NO_DELETE: i32 = 1;

/// A response that waits in a stream's queue. `head` has all its fields except the events.
#[derive(Default)]
struct QueuedResponse {
    head: WatchResponse,
    events: Vec<Event>,
    /// The watches that each receive a copy.
    ids: Vec<i64>,
    accepts_fragments: bool,
    /// Whether each event includes the key's previous pair.
    with_previous: bool,
    _room: Option<Room>,
}

/// The size of the events in one response.
struct PartSize {
    count: usize,
    /// Their encoded length in bytes.
    length: usize,
}

/// The memory that a response counts for until it has been written.
struct Room {
    _in_stream: OwnedSemaphorePermit,
    _in_server: Unsent,
}

/// A request to a group's task, which handles it between two revisions.
enum GroupRequest {
    /// Asks for the revision up to which all events have been sent.
    Progress(oneshot::Sender<Revision>),
    /// Adds a watch if the group is about to send this revision. Drops the channel otherwise.
    Join { id: i64, from: Revision, ack: oneshot::Sender<()> },
}

/// Watches that differ only in their ID.
struct Group {
    /// The encoded request and caller that they have in common.
    key: Vec<u8>,
    ids: Rc<RefCell<BTreeSet<i64>>>,
    requests: mpsc::UnboundedSender<GroupRequest>,
    task: AbortHandle,
}

struct Watch {
    group: Rc<Group>,
    /// Counts the watch in the metrics.
    _counted: Counted,
}

/// The watches on one stream.
struct Stream<'a> {
    ctx: &'a ServerContext,
    watches: BTreeMap<i64, Watch>,
    /// The newest group for each [`Group::key`].
    groups: BTreeMap<Vec<u8>, Rc<Group>>,
    tasks: JoinSet<()>,
    next_id: i64,
    responses: mpsc::Sender<QueuedResponse>,
    room: Arc<Semaphore>,
}

fn metrics(ctx: &ServerContext) -> &EtcdMetrics {
    &ctx.session.node.router.engine.meter.metrics.etcd
}

/// Serves a stream of watches until its caller disconnects.
pub(crate) async fn watch(
    ctx: &ServerContext,
    mut requests: impl RequestStream,
    responses: &mut impl ResponseStream,
) -> Result<(), Status> {
    let _open = Counted::new(&metrics(ctx).watch_streams, 1);
    let (sender, mut receiver) = mpsc::channel(MAX_QUEUED_RESPONSES);
    let read_requests = async {
        let mut stream = Stream {
            ctx,
            watches: BTreeMap::new(),
            groups: BTreeMap::new(),
            tasks: JoinSet::new(),
            next_id: 0,
            responses: sender,
            room: Arc::new(Semaphore::new(QUEUE_BYTES)),
        };
        while let Some(request) = requests.next().await? {
            stream.handle_request(request).await?;
        }
        // A caller that has finished sending requests still receives events.
        std::future::pending::<Result<(), Status>>().await
    };

    let send_responses = async {
        let mut queued = Vec::new();
        let mut output = Output::new(ctx, responses);
        loop {
            tokio::select! {
                1.. = receiver.recv_many(&mut queued, MAX_QUEUED_RESPONSES) => {
                    for response in queued.drain(..) {
                        response.write(ctx, &mut output).await?;
                    }
                    output.flush().await?;
                }
                () = output.responses.disconnected() => return Ok(()),
            }
        }
    };

    tokio::select! {
        ended = read_requests => ended,
        ended = send_responses => ended,
    }
}

impl QueuedResponse {
    /// Writes a copy for each watch. Clients expect no other response between two fragments.
    async fn write<R: ResponseStream>(
        mut self,
        ctx: &ServerContext,
        output: &mut Output<'_, R>,
    ) -> Result<(), Status> {
        // Encode a small protobuf response only once for all watches.
        let lengths = self.events.iter().map(|event| event_length(event, self.with_previous));
        let is_shared = self.ids.len() > 1
            && self.events.len() <= STEP
            && lengths.sum::<usize>() <= MAX_RESPONSE_BYTES;
        if is_shared {
            output
                .write_events_for_all(&self.head, &self.events, self.with_previous, &self.ids)
                .await?;
        } else {
            for index in 0..self.ids.len() {
                self.head.watch_id = self.ids[index];
                self.write_in_parts(ctx, output).await?;
            }
        }

        metrics(ctx).events.inc_by((self.events.len() * self.ids.len()) as u64);
        if self.events.len() >= LARGE_RESULT {
            off_thread(move || drop(self.events)).await?;
        }
        Ok(())
    }

    /// Writes the events for one watch, in as many responses as their size requires.
    async fn write_in_parts<R: ResponseStream>(
        &mut self,
        ctx: &ServerContext,
        output: &mut Output<'_, R>,
    ) -> Result<(), Status> {
        let mut rest = &self.events[..];
        loop {
            let PartSize { count, length } = self.measure(rest, &ctx.replica()?.pacer).await;
            let part = &rest[..count];
            rest = &rest[count..];

            // A response is a fragment if the next one continues its last revision.
            self.head.fragment = match (part.last(), rest.first()) {
                (Some(last), Some(next)) => last.revision() == next.revision(),
                _ => false,
            };
            output.write_events(&self.head, part, length, self.with_previous).await?;
            if rest.is_empty() {
                return Ok(());
            }
        }
    }

    /// Determines how many of these events belong in the next response.
    async fn measure(&self, events: &[Event], pacer: &Pacer) -> PartSize {
        let mut length = 0;
        let mut last_revision = 0;
        for (count, event) in events.iter().enumerate() {
            let added = event_length(event, self.with_previous);
            let is_full = event.revision() > last_revision && length >= MAX_RESPONSE_BYTES;
            let ends_fragment =
                self.accepts_fragments && count > 0 && length + added > MAX_FRAGMENT_BYTES;
            if is_full || ends_fragment {
                return PartSize { count, length };
            }
            length += added;
            last_revision = event.revision();

            // Let other tasks run after the first step, and then at longer intervals.
            if count % LARGE_RESULT == STEP {
                pacer.next_turn().await;
            }
        }
        PartSize { count: events.len(), length }
    }
}

impl Stream<'_> {
    /// Queues a response that has no events.
    async fn send(&self, head: WatchResponse) {
        let response = QueuedResponse { ids: vec![head.watch_id], head, ..Default::default() };
        // If sending fails, the stream is about to end.
        let _ = self.responses.send(response).await;
    }

    async fn handle_request(&mut self, request: WatchRequest) -> Result<(), Status> {
        if let Some(create) = request.create_request {
            let ticket = self.ctx.session.begin_request(RequestKind::Watch);
            let outcome = self.create(create).await;
            ticket.finish(outcome.as_ref().map_or_else(Into::into, |outcome| *outcome));
            outcome?;
        }

        if let Some(cancel) = request.cancel_request
            && let Some(Watch { group, .. }) = self.watches.remove(&cancel.watch_id)
        {
            self.leave(&group, cancel.watch_id);
            let header = self.ctx.current_header();
            let watch_id = cancel.watch_id;
            self.send(WatchResponse {
                header,
                watch_id,
                canceled: true,
                ..WatchResponse::default()
            })
            .await;
        }

        if request.progress_request.is_some() {
            self.ctx.authorize(Requirement::Login).await?;
            let header = self.ctx.header(self.last_sent_revision().await?);
            self.send(WatchResponse { header, watch_id: NO_WATCH, ..WatchResponse::default() })
                .await;
        }
        Ok(())
    }

    /// Returns the revision up to which all watches have sent their events.
    async fn last_sent_revision(&self) -> Result<Revision, Status> {
        // Prepare a question for each watch's group. The iterator sends it only when it is
        // advanced.
        let mut replies = self.watches.values().map(|Watch { group, .. }| {
            let (requester, receiver) = oneshot::channel();
            // Sending fails if the watch has ended.
            let _ = group.requests.send(GroupRequest::Progress(requester));
            receiver
        });

        // Ask in batches, because waking all groups at once would make Raft's task wait behind
        // them. Groups that have ended do not answer.
        let mut lowest = Revision::MAX;
        while replies.len() > 0 {
            let batch = join_all(replies.by_ref().take(FIRST_STEP)).await;
            lowest = batch.into_iter().flatten().fold(lowest, Revision::min);
        }
        Ok(lowest.min(self.ctx.with_store(Store::revision)?))
    }

    /// Starts a watch and confirms it, or tells the caller why it is refused.
    async fn create(&mut self, create: WatchCreateRequest) -> Result<RequestOutcome, Status> {
        if create.start_revision <= 0 && self.ctx.replica()?.raft().state().leader_id.is_some() {
            // Start after the latest write in the cluster. Without a leader, start after the latest
            // one that this server has seen, as etcd always does: the watch then misses nothing
            // either.
            let _ = self.ctx.catch_up().await;
        }

        let mut header = self.ctx.current_header();
        let last_revision = header.as_ref().map_or(0, |header| header.revision);

        // An empty key stands for the lowest possible key, as in etcd.
        let start_key = if create.key.is_empty() { &[0][..] } else { &create.key };
        let keys = convert::parse_keys(start_key, &create.range_end);

        // Check the caller's permission, and then the request.
        let authorization =
            self.ctx.session.authorize(Requirement::Keys(Access::Read, &keys)).await;
        let outcome_if_refused =
            authorization.as_ref().err().map_or(RequestOutcome::Invalid, Into::into);
        let checked = match authorization {
            Err(NodeError::Auth(error))
                if error.needs_login() && self.ctx.session.lacks_certificate() =>
            {
                // Do not even reveal the revision.
                header = Some(ResponseHeader::default());
                Err(denial_reason(error))
            }
            // A denial needs the leader's confirmation. Only this watch fails.
            Err(error) => Err(denial_reason(error)),
            Ok(caller) => self.check_request(&create, start_key).map(|()| caller),
        };
        let caller = match checked {
            Ok(caller) => caller,
            Err(cancel_reason) => {
                let refusal = WatchResponse {
                    header,
                    watch_id: NO_WATCH,
                    cancel_reason,
                    ..WatchResponse::default()
                };
                self.send(WatchResponse { created: true, canceled: true, ..refusal }).await;
                return Ok(outcome_if_refused);
            }
        };

        let id = if create.watch_id == ANY_ID { self.assign_id() } else { create.watch_id };

        // Confirm the watch before it joins a group, so that the confirmation precedes its events.
        self.send(WatchResponse {
            header,
            watch_id: id,
            created: true,
            ..WatchResponse::default()
        })
        .await;

        // Clear the fields in which the watches of a group may differ, and find a group.
        let from =
            if create.start_revision > 0 { create.start_revision } else { last_revision + 1 };
        let create = WatchCreateRequest { watch_id: ANY_ID, start_revision: 0, ..create };
        let group = self.join(id, create, keys, caller, from).await;
        let _counted = Counted::new(&metrics(self.ctx).watchers, 1);
        self.watches.insert(id, Watch { group, _counted });
        Ok(RequestOutcome::Done)
    }

    /// Checks the revision, range and ID of a new watch. The error is the reason for cancelling it.
    fn check_request(&self, create: &WatchCreateRequest, start_key: &[u8]) -> Result<(), String> {
        if create.start_revision < 0 {
            return Err(Status::from(CommandError::Compacted(0)).text.into_owned());
        }
        // An empty end selects a single key, and `\0` selects all keys from the start onwards.
        let end = &create.range_end[..];
        if !end.is_empty() && end != [0] && start_key >= end {
            return Err("mvcc: watcher range is empty".to_owned());
        }
        if create.watch_id != ANY_ID && self.watches.contains_key(&create.watch_id) {
            return Err("mvcc: duplicate watch ID provided on the WatchStream".to_owned());
        }
        Ok(())
    }

    /// Returns the next ID that the caller has not chosen for a watch itself.
    fn assign_id(&mut self) -> i64 {
        while self.watches.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        let id = self.next_id;
        self.next_id += 1;
        id
    }

    /// Adds a watch to an existing group if possible, or starts a new one.
    async fn join(
        &mut self,
        id: i64,
        create: WatchCreateRequest,
        keys: Keys,
        caller: Caller,
        from: Revision,
    ) -> Rc<Group> {
        // Ask the newest group with the same caller and request. It accepts the watch only if it is
        // about to send revision `from`.
        let group_key = [labrpc::encode(&caller), create.encode_to_vec()].concat();
        if let Some(group) = self.groups.get(&group_key) {
            let (ack, response) = oneshot::channel();
            if group.requests.send(GroupRequest::Join { id, from, ack }).is_ok()
                && response.await.is_ok()
            {
                return group.clone();
            }
        }

        // Otherwise start a new group. Collect finished tasks first, which the set would keep.
        while self.tasks.try_join_next().is_some() {}

        let ids = Rc::new(RefCell::new([id].into()));
        let (requests, receiver) = mpsc::unbounded_channel();
        let group_task = RunningGroup {
            ctx: self.ctx.clone(),
            ids: ids.clone(),
            create,
            responses: self.responses.clone(),
            room: self.room.clone(),
        };
        let task = self
            .tasks
            .spawn_local(group_task.run(Watcher::new(keys, from).for_caller(caller), receiver));
        let group = Rc::new(Group { key: group_key.clone(), ids, requests, task });
        self.groups.insert(group_key, group.clone());
        group
    }

    /// Removes a watch from its group, and stops the group's task if it was the last one.
    fn leave(&mut self, group: &Rc<Group>, id: i64) {
        let mut ids = group.ids.borrow_mut();
        ids.remove(&id);
        if ids.is_empty() {
            group.task.abort();
            if self.groups.get(&group.key).is_some_and(|newest| Rc::ptr_eq(newest, group)) {
                self.groups.remove(&group.key);
            }
        }
    }
}

/// Returns the reason for cancelling a watch as Go prints it. etcd's client compares the text to
/// decide whether to log in again.
fn denial_reason(error: impl Into<Status>) -> String {
    let Status { code, text, .. } = error.into();
    format!("rpc error: code = {code:?} desc = {text}")
}

/// What a group has found in the store's history.
enum Batch {
    /// No event that passes its filters, so it is still idle.
    Empty,
    /// Events, which have been queued.
    Handled,
}

/// The task of a group.
struct RunningGroup {
    ctx: ServerContext,
    ids: Rc<RefCell<BTreeSet<i64>>>,
    create: WatchCreateRequest,
    responses: mpsc::Sender<QueuedResponse>,
    room: Arc<Semaphore>,
}

impl RunningGroup {
    /// Forwards events, answers the stream's requests, and sends progress notifications while idle.
    async fn run(self, mut watcher: Watcher, mut requests: mpsc::UnboundedReceiver<GroupRequest>) {
        // The server has been removed from the cluster, and will close the connection.
        let Ok(replica) = self.ctx.replica().cloned() else { return };
        let interval = self.ctx.session.node.settings.etcd_progress_interval;
        let mut idle_until = Instant::now() + interval;

        loop {
            tokio::select! {
                () = watcher.changed() => {
                    match self.forward(&mut watcher, &replica).await {
                        Ok(Batch::Handled) => {}
                        Ok(Batch::Empty) => continue,
                        Err(error) => return self.end(error).await,
                    }
                    if self.create.progress_notify {
                        idle_until = Instant::now() + interval;
                    }
                }
                Some(request) = requests.recv() => {
                    self.handle_request(request, watcher.next_revision(&replica));
                }
                // The block keeps the timer from being created when it is not needed.
                () = async move { sleep_until(idle_until).await }, if self.create.progress_notify => {
                    let revision = self.ctx.with_store(Store::revision).unwrap_or_default();
                    let header = self.ctx.header(revision.min(watcher.next_revision(&replica) - 1));
                    let head = WatchResponse { header, ..WatchResponse::default() };
                    self.queue(QueuedResponse { head, ..Default::default() }).await;
                    idle_until = Instant::now() + interval;
                }
            }
        }
    }

    /// Answers a request of the stream. The group has queued all events before `next_revision`.
    fn handle_request(&self, request: GroupRequest, next_revision: Revision) {
        // Responding fails if the stream has ended.
        match request {
            GroupRequest::Progress(requester) => {
                let _ = requester.send(next_revision - 1);
            }
            GroupRequest::Join { id, from, ack } if from == next_revision => {
                self.ids.borrow_mut().insert(id);
                let _ = ack.send(());
            }
            // Dropping `ack` refuses the watch.
            GroupRequest::Join { .. } => {}
        }
    }

    /// Queues a response for all watches in the group.
    async fn queue(&self, response: QueuedResponse) {
        // This fails if the stream is about to end.
        let Ok(slot) = self.responses.reserve().await else { return };
        // Read the IDs only now, so that no event follows the response to a cancellation.
        slot.send(QueuedResponse { ids: self.ids.borrow().iter().copied().collect(), ..response });
    }

    /// Reads the next batch of events as soon as there is room, and queues it.
    async fn forward(
        &self,
        watcher: &mut Watcher,
        replica: &Replica<NodeMachine>,
    ) -> Result<Batch, WatchError> {
        let _behind = Counted::new(&metrics(&self.ctx).slow_watchers, self.ids.borrow().len());
        let room = self.room.clone().acquire_many_owned(BATCH_BYTES as u32).await;
        let mut room = room.expect("the semaphore is never closed");
        let mut events = watcher.read(replica).await?;
        if !self.create.filters.is_empty() {
            events.retain(|event| match event {
                Event::Put(..) => !self.create.filters.contains(&NO_PUT),
                Event::Delete(..) => !self.create.filters.contains(&NO_DELETE),
            });
        }
        if events.is_empty() {
            return Ok(Batch::Empty);
        }

        // Estimate the batch's size from its first events, and give back the room it does not need.
        let sizes = events.iter().take(STEP).map(|event| event_length(event, true));
        let bytes = events.len() * size_of::<Event>() + sizes.sum::<usize>();
        drop(room.split(BATCH_BYTES.saturating_sub(bytes)));
        self.queue(QueuedResponse {
            head: WatchResponse { header: self.ctx.current_header(), ..WatchResponse::default() },
            _room: Some(Room {
                _in_stream: room,
                _in_server: replica.pacer.count_as_unsent::<Event>(events.len()),
            }),
            events,
            ids: Vec::new(),
            accepts_fragments: self.create.fragment,
            with_previous: self.create.prev_kv,
        })
        .await;
        Ok(Batch::Handled)
    }

    /// Tells the caller that the group's watches are cancelled, and why.
    async fn end(&self, error: WatchError) {
        let compact_revision = match error {
            WatchError::Store(CommandError::Compacted(oldest)) => oldest,
            // This makes etcd's clients read the keys again.
            WatchError::TooLarge(revision) => revision + 1,
            WatchError::Store(_) => 0,
        };
        let cancel_reason = match error {
            WatchError::Store(CommandError::Auth(error)) => denial_reason(error),
            WatchError::Store(error) => Status::from(error).text.into_owned(),
            WatchError::TooLarge(revision) => too_many_events(revision),
        };

        let header = self.ctx.current_header();
        let head = WatchResponse {
            header,
            canceled: true,
            compact_revision,
            cancel_reason,
            ..WatchResponse::default()
        };
        self.queue(QueuedResponse { head, ..Default::default() }).await;
    }
}
