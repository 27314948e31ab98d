//! Labs 1 and 3A: the clerk retries an operation until a server responds.
//!
//! It picks the server for each attempt, and remembers which servers have reported having no
//! quorum.
//!
//! Invariant: retries never make an operation take effect twice.

use crate::patience::{KvError, Patience};
use crate::protocol::{KvOutcome, Refusal, Request, Response, Server};
use crate::remote::Remote;
use labrpc::Host;
use labrpc::schema::Event;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

/// The state of a client. You may add fields, and set them in `new`.
pub(crate) struct Clerk {
    host: Rc<dyn Host>,
    servers: Vec<Remote>,
    patience: Patience,
    /// The server for the next attempt, as an index into `servers`.
    at: usize,
    /// The servers that reported having no quorum and are not yet known to have recovered.
    unavailable: Rc<RefCell<BTreeSet<Server>>>,
    stopped: Rc<Cell<bool>>,
}

impl Clerk {
    pub(crate) fn new(host: Rc<dyn Host>, servers: Vec<Remote>, patience: Patience) -> Self {
        Clerk { host, servers, patience, at: 0, unavailable: Rc::default(), stopped: Rc::default() }
    }

    // ---- Lab 1 ----------------------------------------------------------------------------------

    /// Called when the client starts.
    // region lab1: record KvslibStart before any other event (rule K1)
    pub(crate) fn begin(&self, client_id: u32) {
        self.host.recorder().record(Event::KvslibStart { client_id }, None, None);
    }

    /// Called when the client stops.
    // region lab1: record KvslibStop as the client's last event (rule K2)
    pub(crate) fn end(&self, client_id: u32) {
        self.stopped.set(true);
        self.host.recorder().record(Event::KvslibStop { client_id }, None, None);
    }

    /// Returns the outcome of the request, or an error once the operation times out.
    // region lab1: get the operation executed within `patience.operation`, without flooding the servers; otherwise report only what is certain about its outcome (rules K6, K7)
    pub(crate) async fn operate(&mut self, request: Request) -> Result<KvOutcome, KvError> {
        let within = self.patience.operation;
        let end = self.host.now() + within;
        let mut taken = false;
        loop {
            let until = end.min(self.host.now() + self.patience.attempt);
            // Every attempt has the same ID, so that the servers execute the operation only once
            // (§8).
            match self.servers[self.at].request(&request, until).await {
                Some(Response::Done(outcome)) => return Ok(outcome),
                Some(Response::Refused { why, taken: proposed }) => {
                    // A refusal does not undo an earlier attempt that may still be committed.
                    taken |= proposed;
                    self.move_on(Some(why));
                }
                // The request or its response was lost, so it may have been executed.
                None => {
                    taken = true;
                    self.move_on(None);
                }
            }
            // Without a pause, clients would flood a cluster that is electing a leader.
            self.pause(end).await;
            if self.host.now() >= end {
                return Err(if taken {
                    KvError::Unknown { within }
                } else {
                    KvError::NoQuorum { within }
                });
            }
        }
    }

    // ---- Lab 3A ---------------------------------------------------------------------------------

    /// Sends the next attempt to another server, if there is one.
    fn move_on(&mut self, refused: Option<Refusal>) {
        if self.servers.len() > 1 {
            self.turn_to_another(refused);
        }
    }

    /// Chooses the server for the next attempt.
    // region lab3a: choose a server that is likely to help; record Unavailable when a server turns out to have no quorum, and use it again once it has recovered (§8)
    fn turn_to_another(&mut self, refused: Option<Refusal>) {
        let server = self.servers[self.at].server();
        // `insert` is false for a server that is already being polled, so there is one task per
        // server.
        if refused == Some(Refusal::NoQuorum) && self.unavailable.borrow_mut().insert(server) {
            self.host.recorder().record(Event::Unavailable { server_id: server }, None, None);
            self.watch(self.at);
        }
        let next = |n: usize| (self.at + n) % self.servers.len();
        let available =
            |at: &usize| !self.unavailable.borrow().contains(&self.servers[*at].server());
        self.at = (1..=self.servers.len()).map(next).find(available).unwrap_or(next(1));
    }

    // ---- Helpers --------------------------------------------------------------------------------

    /// Polls an unavailable server until it is ready again.
    fn watch(&self, at: usize) {
        let host = self.host.clone();
        let remote = self.servers[at].clone();
        let interval = self.patience.pause * 10;
        let unavailable = self.unavailable.clone();
        let stopped = self.stopped.clone();
        self.host.spawn(Box::pin(async move {
            while !stopped.get() {
                let next = host.now() + interval;
                let status = remote.status(next).await;
                if status.is_some_and(|(status, _)| status.ready()) && !stopped.get() {
                    unavailable.borrow_mut().remove(&remote.server());
                    let server_id = remote.server();
                    host.recorder().record(Event::Available { server_id }, None, None);
                    return;
                }
                host.sleep_until(next).await;
            }
        }));
    }

    /// Waits until a server reports that it is ready, or the operation times out.
    pub(crate) async fn await_ready(&self) -> Result<(), KvError> {
        let Patience { attempt, operation, .. } = self.patience;
        let deadline = self.host.now() + operation;
        for remote in self.servers.iter().cycle() {
            let status = remote.status(deadline.min(self.host.now() + attempt)).await;
            if status.is_some_and(|(status, _)| status.ready()) {
                return Ok(());
            }
            self.pause(deadline).await;
            if self.host.now() >= deadline {
                break;
            }
        }
        Err(KvError::NoQuorum { within: operation })
    }

    async fn pause(&self, end: Duration) {
        self.host.sleep_until(end.min(self.host.now() + self.patience.pause)).await;
    }
}

/// A client dropped without `stop` also stops polling unavailable servers.
impl Drop for Clerk {
    fn drop(&mut self) {
        self.stopped.set(true);
    }
}
