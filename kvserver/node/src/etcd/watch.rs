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

mod progress;

use crate::etcd::context::ServerContext;
use crate::etcd::convert;
use crate::etcd::encoded::{Output, event_length, off_thread};
use crate::etcd::exchange::{RequestStream, ResponseStream};
use crate::etcd::messages::{ResponseHeader, WatchCreateRequest, WatchRequest, WatchResponse};
use crate::etcd::status::Status;
use crate::replication::pacer::{LARGE_RESULT, Pacer, STEP, Unsent};
use crate::replication::{Replica, WatchError, Watcher};
use crate::requests::node_machine::NodeMachine;
use crate::requests::results::too_many_events;
use kv_cluster::protocol::NodeError;
use kv_http::metrics::{Counted, EtcdMetrics, RequestKind, RequestOutcome};
use kv_store::auth::{Access, Caller};
use kv_store::{CommandError, Event, Keys, Requirement, Revision};
use progress::{Progress, follow_announcements};
use prost::Message;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, sleep_until};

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
/// The interval at which a progress request that has to wait is tried again.
const PROGRESS_RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// The ID in a response that belongs to no particular watch.
const NO_WATCH: i64 = -1;
/// The ID in a request that leaves the choice of the ID to the server.
const ANY_ID: i64 = 0;
// The filters that a watch can ask for.
const NO_PUT: i32 = 0;
const NO_DELETE: i32 = 1;

/// An item in a stream's queue.
#[allow(clippy::large_enum_variant, reason = "nearly all items are responses")]
enum Queued {
    Response(QueuedResponse),
    /// The caller asks for the progress of all its watches.
    ProgressRequest,
    /// A group is due for a progress notification.
    Idle(Rc<GroupState>),
}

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

/// Where a group is in the store's history.
enum Position {
    /// Everything that the watcher has returned is in the queue, or has been sent.
    At(Watcher),
    /// The group's task has the watcher, and may have events that are not yet in the queue.
    Moving,
    /// The cancellation of its watches is in the queue, or has been sent.
    Ended,
}

/// What a group's task shares with its stream.
struct GroupState {
    ids: RefCell<BTreeSet<i64>>,
    position: RefCell<Position>,
    wants_progress: bool,
    /// Whether a notification was due, and the group has had neither one nor an event since.
    is_progress_due: Cell<bool>,
}

impl GroupState {
    fn ids(&self) -> Vec<i64> {
        self.ids.borrow().iter().copied().collect()
    }

    /// Whether the group has queued all events before this revision, and continues with it.
    fn continues_at(&self, revision: Revision, replica: &Replica<NodeMachine>) -> bool {
        match &mut *self.position.borrow_mut() {
            Position::At(watcher) => watcher.next_revision(replica) == revision,
            Position::Moving | Position::Ended => false,
        }
    }

    fn has_ended(&self) -> bool {
        matches!(*self.position.borrow(), Position::Ended)
    }

    /// Waits until the watcher may have something to read. The stream can inspect it meanwhile.
    async fn changed(&self) {
        poll_fn(|context| match &mut *self.position.borrow_mut() {
            Position::At(watcher) => pin!(watcher.changed()).poll(context),
            Position::Moving | Position::Ended => Poll::Pending,
        })
        .await;
    }
}

/// Watches that differ only in their ID.
struct Group {
    /// The encoded request and caller that they have in common.
    key: Vec<u8>,
    state: Rc<GroupState>,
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
    /// A watch enters and leaves in the same step in which the confirmation of that is queued.
    watches: &'a RefCell<BTreeMap<i64, Watch>>,
    /// The newest group for each [`Group::key`].
    groups: BTreeMap<Vec<u8>, Rc<Group>>,
    tasks: JoinSet<()>,
    next_id: i64,
    responses: mpsc::Sender<Queued>,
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
    let (sender, receiver) = mpsc::channel(MAX_QUEUED_RESPONSES);
    let watches = RefCell::default();
    let read_requests = async {
        let mut stream = Stream {
            ctx,
            watches: &watches,
            groups: BTreeMap::new(),
            tasks: JoinSet::new(),
            next_id: 0,
            responses: sender.clone(),
            room: Arc::new(Semaphore::new(QUEUE_BYTES)),
        };
        while let Some(request) = requests.next().await? {
            stream.handle_request(request).await?;
        }
        // A caller that has finished sending requests still receives events.
        std::future::pending::<Result<(), Status>>().await
    };

    tokio::select! {
        ended = read_requests => ended,
        ended = send_responses(ctx, &watches, receiver, responses) => ended,
        ended = follow_announcements(ctx, &watches, &sender) => ended,
    }
}

/// Sends everything that the caller receives, until it disconnects.
async fn send_responses(
    ctx: &ServerContext,
    watches: &RefCell<BTreeMap<i64, Watch>>,
    mut queue: mpsc::Receiver<Queued>,
    responses: &mut impl ResponseStream,
) -> Result<(), Status> {
    let mut output = Output::new(ctx, responses);
    let mut progress = Progress::default();
    let mut batch = Vec::new();
    loop {
        let mut first = tokio::select! {
            Some(item) = queue.recv() => Some(item),
            // A watch can reach the store's revision without queuing anything. The block keeps the
            // timer from being created when it is not needed.
            () = async { sleep(PROGRESS_RETRY_INTERVAL).await }, if progress.requests > 0 => None,
            () = output.responses.disconnected() => return Ok(()),
        };

        // Empty the queue, so that the groups' positions describe the end of this batch.
        while let Some(item) = first.take().or_else(|| queue.try_recv().ok()) {
            match item {
                Queued::Response(response) => batch.push(response),
                Queued::ProgressRequest => progress.requests += 1,
                Queued::Idle(group) => progress.idle_groups.push(group),
            }
        }
        batch.extend(progress.take_notification(ctx, &watches.borrow())?);

        for response in batch.drain(..) {
            response.write(ctx, &mut output).await?;
        }
        output.flush().await?;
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
        let _ = self.responses.send(Queued::Response(response)).await;
    }

    async fn handle_request(&mut self, request: WatchRequest) -> Result<(), Status> {
        if let Some(create) = request.create_request {
            let ticket = self.ctx.session.begin_request(RequestKind::Watch);
            let outcome = self.create(create).await;
            ticket.finish(outcome.as_ref().map_or_else(Into::into, |outcome| *outcome));
            outcome?;
        }

        if let Some(cancel) = request.cancel_request
            && self.watches.borrow().contains_key(&cancel.watch_id)
        {
            let header = self.ctx.current_header();
            let watch_id = cancel.watch_id;
            self.send(WatchResponse {
                header,
                watch_id,
                canceled: true,
                ..WatchResponse::default()
            })
            .await;
            self.leave(watch_id);
        }

        if request.progress_request.is_some() {
            self.ctx.authorize(Requirement::Login).await?;
            // If sending fails, the stream is about to end.
            let _ = self.responses.send(Queued::ProgressRequest).await;
        }
        Ok(())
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
        let group = self.join(id, create, keys, caller, from);
        let _counted = Counted::new(&metrics(self.ctx).watchers, 1);
        self.watches.borrow_mut().insert(id, Watch { group, _counted });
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
        if create.watch_id != ANY_ID && self.watches.borrow().contains_key(&create.watch_id) {
            return Err("mvcc: duplicate watch ID provided on the WatchStream".to_owned());
        }
        Ok(())
    }

    /// Returns the next ID that the caller has not chosen for a watch itself.
    fn assign_id(&mut self) -> i64 {
        while self.watches.borrow().contains_key(&self.next_id) {
            self.next_id += 1;
        }
        let id = self.next_id;
        self.next_id += 1;
        id
    }

    /// Adds a watch to an existing group if possible, or starts a new one.
    fn join(
        &mut self,
        id: i64,
        create: WatchCreateRequest,
        keys: Keys,
        caller: Caller,
        from: Revision,
    ) -> Rc<Group> {
        // Try the newest group with the same caller and request.
        let group_key = [labrpc::encode(&caller), create.encode_to_vec()].concat();
        if let Some(group) = self.groups.get(&group_key)
            && self.ctx.replica().is_ok_and(|replica| group.state.continues_at(from, replica))
        {
            group.state.ids.borrow_mut().insert(id);
            return group.clone();
        }

        // Otherwise start a new group. Collect finished tasks first, which the set would keep.
        while self.tasks.try_join_next().is_some() {}

        let state = Rc::new(GroupState {
            ids: RefCell::new([id].into()),
            position: RefCell::new(Position::At(
                Watcher::new(keys.clone(), from).for_caller(caller.clone()),
            )),
            wants_progress: create.progress_notify,
            is_progress_due: Cell::new(false),
        });
        let group_task = RunningGroup {
            ctx: self.ctx.clone(),
            state: state.clone(),
            create,
            responses: self.responses.clone(),
            room: self.room.clone(),
        };
        let task = self.tasks.spawn_local(group_task.run(caller, keys));
        let group = Rc::new(Group { key: group_key.clone(), state, task });
        self.groups.insert(group_key, group.clone());
        group
    }

    /// Removes a watch from its group, and stops the group's task if it was the last one.
    fn leave(&mut self, id: i64) {
        let Some(Watch { group, .. }) = self.watches.borrow_mut().remove(&id) else { return };
        let mut ids = group.state.ids.borrow_mut();
        ids.remove(&id);
        if ids.is_empty() {
            group.task.abort();
            if self.groups.get(&group.key).is_some_and(|newest| Rc::ptr_eq(newest, &group)) {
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
    state: Rc<GroupState>,
    create: WatchCreateRequest,
    responses: mpsc::Sender<Queued>,
    room: Arc<Semaphore>,
}

impl RunningGroup {
    /// Forwards events, and asks for progress notifications while idle.
    async fn run(self, caller: Caller, keys: Keys) {
        // The server has been removed from the cluster, and will close the connection.
        let Ok(replica) = self.ctx.replica().cloned() else { return };
        let interval = self.ctx.session.node.settings.etcd_progress_interval;
        let mut idle_until = Instant::now() + interval;

        loop {
            tokio::select! {
                () = self.state.changed() => {
                    let position = self.state.position.replace(Position::Moving);
                    let Position::At(mut watcher) = position else { return };
                    let batch = match self.forward(&mut watcher, &replica).await {
                        Ok(batch) => batch,
                        Err(error) => {
                            if let WatchError::Store(CommandError::Auth(denial)) = error {
                                let attempt = Requirement::Keys(Access::Read, &keys).into();
                                self.ctx.session.record_denial(&caller, attempt, denial);
                            }
                            return self.end(error).await;
                        }
                    };
                    self.state.position.replace(Position::At(watcher));
                    match batch {
                        Batch::Handled if self.create.progress_notify => {
                            self.state.is_progress_due.set(false);
                            idle_until = Instant::now() + interval;
                        }
                        Batch::Empty if self.state.is_progress_due.get() => {
                            self.state.ask_for_progress(&self.responses).await;
                        }
                        Batch::Handled | Batch::Empty => {}
                    }
                }
                // The block keeps the timer from being created when it is not needed.
                () = async move { sleep_until(idle_until).await }, if self.create.progress_notify => {
                    self.state.ask_for_progress(&self.responses).await;
                    idle_until = Instant::now() + interval;
                }
            }
        }
    }

    /// Queues a response for all watches in the group.
    async fn queue(&self, response: QueuedResponse) {
        // This fails if the stream is about to end.
        let Ok(slot) = self.responses.reserve().await else { return };
        // Read the IDs only now, so that no event follows the response to a cancellation.
        slot.send(Queued::Response(QueuedResponse { ids: self.state.ids(), ..response }));
    }

    /// Reads the next batch of events as soon as there is room, and queues it.
    async fn forward(
        &self,
        watcher: &mut Watcher,
        replica: &Replica<NodeMachine>,
    ) -> Result<Batch, WatchError> {
        let _behind =
            Counted::new(&metrics(&self.ctx).slow_watchers, self.state.ids.borrow().len());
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
        self.state.position.replace(Position::Ended);
    }
}
