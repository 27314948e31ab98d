//! Lab 1: a single server that executes client requests.
//!
//! The server owns its state machine. It replicates nothing and writes nothing to disk, because it
//! never crashes in this lab.

use crate::machine::Machine;
use kvclient::protocol::{KvOutcome, Refusal, Request, Response, Server, Status};
use kvclient::remote::Handlers;
use labrpc::Host;
use labrpc::schema::{Event, Index};
use std::cell::{Cell, RefCell};
use std::rc::Rc;

/// The server of lab 1. Clones are handles to the same server.
// You may add fields, and set them in `start`. Put those that change in an `Rc`.
#[derive(Clone)]
pub struct LoneServer {
    host: Rc<dyn Host>,
    machine: Rc<RefCell<Machine>>,
    /// The number of operations passed to the state machine so far.
    executed: Rc<Cell<Index>>,
}

impl LoneServer {
    /// Starts server `me` on `host`.
    pub fn start(host: Rc<dyn Host>, me: Server) -> LoneServer {
        host.recorder().record(Event::ServerStart { server_id: me }, None, None);
        LoneServer { host, machine: Rc::default(), executed: Rc::default() }
    }

    /// Handles a request from a client.
    // region lab1: record PutRecvd or GetRecvd, execute the request, record PutResult or GetResult, and return the response (rules K3, K5)
    async fn on_request(&self, request: Request) -> Response {
        let op = request.op;
        let get = request.call.is_get();
        self.record(if get { Event::GetRecvd { op } } else { Event::PutRecvd { op } });
        let outcome = self.execute(&request);
        let recorded = outcome.clone();
        self.record(if get {
            Event::GetResult { op, outcome: recorded }
        } else {
            Event::PutResult { op, outcome: recorded }
        });
        Response::Done(outcome)
    }

    /// Executes a request on the state machine and records the execution.
    fn execute(&self, request: &Request) -> KvOutcome {
        let Request { op, call } = request;
        let outcome = self.machine.borrow_mut().execute(*op, call);
        self.executed.set(self.executed.get() + 1);
        let operation = crate::service::digest(request);
        let index = self.executed.get();
        let call = Box::new(call.clone());
        self.record(Event::Executed { index, operation, op: *op, call, outcome: outcome.clone() });
        outcome
    }

    fn record(&self, event: Event) {
        self.host.recorder().record(event, None, None);
    }

    /// Returns the encoded size of the state (keys and sessions) in bytes.
    pub fn bytes(&self) -> usize {
        labrpc::encode(&*self.machine.borrow()).len()
    }
}

impl Handlers for LoneServer {
    async fn request(&self, request: Request) -> Response {
        self.on_request(request).await
    }

    async fn forward(&self, _: Server, _: Request) -> Response {
        Response::Refused { why: Refusal::NotCoordinator, taken: false }
    }

    fn server_join(&self, _: Server) {}

    fn status(&self) -> Status {
        Status { joined: true, coord_term: Some(0) }
    }
}
