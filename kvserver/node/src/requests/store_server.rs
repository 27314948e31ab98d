//! Runs the versioned store on this server's Raft, and serves three kinds of requests:
//! - The store's own commands, which use revisions: `command`.
//! - Gets, puts and other calls of the labs' protocol, from clients with a *session*. Such a client
//!   numbers its operations, so that it can retry them on another server: `request` and `forward`.
//! - The same calls from clients without a session: `operate`.
//!
//! Writes go through the log. Reads wait until this server has caught up with the leader. A waiting
//! request holds a *slot*; if none is free, the request is refused as busy. A write also needs
//! memory for its copies on the way through the log, for which it waits in a bounded queue.

use crate::peers::connections::StoreConnections;
use crate::replication::pacer::LARGE_RESULT;
use crate::replication::{
    ConfirmedBy, Entry, EntryResult, Leases, Replica, RequestError, RequestId, TracedRequest,
    Tracer,
};
use crate::requests::capacity::Capacity;
use crate::requests::message_size::may_exceed_message;
use crate::requests::node_machine::NodeMachine;
use crate::requests::result_memory::{ResultMemory, SmallResults};
use crate::settings::RequestLimits;
use futures::future::{Either, select};
use kv_cluster::protocol::{self, StoreResult};
use kv_store::auth::{Access, Caller};
use kv_store::{
    Answer, Command, CommandError, Done, Keys, MAX_OPERATIONS, Operation, Pair, Requirement,
};
use kvclient::protocol::{KvCall, KvOutcome, Op, Refusal, Request, Response};
use kvclient::remote::{Remote, until};
use labrpc::schema::Event;
use labrpc::{Host, decode, encode};
use raft::core::{Config, Server};
use raft::storage::Store;
use raft::{Raft, StartError};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};

/// How long a request waits for a leader with a majority.
pub(super) const LEADER_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a request waits if its entry may be in the log.
const MAX_WAIT: Duration = Duration::from_secs(10);
/// How long a write waits for the memory of earlier ones, and then for the watches that lag.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(5);
/// How much unused memory the entry of a waiting write may keep.
const MAX_SPARE_BYTES: usize = 1 << 10;
/// The maximum number of waiting requests.
const MAX_PENDING_REQUESTS: usize = 10_000;
/// The delay between attempts to get a read to the leader.
const RETRY_DELAY: Duration = Duration::from_millis(20);
/// The interval between attempts to announce this server's start.
const ANNOUNCE_INTERVAL: Duration = Duration::from_millis(20);

/// The store as a service. Clones share the same store.
#[derive(Clone)]
pub(crate) struct StoreServer {
    pub(crate) replica: Replica<NodeMachine>,
    pub(crate) leases: Leases<NodeMachine>,
    pub(crate) host: Rc<dyn Host>,
    /// The number of waiting requests.
    pub(crate) pending_count: Rc<Cell<usize>>,
    /// The memory for writes on their way through the log. One permit stands for one byte.
    write_memory: Rc<Semaphore>,
    pub(super) small_results: Rc<SmallResults>,
    capacity: Rc<Capacity>,
    /// Whether the server is shutting down, and refuses new requests.
    pub(crate) is_stopping: Rc<Cell<bool>>,
    me: Server,
    /// The key/value protocol connections to the other servers.
    peers: Rc<BTreeMap<Server, Remote>>,
}

/// Converts a replica error to the error that clients receive.
pub(crate) fn to_client_error(error: RequestError) -> protocol::NodeError {
    match error {
        RequestError::NoLeader => protocol::NodeError::NoLeader,
        RequestError::NoSpace => protocol::NodeError::NoSpace,
        RequestError::Unknown => protocol::NodeError::Unknown,
    }
}

/// Records the result of a read, if [`StoreServer::begin_get`] has recorded its arrival.
pub(crate) fn finish_get(traced: Option<Box<TracedRequest>>, outcome: impl FnOnce() -> KvOutcome) {
    if let Some(mut traced) = traced {
        traced.outcome = outcome();
    }
}

/// Returns the result of a read for the trace, which shows the values of single keys only.
pub(crate) fn read_outcome(answer: &Result<Answer, CommandError>, is_one_key: bool) -> KvOutcome {
    match answer {
        Ok(Answer { done: Done::Read(read), .. }) if is_one_key => {
            value_outcome(read.pairs.first())
        }
        Ok(_) => KvOutcome::Done {},
        Err(_) => KvOutcome::Failed {},
    }
}

/// Returns the result of a get that has found this pair.
pub(crate) fn value_outcome(pair: Option<&Pair>) -> KvOutcome {
    let value = pair.map(|pair| String::from_utf8_lossy(&pair.value).into_owned());
    KvOutcome::Value { value: value.unwrap_or_default() }
}

/// Returns the response for a request that was not applied.
pub(super) fn not_applied(reason: Refusal) -> Response {
    Response::Refused { why: reason, taken: false }
}

fn to_response(result: Result<KvOutcome, RequestError>) -> Response {
    match result {
        Ok(outcome) => Response::Done(outcome),
        Err(RequestError::NoSpace) => not_applied(Refusal::Busy),
        Err(error) => {
            Response::Refused { why: Refusal::NoQuorum, taken: error == RequestError::Unknown }
        }
    }
}

/// A waiting request's share of a counter. Dropping it frees the share.
pub(crate) struct RequestSlot {
    counter: Rc<Cell<usize>>,
    share: usize,
}

impl RequestSlot {
    /// Returns `None` if the counter has reached its limit.
    pub(crate) fn reserve(
        counter: &Rc<Cell<usize>>,
        share: usize,
        limit: usize,
    ) -> Option<RequestSlot> {
        if counter.get() >= limit {
            return None;
        }
        counter.set(counter.get() + share);
        Some(RequestSlot { counter: counter.clone(), share })
    }
}

impl Drop for RequestSlot {
    fn drop(&mut self) {
        self.counter.set(self.counter.get() - self.share);
    }
}

/// What the trace needs to know about a request when it is answered.
struct Arrival {
    op: Op,
    is_get: bool,
}

impl StoreServer {
    /// Starts the store of server `me` on a Raft server that uses `storage` as its disk.
    pub(crate) fn start(
        host: Rc<dyn Host>,
        me: Server,
        connections: StoreConnections,
        config: Config,
        storage: Box<dyn Store>,
        machine: NodeMachine,
        capacity: Rc<Capacity>,
    ) -> Result<StoreServer, StartError> {
        let StoreConnections { raft, replicas, leases, kv } = connections;
        let start_raft =
            |deliver| Raft::start_from(host.clone(), me, raft, config, storage, deliver);
        let replica = Replica::start(host.clone(), me, replicas, machine, start_raft)?;

        if !raft::can_read() {
            replica.confirm_by_entries();
        }
        replica.pacer.set_max_result_bytes(capacity.max_result_bytes);
        let space = capacity.clone();
        let backlog = capacity.clone();
        replica.set_space_checks(
            move |machine, command| space.admits(command, machine.inner.store.bytes()),
            move |commit_index| backlog.has_backlog(commit_index),
        );

        let leases = Leases::start(host.clone(), me, replica.clone(), leases);
        let to_remote = |(to, end)| (to, Remote::new(host.clone(), to, end));
        let peers = Rc::new(kv.into_iter().map(to_remote).collect());
        let server = StoreServer {
            replica,
            leases,
            host: host.clone(),
            pending_count: Rc::default(),
            write_memory: Rc::new(Semaphore::new(capacity.max_proposed_bytes())),
            small_results: Rc::new(SmallResults::new(capacity.max_result_bytes)),
            capacity,
            is_stopping: Rc::default(),
            me,
            peers,
        };

        host.spawn(Box::pin(server.clone().announce()));
        Ok(server)
    }

    pub(crate) fn with_store<T>(&self, f: impl FnOnce(&kv_store::Store) -> T) -> T {
        self.replica.with_machine(|machine| f(&machine.inner.store))
    }

    /// Encodes a request, with its caller if the cluster has ever had users. Earlier versions
    /// cannot decode a caller, but no member runs one once a user has been created.
    fn encode_request(&self, caller: &Caller, entry: Entry) -> Vec<u8> {
        let includes_caller =
            *caller != Caller::Anonymous && self.with_store(|store| store.auth().is_used());
        let entry =
            if includes_caller { Entry::As(caller.clone(), Box::new(entry)) } else { entry };
        let bytes = encode(&entry);
        // Free the spare capacity, which the allocator may keep after `shrink_to_fit`.
        if bytes.capacity() - bytes.len() > MAX_SPARE_BYTES { bytes.to_vec() } else { bytes }
    }

    fn reserve_slot(&self) -> Option<RequestSlot> {
        if self.is_stopping.get() {
            return None;
        }
        RequestSlot::reserve(&self.pending_count, 1, MAX_PENDING_REQUESTS)
    }

    /// Waits until an entry may be proposed. Returns `None` if the queue is full or too slow.
    async fn admit(&self, entry: &[u8]) -> Option<SemaphorePermit<'_>> {
        let memory = self.reserve_bytes(entry).await?;
        self.replica.write_pacing.wait(&self.replica.pacer, entry.len(), QUEUE_TIMEOUT).await;
        Some(memory)
    }

    async fn reserve_bytes(&self, entry: &[u8]) -> Option<SemaphorePermit<'_>> {
        let bytes = self.capacity.max_proposed_bytes().min(entry.len()) as u32;
        // This fails while others are waiting, so it overtakes nobody.
        if let Ok(permit) = self.write_memory.try_acquire_many(bytes) {
            return Some(permit);
        }

        let limit = self.capacity.max_waiting_bytes();
        let _place = RequestSlot::reserve(&self.capacity.waiting_bytes, entry.len(), limit)?;
        let deadline = self.host.now() + QUEUE_TIMEOUT;
        Box::pin(until(&*self.host, deadline, self.write_memory.acquire_many(bytes))).await?.ok()
    }

    /// Returns the error for a request that did not get a slot.
    pub(crate) fn rejection_error(&self) -> protocol::NodeError {
        if self.is_stopping.get() {
            protocol::NodeError::Stopping
        } else {
            protocol::NodeError::Busy
        }
    }

    fn record(&self, event: Event) {
        self.host.recorder().record(event, None, None);
    }

    /// Makes the trace also record requests without a session, and the forwarding of writes.
    pub(crate) fn trace_requests(&self) {
        let op = |id: &RequestId, command: &[u8]| match decode::<Entry>(command).ok()?.request() {
            Entry::Numbered(op, _) => Some(*op),
            Entry::Expiry { .. } | Entry::HistoryLimit(_) => None,
            _ => Some(id.op()),
        };
        let outcome = |result: &EntryResult| match result {
            EntryResult::Call(outcome) => outcome.clone(),
            EntryResult::Store(Ok(_)) => KvOutcome::Done {},
            EntryResult::Store(Err(_)) => KvOutcome::Failed {},
        };
        self.replica.set_tracer(Tracer { op, outcome });
    }

    /// Records the arrival of a linearizable read without a session, if such requests are traced.
    /// `key` is the first key that it reads. Call this before the read, and pass the result to
    /// [`finish_get`].
    ///
    /// The trace must show that the leader was confirmed for this read. Reads normally share one
    /// call to the leader, which names none of them and may need no heartbeats. A traced read is
    /// therefore first sent to the leader like a get with a session, and that result is discarded.
    pub(crate) async fn begin_get(
        &self,
        key: &[u8],
    ) -> Result<Option<Box<TracedRequest>>, RequestError> {
        let Some(traced) = self.replica.trace_get() else { return Ok(None) };
        let get_request = |key| Request { op: traced.op, call: KvCall::Get { key } };
        let mut request = get_request(String::from_utf8_lossy(key).into_owned());
        // The key does not matter for the confirmation, so omit one that is too long.
        if request.check_size().is_err() {
            request = get_request(String::new());
        }

        let deadline = self.host.now() + LEADER_TIMEOUT;
        match Box::pin(self.get(&Caller::Server, request, deadline)).await {
            Response::Done(_) => Ok(Some(traced)),
            Response::Refused { .. } => Err(RequestError::NoLeader),
        }
    }

    /// Records the arrival of a request from a client or from another server.
    fn record_arrival(&self, request: &Request, forwarded_by: Option<Server>) -> Arrival {
        let op = request.op;
        let is_get = request.call.is_get();
        self.record(match (is_get, forwarded_by) {
            (true, None) => Event::GetRecvd { op },
            (false, None) => Event::PutRecvd { op },
            (true, Some(from)) => Event::GetFwdRecvd { op, from },
            (false, Some(from)) => Event::PutFwdRecvd { op, from },
        });
        Arrival { op, is_get }
    }

    /// Responds to a request without processing it, and records that.
    pub(crate) fn reject(
        &self,
        request: &Request,
        forwarded_by: Option<Server>,
        response: Response,
    ) -> Response {
        let arrival = self.record_arrival(request, forwarded_by);
        self.record_response(arrival, response)
    }

    /// Handles a client request, which the client may already have sent to another server.
    pub(crate) async fn request(&self, caller: &Caller, request: Request) -> Response {
        let arrival = self.record_arrival(&request, None);
        let response = self.serve(caller, request).await;
        self.record_response(arrival, response)
    }

    /// Handles a get that another server forwarded to this one as the leader.
    pub(crate) async fn forward(&self, from: Server, request: Request) -> Response {
        let arrival = self.record_arrival(&request, Some(from));
        let response = if arrival.is_get && self.replica.raft().state().leader_id == Some(self.me) {
            // A forwarded get does not name its caller, so read anonymously. If that is denied,
            // refuse the get, and the other server serves it with the caller's rights.
            let deadline = self.host.now() + LEADER_TIMEOUT;
            match self.read_as_leader(&Caller::Anonymous, request.call.key(), deadline).await {
                None | Some(Ok(KvOutcome::Failed {})) => not_applied(Refusal::NotCoordinator),
                Some(read) => to_response(read),
            }
        } else {
            not_applied(Refusal::NotCoordinator)
        };
        self.record_response(arrival, response)
    }

    /// Records a response.
    fn record_response(&self, Arrival { op, is_get }: Arrival, response: Response) -> Response {
        let outcome = match &response {
            Response::Done(outcome) => outcome.clone(),
            Response::Refused { taken: true, .. } => KvOutcome::Unknown {},
            Response::Refused { taken: false, .. } => KvOutcome::Failed {},
        };
        self.record(if is_get {
            Event::GetResult { op, outcome }
        } else {
            Event::PutResult { op, outcome }
        });
        response
    }

    /// Executes a request of a client with a session, if a slot is free.
    async fn serve(&self, caller: &Caller, request: Request) -> Response {
        let Some(_slot) = self.reserve_slot() else {
            return not_applied(Refusal::Busy);
        };
        if request.call.is_get() {
            let deadline = self.host.now() + LEADER_TIMEOUT;
            return Box::pin(self.get(caller, request, deadline)).await;
        }
        let result = self
            .execute_write(caller, Entry::Numbered(request.op, request.call), LEADER_TIMEOUT)
            .await;
        match result {
            Some(result) => to_response(result),
            None => not_applied(Refusal::Busy),
        }
    }

    /// Serves a get on the leader, forwarding it there if necessary. A follower could serve the
    /// read itself, but then the trace would not show that leadership was confirmed.
    async fn get(&self, caller: &Caller, request: Request, deadline: Duration) -> Response {
        loop {
            let state_changed = self.replica.raft().moved();
            match self.replica.raft().state().leader_id {
                Some(leader) if leader == self.me => {
                    match self.read_as_leader(caller, request.call.key(), deadline).await {
                        Some(read) => return to_response(read),
                        None => continue,
                    }
                }
                Some(leader) => {
                    self.record(Event::GetFwd { op: request.op, to: leader });
                    let term = self.replica.raft().state().term;
                    let forwarded = self.peers[&leader].forward(&request, deadline);
                    match select(pin!(forwarded), pin!(state_changed)).await {
                        Either::Left((Some(Response::Done(outcome)), _)) => {
                            return Response::Done(outcome);
                        }
                        // A forwarded get does not name its caller, so the leader has only
                        // confirmed its leadership. Read the key here with the caller's rights.
                        Either::Left((Some(_), _))
                            if self.with_store(|store| store.auth().enabled) =>
                        {
                            let read = self.read(caller, request.call.key(), deadline).await;
                            if self.replica.raft().state().term == term {
                                return to_response(read);
                            }
                        }
                        _ => {}
                    }
                }
                None => {}
            }

            // Try again when Raft's state changes, or after a moment.
            if self.host.now() >= deadline {
                return not_applied(Refusal::NoQuorum);
            }
            until(
                &*self.host,
                deadline.min(self.host.now() + RETRY_DELAY),
                self.replica.raft().moved(),
            )
            .await;
        }
    }

    /// Executes an operation for a client that does not number its operations. Returns `None` if
    /// too many requests are waiting.
    pub(crate) async fn operate(
        &self,
        caller: &Caller,
        call: KvCall,
        timeout: Duration,
    ) -> Option<Result<KvOutcome, RequestError>> {
        let _slot = self.reserve_slot()?;
        if call.is_get() {
            Some(self.get_without_session(caller, call.key()).await)
        } else {
            self.execute_write(caller, Entry::Call(call), timeout).await
        }
    }

    async fn get_without_session(
        &self,
        caller: &Caller,
        key: &str,
    ) -> Result<KvOutcome, RequestError> {
        let traced = self.begin_get(key.as_bytes()).await?;
        let outcome = self.read(caller, key, self.host.now() + LEADER_TIMEOUT).await?;
        finish_get(traced, || outcome.clone());
        Ok(outcome)
    }

    /// Executes a command.
    pub(crate) async fn command(&self, caller: &Caller, command: Command) -> StoreResult<Answer> {
        let RequestLimits { max_bytes, max_txn_ops } = self.capacity.request_limits;
        let validity = match &command {
            Command::Do(operation) => operation.check_within(max_txn_ops),
            Command::DoOverlapping(operation) => operation.check_like_etcd_within(max_txn_ops),
            _ => Ok(()),
        };
        if let Err(error) = validity {
            return Ok(Err(error));
        }

        let _slot = self.reserve_slot().ok_or_else(|| self.rejection_error())?;

        // A read needs no log entry. A write whose results may be large first waits for memory.
        let operation = match &command {
            Command::Do(operation) if operation.only_reads() => {
                return Box::pin(self.read_only(caller, operation)).await;
            }
            Command::Do(operation) | Command::DoOverlapping(operation) => Some(operation),
            _ => None,
        };
        let is_operation = operation.is_some();
        let may_be_large =
            |pairs| pairs >= LARGE_RESULT as u64 || may_exceed_message(pairs, max_bytes);
        let mut memory = match operation {
            Some(operation) if may_be_large(operation.max_pairs()) => {
                Box::pin(self.reserve_results(operation)).await?
            }
            _ => ResultMemory::default(),
        };

        let is_large = max_txn_ops > MAX_OPERATIONS && operation.is_some_and(Operation::is_large);
        let entry = Entry::Command(command);
        let entry = if is_large { Entry::Large(Box::new(entry)) } else { entry };
        let entry = self.encode_request(caller, entry);
        if entry.len() > max_bytes {
            return Err(protocol::NodeError::TooLarge(format!(
                "the request is too large: it has {} bytes, but the limit is {max_bytes}. Split it, \
                 or raise the servers' limits.max-request-bytes",
                entry.len()
            )));
        }

        let _bytes = self.admit(&entry).await.ok_or(protocol::NodeError::Busy)?;
        let now = self.host.now();
        let executor = memory.executor.take();
        match self
            .replica
            .execute_with(&entry, executor, now + LEADER_TIMEOUT, now + MAX_WAIT)
            .await
        {
            // The write was applied without results: other writes have made them too large since
            // `reserve_results` measured them. Report `Unknown`, the only error from which every
            // client concludes that the write may have been applied.
            Ok(EntryResult::Store(Ok(Answer { revision, done: Done::Settled })))
                if is_operation =>
            {
                tracing::warn!(
                    revision,
                    "applied a transaction whose results are too large to send"
                );
                Err(protocol::NodeError::Unknown)
            }
            Ok(EntryResult::Store(answer)) => Ok(answer),
            Ok(EntryResult::Call(_)) => unreachable!("a command returns `EntryResult::Store`"),
            Err(error) => Err(to_client_error(error)),
        }
    }

    /// Executes a read-only operation linearizably, without a log entry.
    async fn read_only(&self, caller: &Caller, operation: &Operation) -> StoreResult<Answer> {
        // The operation may read many keys, so the trace names none.
        let traced = self.begin_get(&[]).await.map_err(to_client_error)?;
        self.replica.catch_up(self.host.now() + LEADER_TIMEOUT).await.map_err(to_client_error)?;
        let requirement = Requirement::Operation(operation);
        if let Err(error) = self.with_store(|store| store.authorize(caller, requirement)) {
            return Ok(Err(error.into()));
        }

        let answer = self.scan(operation.clone(), None).await?;
        let is_one_key = false;
        finish_get(traced, || read_outcome(&answer, is_one_key));
        Ok(answer)
    }

    /// Reads a key once this server has caught up with the leader.
    async fn read(
        &self,
        caller: &Caller,
        key: &str,
        deadline: Duration,
    ) -> Result<KvOutcome, RequestError> {
        self.replica.catch_up(deadline).await.map(|()| self.value(caller, key))
    }

    /// Like `read`, but returns `None` if another server has become the leader in the meantime.
    async fn read_as_leader(
        &self,
        caller: &Caller,
        key: &str,
        deadline: Duration,
    ) -> Option<Result<KvOutcome, RequestError>> {
        match self.replica.wait_for_confirmation(deadline).await {
            Ok(ConfirmedBy::AnotherServer) => None,
            confirmed => Some(confirmed.map(|_| self.value(caller, key))),
        }
    }

    /// Returns a key's local value, or `Failed` if the caller may not read it.
    fn value(&self, caller: &Caller, key: &str) -> KvOutcome {
        let keys = Keys::One(key.into());
        if self
            .with_store(|store| store.authorize(caller, Requirement::Keys(Access::Read, &keys)))
            .is_err()
        {
            return KvOutcome::Failed {};
        }
        KvOutcome::Value { value: self.replica.with_machine(|machine| machine.inner.text(key)) }
    }

    /// Sends a write of the labs' protocol through the log. Returns `None` if it gets no memory.
    async fn execute_write(
        &self,
        caller: &Caller,
        entry: Entry,
        timeout: Duration,
    ) -> Option<Result<KvOutcome, RequestError>> {
        let entry = self.encode_request(caller, entry);
        let _bytes = self.admit(&entry).await?;
        let now = self.host.now();
        let result =
            self.replica.execute_with(&entry, None, now + LEADER_TIMEOUT, now + timeout).await;
        Some(result.map(|result| match result {
            EntryResult::Call(outcome) => outcome,
            EntryResult::Store(_) => unreachable!("a call returns `EntryResult::Call`"),
        }))
    }

    /// Announces this server's start to its peers until each has received the announcement or this
    /// server knows a leader. This prompts the leader to bring it up to date immediately.
    async fn announce(self) {
        let members = self.replica.raft().members().all();
        let mut pending: Vec<&Remote> =
            self.peers.values().filter(|remote| members.contains(&remote.server())).collect();
        while !pending.is_empty() && self.replica.raft().state().leader_id.is_none() {
            for remote in std::mem::take(&mut pending) {
                if !remote.announce(self.me, self.host.now() + ANNOUNCE_INTERVAL).await {
                    pending.push(remote);
                }
            }
            self.host.sleep_until(self.host.now() + ANNOUNCE_INTERVAL).await;
        }
    }
}
