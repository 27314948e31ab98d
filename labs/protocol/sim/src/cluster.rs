//! The simulated cluster of one run, as its test controls it.

use crate::recorder::current_recorder;
use adversary::{Adversary, Target};
use labrpc::schema::{self, Event, Server};
use labrpc::{Handler, Wire};
use labrpc_sim::Sim;
use protocol::{History, Model, Violation};
use protocol::{Network, Node};
use scenario::ScenarioResult;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

/// The virtual time that clients get to return once the faults have ended.
const CLIENT_TIMEOUT_MS: u64 = 60_000;
/// The virtual time that servers then get to finish their work. A call may first have to time out.
const SETTLE_MS: u64 = 10_000;
/// The adversary aims at the events that it has seen, so it watches for a while before each attack.
const WARM_UP_MS: u64 = 500;

/// The checks of all histories in a run.
pub(crate) type Histories = Rc<RefCell<Vec<Box<dyn Fn() -> Result<usize, Violation>>>>>;

/// The servers and clients of one run. Clones refer to the same cluster.
#[derive(Clone)]
pub struct Cluster {
    /// The simulation, for single faults: `crash`, `pause`, `partition`, `links` and more.
    pub sim: Sim,
    pub(crate) adversary: Adversary,
    launcher: Launcher,
    clients: Rc<Cell<u32>>,
    histories: Histories,
}

#[derive(Clone)]
struct Launcher {
    sim: Sim,
    servers: u8,
    start: fn(Node),
}

impl Launcher {
    fn node(&self, id: schema::Node) -> Node {
        let host = self.sim.start(id);
        let network = Rc::new(SimNetwork { sim: self.sim.clone(), id });
        Node::start(host.clone(), host.disk(), network, self.servers)
    }

    fn start(&self, server: Server) {
        if !self.sim.is_up(server.into()) {
            let node = self.node(server.into());
            self.sim.on_sync(server.into(), || (self.start)(node));
        }
    }
}

struct SimNetwork {
    sim: Sim,
    id: schema::Node,
}

impl Network for SimNetwork {
    fn wire(&self, to: Server, service: &'static str, method: &str) -> Rc<dyn Wire> {
        self.sim.wire_for_method(self.id, to.into(), service, method)
    }

    fn serve(&self, service: &'static str, handler: Rc<dyn Handler>) {
        self.sim.serve(self.id, service, handler);
    }
}

impl Cluster {
    pub(crate) fn start(sim: Sim, servers: u8, start: fn(Node), histories: Histories) -> Cluster {
        let launcher = Launcher { sim: sim.clone(), servers, start };
        let restarter = launcher.clone();
        let target = Target {
            groups: vec![(1..=servers).map(Server).collect()],
            milestones: Vec::new(),
            election: None,
            restart: Some(Box::new(move |server| restarter.start(server))),
            repeats: true,
        };
        let adversary = Adversary::new(&sim, target);
        let cluster = Cluster { adversary, sim, launcher, clients: Rc::default(), histories };
        for server in cluster.servers() {
            cluster.restart(server);
        }
        cluster
    }

    /// Returns all servers, starting with s1.
    pub fn servers(&self) -> Vec<Server> {
        (1..=self.launcher.servers).map(Server).collect()
    }

    /// Starts a server again, with its disk. Does nothing if it is running.
    pub fn restart(&self, server: Server) {
        self.launcher.start(server);
    }

    /// Starts a new client. It must return within a minute of virtual time after the faults have
    /// ended.
    pub fn client(&self, client: impl AsyncFnOnce(Node) + 'static) {
        self.clients.set(self.clients.get() + 1);
        let node = self.launcher.node(schema::Node::Client(self.clients.get()));
        let id = node.id();
        let task = async move {
            client(node).await;
            Ok(())
        };
        self.adversary.spawn(id, "to run its operations", Box::pin(task));
    }

    /// Returns a history for the clients' operations. The run fails unless it is linearizable with
    /// respect to `model`. Prefer [`Node::record`], which also works over TCP.
    pub fn history<M: Model>(&self, model: M) -> History<M> {
        let sim = self.sim.clone();
        let history = History::new(model, Rc::new(move || current_recorder(&sim)));
        let judged_history = history.clone();
        self.histories.borrow_mut().push(Box::new(move || judged_history.judge()));
        history
    }

    /// Lets the adversary attack for three to six seconds, and then ends its faults. The seed
    /// chooses among crashes, pauses, partitions, and lost, late and repeated messages, often right
    /// after one of the protocol's events.
    pub async fn attack(&self) {
        self.adversary.wait_ms(WARM_UP_MS).await;
        self.sim.sleep(Duration::from_millis(self.adversary.attack())).await;
        self.adversary.heal();
    }

    /// Ends all faults, and waits for the clients and then for the servers.
    pub(crate) async fn settle(&self) -> ScenarioResult {
        self.adversary.heal();
        self.sim.heal_all(&self.servers());
        for server in self.servers() {
            self.sim.resume(server);
            self.sim.crash_at_point(server.into(), 0);
            self.restart(server);
        }
        self.sim.controller().record(Event::FaultsEnd {}, None, None);
        self.adversary.await_tasks(CLIENT_TIMEOUT_MS).await?;
        self.adversary.wait_ms(SETTLE_MS).await;
        Ok(())
    }
}
