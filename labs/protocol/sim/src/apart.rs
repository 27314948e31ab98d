//! Runs students' code in one process for each start of a node, as the grader does.
//!
//! The tests, their rules, their clients and their device stay in the judging process. A node's
//! process reaches them only through its host, where each call carries its [`Route`]:
//!
//! ```text
//! the node's process           │ the judging process
//! GuestNetwork ─▶ RoutedWire ──┼─▶ Router ─▶ SimNetwork
//! ```

use crate::network::SimNetwork;
use labrpc::schema::{self, Server};
use labrpc::{Handler, LocalBoxFuture, Packet, Wire, decode, encode};
use protocol::{Network, Node};
use scenario::program::{AsyncFunction, Dial, Entry, Environment, Program, Programs, Start};
use serde::{Deserialize, Serialize};
use std::io::ErrorKind;
use std::rc::Rc;
use std::sync::OnceLock;
use tarpc::ServerError;
use tarpc::client::RpcError;

/// Students' code that a test [calls](crate::Cluster::call) on a client.
pub type Procedure<Argument, Output> = AsyncFunction<Node, Argument, Output>;

/// The entry point of a node's process.
static RUN_NODE: Start<Node, u8> = Start { name: "start a node", run: run_node };

/// The suite's code for a server.
pub(crate) static SERVER_CODE: OnceLock<fn(Node)> = OnceLock::new();

pub(crate) fn run_server_code(node: Node) {
    SERVER_CODE.get().expect("`main` has set it")(node);
}

/// Lists the [`Procedure`]s that the tests call. Call it before [`main`](crate::main).
pub fn offer(procedures: &[&'static dyn Entry]) {
    let mut entries: Vec<&dyn Entry> = vec![&RUN_NODE];
    entries.extend(procedures);

    // The harness needs these lists for as long as the process runs, so they are leaked.
    let entries: &[&dyn Entry] = entries.leak();
    let programs = Programs {
        services: &[],
        entries: vec![entries].leak(),
        // A project's processes only run nodes, so any other request gets an empty reply.
        fallback: || Box::new(|_request| Vec::new()),
    };
    Box::leak(Box::new(programs)).offer();
}

/// Starts a node in a cluster of this many servers. A server runs the suite's `start`.
pub(crate) fn spawn_node(network: SimNetwork, servers: u8) -> Program<Node> {
    let sim = network.sim.clone();
    let host = sim.start(network.id);
    let dial: Dial =
        Rc::new(move |_, service| Rc::new(Router { network: network.clone(), service }));
    let program = Program::start(&sim, host.clone(), dial, &RUN_NODE, servers);

    // Require the record of the start, because rules treat a node's first record as its start.
    if host.recorder().last().is_none() {
        program.reject("did not record its start");
    }
    program
}

/// The part of [`spawn_node`] that runs in the node's process.
fn run_node(environment: Environment, servers: u8) -> Node {
    let host = environment.host.clone();
    protocol::record_by_default(host.recorder().clone());
    let node =
        Node::start(host.clone(), host.disk(), Rc::new(GuestNetwork { environment }), servers);
    if node.id().server().is_some() {
        run_server_code(node.clone());
    }
    node
}

/// Where a call goes. It travels in the request's body, because a [`Dial`] can only address
/// servers.
#[derive(Clone, Serialize, Deserialize)]
enum Route {
    /// The method with this name, on a server or a client.
    Method(schema::Node, String),
    /// A library on a server, such as Raft.
    Library(Server),
    /// The test's device.
    Device,
}

/// The network as a node's process sees it.
struct GuestNetwork {
    environment: Environment,
}

impl GuestNetwork {
    fn open(&self, route: Route, service: &'static str) -> Rc<dyn Wire> {
        // The server is a placeholder: the `Router` looks only at the route.
        Rc::new(RoutedWire { route, wire: (self.environment.dial)(Server(1), service) })
    }
}

impl Network for GuestNetwork {
    fn wire(&self, to: Server, service: &'static str, method: &str) -> Rc<dyn Wire> {
        self.wire_to(to.into(), service, method)
    }

    fn wire_to(&self, to: schema::Node, service: &'static str, method: &str) -> Rc<dyn Wire> {
        self.open(Route::Method(to, method.to_owned()), service)
    }

    fn raw_wire(&self, to: Server, service: &'static str, _: labrpc_sim::Describe) -> Rc<dyn Wire> {
        self.open(Route::Library(to), service)
    }

    fn serve(&self, service: &'static str, handler: Rc<dyn Handler>) {
        (self.environment.serve)(service, handler);
    }

    fn device(&self) -> Option<Rc<dyn Wire>> {
        Some(self.open(Route::Device, "device"))
    }
}

type Reply = LocalBoxFuture<'static, Result<Packet<Vec<u8>>, RpcError>>;

/// Puts its route in front of each request.
struct RoutedWire {
    route: Route,
    wire: Rc<dyn Wire>,
}

impl Wire for RoutedWire {
    fn call(&self, request: Packet<Vec<u8>>) -> Reply {
        let body = encode(&(&self.route, serde_bytes::Bytes::new(&request.body)));
        self.wire.call(Packet { body, ..request })
    }
}

/// Passes the calls of a node's process to the simulation.
struct Router {
    network: SimNetwork,
    service: &'static str,
}

impl Wire for Router {
    fn call(&self, request: Packet<Vec<u8>>) -> Reply {
        let Ok((route, body)) = decode::<(Route, serde_bytes::ByteBuf)>(&request.body) else {
            let error = ServerError::new(ErrorKind::InvalidData, "invalid route".to_owned());
            return Box::pin(std::future::ready(Err(error.into())));
        };
        let wire = match route {
            Route::Method(to, method) => self.network.wire_to(to, self.service, &method),
            Route::Library(to) => self.network.raw_wire(to, self.service, |_, _| None),
            Route::Device => self.network.device().expect("simulated nodes have a device"),
        };
        wire.call(Packet { body: body.into_vec(), ..request })
    }
}
