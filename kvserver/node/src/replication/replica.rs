//! Accepts requests on any server and executes them on all servers, each at most once.
//!
//! Invariants:
//! - A request is answered by the server that accepted it, after that server has executed it, so later reads on that
//!   server see its effect.
//! - All servers compute the same response. If a request gets no response, it takes effect at most once, and the client
//!   is told that the outcome is unknown.
//!
//! Decision: followers forward log entries, not requests. Reason: the leader only has to maintain the log, and a lost
//! response does no harm because the entry can be proposed again. Rejected: sessions that store results, which would
//! hold memory for every client forever.

mod reads;

use crate::replication::entry::{EMPTY_ENTRY, decode_entry, encode_entry};
use crate::replication::error::RequestError;
use crate::replication::log::{Execution, Log, LogEntry, Machine};
use crate::replication::rpc::{NotAccepted, ReplicaEnd, ReplicaRpc, ReplicaRpcClient};
use crate::replication::{ExecutedRequests, RequestId};
use futures::future::{Either, select};
use labrpc::{Host, context};
use portable_tokio::sync::{Notify, mpsc, oneshot};
use raft::core::{Index, Server, Term};
use raft::{Deliver, Delivery, ProposeError, Raft};
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::time::Duration;
use tarpc::client::RpcError;
use tarpc::context::Context;

/// The delay between attempts, unless an event triggers the next one sooner.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// The timeout for a response from another server. After a timeout, that server may still have appended the entry to
/// its log.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// A server's replica of a state machine. Clones share the same replica.
pub struct Replica<M: Machine>(Rc<Shared<M>>);

impl<M: Machine> Clone for Replica<M> {
    fn clone(&self) -> Self {
        Replica(self.0.clone())
    }
}

struct Shared<M: Machine> {
    me: Server,
    host: Rc<dyn Host>,
    /// The connections to the other servers.
    others: RefCell<BTreeMap<Server, ReplicaEnd>>,
    /// Set when the server starts. Raft may deliver entries before that.
    raft: OnceCell<Raft>,
    state: RefCell<State<M>>,
    /// Notifies tasks that are waiting for this server to execute more entries.
    executed: Notify,
    /// Checks whether there is disk space for a command while this server is the leader.
    has_space: OnceCell<SpaceCheck>,
    /// Whether reads are confirmed through log entries. Needed if Raft cannot confirm reads because lab 3A is not
    /// implemented.
    confirms_by_entries: Cell<bool>,
    reads: reads::Queue,
}

type SpaceCheck = Box<dyn Fn(&[u8]) -> bool>;

struct State<M: Machine> {
    log: Log<M>,
    /// Identifies this run's requests.
    start: u64,
    /// A random offset, so that two runs that follow the same earlier run get different numbers.
    jitter: u64,
    last_number: u64,
    /// The requests that this server has accepted but not answered.
    waiting: BTreeMap<u64, oneshot::Sender<Outcome<M::Answer>>>,
}

/// The result for a waiting request.
enum Outcome<A> {
    Answer(A),
    /// It was executed, but this server received its effect through a snapshot, so the response is lost.
    Lost,
    /// It was not executed, because the cluster knows of a higher-numbered run of this server, whose clock may have
    /// been ahead at the time.
    Outdated,
}

impl<M: Machine> State<M> {
    fn deliver(&mut self, me: Server, delivery: Delivery) {
        match delivery {
            Delivery::Command { index, term, command } => {
                let Some((number, executed)) = self.log.execute(LogEntry { index, term, bytes: &command })
                else {
                    return;
                };
                if (number.server, number.start) != (me.0, self.start) {
                    return;
                }
                match executed {
                    Execution::Executed(answer) => self.complete(number.number, Outcome::Answer(answer)),
                    Execution::Duplicate => {}
                    Execution::Outdated => self.start_new_run(me, || Outcome::Outdated),
                }
            }
            Delivery::Snapshot(snap) => {
                M::restore(&mut self.log, &snap);
                self.log.applied = (snap.index, snap.term);
                let last_start = self.log.executed.last_start(me.0);
                if last_start > self.start {
                    // Some requests may have been executed before the server that took the snapshot learned of that
                    // run.
                    return self.start_new_run(me, || Outcome::Lost);
                }
                let is_current = last_start == self.start;
                let lost = |number: &u64| is_current && self.log.executed.was_executed(me.0, *number);
                let numbers: Vec<u64> = self.waiting.keys().copied().filter(lost).collect();
                numbers.into_iter().for_each(|number| self.complete(number, Outcome::Lost));
            }
        }
    }

    /// Starts a new run, because the other servers know of a higher-numbered run of this server and refuse requests
    /// from the current one.
    fn start_new_run(&mut self, me: Server, outcome: impl Fn() -> Outcome<M::Answer>) {
        self.start = self.log.executed.last_start(me.0) + 1 + self.jitter;
        // The other pending requests' entries will be refused too. Requests that were executed have already been
        // answered.
        let waiting = std::mem::take(&mut self.waiting);
        waiting.into_values().for_each(|waiter| drop(waiter.send(outcome())));
    }

    fn complete(&mut self, number: u64, outcome: Outcome<M::Answer>) {
        if let Some(waiter) = self.waiting.remove(&number) {
            // Sending fails if the client has given up.
            let _ = waiter.send(outcome);
        }
    }
}

/// A request that this server has accepted. Dropping it abandons the request.
struct PendingRequest<M: Machine> {
    replica: Replica<M>,
    number: u64,
    outcome: oneshot::Receiver<Outcome<M::Answer>>,
}

impl<M: Machine> Drop for PendingRequest<M> {
    fn drop(&mut self) {
        self.replica.0.state.borrow_mut().waiting.remove(&self.number);
    }
}

impl<M: Machine> Replica<M> {
    /// Starts a replica. `start_raft` starts its Raft server, which passes deliveries to the given function.
    ///
    /// # Errors
    /// Returns any error from `start_raft`.
    pub fn start<E>(
        host: Rc<dyn Host>,
        me: Server,
        others: BTreeMap<Server, ReplicaEnd>,
        machine: M,
        start_raft: impl FnOnce(Deliver) -> Result<Raft, E>,
    ) -> Result<Self, E> {
        let jitter = host.draw(0..=(1 << 20) - 1);
        let state = State {
            log: Log { machine, executed: ExecutedRequests::default(), applied: (0, 0) },
            // Higher than in all earlier runs, unless the clock was set back. In that case the first request reveals
            // the conflict.
            start: ((host.now().as_millis() as u64) << 20) + jitter,
            jitter,
            last_number: 0,
            waiting: BTreeMap::new(),
        };
        let (reads, arrived) = mpsc::unbounded_channel();
        let replica = Replica(Rc::new(Shared {
            me,
            host,
            others: RefCell::new(others),
            raft: OnceCell::new(),
            state: RefCell::new(state),
            executed: Notify::new(),
            has_space: OnceCell::new(),
            confirms_by_entries: Cell::new(false),
            reads,
        }));
        let deliver_to = replica.clone();
        let raft = start_raft(Box::new(move |delivery| {
            deliver_to.0.state.borrow_mut().deliver(me, delivery);
            deliver_to.0.executed.notify_waiters();
        }))?;
        // Cannot fail: nothing else sets it.
        let _ = replica.0.raft.set(raft);
        replica.0.host.spawn(Box::pin(replica.clone().confirm_reads(arrived)));
        Ok(replica)
    }

    /// The Raft server that replicates the log.
    pub fn raft(&self) -> &Raft {
        self.0.raft.get().expect("Raft is set before the server handles requests")
    }

    /// Sets the function that decides whether this server, as the leader, has disk space for a command. Only the first
    /// call has an effect.
    pub fn set_space_check(&self, has_space: impl Fn(&[u8]) -> bool + 'static) {
        // Fails if the function is already set.
        let _ = self.0.has_space.set(Box::new(has_space));
    }

    /// Confirms reads through log entries from now on.
    pub fn confirm_by_entries(&self) {
        self.0.confirms_by_entries.set(true);
    }

    /// Confirms that this server is the leader. On success, it has executed everything that was committed before this
    /// call.
    ///
    /// # Errors
    /// Returns an error if the server is not the leader, or if a quorum does not respond.
    pub async fn confirm(&self) -> Result<(), NotAccepted> {
        if !self.0.confirms_by_entries.get() {
            return self.raft().read().await.map(drop).map_err(not_accepted);
        }
        let (index, term) = self.raft().propose(EMPTY_ENTRY.to_vec()).await.map_err(not_accepted)?;
        match select(pin!(self.wait_until_executed(index)), pin!(self.wait_for_term_end(term))).await {
            // If the term has not changed, the executed entry is the one proposed above.
            Either::Left(_) if self.raft().get_state() == (term, true) => Ok(()),
            _ => Err(NotAccepted::NotLeader),
        }
    }

    /// Appends an entry to the log if this server is the leader.
    async fn append(&self, entry: Vec<u8>) -> Result<(Index, Term), NotAccepted> {
        let lacks_space =
            |has_space: &SpaceCheck| decode_entry(&entry).is_some_and(|(_, command)| !has_space(command));
        if self.raft().get_state().1 && self.0.has_space.get().is_some_and(lacks_space) {
            return Err(NotAccepted::NoSpace);
        }
        self.raft().propose(entry).await.map_err(not_accepted)
    }

    /// Adds or replaces the connection to another server.
    pub fn connect(&self, server: Server, end: ReplicaEnd) {
        self.0.others.borrow_mut().insert(server, end);
    }

    /// Calls `f` with the current state of the machine.
    pub fn with_machine<T>(&self, f: impl FnOnce(&M) -> T) -> T {
        f(&self.0.state.borrow().log.machine)
    }

    /// Calls `f` with the machine and its position in the log.
    pub fn with_log<T>(&self, f: impl FnOnce(&mut Log<M>) -> T) -> T {
        f(&mut self.0.state.borrow_mut().log)
    }

    /// Completes the next time this server executes entries.
    pub fn executed(&self) -> impl Future<Output = ()> + '_ {
        self.0.executed.notified()
    }

    /// Executes a command. Gives up when the host's clock reaches `end`, or at `accept_by` if no leader has accepted
    /// the command by then.
    ///
    /// # Errors
    /// Returns an error if no leader accepted the command, or the outcome is unknown.
    pub async fn execute_until(
        &self,
        command: &[u8],
        accept_by: Duration,
        end: Duration,
    ) -> Result<M::Answer, RequestError> {
        loop {
            match self.propose_with_retries(command, accept_by.min(end), end).await? {
                Outcome::Answer(answer) => return Ok(answer),
                Outcome::Lost => return Err(RequestError::Unknown),
                Outcome::Outdated => {}
            }
        }
    }

    /// Executes a command. `end` is the deadline on the host's clock.
    ///
    /// # Errors
    /// Returns an error if no leader accepted the command, or the outcome is unknown.
    pub async fn execute(&self, command: &[u8], end: Duration) -> Result<M::Answer, RequestError> {
        self.execute_until(command, end, end).await
    }

    fn register(&self) -> PendingRequest<M> {
        let (waiter, outcome) = oneshot::channel();
        let state = &mut *self.0.state.borrow_mut();
        state.last_number += 1;
        state.waiting.insert(state.last_number, waiter);
        PendingRequest { replica: self.clone(), number: state.last_number, outcome }
    }

    fn entry(&self, number: u64, command: &[u8]) -> Vec<u8> {
        let state = self.0.state.borrow();
        let answered_below = state.waiting.keys().next().copied().unwrap_or(number);
        let number = RequestId { server: self.0.me.0, start: state.start, number, answered_below };
        encode_entry(&number, command)
    }

    /// Proposes a request repeatedly until its result is known or the deadline has passed.
    async fn propose_with_retries(
        &self,
        command: &[u8],
        accept_by: Duration,
        end: Duration,
    ) -> Result<Outcome<M::Answer>, RequestError> {
        let mut pending = self.register();
        let (mut may_be_applied, mut deadline) = (false, self.0.host.sleep_until(end));
        loop {
            let proposed = {
                let proposing = pin!(self.propose(self.entry(pending.number, command)));
                match select(Pin::new(&mut pending.outcome), select(proposing, &mut deadline)).await {
                    Either::Left((outcome, _)) => return outcome.map_err(|_| RequestError::Unknown),
                    Either::Right((Either::Left((proposed, _)), _)) => proposed,
                    Either::Right((Either::Right(_), _)) => return Err(RequestError::Unknown),
                }
            };
            may_be_applied |= !matches!(proposed, Err(NotAccepted::NotLeader | NotAccepted::NoSpace));
            if proposed == Err(NotAccepted::NoSpace) && !may_be_applied {
                return Err(RequestError::NoSpace);
            }
            let mut earlier = (!may_be_applied).then(|| self.0.host.sleep_until(accept_by));
            let again = async {
                match proposed {
                    // As long as the term does not change, the entry will be committed.
                    Ok((_, term)) => self.wait_for_term_end(term).await,
                    Err(_) => drop(
                        select(
                            pin!(self.raft().moved()),
                            self.0.host.sleep_until(self.0.host.now() + RETRY_DELAY),
                        )
                        .await,
                    ),
                }
            };
            match select(
                Pin::new(&mut pending.outcome),
                select(pin!(again), earlier.as_mut().unwrap_or(&mut deadline)),
            )
            .await
            {
                Either::Left((outcome, _)) => return outcome.map_err(|_| RequestError::Unknown),
                Either::Right((Either::Left(_), _)) => {}
                Either::Right((Either::Right(_), _)) => {
                    return Err(if may_be_applied { RequestError::Unknown } else { RequestError::NoLeader });
                }
            }
        }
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

    async fn propose(&self, entry: Vec<u8>) -> Result<(Index, Term), NotAccepted> {
        match self.leader()? {
            None => self.append(entry).await,
            Some(leader) => self.with_timeout(leader.propose(context(), entry)).await,
        }
    }

    /// Waits for another server's response, up to the timeout.
    async fn with_timeout<T>(
        &self,
        call: impl Future<Output = Result<Result<T, NotAccepted>, RpcError>>,
    ) -> Result<T, NotAccepted> {
        match select(pin!(call), self.0.host.sleep_until(self.0.host.now() + RESPONSE_TIMEOUT)).await {
            Either::Left((Ok(answer), _)) => answer,
            _ => Err(NotAccepted::Unknown),
        }
    }

    /// Returns the connection to the leader, or `None` if this server is the leader.
    fn leader(&self) -> Result<Option<ReplicaRpcClient<ReplicaEnd>>, NotAccepted> {
        match self.raft().state().leader_id {
            Some(leader) if leader == self.0.me => Ok(None),
            Some(leader) => {
                let end = self.0.others.borrow().get(&leader).cloned();
                end.map(|end| Some(ReplicaRpcClient::from(end))).ok_or(NotAccepted::NotLeader)
            }
            None => Err(NotAccepted::NotLeader),
        }
    }

    async fn wait_until_executed(&self, index: Index) {
        loop {
            let executed = self.executed();
            // A snapshot may end with one of Raft's internal entries. All that other servers learn about such an entry
            // is that it is committed.
            if self.0.state.borrow().log.applied.0.max(self.raft().state().commit_index) >= index {
                return;
            }
            select(pin!(executed), self.0.host.sleep_until(self.0.host.now() + RETRY_DELAY)).await;
        }
    }
}

fn not_accepted(why: ProposeError) -> NotAccepted {
    match why {
        ProposeError::NotLeader(_) => NotAccepted::NotLeader,
        ProposeError::Gone => NotAccepted::Unknown,
    }
}

impl<M: Machine> ReplicaRpc for Replica<M> {
    async fn propose(self, _: Context, entry: Vec<u8>) -> Result<(Index, Term), NotAccepted> {
        self.append(entry).await
    }

    async fn read(self, _: Context) -> Result<Index, NotAccepted> {
        let late = self.0.host.sleep_until(self.0.host.now() + RESPONSE_TIMEOUT);
        match select(pin!(self.confirm()), late).await {
            Either::Left((confirmed, _)) => confirmed.map(|()| self.0.state.borrow().log.applied.0),
            // The caller has stopped waiting.
            Either::Right(_) => Err(NotAccepted::Unknown),
        }
    }
}
