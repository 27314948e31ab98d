//! Locks, leases and fencing. s1 is the lock server, and all other servers are workers.

pub mod counter;
pub mod locking;

use counter::{Backend, Jobs};
use protocol::{Node, Server};
use std::rc::Rc;

/// The server that grants the locks.
pub const LOCK_SERVER: Server = Server(1);

/// Starts a simulated server, at first and after each crash. The test provides the counters.
pub fn start(node: Node) {
    let caller = node.clone();
    let backend: Backend = Rc::new(move |request| {
        let caller = caller.clone();
        Box::pin(async move { caller.call_device(&request).await })
    });
    start_with(node, backend);
}

/// Starts a server whose jobs and counters are behind `backend`.
pub fn start_with(node: Node, backend: Backend) {
    if node.id() == LOCK_SERVER.into() {
        tokio::spawn(locking::lock_server(node));
    } else {
        tokio::spawn(locking::worker(node, Jobs::new(backend)));
    }
}
