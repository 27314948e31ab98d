//! The operating system of production programs that run in the simulation: addresses, wall clocks
//! and threads.
//!
//! The host name `hostN` has the address 10.0.0.N. Any node can listen at any address that is free.

use crate::incarnation::Incarnation;
use crate::link::MS;
use crate::network::Network;
use crate::{sockets, turn};
use labrpc::LocalBoxFuture;
use labrpc::schema::{Node, Server};
use labrpc::system::{Arrivals, System};
use labrpc::tcp::Stream;
use raftlab_types::sorted::SortedMap;
use std::cell::RefCell;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::mpsc;

/// The wall clock at the start of a run: 2026-01-01.
const START_SECONDS: u64 = 1_767_225_600;
/// Linux's `TCP_TIMEOUT_INIT`, after which a connection request is sent again.
const SYN_TIMEOUT_NS: u64 = 1_000 * MS;
/// How many of 1,000 jobs on another thread are slow, and the longest time that each kind takes.
const SLOW_JOBS_PER_MILLE: u16 = 100;
const MAX_SLOW_JOB_NS: u64 = 100 * MS;
const MAX_JOB_NS: u64 = MS;
/// How soon a delayed sync notices that its disk has recovered.
const DISK_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The port from which every connection comes. It is only reported, so it need not be unique.
const CALLER_PORT: u16 = 50_000;

/// Passes new connections to a listener, each with its caller's address.
type Backlog = mpsc::UnboundedSender<(Box<dyn Stream>, SocketAddr)>;

#[derive(Clone)]
struct Listener {
    owner: Incarnation,
    backlog: Backlog,
}

#[derive(Default)]
pub(crate) struct Machines {
    /// The last listener at each address.
    listeners: RefCell<SortedMap<SocketAddr, Listener>>,
    /// How many seconds each wall clock is ahead.
    pub(crate) clock_offsets: RefCell<SortedMap<Node, i64>>,
    /// The additional time that a sync takes on each disk.
    pub(crate) disk_delays: RefCell<SortedMap<Node, Duration>>,
}

impl Machines {
    /// Returns the clock offset of the node whose code is running.
    pub(crate) fn clock_offset(&self) -> i64 {
        let offsets = self.clock_offsets.borrow();
        turn::current_node().and_then(|node| offsets.get(&node).copied()).unwrap_or(0)
    }
}

#[derive(Clone)]
pub(crate) struct SimulatedSystem {
    pub(crate) network: Rc<Network>,
    pub(crate) machines: Rc<Machines>,
}

impl SimulatedSystem {
    fn current(&self) -> Incarnation {
        self.network.nodes.incarnation(turn::current_node().unwrap_or(Node::Run))
    }

    async fn wait(&self, nanoseconds: u64) {
        self.network.clock.sleep_until(self.network.clock.now() + nanoseconds).await;
    }

    async fn open(
        self,
        caller: Incarnation,
        address: SocketAddr,
    ) -> io::Result<(Box<dyn Stream>, SocketAddr)> {
        self.wait_until_reachable(caller.node, address).await;

        let Some(Listener { owner: server, backlog }) = self.listener(address) else {
            return Err(ErrorKind::ConnectionRefused.into());
        };
        let local_address = local_address(caller.node);
        let [client_socket, server_socket] = sockets::pair(self.network.clone(), [caller, server]);
        if backlog.send((Box::new(server_socket), local_address)).is_err() {
            return Err(ErrorKind::ConnectionRefused.into());
        }
        Ok((Box::new(client_socket), local_address))
    }

    /// Repeats a connection request until it is accepted or refused.
    async fn wait_until_reachable(&self, caller: Node, address: SocketAddr) {
        let network = &self.network;
        let mut timeout_ns = SYN_TIMEOUT_NS;
        loop {
            // Wait for a round trip. If no node has listened there, use the link to the test.
            let to = self.listener(address).map_or(Node::Run, |listener| listener.owner.node);
            let delay_ns = network.links.read(caller, to, |link| link.delay_ns.clone());
            self.wait(2 * network.delay(&delay_ns)).await;
            if !self.is_unreachable(caller, address) {
                return;
            }
            self.wait(timeout_ns).await;
            timeout_ns *= 2;
        }
    }

    fn is_unreachable(&self, caller: Node, address: SocketAddr) -> bool {
        let Some(Listener { owner: server, .. }) = self.listener(address) else { return false };
        self.network.links.is_cut(caller, server.node)
            || self.network.links.is_cut(server.node, caller)
            || self.network.is_silent(&server)
    }

    fn listener(&self, address: SocketAddr) -> Option<Listener> {
        self.machines.listeners.borrow().get(&address).cloned()
    }
}

/// Returns the address from which a node's connections come.
fn local_address(node: Node) -> SocketAddr {
    let ip = match node {
        Node::Server(Server(number)) => [10, 0, 0, number],
        Node::Client(number) => [10, 1, (number >> 8) as u8, number as u8],
        _ => [10, 2, 0, 1],
    };
    SocketAddr::from((ip, CALLER_PORT))
}

impl System for SimulatedSystem {
    fn resolve(&self, address: &str) -> io::Result<SocketAddr> {
        let numeric_address = match address.strip_prefix("host") {
            Some(rest) => format!("10.0.0.{rest}"),
            None => address.to_owned(),
        };
        numeric_address.parse().map_err(|_| io::Error::new(ErrorKind::NotFound, "unknown host"))
    }

    fn connect(
        &self,
        address: SocketAddr,
    ) -> LocalBoxFuture<'static, io::Result<(Box<dyn Stream>, SocketAddr)>> {
        Box::pin(self.clone().open(self.current(), address))
    }

    fn listen(&self, address: SocketAddr) -> io::Result<Arrivals> {
        let mut listeners = self.machines.listeners.borrow_mut();
        if let Some(listener) = listeners.get(&address)
            && listener.owner.is_alive()
            && !listener.backlog.is_closed()
        {
            return Err(ErrorKind::AddrInUse.into());
        }
        let (backlog, arrivals) = mpsc::unbounded_channel();
        listeners.insert(address, Listener { owner: self.current(), backlog });
        Ok(arrivals)
    }

    fn unix_time(&self) -> Duration {
        Duration::from_secs(START_SECONDS.saturating_add_signed(self.machines.clock_offset()))
            + Duration::from_nanos(self.network.clock.now())
    }

    fn wait_for_thread(&self) -> LocalBoxFuture<'static, ()> {
        let network = &self.network;
        let max_ns = if network.chance(SLOW_JOBS_PER_MILLE) { MAX_SLOW_JOB_NS } else { MAX_JOB_NS };
        let duration_ns = network.delay(&(1..=max_ns));
        Box::pin(network.clock.sleep_until(network.clock.now() + duration_ns))
    }

    fn wait_for_disk(&self) -> LocalBoxFuture<'static, ()> {
        let system = self.clone();
        let node = self.current().node;
        Box::pin(async move {
            let delays = &system.machines.disk_delays;
            let delay = || delays.borrow().get(&node).copied().unwrap_or_default();
            let mut waited = Duration::ZERO;
            while waited < delay() {
                let step = DISK_POLL_INTERVAL.min(delay() - waited);
                system.wait(step.as_nanos() as u64).await;
                waited += step;
            }
        })
    }
}
