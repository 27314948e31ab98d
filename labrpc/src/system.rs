//! What a production program needs from its machine besides timers, tasks and files: sockets, host
//! names, the wall clock and threads.
//!
//! These functions use the operating system, unless a simulation has [installed](simulate) its own
//! [`System`] on this thread. The same server and client therefore run in both.

use crate::LocalBoxFuture;
use crate::socket::{Stream, configure};
use std::any::Any;
use std::cell::RefCell;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::rc::Rc;
use std::time::{Duration, UNIX_EPOCH};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};

/// The connections that arrive at an address, each with its caller's address.
pub type Arrivals = mpsc::UnboundedReceiver<(Box<dyn Stream>, SocketAddr)>;

/// A simulated operating system. It acts for the node whose task is running.
pub trait System {
    /// Returns the address of `host:port`.
    ///
    /// # Errors
    /// Returns an error if the host is unknown.
    fn resolve(&self, address: &str) -> io::Result<SocketAddr>;

    /// Opens a connection. Also returns the address of this end.
    fn connect(
        &self,
        address: SocketAddr,
    ) -> LocalBoxFuture<'static, io::Result<(Box<dyn Stream>, SocketAddr)>>;

    /// Accepts connections until the result is dropped.
    ///
    /// # Errors
    /// Returns an error if the address is in use.
    fn listen(&self, address: SocketAddr) -> io::Result<Arrivals>;

    /// Returns the time since 1970, according to the node's clock.
    fn unix_time(&self) -> Duration;

    /// Waits as long as work on another thread might take.
    fn wait_for_thread(&self) -> LocalBoxFuture<'static, ()>;

    /// Waits as long as a fault delays a sync of the node's disk.
    fn wait_for_disk(&self) -> LocalBoxFuture<'static, ()> {
        Box::pin(async {})
    }
}

thread_local! {
    static SIMULATED: RefCell<Option<Rc<dyn System>>> = const { RefCell::new(None) };
}

/// Replaces the operating system on this thread. `None` restores it.
pub fn simulate(system: Option<Rc<dyn System>>) {
    SIMULATED.set(system);
}

pub(crate) fn simulated() -> Option<Rc<dyn System>> {
    SIMULATED.with_borrow(Option::clone)
}

/// Returns the time since 1970. This clock can jump in either direction.
pub fn unix_time() -> Duration {
    match simulated() {
        Some(system) => system.unix_time(),
        None => UNIX_EPOCH.elapsed().unwrap_or_default(),
    }
}

/// Waits while a simulated disk is slow. Intended for tasks that do a thread's work in a simulation.
pub async fn wait_for_disk() {
    if let Some(system) = simulated() {
        system.wait_for_disk().await;
    }
}

/// Runs blocking work on another thread. It must not wait for a task, because a simulation runs it
/// in one piece.
///
/// # Errors
/// Returns an error if the work panics, or the runtime is shutting down.
pub async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    let result = run_boxed(Box::new(|| Box::new(work()))).await?;
    Ok(*result.downcast().expect("the work has returned this type"))
}

type BoxedResult = Box<dyn Any + Send>;

/// Not generic, because tokio compiles a whole task implementation for each type of closure.
fn run_boxed(
    work: Box<dyn FnOnce() -> BoxedResult + Send>,
) -> LocalBoxFuture<'static, io::Result<BoxedResult>> {
    Box::pin(async {
        match simulated() {
            Some(system) => {
                system.wait_for_thread().await;
                // Nearly all blocking work uses the disk.
                system.wait_for_disk().await;
                Ok(work())
            }
            None => tokio::task::spawn_blocking(work).await.map_err(io::Error::other),
        }
    })
}

/// Returns the addresses of `host:port`.
///
/// # Errors
/// Returns an error if the host is unknown.
pub async fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    if let Some(system) = simulated() {
        return Ok(vec![system.resolve(address)?]);
    }
    if let Ok(address) = address.parse() {
        return Ok(vec![address]);
    }
    // The runtime waits for its own blocking threads at shutdown, so a slow lookup there would
    // delay the program's exit.
    let (sender, receiver) = oneshot::channel();
    let address = address.to_owned();
    std::thread::Builder::new().name("lookup".to_owned()).spawn(move || {
        // Sending fails if the caller has given up.
        let _ = sender.send(address.to_socket_addrs().map(Iterator::collect));
    })?;
    receiver.await.map_err(io::Error::other)?
}

/// Connects to `host:port`. Also returns the address of this end.
///
/// # Errors
/// Returns an error if the host is unknown, or none of its addresses accepts the connection.
pub async fn connect(address: &str) -> io::Result<(Box<dyn Stream>, SocketAddr)> {
    if let Some(system) = simulated() {
        return system.connect(system.resolve(address)?).await;
    }
    let socket = TcpStream::connect(&*resolve(address).await?).await?;
    configure(&socket)?;
    let local_address = socket.local_addr()?;
    Ok((Box::new(socket), local_address))
}
