//! The listening address: an IP address, or a host name that may not resolve at first and whose
//! addresses may change.
//!
//! A machine may boot before its name resolves, and a container gets a new address when its network
//! is reattached. Names are therefore resolved periodically, and the server listens on every
//! address found. Existing sockets stay open for clients that still use them.
//!
//! Invariant: if the server is restricted to local access, it never listens on an externally
//! reachable address, even if the name later resolves to one.

use futures::future::poll_fn;
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpListener, ToSocketAddrs};
use std::task::Poll;
use std::thread;
use std::time::Duration;
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::mpsc;

/// Interval between DNS lookups.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(5);
/// The requested listen backlog. The system lowers it to its limit: `net.core.somaxconn` on Linux.
const MAX_BACKLOG: u32 = i32::MAX as u32;

/// The address to listen on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenAddress {
    /// An IP address or a host name, with a port.
    pub address: String,
    /// Whether access is restricted to this machine.
    pub loopback_only: bool,
}

impl ListenAddress {
    /// Returns whether this is a host name. An IP address never changes.
    pub fn is_host_name(&self) -> bool {
        self.address.parse::<SocketAddr>().is_err()
    }

    /// Resolves the address. Blocks during the DNS lookup.
    ///
    /// # Errors
    /// Returns an error if the name cannot be resolved yet, or [`ErrorKind::PermissionDenied`] if
    /// access is restricted to this machine but other machines could reach the address.
    pub fn resolve(&self) -> io::Result<Vec<SocketAddr>> {
        let addresses: Vec<SocketAddr> = self.address.to_socket_addrs()?.collect();
        if self.loopback_only
            && let Some(external_address) =
                addresses.iter().find(|address| !address.ip().is_loopback())
        {
            return Err(io::Error::new(
                ErrorKind::PermissionDenied,
                format!("{} is reachable from other machines", external_address.ip()),
            ));
        }
        if addresses.is_empty() {
            return Err(io::Error::new(ErrorKind::NotFound, "the host name has no address"));
        }
        Ok(addresses)
    }

    /// Spawns a thread that listens on each new address that the name resolves to, and sends the
    /// sockets to `sender` until the receiver is dropped. `known` lists the addresses already in
    /// use.
    ///
    /// # Errors
    /// Returns an error if the thread cannot be started.
    pub fn watch_dns(
        self,
        known: Vec<SocketAddr>,
        sender: mpsc::UnboundedSender<TcpListener>,
    ) -> io::Result<()> {
        // Port 0 would bind to a different port each time.
        if self.is_host_name() && !self.address.ends_with(":0") {
            let poll = move || self.poll_dns(known, &sender);
            thread::Builder::new().name("addresses".to_owned()).spawn(poll)?;
        }
        Ok(())
    }

    fn poll_dns(
        &self,
        mut known_addresses: Vec<SocketAddr>,
        sender: &mpsc::UnboundedSender<TcpListener>,
    ) {
        let mut last_problem = None;
        while !sender.is_closed() {
            let result = self.open_new_sockets(&mut known_addresses, sender);
            let problem = result.err().map(|error| error.to_string());
            // Log a problem once, not at every lookup.
            if problem != last_problem
                && let Some(reason) = &problem
            {
                tracing::warn!("cannot listen on a new address for {}: {reason}", self.address);
            }
            last_problem = problem;
            thread::sleep(LOOKUP_INTERVAL);
        }
    }

    /// Opens a socket on each new address.
    fn open_new_sockets(
        &self,
        known_addresses: &mut Vec<SocketAddr>,
        sender: &mpsc::UnboundedSender<TcpListener>,
    ) -> io::Result<()> {
        let addresses = match self.resolve() {
            Ok(addresses) => addresses,
            Err(error) if error.kind() == ErrorKind::PermissionDenied => return Err(error),
            // If the lookup fails, assume that the addresses have not changed.
            Err(_) => return Ok(()),
        };
        let mut result = Ok(());
        for address in addresses {
            if known_addresses.contains(&address) {
                continue;
            }
            match listen_on(address) {
                Ok(socket) => {
                    tracing::info!(
                        "{} now also resolves to {address}; listening there",
                        self.address
                    );
                    known_addresses.push(address);
                    // The receiver may have been dropped.
                    let _ = sender.send(socket);
                }
                Err(error) => {
                    result = Err(io::Error::new(error.kind(), format!("{address}: {error}")))
                }
            }
        }
        result
    }
}

/// Opens a non-blocking socket with the longest listen backlog that the system allows. With the
/// usual backlog of 128, Linux delays or resets connections in a larger burst.
///
/// # Errors
/// Fails in the same cases as [`TcpListener::bind`], and if no runtime can be created.
///
/// # Panics
/// Panics if it is called from an async task.
pub fn listen_on(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    // `SO_REUSEADDR` lets a restarted server bind its port at once. On Windows, it would also allow
    // binding a port that is in use.
    socket.set_reuseaddr(cfg!(unix))?;
    socket.bind(address)?;

    // Tokio listens only in a runtime, and the one that will accept may not exist yet.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    runtime.block_on(async { socket.listen(MAX_BACKLOG)?.into_std() })
}

/// Accepts connections from several sockets, including ones that are added later.
pub(crate) struct Listener {
    sockets: Vec<BoundSocket>,
    new_sockets: mpsc::UnboundedReceiver<TcpListener>,
}

struct BoundSocket {
    address: SocketAddr,
    socket: tokio::net::TcpListener,
}

impl Listener {
    /// Accepts connections on this socket and on any new addresses that `listen_address` resolves
    /// to. The listener must be created in the runtime that uses it.
    pub(crate) fn new(
        socket: TcpListener,
        listen_address: Option<ListenAddress>,
    ) -> io::Result<Listener> {
        let (sender, new_sockets) = mpsc::unbounded_channel();
        let address = socket.local_addr()?;
        let mut listener = Listener { sockets: Vec::new(), new_sockets };
        listener.add(socket)?;
        if let Some(listen_address) = listen_address {
            listen_address.watch_dns(vec![address], sender)?;
        }
        Ok(listener)
    }

    fn add(&mut self, socket: TcpListener) -> io::Result<()> {
        socket.set_nonblocking(true)?;
        let address = socket.local_addr()?;
        self.sockets
            .push(BoundSocket { address, socket: tokio::net::TcpListener::from_std(socket)? });
        Ok(())
    }

    /// Returns the next connection and the local address at which it arrived.
    pub(crate) async fn accept(&mut self) -> io::Result<(TcpStream, SocketAddr)> {
        loop {
            let next_connection = poll_fn(|context| {
                for BoundSocket { address, socket } in &self.sockets {
                    if let Poll::Ready(accepted) = socket.poll_accept(context) {
                        return Poll::Ready(accepted.map(|(stream, _)| (stream, *address)));
                    }
                }
                Poll::Pending
            });
            tokio::select! {
                accepted = next_connection => return accepted,
                Some(socket) = self.new_sockets.recv() => self.add(socket)?,
            }
        }
    }
}
