//! Limits the connections to one port, so that they cannot take the file descriptors that the log,
//! snapshots and other servers need.
//!
//! Three quarters of the slots are for *established* clients: the oldest ones that have sent a
//! request. They are never closed. At the limit, a new connection replaces the oldest of the others,
//! so that servers and health checks get through even if a client leaks connections.

use futures::future::{AbortHandle, abortable};
use kv_cluster::tls::warn_limited;
use labrpc::LocalBoxFuture;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::{pending, poll_fn};
use std::io;
use std::rc::{Rc, Weak};

/// The future that serves a connection, and owns its socket.
type Handler = LocalBoxFuture<'static, io::Result<()>>;

/// The connections to one port, at all of its addresses.
pub(crate) struct ConnectionLimit {
    limit: usize,
    /// What to log when a connection is replaced.
    warning: &'static str,
    table: Rc<RefCell<Table>>,
}

/// The connections, by their order of arrival.
#[derive(Default)]
struct Table {
    established: BTreeMap<u64, Connection>,
    others: BTreeMap<u64, Connection>,
    next_id: u64,
}

struct Connection {
    is_used: Rc<Cell<bool>>,
    handler: Weak<RefCell<Handler>>,
    task: AbortHandle,
}

impl Connection {
    /// Closes the socket now. Many more could be accepted before its task runs again.
    fn close(self) {
        self.task.abort();
        if let Some(handler) = self.handler.upgrade() {
            drop(handler.replace(Box::pin(pending())));
        }
    }
}

/// Counts a connection. Once this is dropped, the connection is neither counted nor replaced.
pub(crate) struct Slot {
    id: u64,
    is_used: Rc<Cell<bool>>,
    table: Rc<RefCell<Table>>,
}

impl Slot {
    /// Records that the client has sent a request.
    pub(crate) fn mark_used(&self) {
        self.is_used.set(true);
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut table = self.table.borrow_mut();
        table.established.remove(&self.id);
        table.others.remove(&self.id);
    }
}

impl ConnectionLimit {
    pub(crate) fn new(limit: usize, warning: &'static str) -> Rc<ConnectionLimit> {
        Rc::new(ConnectionLimit { limit, warning, table: Rc::default() })
    }

    /// Makes room for a new connection. Returns the future that serves it until it ends or is
    /// replaced.
    pub(crate) fn admit(&self, serve: impl FnOnce(Slot) -> Handler) -> Handler {
        if let Some(connection) = self.take_replaced() {
            warn_limited(self.warning);
            connection.close();
        }

        let id = self.table.borrow().next_id;
        let is_used = Rc::new(Cell::new(false));
        let slot = Slot { id, is_used: is_used.clone(), table: self.table.clone() };
        let shared = Rc::new(RefCell::new(serve(slot)));
        let handler = Rc::downgrade(&shared);
        let (serving, task) =
            abortable(poll_fn(move |context| shared.borrow_mut().as_mut().poll(context)));

        let mut table = self.table.borrow_mut();
        table.next_id += 1;
        table.others.insert(id, Connection { is_used, handler, task });
        Box::pin(async { serving.await.unwrap_or(Ok(())) })
    }

    /// Returns the connection that must make room for a new one, if the limit has been reached.
    fn take_replaced(&self) -> Option<Connection> {
        let mut table = self.table.borrow_mut();
        if table.established.len() + table.others.len() < self.limit {
            return None;
        }
        loop {
            let (id, connection) = table.others.pop_first()?;
            if !connection.is_used.get() || table.established.len() >= self.limit * 3 / 4 {
                return Some(connection);
            }
            table.established.insert(id, connection);
        }
    }
}
