//! A client for scenarios. The scenario awaits the client's operations, but the client's code runs
//! on its own node, so that a panic or an infinite loop is attributed to the client.

use crate::history::{History, Progress};
use crate::programs::{self, ClientProgram, OPERATE, START_CLIENT, STOP, client_id};
use kvclient::protocol::{KvCall, KvEnd, KvOutcome, KvRpcRequest, Op, Request, Response, SERVICE};
use kvclient::remote::{Remote, until};
use kvclient::{KvError, Patience};
use labrpc::schema::{Event, KvKind, Node, Stamp};
use labrpc::{End, Host};
use labrpc_sim::Sim;
use raft::core::Server;
use scenario::program::Program;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;
use tracecheck::Witness;

/// A client and its host.
pub struct Client {
    pub(crate) host: Rc<dyn Host>,
    pub(crate) program: Program<ClientProgram>,
    /// `None` if the client runs in this process, or records nothing.
    history: Option<Rc<RefCell<History>>>,
}

impl Client {
    /// Starts the client on this host, with connections to the servers in this order.
    pub(crate) fn start(
        sim: &Sim,
        host: Rc<dyn Host>,
        servers: impl IntoIterator<Item = Server>,
        patience: Patience,
    ) -> Self {
        let argument = (servers.into_iter().collect(), patience);
        Client::new(host.clone(), programs::start(sim, host, &START_CLIENT, argument))
    }

    pub(crate) fn new(host: Rc<dyn Host>, program: Program<ClientProgram>) -> Self {
        let history: Rc<RefCell<History>> = Rc::default();
        let shared_history = history.clone();
        let is_remote = program.audit(move |event| shared_history.borrow_mut().admit(event));
        let is_audited = is_remote && host.recorder().is_enabled();
        Client { host, program, history: is_audited.then_some(history) }
    }

    pub async fn get(&mut self, key: &str) -> Result<String, KvError> {
        let call = KvCall::Get { key: key.to_owned() };
        match self.operate(call.clone()).await? {
            KvOutcome::Value { value } => Ok(value),
            other => Err(unexpected_outcome(&call, &other)),
        }
    }

    pub async fn put(&mut self, key: &str, value: &str) -> Result<(), KvError> {
        self.write(KvCall::Put { key: key.to_owned(), value: value.to_owned() }).await
    }

    pub(crate) async fn append(&mut self, key: &str, value: &str) -> Result<(), KvError> {
        self.write(KvCall::Append { key: key.to_owned(), value: value.to_owned() }).await
    }

    pub(crate) async fn delete(&mut self, key: &str) -> Result<(), KvError> {
        self.write(KvCall::Delete { key: key.to_owned() }).await
    }

    pub(crate) async fn cas(&mut self, key: &str, from: &str, to: &str) -> Result<bool, KvError> {
        let call = KvCall::Cas { key: key.to_owned(), from: from.to_owned(), to: to.to_owned() };
        match self.operate(call.clone()).await? {
            KvOutcome::Swapped { swapped } => Ok(swapped),
            other => Err(unexpected_outcome(&call, &other)),
        }
    }

    async fn write(&mut self, call: KvCall) -> Result<(), KvError> {
        match self.operate(call.clone()).await? {
            KvOutcome::Done {} => Ok(()),
            other => Err(unexpected_outcome(&call, &other)),
        }
    }

    pub(crate) async fn operate(&mut self, call: KvCall) -> Result<KvOutcome, KvError> {
        if let Some(history) = &self.history {
            history.borrow_mut().progress = Progress::Requested(call.clone());
        }
        let result = self.program.call_async(&OPERATE, call).await;
        if self.history.as_ref().is_some_and(|history| !history.borrow_mut().finish(&result)) {
            self.program.reject("returned a result that it had not recorded");
        }
        result
    }

    pub fn stop(self) {
        self.program.call(&STOP, ());
    }
}

fn unexpected_outcome(call: &KvCall, actual: &KvOutcome) -> KvError {
    KvError::Nonsense { call: call.to_string(), got: actual.to_string() }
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
        let client_id = client_id(&*host);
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

    /// Skips operation IDs, as if the client had run that many gets.
    pub(crate) fn continue_after(&self, op_id: u64) {
        self.last_op_id.set(op_id);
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
