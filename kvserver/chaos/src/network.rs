//! The network between the servers: separate hosts if this machine supports them, otherwise proxies
//! between their ports.

use crate::conditions::{Conditions, NetworkConditions};
use crate::hosts::{Host, Hosts};
use crate::relays::Relays;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use tokio::net::TcpSocket;

/// The network of a run. Dropping it closes everything.
pub struct Network {
    /// The address of each server, for clients.
    pub servers: Vec<SocketAddr>,
    conditions: NetworkConditions,
    topology: Topology,
}

enum Topology {
    Hosts(Hosts),
    /// The sockets are held only to reserve the ports.
    Relays(Relays, #[expect(dead_code)] Vec<TcpSocket>),
}

impl Network {
    /// Creates a network for `count` servers.
    pub fn open(count: usize, use_hosts: bool, seed: u64) -> io::Result<Network> {
        // The clients get an extra slot.
        let conditions = NetworkConditions::new(count + 1);
        if use_hosts {
            let servers = (0..count).map(Hosts::address).collect();
            return Ok(Network {
                servers,
                conditions,
                topology: Topology::Hosts(Hosts::open(count + 1)?),
            });
        }
        let (servers, sockets) = reserve_ports(count)?;
        let relays = Relays::open(&servers, &conditions, seed)?;
        Ok(Network { servers, conditions, topology: Topology::Relays(relays, sockets) })
    }

    /// Returns the address that server `from` uses to reach server `to`.
    pub(crate) fn address(&self, from: usize, to: usize) -> SocketAddr {
        match &self.topology {
            Topology::Hosts(_) => self.servers[to],
            Topology::Relays(relays, _) => relays.address(from, to),
        }
    }

    /// Returns the host with this index. The index after the last server is the clients' host.
    /// Returns `None` if everything runs directly on this machine.
    pub fn host(&self, number: usize) -> Option<Host> {
        match &self.topology {
            Topology::Hosts(hosts) => Some(hosts.host(number)),
            Topology::Relays(..) => None,
        }
    }

    /// Applies a fault's network conditions to the given directed links.
    pub fn begin(
        &self,
        fault: usize,
        links: Vec<(usize, usize)>,
        conditions: Conditions,
    ) -> io::Result<()> {
        self.conditions.begin(fault, links, conditions);
        self.apply_conditions()
    }

    /// Removes a fault's network conditions everywhere.
    pub fn end(&self, fault: usize) -> io::Result<()> {
        self.conditions.end(fault);
        self.apply_conditions()
    }

    /// Applies the current conditions to the hosts. Relays need no update, because they read the
    /// conditions themselves.
    fn apply_conditions(&self) -> io::Result<()> {
        match &self.topology {
            Topology::Hosts(hosts) => hosts.apply_conditions(&self.conditions),
            Topology::Relays(..) => Ok(()),
        }
    }
}

/// Returns reserved ports: bound, but not listening.
fn reserve_ports(count: usize) -> io::Result<(Vec<SocketAddr>, Vec<TcpSocket>)> {
    let mut addresses = Vec::new();
    let mut sockets = Vec::new();
    for _ in 0..count {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
        addresses.push(socket.local_addr()?);
        sockets.push(socket);
    }
    Ok((addresses, sockets))
}
