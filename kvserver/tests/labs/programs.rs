//! The servers and clients of labs 1 and 3, as [`Program`]s. Only this module and its submodules,
//! which serve labs 5 and 6, may call students' code, or decode a type that students can change.

pub(crate) mod memory;
pub(crate) mod recovery;
pub(crate) mod shards;

use kvclient::protocol::{KvCall, KvOutcome, Op, Request, Response, SERVICE};
use kvclient::remote::Handlers;
use kvclient::shards::protocol::{GROUP_SERVICE, LAYOUT_SERVICE};
use kvclient::{KvClient, KvError, Patience};
use kvserver::{KvServer, Limits, LoneServer, Machine, PeerEnds, handlers};
use labrpc::schema::{Index, Node};
use labrpc::{End, Host, LocalBoxFuture};
use labrpc_sim::Sim;
use raft::ProposeError;
use raft::core::{Config, Server, State};
use raft::isolated_core::CoreServer;
use scenario::program::{
    AsyncFunction, Dial, Entry, Environment, Function, Program, Programs, Start,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;
use tarpc::RequestName;

/// The name of the Raft service on the servers.
pub(crate) const RAFT: &str = "raft";

/// Everything that can run in a process of its own.
pub(crate) static PROGRAMS: Programs = Programs {
    services: &[RAFT, SERVICE, GROUP_SERVICE, LAYOUT_SERVICE],
    entries: &[ENTRIES, memory::ENTRIES, recovery::ENTRIES, shards::ENTRIES],
    // The tables of lab 3A step Raft's cores.
    fallback: || {
        let mut core = CoreServer::default();
        Box::new(move |request| {
            raft_tables::answer(request).unwrap_or_else(|| core.answer(request))
        })
    },
};

const ENTRIES: &[&dyn Entry] = &[
    &START_LONE,
    &SERVE,
    &PUT_AND_GET,
    &STATE_BYTES,
    &EXECUTE,
    &START_REPLICATED,
    &STATUS,
    &SNAPSHOT_BYTES,
    &READ,
    &START_CLIENT,
    &OPERATE,
    &STOP,
];

/// Connects a node directly to the simulated network.
pub(crate) fn dial(sim: &Sim, node: Node) -> Dial {
    let sim = sim.clone();
    Rc::new(move |to, service| {
        let describe = if service == RAFT { raft::describe } else { |_: &[u8], _| None };
        sim.wire(node, to.into(), service, describe)
    })
}

/// Starts a program on this host, which is connected directly to the simulated network.
pub(crate) fn start<P, A: Serialize>(
    sim: &Sim,
    host: Rc<dyn Host>,
    start: &Start<P, A>,
    argument: A,
) -> Program<P> {
    let dial = dial(sim, host.recorder().node());
    Program::start(sim, host, dial, start, argument)
}

fn connect<Req, Resp>(node: &Environment, to: Server, service: &'static str) -> End<Req, Resp>
where
    Req: Serialize + RequestName + 'static,
    Resp: DeserializeOwned + 'static,
{
    let recorder = node.host.recorder().clone();
    End::over_wire(recorder.node(), Rc::new(move || recorder.last()), (node.dial)(to, service))
}

// ---- Lab 1's server -----------------------------------------------------------------------------

pub(crate) struct Lone {
    node: Environment,
    server: LoneServer,
}

pub(crate) const START_LONE: Start<Lone, Server> = Start {
    name: "start a single server",
    run: |node, me| Lone { server: LoneServer::start(node.host.clone(), me), node },
};

/// Lets the server answer all requests from now on.
pub(crate) const SERVE: Function<Lone, (), ()> = Function {
    name: "serve",
    run: |Lone { node, server }, ()| {
        (node.serve)(SERVICE, handlers::lone(&node.host, server.clone()))
    },
};

/// Lets each of these clients put a value and get it. Returns the first wrong response.
///
/// The requests bypass the network, because sending 200,000 to another process takes over a minute.
pub(crate) const PUT_AND_GET: AsyncFunction<Lone, Range<u32>, Result<(), (Request, Response)>> =
    AsyncFunction {
        name: "put and get",
        run: |lone, clients| {
            Box::pin(async move {
                for (request, outcome) in clients.flat_map(put_and_get) {
                    let response = lone.server.request(request.clone()).await;
                    if response != Response::Done(outcome) {
                        return Err((request, response));
                    }
                }
                Ok(())
            })
        },
    };

/// Returns a client's two requests, each with its correct outcome.
fn put_and_get(client_id: u32) -> [(Request, KvOutcome); 2] {
    // Large values, so that a server that stores the result of each client's last get exceeds the
    // limit.
    let value = format!("{}{client_id}", "x".repeat(1_000));
    let put = KvCall::Put { key: "k".to_owned(), value: value.clone() };
    let get = KvCall::Get { key: "k".to_owned() };
    [
        (Request { op: Op { client_id, op_id: 1 }, call: put }, KvOutcome::Done {}),
        (Request { op: Op { client_id, op_id: 2 }, call: get }, KvOutcome::Value { value }),
    ]
}

pub(crate) const STATE_BYTES: Function<Lone, (), usize> =
    Function { name: "state bytes", run: |lone, ()| lone.server.bytes() };

/// What a machine holds after it has executed an operation.
#[derive(Serialize, Deserialize)]
pub(crate) struct Aftermath {
    /// The result of reading the operation's key.
    pub(crate) value: KvOutcome,
    pub(crate) key_count: usize,
}

/// Executes operations on a new machine.
pub(crate) const EXECUTE: Function<Lone, Vec<(Op, KvCall)>, Vec<Aftermath>> = Function {
    name: "execute",
    run: |_, operations| {
        let mut machine = Machine::default();
        let execute = |(op, call): (Op, KvCall)| {
            machine.execute(op, &call);
            Aftermath { value: machine.read(call.key()), key_count: machine.keys().len() }
        };
        operations.into_iter().map(execute).collect()
    },
};

// ---- Replicated servers -------------------------------------------------------------------------

/// A server of lab 3, or of a group in lab 6.
pub(crate) struct Replicated {
    pub(crate) server: KvServer,
    pub(crate) snapshot_bytes: Box<dyn Fn() -> usize>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct ServerSettings {
    pub(crate) me: Server,
    pub(crate) config: Config,
    pub(crate) limits: Limits,
}

impl ServerSettings {
    pub(crate) fn peers(&self, node: &Environment) -> Vec<PeerEnds> {
        let ends = |to| PeerEnds {
            server: to,
            raft: connect(node, to, RAFT),
            kv: connect(node, to, SERVICE),
        };
        self.config.voters.iter().copied().filter(|to| *to != self.me).map(ends).collect()
    }
}

/// Serves Raft and the key/value service.
pub(crate) fn serve_replicated(node: &Environment, me: Server, server: &KvServer) {
    let recorder = node.host.recorder().clone();
    (node.serve)(RAFT, server.raft().service().into_handler(me, Rc::new(move || recorder.last())));
    (node.serve)(SERVICE, handlers::replicated(&node.host, server.clone()));
}

pub(crate) const START_REPLICATED: Start<Replicated, ServerSettings> = Start {
    name: "start a replicated server",
    run: |node, settings| {
        let peers = settings.peers(&node);
        let ServerSettings { me, config, limits } = settings;
        let server = KvServer::start(node.host.clone(), me, peers, config, limits).expect(
            "the lab's configuration is valid, and the disk contains what the server wrote",
        );
        serve_replicated(&node, me, &server);
        Replicated {
            server: server.clone(),
            snapshot_bytes: Box::new(move || server.snapshot_bytes()),
        }
    },
};

/// What a server's Raft reports. The fields are explained at the methods of [`raft::Raft`].
#[derive(Serialize, Deserialize)]
pub(crate) struct RaftStatus {
    pub(crate) state: State,
    pub(crate) has_joined: bool,
    pub(crate) live_bytes: u64,
    pub(crate) snapshot_index: Index,
    pub(crate) snapshot_bytes: u64,
}

const STATUS: Function<Replicated, (), RaftStatus> = Function {
    name: "status",
    run: |replicated, ()| {
        let raft = replicated.server.raft();
        RaftStatus {
            state: raft.state(),
            has_joined: raft.has_joined(),
            live_bytes: raft.live_bytes(),
            snapshot_index: raft.snapshot_index(),
            snapshot_bytes: raft.snapshot_bytes(),
        }
    },
};

const SNAPSHOT_BYTES: Function<Replicated, (), usize> =
    Function { name: "snapshot bytes", run: |replicated, ()| (replicated.snapshot_bytes)() };

const READ: AsyncFunction<Replicated, (), Result<Index, ProposeError>> = AsyncFunction {
    name: "read",
    run: |replicated, ()| Box::pin(async move { replicated.server.raft().read().await }),
};

/// A replicated server that has been started.
#[derive(Clone)]
pub(crate) struct RunningServer(pub(crate) Program<Replicated>);

impl RunningServer {
    pub(crate) fn raft(&self) -> RaftStatus {
        let status = self.0.observe(&STATUS);
        // The size of the log is graded, so another process's word is not enough.
        let measured =
            self.0.synced_bytes().map(|bytes| bytes.saturating_sub(status.snapshot_bytes));
        RaftStatus { live_bytes: measured.unwrap_or(status.live_bytes), ..status }
    }

    /// Returns the size in bytes that a snapshot would have if taken now.
    pub(crate) fn snapshot_bytes(&self) -> usize {
        self.0.call(&SNAPSHOT_BYTES, ())
    }

    /// Calls [`raft::Raft::read`].
    pub(crate) async fn read(&self) -> Result<Index, ProposeError> {
        self.0.call_async(&READ, ()).await
    }
}

// ---- Clients ------------------------------------------------------------------------------------

pub(crate) type OperationResult = Result<KvOutcome, KvError>;

/// A client of lab 1 or 3, or of lab 6.
pub(crate) trait Operator {
    fn operate(&mut self, call: KvCall) -> LocalBoxFuture<'_, OperationResult>;
    fn stop(self: Box<Self>);
}

impl Operator for KvClient {
    fn operate(&mut self, call: KvCall) -> LocalBoxFuture<'_, OperationResult> {
        Box::pin(KvClient::operate(self, call))
    }

    fn stop(self: Box<Self>) {
        KvClient::stop(*self);
    }
}

/// `None` once the client has stopped.
pub(crate) type ClientProgram = RefCell<Option<Box<dyn Operator>>>;

pub(crate) fn client_id(host: &dyn Host) -> u32 {
    let node = host.recorder().node();
    let Node::Client(id) = node else { panic!("{node} is not a client") };
    id
}

pub(crate) const START_CLIENT: Start<ClientProgram, (Vec<Server>, Patience)> = Start {
    name: "start a client",
    run: |node, (servers, patience)| {
        let ends = servers.into_iter().map(|to| (to, connect(&node, to, SERVICE)));
        let client = KvClient::start(node.host.clone(), client_id(&*node.host), ends, patience);
        RefCell::new(Some(Box::new(client)))
    },
};

#[expect(clippy::await_holding_refcell_ref, reason = "a client runs one operation at a time")]
pub(crate) const OPERATE: AsyncFunction<ClientProgram, KvCall, OperationResult> = AsyncFunction {
    name: "operate",
    run: |client, call| {
        Box::pin(async move {
            client.borrow_mut().as_mut().expect("the client is running").operate(call).await
        })
    },
};

pub(crate) const STOP: Function<ClientProgram, (), ()> =
    Function { name: "stop", run: |client, ()| client.take().into_iter().for_each(Operator::stop) };
