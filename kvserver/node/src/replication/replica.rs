//! Accepts requests on any server and executes them on all servers, each at most once.
//!
//! Invariants:
//! - A request is answered by the server that accepted it, after that server has executed it, so
//!   later reads on that server see its effect.
//! - All servers compute the same response. If a request gets no response, it takes effect at most
//!   once, and the client is told that the outcome is unknown.
//!
//! A *run* or *incarnation* is one start of a server. Its number is part of each request's ID.
//!
//! Decision: followers forward log entries, not requests. Reason: the leader only has to maintain
//! the log, and a lost response does no harm because the entry can be proposed again. Rejected:
//! sessions that store results, which would hold memory for every client forever.

mod proposals;
mod reads;
mod trace;

pub(crate) use reads::ConfirmedBy;
pub(crate) use trace::{TracedRequest, Tracer};

use crate::replication::entry::{EMPTY_ENTRY, decode_entry};
use crate::replication::error::RequestError;
use crate::replication::log::{Executor, Log, LogEntry, Machine};
use crate::replication::pacer::Pacer;
use crate::replication::rpc::{NotAccepted, ReplicaEnd, ReplicaRpc, ReplicaRpcClient};
use crate::replication::write_pacing::WritePacing;
use crate::replication::{ExecutedRequests, RequestId};
use futures::future::{Either, select};
use labrpc::{Host, allow_delayed_reply, incoming};
use raft::core::{Index, Role, Server, Snap, Term};
use raft::{Deliver, Delivery, ProposeError, Raft};
use serde_bytes::ByteBuf;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::ops::Deref;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;
use tarpc::client::RpcError;
use tarpc::context::Context;
use tokio::sync::{Notify, mpsc};

/// The delay between attempts, unless an event triggers the next one sooner.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// The timeout for a response from another server. After a timeout, that server may still have
/// appended the entry to its log.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// A run's number is the time in milliseconds, followed by this many random bits.
const JITTER_BITS: u32 = 20;

/// A server's replica of a state machine. Clones share the same replica.
pub struct Replica<M: Machine>(Rc<Shared<M>>);

impl<M: Machine> Clone for Replica<M> {
    fn clone(&self) -> Self {
        Replica(self.0.clone())
    }
}

impl<M: Machine> Deref for Replica<M> {
    type Target = Shared<M>;

    fn deref(&self) -> &Shared<M> {
        &self.0
    }
}

/// What the clones of a [`Replica`] share.
pub struct Shared<M: Machine> {
    me: Server,
    host: Rc<dyn Host>,
    /// The connections to the other servers.
    peers: BTreeMap<Server, ReplicaEnd>,
    /// Set when the server starts. Raft may deliver entries before that.
    raft: OnceCell<Raft>,
    state: RefCell<State<M>>,
    /// Notifies tasks that are waiting for this server to execute more entries.
    executed: Notify,
    /// Checks whether there is space for a command while this server is the leader.
    space_check: OnceCell<SpaceCheck<M>>,
    /// Checks, given the commit index, whether all requests must wait for the log to shrink.
    backlog_check: OnceCell<Box<dyn Fn(Index) -> bool>>,
    /// Checks whether a command must stay out of the log for the moment.
    delay_check: OnceCell<CommandCheck>,
    /// Whether reads are confirmed through log entries. Needed if Raft cannot confirm reads because
    /// lab 3A is not implemented.
    confirms_by_entries: Cell<bool>,
    reads: reads::Queue,
    pub(crate) pacer: Pacer,
    pub(crate) write_pacing: WritePacing,
    proposals: proposals::Queue,
    /// The last term in which a quorum has confirmed this server as the leader.
    confirmed_term: Cell<Option<Term>>,
    /// Checks whether a server runs an earlier release.
    version_check: OnceCell<Box<dyn Fn(Server) -> bool>>,
    /// Set if requests are recorded.
    tracer: OnceCell<Tracer<M::Answer>>,
}

type CommandCheck = Box<dyn Fn(&[u8]) -> bool>;
type SpaceCheck<M> = Box<dyn Fn(&M, &[u8]) -> bool>;

struct State<M: Machine> {
    log: Log<M>,
    /// Identifies this run's requests.
    incarnation: u64,
    /// A random offset, so that two runs that follow the same earlier run get different numbers.
    jitter: u64,
    /// The number of the last request that this server accepted.
    last_number: u64,
    /// The requests that this server has accepted but not answered.
    waiters: BTreeMap<u64, proposals::Waiter<M>>,
}

/// Where the leader is.
enum Leader {
    ThisServer,
    Remote(ReplicaRpcClient<ReplicaEnd>),
}

/// The result for a waiting request.
enum Outcome<A> {
    Answer(A),
    Failed(RequestError),
    /// The request was not executed, because the cluster knows of a higher-numbered run of this
    /// server, whose clock may have been ahead at the time. It must be submitted with a new ID.
    Outdated,
}

impl<A> Outcome<A> {
    /// The request may have been executed, but this server received that part of the log as a
    /// snapshot, so it has no response.
    const LOST: Self = Outcome::Failed(RequestError::Unknown);
}

impl<M: Machine> State<M> {
    fn next_request_id(&mut self, me: Server) -> RequestId {
        self.last_number += 1;
        let number = self.last_number;
        let answered_below = self.waiters.keys().next().copied().unwrap_or(number);
        RequestId { server: me.0, start: self.incarnation, number, answered_below }
    }

    /// Applies a committed entry or a snapshot from Raft, and answers the waiting requests that it
    /// completes.
    fn deliver(&mut self, me: Server, delivery: Delivery) {
        match delivery {
            Delivery::Command { index, term, command } => {
                self.execute_entry(me, LogEntry { index, term, bytes: &command });
            }
            Delivery::Snapshot(snap) => self.restore(me, &snap),
        }
    }

    fn execute_entry(&mut self, me: Server, entry: LogEntry<'_>) {
        // Only requests from this run of this server have a waiter here.
        let incarnation = self.incarnation;
        let is_from_this_run = |id: &RequestId| Server(id.server) == me && id.start == incarnation;

        let Some((id, command)) = self.log.advance(entry) else {
            // The entry may have been skipped because this run counts as an earlier one.
            if self.log.executed.last_incarnation(me.0) > incarnation
                && decode_entry(entry.bytes).is_some_and(|(id, _)| is_from_this_run(&id))
            {
                self.start_new_incarnation(me, || Outcome::Outdated);
            }
            return;
        };

        if is_from_this_run(&id)
            && let Some(waiter) = self.waiters.remove(&id.number)
        {
            let answer = match &waiter.executor {
                Some(execute) => execute(&mut self.log.machine, entry, command),
                None => self.log.machine.execute(entry, command),
            };
            waiter.finish(Outcome::Answer(answer));
        } else {
            self.log.machine.apply(entry, command);
        }
    }

    fn restore(&mut self, me: Server, snap: &Snap) {
        M::restore(&mut self.log, snap);
        self.log.applied = (snap.index, snap.term);

        let last_incarnation = self.log.executed.last_incarnation(me.0);
        if last_incarnation > self.incarnation {
            // The snapshot knows a higher-numbered run of this server. Waiting requests may have
            // been executed before that run appeared, so their outcome is unknown.
            self.start_new_incarnation(me, || Outcome::LOST);
        } else if last_incarnation == self.incarnation {
            // Fail the waiting requests that the snapshot contains: their responses are lost.
            let was_executed = |number: &u64| self.log.executed.was_executed(me.0, *number);
            let lost_requests: Vec<u64> =
                self.waiters.keys().copied().filter(was_executed).collect();
            for number in lost_requests {
                self.complete(number, Outcome::LOST);
            }
        }
    }

    /// Starts a new run, because the other servers know of a higher-numbered run of this server and
    /// refuse requests from the current one. All waiting requests end with `outcome`.
    fn start_new_incarnation(&mut self, me: Server, outcome: impl Fn() -> Outcome<M::Answer>) {
        self.incarnation = self.log.executed.last_incarnation(me.0) + 1 + self.jitter;
        // The other pending requests' entries will be refused too. Requests that were executed have
        // already been answered.
        let waiters = std::mem::take(&mut self.waiters);
        for waiter in waiters.into_values() {
            waiter.finish(outcome());
        }
    }

    fn complete(&mut self, number: u64, outcome: Outcome<M::Answer>) {
        if let Some(waiter) = self.waiters.remove(&number) {
            waiter.finish(outcome);
        }
    }
}

impl<M: Machine> Replica<M> {
    /// Starts a replica. `start_raft` starts its Raft server, which passes deliveries to the given
    /// function.
    ///
    /// # Errors
    /// Returns any error from `start_raft`.
    pub fn start<E>(
        host: Rc<dyn Host>,
        me: Server,
        peers: BTreeMap<Server, ReplicaEnd>,
        machine: M,
        start_raft: impl FnOnce(Deliver) -> Result<Raft, E>,
    ) -> Result<Self, E> {
        let jitter = host.draw(0..=(1 << JITTER_BITS) - 1);
        let state = State {
            log: Log { machine, executed: ExecutedRequests::default(), applied: (0, 0) },
            // Higher than in all earlier runs, unless the clock was set back. In that case the
            // first request reveals the conflict.
            incarnation: ((host.now().as_millis() as u64) << JITTER_BITS) + jitter,
            jitter,
            last_number: 0,
            waiters: BTreeMap::new(),
        };

        let (reads, read_receiver) = mpsc::unbounded_channel();
        let (proposals, proposal_receiver) = mpsc::unbounded_channel();
        let replica = Replica(Rc::new(Shared {
            me,
            pacer: Pacer::start(host.clone()),
            write_pacing: WritePacing::new(host.clone()),
            host,
            peers,
            raft: OnceCell::new(),
            state: RefCell::new(state),
            executed: Notify::new(),
            space_check: OnceCell::new(),
            backlog_check: OnceCell::new(),
            delay_check: OnceCell::new(),
            confirms_by_entries: Cell::new(false),
            reads,
            proposals,
            confirmed_term: Cell::new(None),
            version_check: OnceCell::new(),
            tracer: OnceCell::new(),
        }));

        let receiver = replica.clone();
        let raft = start_raft(Box::new(move |delivery| {
            receiver.state.borrow_mut().deliver(me, delivery);
            receiver.executed.notify_waiters();
        }))?;
        // Cannot fail: nothing else sets it.
        let _ = replica.raft.set(raft);

        replica.host.spawn(Box::pin(replica.clone().confirm_reads(read_receiver)));
        replica.start_proposing(proposal_receiver);
        Ok(replica)
    }

    /// The Raft server that replicates the log.
    pub fn raft(&self) -> &Raft {
        self.raft.get().expect("Raft is set before the server handles requests")
    }

    /// Whether this server is the leader, and `term` is its current term.
    pub(crate) fn is_leader_in(&self, term: Term) -> bool {
        let state = self.raft().state();
        state.role == Role::Leader && state.term == term
    }

    /// Sets the functions that decide whether this server, as the leader, has space for a command,
    /// and whether requests must wait. Only the first call has an effect.
    pub(crate) fn set_space_checks(
        &self,
        has_space: impl Fn(&M, &[u8]) -> bool + 'static,
        has_backlog: impl Fn(Index) -> bool + 'static,
    ) {
        // Fails if the functions are already set.
        let _ = self.space_check.set(Box::new(has_space));
        let _ = self.backlog_check.set(Box::new(has_backlog));
    }

    /// Sets the function that decides whether this server, as the leader, turns a command away for
    /// now. Its sender then retries. Only the first call has an effect.
    pub(crate) fn set_delay_check(&self, must_wait: impl Fn(&[u8]) -> bool + 'static) {
        // Fails if the function is already set.
        let _ = self.delay_check.set(Box::new(must_wait));
    }

    /// Confirms leadership for reads by committing an empty log entry from now on, instead of
    /// asking Raft. Needed if Raft does not implement reads (lab 3A).
    pub fn confirm_by_entries(&self) {
        self.confirms_by_entries.set(true);
    }

    /// Confirms that this server is the leader. On success, it has executed everything that was
    /// committed before this call.
    ///
    /// # Errors
    /// Returns an error if the server is not the leader, or if a quorum does not respond.
    pub async fn confirm(&self) -> Result<(), NotAccepted> {
        if self.confirms_by_entries.get() {
            return self.flush().await;
        }

        let term = self.raft().state().term;
        self.raft().read().await.map_err(to_not_accepted)?;
        if self.is_leader_in(term) {
            self.confirmed_term.set(Some(term));
        }
        Ok(())
    }

    /// Waits until this leader has executed every entry that it accepted before this call,
    /// committed or not.
    pub(crate) async fn flush(&self) -> Result<(), NotAccepted> {
        // Append an empty entry, and wait until it has been executed.
        let mut results = self.append(vec![EMPTY_ENTRY.to_vec()]).await;
        let (index, term) = results.pop().unwrap_or(Err(NotAccepted::Unknown))?;
        match select(pin!(self.wait_until_executed(index)), pin!(self.wait_for_term_end(term)))
            .await
        {
            // If the term has not changed, the executed entry is the one proposed above.
            Either::Left(_) if self.is_leader_in(term) => Ok(()),
            _ => Err(NotAccepted::NotLeader),
        }
    }

    /// Sets the function that decides whether a server runs an earlier release, which would close
    /// the connection if it received one of the newer calls. Only the first call has an effect.
    pub fn set_version_check(&self, is_older: impl Fn(Server) -> bool + 'static) {
        // Fails if the function is already set.
        let _ = self.version_check.set(Box::new(is_older));
    }

    fn leader_supports_new_rpcs(&self) -> bool {
        match (self.version_check.get(), self.raft().state().leader_id) {
            (Some(is_older), Some(leader)) => !is_older(leader),
            _ => true,
        }
    }

    /// Calls `f` with the current state of the machine.
    pub fn with_machine<T>(&self, f: impl FnOnce(&M) -> T) -> T {
        f(&self.state.borrow().log.machine)
    }

    /// Calls `f` with the machine and its position in the log.
    pub fn with_log<T>(&self, f: impl FnOnce(&mut Log<M>) -> T) -> T {
        f(&mut self.state.borrow_mut().log)
    }

    /// Completes the next time this server executes entries.
    pub fn executed(&self) -> impl Future<Output = ()> + '_ {
        self.executed.notified()
    }

    /// Executes a command. Gives up when the host's clock reaches `deadline`, or at `accept_by` if
    /// no leader has accepted the command by then.
    ///
    /// # Errors
    /// Returns an error if no leader accepted the command, or the outcome is unknown.
    pub async fn execute_until(
        &self,
        command: &[u8],
        accept_by: Duration,
        deadline: Duration,
    ) -> Result<M::Answer, RequestError> {
        self.execute_with(command, None, accept_by, deadline).await
    }

    /// Like [`execute_until`](Self::execute_until). An `executor` builds the response.
    pub(crate) async fn execute_with(
        &self,
        command: &[u8],
        executor: Option<Executor<M>>,
        accept_by: Duration,
        deadline: Duration,
    ) -> Result<M::Answer, RequestError> {
        loop {
            match self.submit(command, executor.clone(), accept_by.min(deadline), deadline).await {
                Outcome::Answer(answer) => return Ok(answer),
                Outcome::Failed(error) => return Err(error),
                Outcome::Outdated => {}
            }
        }
    }

    /// Executes a command. `deadline` is a time on the host's clock.
    ///
    /// # Errors
    /// Returns an error if no leader accepted the command, or the outcome is unknown.
    pub async fn execute(
        &self,
        command: &[u8],
        deadline: Duration,
    ) -> Result<M::Answer, RequestError> {
        self.execute_until(command, deadline, deadline).await
    }

    async fn wait_for_term_end(&self, term: Term) {
        loop {
            let moved = self.raft().moved();
            if self.raft().state().term > term {
                return;
            }
            moved.await;
        }
    }

    /// Waits for another server's response, up to the timeout.
    async fn with_timeout<T>(
        &self,
        call: impl Future<Output = Result<T, RpcError>>,
    ) -> Result<T, NotAccepted> {
        match select(pin!(call), self.host.sleep_until(self.host.now() + RESPONSE_TIMEOUT)).await {
            Either::Left((Ok(answer), _)) => Ok(answer),
            _ => Err(NotAccepted::Unknown),
        }
    }

    /// Delays another server's writes for this one's watches, but not until it asks again.
    async fn pace_forwarded(&self, bytes: usize) {
        self.write_pacing.wait(&self.pacer, bytes, RESPONSE_TIMEOUT / 2).await;
    }

    /// Returns the leader, or `NotLeader` if this server knows none.
    fn leader(&self) -> Result<Leader, NotAccepted> {
        match self.raft().state().leader_id {
            Some(leader) if leader == self.me => Ok(Leader::ThisServer),
            Some(leader) => {
                let connection = self.peers.get(&leader).ok_or(NotAccepted::NotLeader)?;
                Ok(Leader::Remote(ReplicaRpcClient::from(connection.clone())))
            }
            None => Err(NotAccepted::NotLeader),
        }
    }

    /// Returns how far this server has got in the log. The machine never sees Raft's own entries,
    /// but a read must wait for them too: a membership change decides whose certificates are valid.
    fn executed_index(&self) -> Index {
        let (applied, _) = self.state.borrow().log.applied;
        applied.max(self.raft().state().commit_index)
    }

    async fn wait_until_executed(&self, index: Index) {
        loop {
            let executed = self.executed();
            if self.executed_index() >= index {
                return;
            }
            // Also poll, because Raft's own entries advance the index without a notification.
            select(pin!(executed), self.host.sleep_until(self.host.now() + RETRY_DELAY)).await;
        }
    }
}

fn to_not_accepted(error: ProposeError) -> NotAccepted {
    match error {
        ProposeError::NotLeader(_) => NotAccepted::NotLeader,
        ProposeError::Gone => NotAccepted::Unknown,
    }
}

impl<M: Machine> ReplicaRpc for Replica<M> {
    async fn propose(self, _: Context, entry: Vec<u8>) -> Result<(Index, Term), NotAccepted> {
        self.trace_received_from_follower(std::slice::from_ref(&entry));
        self.pace_forwarded(entry.len()).await;
        self.append(vec![entry]).await.pop().unwrap_or(Err(NotAccepted::Unknown))
    }

    async fn propose_all(
        self,
        _: Context,
        entries: Vec<ByteBuf>,
    ) -> Vec<Result<(Index, Term), NotAccepted>> {
        let entries: Vec<Vec<u8>> = entries.into_iter().map(ByteBuf::into_vec).collect();
        self.trace_received_from_follower(&entries);
        self.pace_forwarded(entries.iter().map(Vec::len).sum()).await;
        let results = self.append(entries).await;
        // The follower answers its clients when it executes the entries. It needs the results only
        // for retries.
        if results.iter().all(Result::is_ok) {
            allow_delayed_reply();
        }
        results
    }

    async fn read_in_term(self, context: Context, term: Term) -> Result<Index, NotAccepted> {
        match incoming().and_then(|incoming| incoming.from.server()) {
            Some(follower) if self.is_confirmed_by(follower, term) => Ok(self.executed_index()),
            _ => self.read(context).await,
        }
    }

    async fn read(self, _: Context) -> Result<Index, NotAccepted> {
        let timeout = self.host.sleep_until(self.host.now() + RESPONSE_TIMEOUT);
        match select(pin!(self.confirm()), timeout).await {
            Either::Left((confirmed, _)) => confirmed.map(|()| self.executed_index()),
            // The caller has stopped waiting.
            Either::Right(_) => Err(NotAccepted::Unknown),
        }
    }
}
