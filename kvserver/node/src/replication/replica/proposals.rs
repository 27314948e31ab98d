//! Gets requests into the leader's log. All requests that are waiting share one message.
//!
//! One task retries for all of them and keeps their deadlines, so that a request needs no timer of
//! its own.
//!
//! Invariant: a client is told that its request has no effect only if every attempt was refused.

use super::{Leader, Outcome, RETRY_DELAY, Replica, to_not_accepted};
use crate::replication::entry::{decode_entry, encode_entry};
use crate::replication::error::RequestError;
use crate::replication::log::{Executor, Machine};
use crate::replication::rpc::NotAccepted;
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use labrpc::{LocalBoxFuture, context};
use raft::core::{Index, Term};
use raftlab_types::KvOutcome;
use serde_bytes::ByteBuf;
use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// The size at which a batch is full. With one more entry, it is still far below the limit for a
/// message.
const BATCH_BYTES: usize = 1 << 20;

/// The numbers of the requests to propose.
pub(super) type Queue = mpsc::UnboundedSender<u64>;

type ProposalResult = Result<(Index, Term), NotAccepted>;

/// Requests that share one message to the leader.
#[derive(Default)]
struct Batch {
    numbers: Vec<u64>,
    entries: Vec<Vec<u8>>,
}

/// Wakes the proposing task at or before the earliest deadline or retry.
struct Timer {
    fires_at: Duration,
    sleep: LocalBoxFuture<'static, ()>,
}

/// A request that this server has accepted but not answered.
pub(super) struct Waiter<M: Machine> {
    outcome: oneshot::Sender<Outcome<M::Answer>>,
    pub(super) executor: Option<Executor<M>>,
    entry: Vec<u8>,
    /// The result of the last attempt; `None` while one is queued or in flight.
    last_result: Option<ProposalResult>,
    /// Whether any attempt was accepted, or has an unknown result.
    may_be_applied: bool,
    /// When the request fails if every attempt has been refused, on the host's clock.
    accept_by: Duration,
    /// When the request fails in any case.
    deadline: Duration,
}

impl<M: Machine> Waiter<M> {
    pub(super) fn finish(self, outcome: Outcome<M::Answer>) {
        // Sending fails if the client has given up.
        let _ = self.outcome.send(outcome);
    }

    /// Returns when the request fails if nothing happens, and with which error.
    fn next_failure(&self) -> (Duration, RequestError) {
        if self.may_be_applied || self.last_result.is_none() {
            (self.deadline, RequestError::Unknown)
        } else {
            (self.accept_by, RequestError::NoLeader)
        }
    }

    /// Whether the request must be proposed again. As long as the term does not change, an accepted
    /// entry will be committed.
    fn needs_retry(&self, current_term: Term) -> bool {
        match self.last_result {
            None => false,
            Some(Ok((_, term))) => term < current_term,
            Some(Err(_)) => true,
        }
    }
}

/// Abandons a request when it is dropped.
struct Registration<'a, M: Machine> {
    replica: &'a Replica<M>,
    number: u64,
}

impl<M: Machine> Drop for Registration<'_, M> {
    fn drop(&mut self) {
        self.replica.state.borrow_mut().waiters.remove(&self.number);
    }
}

/// Ends all requests when it is dropped, because nothing watches their deadlines once the server
/// has stopped.
struct StopGuard<M: Machine> {
    replica: Replica<M>,
}

impl<M: Machine> Drop for StopGuard<M> {
    fn drop(&mut self) {
        self.replica.state.borrow_mut().waiters.clear();
    }
}

impl<M: Machine> Replica<M> {
    /// Proposes a request repeatedly until its result is known or the deadline has passed.
    pub(super) async fn submit(
        &self,
        command: &[u8],
        executor: Option<Executor<M>>,
        accept_by: Duration,
        deadline: Duration,
    ) -> Outcome<M::Answer> {
        let (outcome, receiver) = oneshot::channel();
        let (registration, traced) = {
            let state = &mut *self.state.borrow_mut();
            let id = state.next_request_id(self.me);
            let number = id.number;
            let entry = encode_entry(&id, command);

            let waiter = Waiter {
                outcome,
                executor,
                entry,
                last_result: None,
                may_be_applied: false,
                accept_by,
                deadline,
            };
            state.waiters.insert(number, waiter);
            (Registration { replica: self, number }, self.trace_put(&id, command))
        };

        // Sending fails if the server has stopped.
        if self.proposals.send(registration.number).is_err() {
            return Outcome::Failed(RequestError::NoLeader);
        }
        let outcome = receiver.await.unwrap_or(Outcome::Failed(RequestError::Unknown));

        if let Some(mut traced) = traced
            && let Some(tracer) = self.tracer.get()
        {
            traced.outcome = match &outcome {
                Outcome::Answer(answer) => (tracer.outcome)(answer),
                Outcome::Failed(RequestError::Unknown) => KvOutcome::Unknown {},
                Outcome::Failed(_) | Outcome::Outdated => KvOutcome::Failed {},
            };
        }
        outcome
    }

    /// Starts the task that proposes the queued requests, and retries or ends those that get no
    /// result.
    pub(super) fn start_proposing(&self, queue: mpsc::UnboundedReceiver<u64>) {
        let guard = StopGuard { replica: self.clone() };
        self.host.spawn(Box::pin(async move { guard.replica.send_proposals(queue).await }));
    }

    /// Runs the proposing task, which never ends. It waits for four things at once: queued
    /// requests, the results of batches in flight, a change of Raft's state, and the timer.
    /// `next_check` is the earliest time at which a request needs a retry or reaches its deadline.
    async fn send_proposals(&self, mut queue: mpsc::UnboundedReceiver<u64>) {
        let mut in_flight = FuturesUnordered::new();
        let mut state_change = Box::pin(self.raft().moved());
        let mut timer: Option<Timer> = None;

        poll_fn(|cx| {
            loop {
                // Review all requests if Raft's state has changed or the timer has fired.
                let has_state_changed = state_change.as_mut().poll(cx).is_ready();
                let needs_review = if has_state_changed {
                    state_change.set(self.raft().moved());
                    true
                } else if let Some(timer) = &mut timer {
                    timer.sleep.as_mut().poll(cx).is_ready()
                } else {
                    false
                };
                let mut next_check = Duration::MAX;
                if needs_review {
                    next_check = self.check_pending_requests();
                    timer = None;
                }

                // Send the queued requests in batches.
                while let Poll::Ready(Some(number)) = queue.poll_recv(cx) {
                    let queued =
                        std::iter::once(number).chain(std::iter::from_fn(|| queue.try_recv().ok()));
                    let Batch { numbers, entries } = self.take_batch(queued, &mut next_check);
                    in_flight.push(async move { (numbers, self.propose(entries).await) });
                }

                // Collect the results of earlier batches.
                while let Poll::Ready(Some((numbers, results))) = in_flight.poll_next_unpin(cx) {
                    next_check = next_check.min(self.record_results(numbers, results));
                }

                // A new timer or `state_change` future wakes this task only once it has been
                // polled, so either one takes another pass.
                if next_check < timer.as_ref().map_or(Duration::MAX, |timer| timer.fires_at) {
                    timer = Some(Timer {
                        fires_at: next_check,
                        sleep: self.host.sleep_until(next_check),
                    });
                } else if !has_state_changed {
                    return Poll::Pending;
                }
            }
        })
        .await
    }

    /// Returns the next batch, and lowers `next_check` to the deadlines of its requests.
    fn take_batch(&self, numbers: impl Iterator<Item = u64>, next_check: &mut Duration) -> Batch {
        let state = self.state.borrow();
        let mut batch = Batch::default();
        let mut bytes = 0;

        for number in numbers {
            // Skip a request that has ended since it was queued.
            let Some(waiter) = state.waiters.get(&number) else { continue };
            *next_check = waiter.deadline.min(*next_check);
            batch.numbers.push(number);
            batch.entries.push(waiter.entry.clone());
            bytes += waiter.entry.len();
            if bytes >= BATCH_BYTES {
                break;
            }
        }
        batch
    }

    /// Stores the results of an attempt. Returns when these requests must be reviewed.
    fn record_results(&self, numbers: Vec<u64>, results: Vec<ProposalResult>) -> Duration {
        let state = &mut *self.state.borrow_mut();
        let term = self.raft().state().term;
        let mut next_check = Duration::MAX;

        // A request whose result is missing may have been accepted.
        let results = results.into_iter().chain(std::iter::repeat(Err(NotAccepted::Unknown)));
        for (number, result) in numbers.into_iter().zip(results) {
            let Some(waiter) = state.waiters.get_mut(&number) else { continue };
            waiter.last_result = Some(result);
            waiter.may_be_applied |=
                !matches!(result, Err(NotAccepted::NotLeader | NotAccepted::NoSpace));

            if result == Err(NotAccepted::NoSpace) && !waiter.may_be_applied {
                state.complete(number, Outcome::Failed(RequestError::NoSpace));
            } else if waiter.needs_retry(term) {
                // Retry at once if the entry was accepted in a term that has ended since.
                let delay = if result.is_ok() { Duration::ZERO } else { RETRY_DELAY };
                let (deadline, _) = waiter.next_failure();
                next_check = next_check.min(deadline).min(self.host.now() + delay);
            }
        }
        next_check
    }

    /// Ends the requests whose time is up, and queues those that need another attempt. Returns the
    /// next deadline.
    fn check_pending_requests(&self) -> Duration {
        let state = &mut *self.state.borrow_mut();
        let term = self.raft().state().term;
        let now = self.host.now();
        let mut next_check = Duration::MAX;
        let mut overdue_requests = Vec::new();

        for (number, waiter) in &mut state.waiters {
            let (deadline, error) = waiter.next_failure();
            if deadline <= now {
                overdue_requests.push((*number, error));
                continue;
            }
            if waiter.needs_retry(term) {
                waiter.last_result = None;
                // Cannot fail, because the caller holds the receiver.
                let _ = self.proposals.send(*number);
            }
            next_check = next_check.min(waiter.deadline);
        }

        for (number, error) in overdue_requests {
            state.complete(number, Outcome::Failed(error));
        }
        next_check
    }

    /// Asks the leader to append these entries. A result that is missing is unknown.
    async fn propose(&self, entries: Vec<Vec<u8>>) -> Vec<ProposalResult> {
        self.trace_sent_to_leader(&entries);
        if entries.is_empty() {
            return Vec::new();
        }
        match self.leader() {
            Ok(Leader::ThisServer) => self.append(entries).await,
            Ok(Leader::Remote(leader)) if self.leader_supports_new_rpcs() => {
                let entries = entries.into_iter().map(ByteBuf::from).collect();
                self.with_timeout(leader.propose_all(context(), entries)).await.unwrap_or_default()
            }
            Ok(Leader::Remote(leader)) => {
                let propose =
                    async |entry| self.with_timeout(leader.propose(context(), entry)).await?;
                join_all(entries.into_iter().map(propose)).await
            }
            Err(error) => vec![Err(error); entries.len()],
        }
    }

    /// Appends entries to the log if this server is the leader.
    pub(super) async fn append(&self, entries: Vec<Vec<u8>>) -> Vec<ProposalResult> {
        let refusals = self.check_entries(&entries);
        let accepted = entries.into_iter().zip(&refusals).filter(|(_, refusal)| refusal.is_none());
        let mut proposed =
            self.raft().propose_all(accepted.map(|(entry, _)| entry)).await.into_iter();

        // Merge the refusals with Raft's results, in the order of the entries.
        let mut results = Vec::with_capacity(refusals.len());
        for refusal in refusals {
            results.push(match refusal {
                Some(refusal) => Err(refusal),
                None => match proposed.next() {
                    Some(result) => result.map_err(to_not_accepted),
                    None => Err(NotAccepted::Unknown),
                },
            });
        }
        results
    }

    /// Returns for each entry why it must stay out of the log, or `None` if it may be appended.
    fn check_entries(&self, entries: &[Vec<u8>]) -> Vec<Option<NotAccepted>> {
        // Only the leader's space counts. On any other server, Raft refuses the entries.
        let (_, is_leader) = self.raft().get_state();
        let space_check = if is_leader { self.space_check.get() } else { None };
        let has_backlog = match self.backlog_check.get() {
            Some(has_backlog) if is_leader => has_backlog(self.raft().state().commit_index),
            _ => false,
        };

        let check_entry = |entry: &Vec<u8>| {
            let (_, command) = decode_entry(entry)?;
            if let Some(has_space) = space_check
                && !self.with_machine(|machine| has_space(machine, command))
            {
                return Some(NotAccepted::NoSpace);
            }
            if has_backlog || self.delay_check.get().is_some_and(|must_wait| must_wait(command)) {
                // Servers of every version retry after this refusal.
                return Some(NotAccepted::NotLeader);
            }
            None
        };
        entries.iter().map(check_entry).collect()
    }
}
