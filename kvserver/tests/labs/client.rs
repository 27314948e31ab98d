//! A client for scenarios. The scenario awaits the client's operations, but the client's code runs
//! on its own node, so that a panic or an infinite loop is attributed to the client.

use kvclient::protocol::{KvCall, KvEnd, KvOutcome, SERVICE};
use kvclient::{KvClient, KvError, Patience};
use labrpc::schema::Node;
use labrpc::{End, Host};
use labrpc_sim::Sim;
use raft::core::Server;
use std::rc::Rc;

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
