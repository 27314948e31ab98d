//! The simulated cluster of one run, as its test controls it.

use crate::apart::{self, Procedure};
use crate::network::{Device, SimNetwork};
use adversary::{Adversary, FaultModel, Target};
use labrpc::schema::{self, Event, KitEvent, Server};
use labrpc::{Handler, LocalBoxFuture, Packet, decode, encode};
use labrpc_sim::{Sim, Stream};
use protocol::{History, Model, Node, Violation};
use scenario::{ScenarioResult, unmet};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::Duration;
use tarpc::ServerError;
use tracecheck::RuleInfo;

/// The virtual time that clients get to return once the faults have ended.
const CLIENT_TIMEOUT_MS: u64 = 60_000;
/// The virtual time that servers then get to finish their work. A call may first have to time out.
const SETTLE_MS: u64 = 10_000;
/// The adversary aims at the events that it has seen, so it watches for a while before each attack.
const WARM_UP_MS: u64 = 500;

/// Checks that a history is linearizable, and returns the number of results that it checked.
type HistoryCheck = Box<dyn Fn() -> Result<usize, Violation>>;

/// What a test adds to its run.
#[derive(Default)]
pub(crate) struct Additions {
    pub(crate) histories: RefCell<Vec<HistoryCheck>>,
    /// The first requirement that the test has found violated.
    pub(crate) failure: RefCell<Option<FailedRequirement>>,
    pub(crate) device: Device,
}

/// What a test has passed to [`Cluster::fail`].
pub(crate) struct FailedRequirement {
    pub(crate) requirement: &'static RuleInfo,
    pub(crate) violation: Violation,
}

/// The servers and links that a test asks for, and how they can fail.
pub(crate) struct Layout {
    pub(crate) servers: u8,
    pub(crate) model: FaultModel,
    pub(crate) is_fifo: bool,
    /// The test's own code for the servers, in place of the suite's.
    pub(crate) own_start: Option<fn(Node)>,
}

impl Default for Layout {
    fn default() -> Layout {
        Layout { servers: 3, model: FaultModel::default(), is_fifo: false, own_start: None }
    }
}

/// The servers and clients of one run. Clones refer to the same cluster.
#[derive(Clone)]
pub struct Cluster {
    /// The simulation, for single faults: `crash`, `pause`, `partition`, `links` and more.
    pub sim: Sim,
    pub(crate) adversary: Adversary,
    launcher: Launcher,
    /// The number of clients so far.
    client_count: Rc<Cell<u32>>,
    additions: Rc<Additions>,
    dice: Rc<RefCell<Stream>>,
}

/// Starts and restarts nodes. The test and the adversary each have a clone.
#[derive(Clone)]
struct Launcher {
    sim: Sim,
    servers: u8,
    own_start: Option<fn(Node)>,
    device: Device,
    /// Whether every crash is final.
    is_crash_stop: bool,
    /// The servers that never return.
    gone: Rc<RefCell<BTreeSet<Server>>>,
}

impl Launcher {
    fn network(&self, id: schema::Node) -> SimNetwork {
        SimNetwork { sim: self.sim.clone(), id, device: self.device.clone() }
    }

    fn node(&self, id: schema::Node) -> Node {
        let host = self.sim.start(id);
        Node::start(host.clone(), host.disk(), Rc::new(self.network(id)), self.servers)
    }

    fn start(&self, server: Server) {
        if self.own_start.is_none() && scenario::program::is_apart() {
            apart::spawn_node(self.network(server.into()), self.servers);
            return;
        }
        let node = self.node(server.into());
        let start = self.own_start.unwrap_or(apart::run_server_code);
        self.sim.on_sync(server.into(), || start(node));
    }

    fn restart(&self, server: Server) {
        if self.is_crash_stop {
            self.retire(server);
        } else if !self.sim.is_up(server.into()) && !self.gone.borrow().contains(&server) {
            self.start(server);
        }
    }

    /// Marks a crashed server as gone for good. Does nothing if the server is still up, which
    /// happens when shrinking has left out its crash.
    fn retire(&self, server: Server) {
        if self.sim.is_up(server.into()) {
            return;
        }
        let is_newly_gone = self.gone.borrow_mut().insert(server);
        if is_newly_gone {
            self.sim.controller().record(KitEvent::Gone { server }.encode(), None, None);
        }
    }
}

/// Decodes the calls of a device, and encodes its responses.
struct DeviceHandler<Request, Response> {
    respond: Box<dyn Fn(schema::Node, Request) -> LocalBoxFuture<'static, Response>>,
}

impl<Request: DeserializeOwned, Response: Serialize + 'static> Handler
    for DeviceHandler<Request, Response>
{
    fn handle(
        &self,
        packet: Packet<Vec<u8>>,
    ) -> LocalBoxFuture<'static, Result<Packet<Vec<u8>>, ServerError>> {
        let response = decode(&packet.body).map(|request| (self.respond)(packet.from, request));
        Box::pin(async move {
            match response {
                Ok(response) => Ok(Packet { body: encode(&response.await), ..packet }),
                Err(error) => Err(ServerError::new(ErrorKind::InvalidData, error)),
            }
        })
    }
}

impl Cluster {
    /// Sets up the adversary, and starts all servers.
    pub(crate) fn start(sim: Sim, layout: &Layout, additions: Rc<Additions>) -> Cluster {
        let servers = layout.servers;
        let launcher = Launcher {
            sim: sim.clone(),
            servers,
            own_start: layout.own_start,
            device: additions.device.clone(),
            is_crash_stop: layout.model.max_crashed.is_some(),
            gone: Rc::default(),
        };

        let restarter = launcher.clone();
        let target = Target {
            groups: vec![(1..=servers).map(Server).collect()],
            milestones: Vec::new(),
            election: None,
            restart: Some(Box::new(move |server| restarter.restart(server))),
            repeats: true,
        };
        let adversary = Adversary::new(&sim, target);
        adversary.limit(layout.model.clone());
        adversary.monitor(check_groups());
        if layout.is_fifo {
            sim.keep_order();
        }

        let dice = Rc::new(RefCell::new(sim.stream("story")));
        let client_count = Rc::default();
        let cluster = Cluster { adversary, sim, launcher, client_count, additions, dice };
        for server in cluster.servers() {
            cluster.launcher.start(server);
        }
        cluster
    }

    /// Returns all servers, starting with s1.
    pub fn servers(&self) -> Vec<Server> {
        (1..=self.launcher.servers).map(Server).collect()
    }

    /// Returns a random number for the story. It depends only on the seed and on the earlier calls.
    pub fn random(&self, range: RangeInclusive<u64>) -> u64 {
        self.dice.borrow_mut().draw(range)
    }

    /// Starts a server again, with its disk. Does nothing if it is running or gone for good.
    #[track_caller]
    pub fn restart(&self, server: Server) {
        self.assert_exists(server);
        self.launcher.restart(server);
    }

    /// Crashes a server for good. Rules expect nothing more of it.
    #[track_caller]
    pub fn kill(&self, server: Server) {
        self.assert_exists(server);
        self.sim.crash(server.into());
        self.launcher.retire(server);
    }

    #[track_caller]
    fn assert_exists(&self, server: Server) {
        let last = Server(self.launcher.servers);
        assert!(self.servers().contains(&server), "unknown server {server}; expected s1 to {last}");
    }

    /// Starts a new client. If it starts before the test returns, it must return within a minute of
    /// virtual time after that.
    pub fn client(&self, client: impl AsyncFnOnce(Node) + 'static) {
        let node = self.launcher.node(self.new_client());
        let id = node.id();
        let task = async move {
            client(node).await;
            Ok(())
        };
        self.adversary.spawn(id, "to run its operations", Box::pin(task));
    }

    fn new_client(&self) -> schema::Node {
        self.client_count.set(self.client_count.get() + 1);
        schema::Node::Client(self.client_count.get())
    }

    /// Runs students' code on a new client, and returns its result. Unlike the code of a
    /// [`client`](Self::client), it runs in a process of its own when a grade depends on it.
    pub async fn call<Argument: Serialize, Output: DeserializeOwned + 'static>(
        &self,
        procedure: &Procedure<Argument, Output>,
        argument: Argument,
    ) -> Output {
        let client =
            apart::spawn_node(self.launcher.network(self.new_client()), self.launcher.servers);
        client.call_async(procedure, argument).await
    }

    /// Answers the nodes' calls of [`Node::call_device`]. The handler runs on the calling node, so
    /// its `tracing` events are that node's, and it pauses and crashes with the node. Students'
    /// code cannot reach its state.
    pub fn provide_device<Request, Response, F>(
        &self,
        handler: impl Fn(schema::Node, Request) -> F + 'static,
    ) where
        Request: DeserializeOwned + 'static,
        Response: Serialize + 'static,
        F: Future<Output = Response> + 'static,
    {
        let handler = DeviceHandler {
            respond: Box::new(move |node, request| Box::pin(handler(node, request))),
        };
        self.additions.device.replace(Some(Rc::new(handler)));
    }

    /// Ends the run as a failure. This is for requirements that the trace alone cannot decide. They
    /// have a name and a sentence, like rules.
    pub fn fail(&self, name: &'static str, description: &'static str, violation: Violation) {
        let mut failure = self.additions.failure.borrow_mut();
        if failure.is_none() {
            self.adversary.report(Err(unmet(name, &violation.message, description, Vec::new())));
            let requirement = Box::leak(Box::new(RuleInfo::custom(name, description, "")));
            *failure = Some(FailedRequirement { requirement, violation });
        }
    }

    /// Returns a history for the clients' operations. The run fails unless it is linearizable with
    /// respect to `model`. Prefer [`Node::record`], which also works over TCP.
    pub fn history<M: Model>(&self, model: M) -> History<M> {
        let sim = self.sim.clone();
        let history = History::new(model, Rc::new(move || sim.current_recorder()));
        let judged_history = history.clone();
        self.additions.histories.borrow_mut().push(Box::new(move || judged_history.judge()));
        history
    }

    /// Lets the adversary attack for three to six seconds, and then ends its faults. The seed
    /// chooses among crashes, pauses, partitions, and lost, late and repeated messages, often right
    /// after one of the protocol's events. Afterwards, links are reliable, whatever the test had set.
    pub async fn attack(&self) {
        self.adversary.wait_ms(WARM_UP_MS).await;
        self.sim.sleep(Duration::from_millis(self.adversary.attack())).await;
        self.adversary.heal();
    }

    /// Ends all faults, and waits for the clients and then for the servers.
    pub(crate) async fn settle(&self) -> ScenarioResult {
        self.adversary.heal();
        let clients = (1..=self.client_count.get()).map(schema::Node::Client);
        let nodes: Vec<_> = self.servers().into_iter().map(Into::into).chain(clients).collect();
        self.sim.end_faults(&nodes);
        for server in self.servers() {
            self.restart(server);
        }
        self.sim.controller().record(Event::FaultsEnd {}, None, None);
        self.adversary.await_tasks(CLIENT_TIMEOUT_MS).await?;
        self.adversary.wait_ms(SETTLE_MS).await;
        Ok(())
    }
}

/// Returns a monitor that fails the run if servers disagree about the members of a Raft group.
/// Otherwise, Raft's rules would blame the student's Raft for that.
fn check_groups() -> Box<dyn FnMut(&schema::Record) -> ScenarioResult> {
    // For each server, the first node that named it as a member, and that node's group.
    let mut groups = BTreeMap::new();
    Box::new(move |record| {
        let Event::GroupFormed { servers, .. } = &record.event else { return Ok(()) };
        for server in servers {
            let (other, group) = groups.entry(*server).or_insert((record.at.node, servers.clone()));
            if group != servers {
                let ours = join_servers(servers);
                let theirs = join_servers(group);
                let node = record.at.node;
                let message =
                    format!("{node} started Raft with {ours}, but {other} did so with {theirs}.");
                let expected = "All servers of a group should name the same servers.";
                let source = r#"Build your own protocol, "Build on your Raft""#;
                return Err(unmet(source, message, expected, Vec::new()));
            }
        }
        Ok(())
    })
}

fn join_servers(servers: &[Server]) -> String {
    servers.iter().map(Server::to_string).collect::<Vec<_>>().join(" ")
}
