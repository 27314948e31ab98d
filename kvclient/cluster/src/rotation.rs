//! Sends a request to each server in turn without waiting for unresponsive ones.
//!
//! A server's *turn* comes when the server before it has responded, failed, or missed a status
//! probe. All attempts are started together, and each waits for its turn before it sends the
//! request.
//!
//! Invariants
//! - The next server is tried only when the previous one has failed, has no leader, or does not
//!   even answer a status probe. A slow request, such as a snapshot, therefore goes to only one
//!   server.
//! - A skipped server may still respond: the first successful response wins, whichever server sends
//!   it.

use crate::protocol::NodeClient;
use futures::StreamExt;
use futures::future::pending;
use futures::stream::FuturesUnordered;
use labrpc::context;
use portable_tokio::sync::watch;
use portable_tokio::time::{Instant, sleep, timeout};
use std::cell::Cell;
use std::time::Duration;
use tarpc::client::RpcError;

/// How long to wait for a response before probing the server's status, and also the timeout for
/// that probe. A healthy server answers the probe immediately.
pub(crate) const STATUS_TIMEOUT: Duration = Duration::from_millis(200);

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
}

/// How the last request to a server has ended. Servers are tried in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Contact {
    Responded,
    Untried,
    FailedAt(Instant),
}

impl Rotation {
    pub(crate) fn new(nodes: Vec<(String, NodeClient)>) -> Rotation {
        let contacts = vec![Cell::new(Contact::Untried); nodes.len()];
        Rotation { contacts, stopping: vec![Cell::new(None); nodes.len()], nodes }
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

    /// Yields each server's index as soon as it is known whether the server responds. One that
    /// responded last time is not asked again.
    pub(crate) fn probe(&self) -> impl StreamExt<Item = (usize, Result<(), RpcError>)> + Unpin {
        self.take_turns(move |index, turn| async move {
            let request = async |node: &NodeClient| match self.contacts[index].get() {
                Contact::Responded => Ok(()),
                _ => node.status(context()).await.map(drop),
            };
            let (_, result) = self.ask_in_turn(index, turn, &request).await;
            (index, result)
        })
    }

    /// Yields the responses as they arrive, each with its server's address.
    pub(crate) fn ask<'a, T: 'a>(
        &'a self,
        request: &'a impl AsyncFn(&NodeClient) -> Result<T, RpcError>,
    ) -> impl StreamExt<Item = (&'a str, Result<T, RpcError>)> + Unpin {
        self.take_turns(move |index, turn| self.ask_in_turn(index, turn, request))
    }

    fn take_turns<F>(&self, attempt: impl Fn(usize, Turn) -> F) -> FuturesUnordered<F> {
        let current = watch::Sender::new(0);
        let attempts = FuturesUnordered::new();
        for (position, index) in self.order().into_iter().enumerate() {
            attempts.push(attempt(index, Turn { position, current: current.clone() }));
        }
        attempts
    }

    /// Waits for the turn of the server at `index`, and sends it the request.
    async fn ask_in_turn<T>(
        &self,
        index: usize,
        turn: Turn,
        request: &impl AsyncFn(&NodeClient) -> Result<T, RpcError>,
    ) -> (&str, Result<T, RpcError>) {
        let (address, node) = &self.nodes[index];
        turn.wait().await;

        // Probe the server while the request is pending. If a probe fails, let the next server
        // start, but keep waiting for this one's response.
        let probe = async {
            while is_worth_waiting_for(node).await {}
            self.set_failed(index, true);
            turn.pass_on();
            pending().await
        };
        let answer = portable_tokio::select! {
            answer = request(node) => answer,
            answer = probe => answer,
        };

        self.set_failed(index, answer.is_err());
        turn.pass_on();
        (address.as_str(), answer)
    }
}

/// A server's place in the order in which one request is sent to the servers.
struct Turn {
    position: usize,
    /// The highest position that may send, shared by all servers. Initially 0; never decreases.
    current: watch::Sender<usize>,
}

impl Turn {
    /// Waits until the previous server has passed the turn on.
    async fn wait(&self) {
        // This cannot fail, because `self` holds a sender.
        let _ = self.current.subscribe().wait_for(|current| *current >= self.position).await;
    }

    /// Allows the next server to send.
    fn pass_on(&self) {
        self.current.send_modify(|current| *current = (self.position + 1).max(*current));
    }
}

/// Waits a moment, and then probes the server. Returns whether it responds and knows a leader.
async fn is_worth_waiting_for(node: &NodeClient) -> bool {
    sleep(STATUS_TIMEOUT).await;
    let response = timeout(STATUS_TIMEOUT, node.status(context())).await;
    response.is_ok_and(|response| response.is_ok_and(|status| status.leader.is_some()))
}
