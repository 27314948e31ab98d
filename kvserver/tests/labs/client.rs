//! A client for scenarios. The scenario awaits the client's operations, but the client's code runs
//! on its own node, so that a panic or an infinite loop is attributed to the client.

use kvclient::protocol::{KvCall, KvEnd, KvOutcome, KvRpcRequest, Op, Request, Response, SERVICE};
use kvclient::remote::{Remote, until};
use kvclient::{KvClient, KvError, Patience};
use labrpc::schema::{Event, KvKind, Node, Stamp};
use labrpc::{End, Host};
use labrpc_sim::Sim;
use raft::core::Server;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;
use tracecheck::Witness;

/// A client and its host.
pub struct Client {
    pub(crate) host: Rc<dyn Host>,
    sim: Sim,
    client: KvClient,
}

impl Client {
    /// Starts the client on this host, with connections to the servers in this order.
    pub(crate) fn start(
        sim: &Sim,
        host: Rc<dyn Host>,
        servers: impl IntoIterator<Item = Server>,
        patience: Patience,
    ) -> Self {
        let node = host.recorder().node();
        let Node::Client(client_id) = node else { panic!("{node} is not a client") };
        let ends = servers.into_iter().map(|to| (to, connect(sim, &host, to)));
        let client = sim.on_sync(node, || KvClient::start(host.clone(), client_id, ends, patience));
        Client { host, sim: sim.clone(), client }
    }

    fn node(&self) -> Node {
        self.host.recorder().node()
    }

    pub async fn get(&mut self, key: &str) -> Result<String, KvError> {
        self.sim.on(self.node(), self.client.get(key)).await
    }

    pub async fn put(&mut self, key: &str, value: &str) -> Result<(), KvError> {
        self.sim.on(self.node(), self.client.put(key, value)).await
    }

    pub(crate) async fn append(&mut self, key: &str, value: &str) -> Result<(), KvError> {
        self.sim.on(self.node(), self.client.append(key, value)).await
    }

    pub(crate) async fn delete(&mut self, key: &str) -> Result<(), KvError> {
        self.sim.on(self.node(), self.client.delete(key)).await
    }

    pub(crate) async fn cas(&mut self, key: &str, from: &str, to: &str) -> Result<bool, KvError> {
        self.sim.on(self.node(), self.client.cas(key, from, to)).await
    }

    pub(crate) async fn operate(&mut self, call: KvCall) -> Result<KvOutcome, KvError> {
        self.sim.on(self.node(), self.client.operate(call)).await
    }

    pub fn stop(self) {
        self.sim.on_sync(self.node(), || self.client.stop());
    }
}

/// A client without a clerk: the scenario sends each request itself.
pub(crate) struct RawClient {
    sim: Sim,
    host: Rc<dyn Host>,
    client_id: u32,
    last_op_id: Cell<u64>,
}

impl RawClient {
    pub(crate) fn start(sim: &Sim, host: Rc<dyn Host>) -> Self {
        let node = host.recorder().node();
        let Node::Client(client_id) = node else { panic!("{node} is not a client") };
        host.recorder().record(Event::KvslibStart { client_id }, None, None);
        RawClient { sim: sim.clone(), host, client_id, last_op_id: Cell::new(0) }
    }

    pub(crate) fn node(&self) -> Node {
        Node::Client(self.client_id)
    }

    /// Returns the client's last record, as evidence for a report.
    pub(crate) fn witness(&self, note: &str) -> Vec<Witness> {
        Vec::from_iter(self.host.recorder().last().map(|at| Witness { at, note: note.to_owned() }))
    }

    pub(crate) async fn sleep_ms(&self, ms: u64) {
        self.sim.sleep(Duration::from_millis(ms)).await;
    }

    /// Starts an operation and records its invocation.
    pub(crate) fn invoke(&self, call: KvCall) -> Request {
        self.last_op_id.set(self.last_op_id.get() + 1);
        let op = Op { client_id: self.client_id, op_id: self.last_op_id.get() };
        self.record(Event::Invoke { op, call: Box::new(call.clone()) });
        Request { op, call }
    }

    /// Sends a request once to one server and waits up to `within_ms` for the response.
    pub(crate) async fn send(
        &self,
        request: &Request,
        to: Server,
        within_ms: u64,
    ) -> Option<Response> {
        let end = connect(&self.sim, &self.host, to);
        let deadline = self.host.now() + Duration::from_millis(within_ms);
        Remote::new(self.host.clone(), to, end).request(request, deadline).await
    }

    /// Sends a request that the network holds back until it is [delivered](Self::deliver).
    pub(crate) fn send_delayed(&self, request: &Request, to: Server) -> Stamp {
        self.record(Event::KvSend { kind: KvKind::Request, to: to.into(), op: request.op })
    }

    /// Delivers a copy of a delayed request, and gives the server `within_ms` to handle it.
    pub(crate) async fn deliver(&self, request: &Request, to: Server, sent: Stamp, within_ms: u64) {
        let end = connect(&self.sim, &self.host, to);
        let call = end.call_stamped(Some(sent), KvRpcRequest::Request { request: request.clone() });
        until(&*self.host, self.host.now() + Duration::from_millis(within_ms), call).await;
    }

    /// Completes an operation and records its outcome.
    pub(crate) fn complete(&self, request: &Request, response: &Option<Response>) {
        let outcome = match response {
            Some(Response::Done(outcome)) => outcome.clone(),
            Some(Response::Refused { taken: false, .. }) => KvOutcome::Failed {},
            _ => KvOutcome::Unknown {},
        };
        self.record(Event::Return { op: request.op, outcome });
    }

    pub(crate) fn stop(self) {
        self.record(Event::KvslibStop { client_id: self.client_id });
    }

    fn record(&self, event: Event) -> Stamp {
        self.host.recorder().record(event, None, None)
    }
}

/// Connects a node to a server.
pub(crate) fn connect(sim: &Sim, host: &Rc<dyn Host>, to: Server) -> KvEnd {
    let recorder = host.recorder().clone();
    let me = recorder.node();
    End::over_wire(
        me,
        Rc::new(move || recorder.last()),
        sim.wire(me, to.into(), SERVICE, |_, _| None),
    )
}
