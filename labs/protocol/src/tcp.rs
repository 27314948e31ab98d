//! Carries a node's calls over TCP.

use crate::calls::{Describe, Network};
use crate::deadline::CALL_TIMEOUT;
use crate::errors;
use labrpc::schema::{Node, Server};
use labrpc::tcp::{Connection, Listener, Options};
use labrpc::{Handler, LocalBoxFuture, Packet, ServiceHandler, Wire};
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::rc::Rc;
use std::time::Duration;
use tarpc::client::RpcError;
use tarpc::context::Context;
use tarpc::{RequestName, ServerError};

#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {address}: {cause}. Choose another address")]
pub(crate) struct ListenError {
    address: String,
    cause: io::Error,
}

/// How often a client that serves something tells the servers its address, which they forget when
/// they restart.
const ANNOUNCE_INTERVAL: Duration = Duration::from_millis(500);

/// The service named in a request that only announces a client's address. No node serves it.
const ANNOUNCEMENT: &str = "";

/// A request for any service, so that a node needs only one port.
#[derive(Debug, Serialize, Deserialize)]
struct Envelope {
    service: String,
    packet: Packet<Vec<u8>>,
    /// Where the sender accepts calls, if it is a client.
    address: Option<SocketAddr>,
}

impl RequestName for Envelope {
    fn name(&self) -> &str {
        &self.service
    }
}

type Link = Rc<Connection<Envelope, Packet<Vec<u8>>>>;

fn connect(address: impl ToString) -> Link {
    // Make the connection's timeout irrelevant, because each call has its own deadline.
    let call_timeout = Duration::from_secs(24 * 60 * 60);
    Rc::new(Connection::new(address, Options { call_timeout, ..Options::default() }))
}

/// A node's listener, and its connections to the other nodes.
pub(crate) struct TcpNetwork {
    id: Node,
    /// Where this node accepts calls, if it is a client.
    address: Option<SocketAddr>,
    directory: SharedDirectory,
    _server: labrpc::tcp::Server,
}

impl TcpNetwork {
    /// Joins the network of the servers with these addresses.
    pub(crate) async fn start(id: Node, addresses: &[String]) -> Result<TcpNetwork, ListenError> {
        let directory = SharedDirectory::default();
        for (number, address) in (1..=u8::MAX).zip(addresses) {
            let peer = Peer { link: connect(address), announced_address: None };
            directory.inner.borrow_mut().peers.insert(Server(number).into(), peer);
        }

        // A server listens on its given address. A client takes any port, and tells the servers.
        let bind_address = match id.server() {
            Some(Server(number)) => addresses[usize::from(number) - 1].clone(),
            None => SocketAddr::new(local_ip(addresses), 0).to_string(),
        };
        let listener = Listener::bind(&bind_address)
            .await
            .map_err(|cause| ListenError { address: bind_address, cause })?;
        let address = if id.server().is_none() { Some(listener.local_addr()) } else { None };

        let handler = ServiceHandler::new(id, Rc::new(|| None), directory.clone());
        Ok(TcpNetwork { id, address, directory, _server: labrpc::tcp::serve(listener, handler) })
    }

    fn open(&self, to: Node, service: &'static str, timeout: Duration) -> Rc<dyn Wire> {
        let link = self.directory.inner.borrow().peers.get(&to).map(|peer| peer.link.clone());
        Rc::new(TcpWire { to, link, service, address: self.address, timeout })
    }

    /// Keeps telling a server this client's address.
    fn announce_to(&self, server: Server) {
        let wire = self.open(server.into(), ANNOUNCEMENT, CALL_TIMEOUT);
        let packet = Packet { from: self.id, stamp: None, body: Vec::new() };
        tokio::spawn(async move {
            loop {
                let _ = wire.call(packet.clone()).await;
                tokio::time::sleep(ANNOUNCE_INTERVAL).await;
            }
        });
    }
}

/// Returns the address from which this machine reaches the servers. Connecting a UDP socket sends
/// nothing.
fn local_ip(addresses: &[String]) -> IpAddr {
    let route = |server: SocketAddr| {
        let socket = UdpSocket::bind(if server.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).ok()?;
        socket.connect(server).and_then(|()| socket.local_addr()).ok()
    };
    let mut servers = addresses.iter().flat_map(|address| address.to_socket_addrs()).flatten();
    servers.find_map(route).map_or(Ipv4Addr::LOCALHOST.into(), |address| address.ip())
}

impl Network for TcpNetwork {
    fn wire(&self, to: Server, service: &'static str, method: &str) -> Rc<dyn Wire> {
        self.wire_to(to.into(), service, method)
    }

    fn wire_to(&self, to: Node, service: &'static str, _: &str) -> Rc<dyn Wire> {
        // The stub enforces each call's deadline, so the wire needs no timeout.
        self.open(to, service, Duration::MAX)
    }

    fn raw_wire(&self, to: Server, service: &'static str, _: Describe) -> Rc<dyn Wire> {
        self.open(to.into(), service, CALL_TIMEOUT)
    }

    fn serve(&self, service: &'static str, handler: Rc<dyn Handler>) {
        // With its first service, a client starts to announce its address.
        let is_first_service = self.directory.inner.borrow().services.is_empty();
        if self.address.is_some() && is_first_service {
            for server in
                self.directory.inner.borrow().peers.keys().filter_map(|node| node.server())
            {
                self.announce_to(server);
            }
        }
        self.directory.inner.borrow_mut().services.insert(service, handler);
    }
}

struct TcpWire {
    to: Node,
    /// `None` if the node's address is unknown.
    link: Option<Link>,
    service: &'static str,
    /// Where the caller accepts calls, if it is a client.
    address: Option<SocketAddr>,
    timeout: Duration,
}

impl Wire for TcpWire {
    fn call(
        &self,
        packet: Packet<Vec<u8>>,
    ) -> LocalBoxFuture<'static, Result<Packet<Vec<u8>>, RpcError>> {
        let TcpWire { to, address, timeout, .. } = *self;
        let link = self.link.clone();
        let from = packet.from;
        let body = Envelope { service: self.service.to_owned(), packet, address };
        Box::pin(async move {
            let link = link.ok_or_else(|| errors::unknown_address(to))?;
            let call = link.call(Packet { from, stamp: None, body });
            match tokio::time::timeout(timeout, call).await {
                Ok(response) => Ok(response?.body),
                Err(_) => Err(RpcError::DeadlineExceeded),
            }
        })
    }
}

/// A handle to the directory. As a service, it passes each incoming request to its handler.
#[derive(Clone, Default)]
struct SharedDirectory {
    inner: Rc<RefCell<Directory>>,
}

/// The services of this node, and the other nodes that it can call.
#[derive(Default)]
struct Directory {
    services: BTreeMap<&'static str, Rc<dyn Handler>>,
    peers: BTreeMap<Node, Peer>,
}

struct Peer {
    link: Link,
    /// For a client, the address that it has announced.
    announced_address: Option<SocketAddr>,
}

impl Directory {
    /// Connects to a client at the address that it announces, unless that is already known.
    fn learn_address(&mut self, client: Node, address: SocketAddr) {
        let known = self.peers.get(&client).and_then(|peer| peer.announced_address);
        if known != Some(address) {
            self.peers
                .insert(client, Peer { link: connect(address), announced_address: Some(address) });
        }
    }
}

impl tarpc::server::Serve for SharedDirectory {
    type Req = Envelope;
    type Resp = Packet<Vec<u8>>;

    async fn serve(self, _: Context, envelope: Envelope) -> Result<Self::Resp, ServerError> {
        let Envelope { service, packet, address } = envelope;
        if let Some(address) = address {
            self.inner.borrow_mut().learn_address(packet.from, address);
        }

        let handler = self.inner.borrow().services.get(&*service).cloned();
        match handler {
            Some(handler) => handler.handle(packet).await,
            None => Err(errors::unknown_service(&service)),
        }
    }
}
