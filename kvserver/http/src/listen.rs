//! The listening address: an IP address, or a host name that may not resolve at first and whose addresses may change.
//!
//! A machine may boot before its name resolves, and a container gets a new address when its network is reattached.
//! Names are therefore resolved periodically, and the server listens on every address found. Existing sockets stay open
//! for clients that still use them.
//!
//! Invariant: if the server is restricted to local access, it never listens on an externally reachable address, even if
//! the name later resolves to one.

use futures::future::poll_fn;
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpListener, ToSocketAddrs};
use std::task::Poll;
use std::thread;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::mpsc;

/// Interval between DNS lookups.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(5);

/// The address to listen on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenAddress {
    /// An IP address or a host name, with a port.
    pub address: String,
    /// Whether access is restricted to this machine.
    pub only_here: bool,
}

impl ListenAddress {
    /// Returns whether this is a host name. An IP address never changes.
    pub fn is_host_name(&self) -> bool {
        self.address.parse::<SocketAddr>().is_err()
    }

    /// Resolves the address. Blocks during the DNS lookup.
    ///
    /// # Errors
    /// Returns an error if the name cannot be resolved yet, or [`ErrorKind::PermissionDenied`] if access is restricted
    /// to this machine but other machines could reach the address.
    pub fn resolve(&self) -> io::Result<Vec<SocketAddr>> {
        let found: Vec<SocketAddr> = self.address.to_socket_addrs()?.collect();
        match found.iter().find(|one| self.only_here && !one.ip().is_loopback()) {
            Some(outside) => Err(io::Error::new(
                ErrorKind::PermissionDenied,
                format!("{} is reachable from other machines", outside.ip()),
            )),
            None if found.is_empty() => {
                Err(io::Error::new(ErrorKind::NotFound, "the host name has no address"))
            }
            None => Ok(found),
        }
    }

    /// Spawns a thread that listens on each new address that the name resolves to, and sends the sockets to `to` until
    /// the receiver is dropped. `known` lists the addresses already in use.
    ///
    /// # Errors
    /// Returns an error if the thread cannot be started.
    pub fn watch_dns(self, known: Vec<SocketAddr>, to: mpsc::UnboundedSender<TcpListener>) -> io::Result<()> {
        // Port 0 would bind to a different port each time.
        if self.is_host_name() && !self.address.ends_with(":0") {
            let follow = move || self.poll_dns(known, &to);
            thread::Builder::new().name("addresses".to_owned()).spawn(follow)?;
        }
        Ok(())
    }

    fn poll_dns(&self, mut known: Vec<SocketAddr>, to: &mpsc::UnboundedSender<TcpListener>) {
        let mut told = None;
        while !to.is_closed() {
            let problem = self.open_new(&mut known, to).err();
            if let Some(why) = problem.as_ref().filter(|_| problem != told) {
                tracing::warn!("cannot listen on a new address for {}: {why}", self.address);
            }
            told = problem;
            thread::sleep(LOOKUP_INTERVAL);
        }
    }

    /// Opens a socket on each new address.
    fn open_new(
        &self,
        known: &mut Vec<SocketAddr>,
        to: &mpsc::UnboundedSender<TcpListener>,
    ) -> Result<(), String> {
        let found = match self.resolve() {
            Ok(found) => found,
            Err(why) if why.kind() == ErrorKind::PermissionDenied => return Err(why.to_string()),
            // If the lookup fails, assume that the addresses have not changed.
            Err(_) => return Ok(()),
        };
        let mut result = Ok(());
        for address in found {
            if known.contains(&address) {
                continue;
            }
            match TcpListener::bind(address) {
                Ok(socket) => {
                    tracing::info!("{} now also resolves to {address}; listening there", self.address);
                    known.push(address);
                    // The receiver may have been dropped.
                    let _ = to.send(socket);
                }
                Err(why) => result = Err(format!("{address}: {why}")),
            }
        }
        result
    }
}

/// Accepts connections from several sockets, including ones that are added later.
pub(crate) struct Listener {
    sockets: Vec<(SocketAddr, tokio::net::TcpListener)>,
    later: mpsc::UnboundedReceiver<TcpListener>,
}

impl Listener {
    /// Accepts connections on this socket and on any new addresses that `place` resolves to. The listener must be
    /// created in the runtime that uses it.
    pub(crate) fn new(first: TcpListener, place: Option<ListenAddress>) -> io::Result<Listener> {
        let (to, later) = mpsc::unbounded_channel();
        let known = first.local_addr()?;
        let mut listener = Listener { sockets: Vec::new(), later };
        listener.add(first)?;
        place.map_or(Ok(()), |place| place.watch_dns(vec![known], to))?;
        Ok(listener)
    }

    fn add(&mut self, socket: TcpListener) -> io::Result<()> {
        socket.set_nonblocking(true)?;
        self.sockets.push((socket.local_addr()?, tokio::net::TcpListener::from_std(socket)?));
        Ok(())
    }

    /// Returns the next connection and the local address at which it arrived.
    pub(crate) async fn accept(&mut self) -> io::Result<(TcpStream, SocketAddr)> {
        loop {
            let any = poll_fn(|context| {
                for (at, socket) in &self.sockets {
                    if let Poll::Ready(accepted) = socket.poll_accept(context) {
                        return Poll::Ready(accepted.map(|(stream, _)| (stream, *at)));
                    }
                }
                Poll::Pending
            });
            tokio::select! {
                accepted = any => return accepted,
                Some(socket) = self.later.recv() => self.add(socket)?,
            }
        }
    }
}
