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
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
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
    /// For each index of `nodes`, when the server failed to respond, unless it has since.
    failed_at: Vec<Cell<Option<Instant>>>,
    /// When each address last reported that it is shutting down.
    stopping: RefCell<BTreeMap<String, Instant>>,
}

impl Rotation {
    pub(crate) fn new(nodes: Vec<(String, NodeClient)>) -> Rotation {
        let failed_at = nodes.iter().map(|_| Cell::new(None)).collect();
        Rotation { nodes, failed_at, stopping: RefCell::default() }
    }

    pub(crate) fn mark_stopping(&self, address: &str) {
        self.stopping.borrow_mut().insert(address.to_owned(), Instant::now());
    }

    /// Returns whether the server at this address has just reported that it is shutting down.
    pub(crate) fn is_stopping(&self, address: &str) -> bool {
        self.stopping.borrow().get(address).is_some_and(|since| since.elapsed() < SHUTDOWN_PERIOD)
    }

    /// Returns whether the server at this address failed to respond last time.
    pub(crate) fn is_unresponsive(&self, address: &str) -> bool {
        self.indexes_of(address).any(|index| self.failed_at[index].get().is_some())
    }

    /// Tries the server at this address last, until it responds again.
    pub(crate) fn deprioritize(&self, address: &str) {
        for index in self.indexes_of(address) {
            self.set_failed(index, true);
        }
    }

    pub(crate) fn set_failed(&self, index: usize, has_failed: bool) {
        self.failed_at[index].set(has_failed.then(Instant::now));
    }

    /// Returns the indexes of `nodes` in the order in which to try them. The latest failure comes
    /// last, so that each server gets a turn even after all have failed.
    pub(crate) fn order(&self) -> Vec<usize> {
        let mut order: Vec<usize> = (0..self.nodes.len()).collect();
        order.sort_by_key(|&index| self.failed_at[index].get());
        order
    }

    /// Returns the indexes of the servers with this address, which the user may have repeated.
    fn indexes_of(&self, address: &str) -> impl Iterator<Item = usize> {
        (0..self.nodes.len()).filter(move |&index| {
            let (node_address, _) = &self.nodes[index];
            node_address == address
        })
    }

    /// Yields the responses as they arrive, each with its server's address.
    pub(crate) fn ask<'a, T: 'a>(
        &'a self,
        request: &'a impl AsyncFn(&NodeClient) -> Result<T, RpcError>,
    ) -> impl StreamExt<Item = (&'a str, Result<T, RpcError>)> + Unpin {
        let current = watch::Sender::new(0);
        let attempts = FuturesUnordered::new();
        for (position, index) in self.order().into_iter().enumerate() {
            let turn = Turn { position, current: current.clone() };
            attempts.push(self.ask_in_turn(index, turn, request));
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
