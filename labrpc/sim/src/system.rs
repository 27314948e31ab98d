//! The operating system of production programs that run in the simulation: addresses, wall clocks
//! and threads.
//!
//! The host name `hostN` has the address 10.0.0.N. Any node can listen at any address that is free.

use crate::incarnation::Incarnation;
use crate::link::MS;
use crate::network::Network;
use crate::{sockets, turn};
use labrpc::LocalBoxFuture;
use labrpc::schema::Node;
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

type Backlog = mpsc::UnboundedSender<(Box<dyn Stream>, SocketAddr)>;

#[derive(Default)]
pub(crate) struct Machines {
    /// The last listener at each address.
    listeners: RefCell<SortedMap<SocketAddr, (Incarnation, Backlog)>>,
    /// How many seconds each wall clock is ahead.
    pub(crate) clock_offsets: RefCell<SortedMap<Node, i64>>,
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
        let network = &self.network;
        let find_listener = || self.machines.listeners.borrow().get(&address).cloned();
        let is_unreachable = |(server, _): (Incarnation, Backlog)| {
            network.links.is_cut(caller.node, server.node)
                || network.links.is_cut(server.node, caller.node)
                || network.is_silent(&server)
        };
        let mut timeout_ns = SYN_TIMEOUT_NS;
        loop {
            let to = find_listener().map_or(Node::Run, |(server, _)| server.node);
            self.wait(
                2 * network
                    .delay(&network.links.read(caller.node, to, |link| link.delay_ns.clone())),
            )
            .await;
            if !find_listener().is_some_and(is_unreachable) {
                break;
            }
            self.wait(timeout_ns).await;
            timeout_ns *= 2;
        }
        let local_address = match caller.node {
            Node::Server(server) => SocketAddr::from(([10, 0, 0, server.0], 50_000)),
            Node::Client(number) => {
                SocketAddr::from(([10, 1, (number >> 8) as u8, number as u8], 50_000))
            }
            _ => SocketAddr::from(([10, 2, 0, 1], 50_000)),
        };
        let refused_error = || io::Error::from(ErrorKind::ConnectionRefused);
        let (server, backlog) = find_listener().ok_or_else(refused_error)?;
        let [client_socket, server_socket] = sockets::pair(network.clone(), [caller, server]);
        backlog.send((Box::new(server_socket), local_address)).map_err(|_| refused_error())?;
        Ok((Box::new(client_socket), local_address))
    }
}

impl System for SimulatedSystem {
    fn resolve(&self, address: &str) -> io::Result<SocketAddr> {
        let numeric_address = address
            .strip_prefix("host")
            .map_or_else(|| address.to_owned(), |rest| format!("10.0.0.{rest}"));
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
        if listeners
            .get(&address)
            .is_some_and(|(owner, backlog)| owner.is_alive() && !backlog.is_closed())
        {
            return Err(ErrorKind::AddrInUse.into());
        }
        let (backlog, arrivals) = mpsc::unbounded_channel();
        listeners.insert(address, (self.current(), backlog));
        Ok(arrivals)
    }

    fn unix_time(&self) -> Duration {
        Duration::from_secs(START_SECONDS.saturating_add_signed(self.machines.clock_offset()))
            + Duration::from_nanos(self.network.clock.now())
    }

    fn wait_for_thread(&self) -> LocalBoxFuture<'static, ()> {
        let max_ns = if self.network.chance(100) { 100 * MS } else { MS };
        Box::pin(
            self.network
                .clock
                .sleep_until(self.network.clock.now() + self.network.delay(&(1..=max_ns))),
        )
    }
}
