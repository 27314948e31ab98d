//! Sends a request to each server in turn without waiting for unresponsive ones.
//!
//! A server's *turn* comes when the server before it has responded, failed, or missed a status
//! probe. All attempts are started together, and each waits for its turn before it sends the
//! request. A server that has failed queues for another turn.
//!
//! Invariants
//! - The next server is tried only when the previous one has failed, has no leader, or does not
//!   even answer a status probe. A slow request, such as a snapshot, therefore goes to only one
//!   server, unless it takes longer than [`RESPONSE_TIMEOUT`].
//! - A skipped server may still respond: the first successful response wins, whichever server sends
//!   it.

use crate::probe::Probe;
use crate::protocol::NodeClient;
use crate::timeouts::RESPONSE_TIMEOUT;
use futures::stream::{FuturesUnordered, poll_fn};
use futures::{Stream, StreamExt};
use portable_tokio::sync::{Mutex, MutexGuard};
use portable_tokio::task::unconstrained;
use portable_tokio::time::{Instant, sleep, timeout};
use std::cell::Cell;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

/// How long writes avoid a server that is shutting down. By then, it has usually closed its
/// connections.
const SHUTDOWN_PERIOD: Duration = Duration::from_secs(1);

/// The servers to try, and what is known about them. Unresponsive servers are tried last.
pub(crate) struct Rotation {
    /// The address of each server, and its client.
    pub(crate) nodes: Vec<(String, NodeClient)>,
    /// The last contact with each of `nodes`.
    contacts: Vec<Cell<Contact>>,
    /// When each of `nodes` last reported that it is shutting down.
    stopping: Vec<Cell<Option<Instant>>>,
    /// The probe of each of `nodes`.
    probes: Vec<Probe>,
}

/// How the last request to a server has ended. Servers are tried in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Contact {
    Responded,
    Untried,
    FailedAt(Instant),
}

impl Rotation {
    pub(crate) fn new(nodes: Vec<(String, NodeClient)>, timeout: Duration) -> Rotation {
        let probes = vec![Probe::new(timeout); nodes.len()];
        let contacts = vec![Cell::new(Contact::Untried); nodes.len()];
        Rotation { contacts, stopping: vec![Cell::new(None); nodes.len()], probes, nodes }
    }

    pub(crate) fn mark_stopping(&self, index: usize) {
        self.stopping[index].set(Some(Instant::now()));
    }

    /// Returns whether this server has just reported that it is shutting down.
    pub(crate) fn is_stopping(&self, index: usize) -> bool {
        self.stopping[index].get().is_some_and(|since| since.elapsed() < SHUTDOWN_PERIOD)
    }

    /// Returns whether the server at this address failed to respond last time.
    pub(crate) fn is_unresponsive(&self, address: &str) -> bool {
        self.nodes.iter().zip(&self.contacts).any(|((node_address, _), contact)| {
            node_address == address && matches!(contact.get(), Contact::FailedAt(_))
        })
    }

    /// A server that has failed is tried last, until it responds again.
    pub(crate) fn set_failed(&self, index: usize, has_failed: bool) {
        let new = if has_failed { Contact::FailedAt(Instant::now()) } else { Contact::Responded };
        self.contacts[index].set(new);
    }

    /// Returns the indexes of `nodes` in the order in which to try them. The latest failure comes
    /// last, so that each server gets a turn even after all have failed.
    pub(crate) fn order(&self) -> Vec<usize> {
        let mut order: Vec<usize> = (0..self.nodes.len()).collect();
        order.sort_by_key(|&index| self.contacts[index].get());
        order
    }

    pub(crate) fn has_responded(&self, index: usize) -> bool {
        self.contacts[index].get() == Contact::Responded
    }

    /// Makes an idempotent attempt with each server's index, and yields the results as they arrive.
    /// With a `retry_delay`, each server is tried again that long after its result, so a silent
    /// server does not hold up the retries of the others.
    pub(crate) fn attempts<T, E>(
        &self,
        attempt: impl AsyncFn(usize) -> Result<T, E> + Copy,
        retry_delay: Option<Duration>,
    ) -> impl Stream<Item = (usize, Result<T, E>)> + Unpin {
        // The lock is fair, so the servers get their turns in the order in which they ask.
        let turns = Rc::new(Mutex::new(()));
        let start = move |index, delay: Option<Duration>| {
            let turns = turns.clone();
            async move {
                if let Some(delay) = delay {
                    sleep(delay).await;
                }
                // A forced yield to other tasks would cost this server its place.
                let turn = unconstrained(turns.lock()).await;
                (index, self.take_turn(index, turn, attempt).await)
            }
        };

        let mut attempts: FuturesUnordered<_> =
            self.order().into_iter().map(|index| start(index, None)).collect();
        let mut last_index = None;
        poll_fn(move |context| {
            if let Some(index) = last_index.take()
                && retry_delay.is_some()
            {
                attempts.push(start(index, retry_delay));
            }
            let next = attempts.poll_next_unpin(context);
            if let Poll::Ready(Some((index, _))) = &next {
                last_index = Some(*index);
            }
            next
        })
    }

    async fn take_turn<T, E>(
        &self,
        index: usize,
        turn: MutexGuard<'_, ()>,
        attempt: impl AsyncFn(usize) -> Result<T, E>,
    ) -> Result<T, E> {
        let second_attempt = async {
            sleep(self.probes[index].overdue_after).await;
            // Boxed, because few requests get this far.
            Box::pin(self.wait_for_reconnect(index, turn)).await;
            Box::pin(attempt(index)).await
        };
        let result = portable_tokio::select! {
            biased;
            result = attempt(index) => result,
            result = second_attempt => result,
        };
        self.set_failed(index, result.is_err());
        result
    }

    /// Passes the turn on if the server becomes suspect. Returns if it then responds on a new
    /// connection, because a request on the old one may be lost.
    async fn wait_for_reconnect(&self, index: usize, turn: MutexGuard<'_, ()>) {
        let mut findings = self.probes[index].subscribe(self.node(index));
        let reconnects = findings.borrow().reconnects;
        let _ = timeout(RESPONSE_TIMEOUT, findings.wait_for(|found| found.is_suspect)).await;
        self.set_failed(index, true);
        drop(turn);
        let _ = findings.wait_for(|found| found.reconnects > reconnects).await;
    }

    /// Waits until a server that has just been sent a request becomes suspect.
    pub(crate) async fn wait_until_suspect(&self, index: usize) {
        sleep(self.probes[index].overdue_after).await;
        let mut findings = self.probes[index].subscribe(self.node(index));
        let _ = findings.wait_for(|found| found.is_suspect).await;
    }

    pub(crate) fn node(&self, index: usize) -> &NodeClient {
        let (_, node) = &self.nodes[index];
        node
    }
}
