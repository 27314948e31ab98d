//! Limits the connections to one port, so that they cannot take the file descriptors that the log,
//! snapshots and other servers need.
//!
//! Three quarters of the slots are for *established* clients: the oldest ones that have sent a
//! request. At the limit, a new connection replaces the oldest of the others, so that servers and
//! health checks get through even if a client leaks connections. If that one has a call in
//! progress, such as a watch, it takes the place of the newest idle established one instead.

use crate::access::usage::Usage;
use futures::future::{AbortHandle, abortable};
use kv_cluster::tls::warn_limited;
use labrpc::LocalBoxFuture;
use std::cell::RefCell;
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
    usage: Usage,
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
    pub(crate) usage: Usage,
    table: Rc<RefCell<Table>>,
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
        let usage = Usage::default();
        let slot = Slot { id, usage: usage.clone(), table: self.table.clone() };
        let shared = Rc::new(RefCell::new(serve(slot)));
        let handler = Rc::downgrade(&shared);
        let (serving, task) =
            abortable(poll_fn(move |context| shared.borrow_mut().as_mut().poll(context)));

        let mut table = self.table.borrow_mut();
        table.next_id += 1;
        table.others.insert(id, Connection { usage, handler, task });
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
            if !connection.usage.is_used() {
                return Some(connection);
            }
            table.established.insert(id, connection);
            if table.established.len() > self.limit * 3 / 4 {
                let newest_idle = table.established.iter().rfind(|(_, it)| it.usage.is_idle());
                let replaced = newest_idle.map_or(id, |(idle_id, _)| *idle_id);
                return table.established.remove(&replaced);
            }
        }
    }
}
