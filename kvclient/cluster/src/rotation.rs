//! Sends a request to each server in turn without waiting for unresponsive ones.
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

/// The servers, and whether each failed to respond last time. Unresponsive servers are tried last.
pub(crate) struct Rotation {
    pub(crate) nodes: Vec<(String, NodeClient)>,
    unresponsive: Vec<Cell<bool>>,
    /// When each address last reported that it is shutting down.
    stopping: RefCell<BTreeMap<String, Instant>>,
}

impl Rotation {
    pub(crate) fn new(nodes: Vec<(String, NodeClient)>) -> Rotation {
        let unresponsive = nodes.iter().map(|_| Cell::new(false)).collect();
        Rotation { nodes, unresponsive, stopping: RefCell::default() }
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
        self.nodes.iter().zip(&self.unresponsive).any(|((node_address, _), is_unresponsive)| {
            node_address == address && is_unresponsive.get()
        })
    }

    /// Tries the server at this address last, until it responds again.
    pub(crate) fn deprioritize(&self, address: &str) {
        let servers = self.nodes.iter().zip(&self.unresponsive);
        for (_, is_unresponsive) in servers.filter(|((node_address, _), _)| node_address == address)
        {
            is_unresponsive.set(true);
        }
    }

    /// Yields the responses as they arrive, each with its server's address.
    pub(crate) fn ask<'a, T: 'a>(
        &'a self,
        request: &'a impl AsyncFn(&NodeClient) -> Result<T, RpcError>,
    ) -> impl StreamExt<Item = (&'a str, Result<T, RpcError>)> + Unpin {
        let mut order: Vec<_> = self.nodes.iter().zip(&self.unresponsive).collect();
        order.sort_by_key(|(_, is_unresponsive)| is_unresponsive.get());
        let turn = watch::Sender::new(0);
        let send = |(index, ((address, node), is_unresponsive)): (
            usize,
            (&'a (String, NodeClient), &'a Cell<bool>),
        )| {
            let (turn, mut turn_receiver) = (turn.clone(), turn.subscribe());
            let advance_turn = move || turn.send_modify(|now| *now = (index + 1).max(*now));
            async move {
                // This cannot fail, because the sender is captured here.
                let _ = turn_receiver.wait_for(|now| *now >= index).await;
                let until_unresponsive = async {
                    while is_worth_waiting_for(node).await {}
                    is_unresponsive.set(true);
                    advance_turn();
                    pending().await
                };
                let answer = portable_tokio::select! {
                    answer = request(node) => answer,
                    answer = until_unresponsive => answer,
                };
                is_unresponsive.set(answer.is_err());
                advance_turn();
                (address.as_str(), answer)
            }
        };
        order.into_iter().enumerate().map(send).collect::<FuturesUnordered<_>>()
    }
}

/// Returns whether it is worth waiting longer for this server's response.
async fn is_worth_waiting_for(node: &NodeClient) -> bool {
    sleep(STATUS_TIMEOUT).await;
    let response = timeout(STATUS_TIMEOUT, node.status(context())).await;
    response.is_ok_and(|response| response.is_ok_and(|status| status.leader.is_some()))
}
