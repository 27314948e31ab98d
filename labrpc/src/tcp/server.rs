//! The server's side: accepts connections, and runs each connection's handlers in that connection's
//! task.
//!
//! Invariants
//! - Every task ends when its [`Server`] does; nothing else cancels a handler once it has started.
//! - Connections share no tasks, so an error closes only one socket.

use super::codec::{self, ToServer};
use super::frames::Frames;
use super::{MAX_FRAME_BYTES, Stream, configure};
use crate::serve::Reply;
use crate::system;
use crate::{LocalBoxFuture, NotImplemented, Packet, ServiceHandler, panic_message};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use portable_tokio::sync::watch;
use portable_tokio::task::{AbortHandle, spawn_local, yield_now};
use portable_tokio::time::{Sleep, sleep};
use serde::{Serialize, de::DeserializeOwned};
use std::any::Any;
use std::future::{Future, poll_fn};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::task::{Poll, ready};
use std::time::Duration;
use tarpc::ServerError;
use tarpc::server::Serve;
use tokio::net::{TcpListener, TcpStream, ToSocketAddrs};

/// Delay before retrying after a failed accept.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
/// The longest time that a [delayed reply](crate::allow_delayed_reply) waits for another one.
const MAX_REPLY_DELAY: Duration = Duration::from_millis(5);
/// A connection's handlers pause while more than this many bytes of its replies are unwritten.
const MAX_UNWRITTEN_BYTES: usize = 1 << 20;
/// How long handlers may be paused before their peer is disconnected. They may hold resources that
/// other connections need.
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// A bound socket. Peers can already connect, but they wait until [`serve`] is called.
#[derive(Debug)]
pub struct Listener {
    /// `None` in a simulation.
    socket: Option<TcpListener>,
    address: SocketAddr,
    max_frame_bytes: usize,
}

impl Listener {
    /// Binds the address. Port 0 selects any free port.
    ///
    /// # Errors
    /// Returns an I/O error if the address is in use, does not belong to this machine, or is not
    /// permitted.
    pub async fn bind(address: impl ToSocketAddrs) -> io::Result<Self> {
        Listener::from_socket(TcpListener::bind(address).await?)
    }

    /// Like [`bind`](Listener::bind), for a program that also runs in a simulation.
    ///
    /// # Errors
    /// Fails in the same cases as [`bind`](Listener::bind).
    pub async fn at(address: &str) -> io::Result<Self> {
        let Some(system) = system::simulated() else { return Listener::bind(address).await };
        let address = system.resolve(address)?;
        // Simulated connections are not `Send`, so only check the address now.
        system.listen(address)?;
        Ok(Listener { socket: None, address, max_frame_bytes: MAX_FRAME_BYTES })
    }

    /// Uses a socket that is already listening.
    ///
    /// # Errors
    /// Returns an error if the socket is not listening.
    pub fn take(socket: std::net::TcpListener) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        Listener::from_socket(TcpListener::from_std(socket)?)
    }

    fn from_socket(socket: TcpListener) -> io::Result<Self> {
        let address = socket.local_addr()?;
        Ok(Listener { socket: Some(socket), address, max_frame_bytes: MAX_FRAME_BYTES })
    }

    /// Returns the local address.
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// Sets the maximum size of a message in bytes, in either direction: 16 MiB by default, at most
    /// 2³² - 1. A peer that declares a larger request is disconnected; a larger response is
    /// replaced by an error to the caller.
    #[must_use]
    pub fn max_frame_bytes(mut self, bytes: usize) -> Self {
        self.max_frame_bytes = bytes;
        self
    }
}

/// A running server. Dropping it stops the server: it stops accepting connections, closes the open
/// ones, and drops their handlers.
#[derive(Debug)]
#[must_use = "dropping a server stops it"]
pub struct Server {
    address: SocketAddr,
    stop: watch::Sender<()>,
    accept_task: AbortHandle,
}

impl Server {
    /// Returns the local address.
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// Closes the listening socket, and completes when all connections have ended.
    pub async fn drain(&self) {
        self.accept_task.abort();
        self.stop.closed().await;
    }

    /// Stops the server, and completes when its sockets are closed and its handlers dropped.
    pub async fn stop(self) {
        self.stop.send_replace(());
        // Every task holds a receiver.
        self.stop.closed().await;
    }
}

/// Serves connections on `listener` until the returned [`Server`] is dropped or stopped.
///
/// A handler keeps running after its caller has given up, so a handler that could wait forever
/// needs its own timeout.
///
/// # Panics
/// Panics outside a `LocalSet`.
pub fn serve<S>(listener: Listener, handler: ServiceHandler<S>) -> Server
where
    S: Serve + Clone + 'static,
    S::Req: DeserializeOwned,
    S::Resp: Serialize,
{
    let max_frame_bytes = listener.max_frame_bytes;
    serve_streams(listener, move |stream, _| {
        Box::pin(answer(stream, max_frame_bytes, handler.clone()))
    })
}

/// Passes each connection on `listener` to `serve`, until the returned [`Server`] is dropped or
/// stopped. The futures returned by `serve` are then dropped as well; if one ends with an error,
/// only its connection closes.
///
/// # Panics
/// Panics outside a `LocalSet`.
pub fn serve_streams(
    listener: Listener,
    serve: impl Fn(Box<dyn Stream>, SocketAddr) -> LocalBoxFuture<'static, io::Result<()>> + 'static,
) -> Server {
    let Some(system) = system::simulated().filter(|_| listener.socket.is_none()) else {
        return serve_sockets(listener, move |socket, peer| serve(Box::new(socket), peer));
    };
    let mut arrivals =
        system.listen(listener.address).expect("the address was free when it was bound");
    start(
        listener.address,
        async move || arrivals.recv().await.ok_or(ErrorKind::NotConnected.into()),
        serve,
    )
}

/// Like [`serve_streams`], for a function that needs the sockets of the operating system.
///
/// # Panics
/// Panics outside a `LocalSet`, and in a simulation.
pub fn serve_sockets(
    listener: Listener,
    serve: impl Fn(TcpStream, SocketAddr) -> LocalBoxFuture<'static, io::Result<()>> + 'static,
) -> Server {
    let socket = listener.socket.expect("a simulation has only streams");
    let accept_next = async move || {
        socket.accept().await.and_then(|(socket, peer)| configure(&socket).map(|()| (socket, peer)))
    };
    start(listener.address, accept_next, serve)
}

fn start<S: 'static>(
    address: SocketAddr,
    accept_next: impl AsyncFnMut() -> io::Result<(S, SocketAddr)> + 'static,
    serve: impl Fn(S, SocketAddr) -> LocalBoxFuture<'static, io::Result<()>> + 'static,
) -> Server {
    let (stop, stopped) = watch::channel(());
    let accept_task =
        spawn_local(until_stopped(stopped.clone(), accept(accept_next, serve, stopped)))
            .abort_handle();
    Server { address, stop, accept_task }
}

/// Runs `work` to completion. Returns `None` if the server is stopped first.
async fn until_stopped<T>(
    mut stopped: watch::Receiver<()>,
    work: impl Future<Output = T>,
) -> Option<T> {
    tokio::select! {
        // Polled first, so that a stopped server does nothing more.
        biased;
        // An error means that the server was dropped.
        _ = stopped.changed() => None,
        result = work => Some(result),
    }
}

async fn accept<S>(
    mut accept_next: impl AsyncFnMut() -> io::Result<(S, SocketAddr)>,
    serve: impl Fn(S, SocketAddr) -> LocalBoxFuture<'static, io::Result<()>>,
    stopped: watch::Receiver<()>,
) {
    loop {
        match accept_next().await {
            Ok((socket, peer)) => {
                let connection = until_stopped(stopped.clone(), serve(socket, peer));
                spawn_local(async move {
                    if let Some(Err(error)) = connection.await {
                        tracing::debug!(%peer, %error, "closed a connection");
                    }
                });
            }
            // The peer disconnected before it was accepted.
            Err(error) if peer_hung_up(error.kind()) => {}
            // There are probably too many open files. The connection stays in the queue, so this
            // would be a busy loop without a delay.
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
}

fn peer_hung_up(kind: ErrorKind) -> bool {
    matches!(
        kind,
        ErrorKind::ConnectionAborted | ErrorKind::ConnectionReset | ErrorKind::Interrupted
    )
}

/// Serves one peer until it disconnects or violates the protocol; both are errors. Messages are
/// limited to `max_frame_bytes` bytes. Closes the stream, and then completes once all running
/// handlers have finished.
///
/// # Errors
/// Always returns the error that ended the stream.
pub async fn answer<S>(
    stream: Box<dyn Stream>,
    max_frame_bytes: usize,
    handler: ServiceHandler<S>,
) -> io::Result<()>
where
    S: Serve + Clone + 'static,
    S::Req: DeserializeOwned,
    S::Resp: Serialize,
{
    let mut frames = Frames::new(stream, max_frame_bytes);
    let mut handlers = FuturesUnordered::new();
    let mut replies = Vec::new();
    // Not cancelled when the replies are sent early, so that most delayed replies need no timer of
    // their own.
    let mut delay: Option<Pin<Box<Sleep>>> = None;
    let mut pause: Option<Pin<Box<Sleep>>> = None;
    let max_unwritten = max_frame_bytes.min(MAX_UNWRITTEN_BYTES);
    let result = poll_fn(|cx| {
        // Backpressure: stop serving a peer that is not reading its replies.
        while frames.unwritten() <= max_unwritten {
            match frames.poll_message(cx) {
                Poll::Ready(Ok(ToServer::Call { id, message })) => {
                    // Boxed, because `push` copies its argument several times.
                    handlers.push(Box::pin(handle(handler.clone(), id, message)));
                }
                Poll::Ready(Ok(ToServer::Cancel { .. })) => {}
                Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
                Poll::Pending => break,
            }
        }
        let mut is_due = false;
        while frames.unwritten() + replies.len() <= max_unwritten
            && let Poll::Ready(Some((id, response))) = handlers.poll_next_unpin(cx)
        {
            is_due |= !matches!(response, Ok((_, true)));
            codec::encode_reply(
                id,
                response.map(|(packet, _)| packet),
                max_frame_bytes,
                &mut replies,
            );
        }
        if !is_due && !replies.is_empty() {
            delay.get_or_insert_with(|| Box::pin(sleep(MAX_REPLY_DELAY)));
        }
        is_due |= delay.take_if(|delay| delay.as_mut().poll(cx).is_ready()).is_some();
        let is_blocked = frames.unwritten() + replies.len() > max_unwritten;
        if is_due || is_blocked {
            frames.enqueue(&mut replies);
        }
        if let Poll::Ready(Err(error)) = frames.poll_flush_frames(cx) {
            return Poll::Ready(Err(error));
        }
        if frames.unwritten() <= max_unwritten {
            pause = None;
            if is_blocked {
                // There is capacity again, but other tasks get their turn first.
                cx.waker().wake_by_ref();
            }
        } else if !handlers.is_empty() {
            ready!(pause.get_or_insert_with(|| Box::pin(sleep(MAX_PAUSE))).as_mut().poll(cx));
            return Poll::Ready(Err(ErrorKind::TimedOut.into()));
        }
        Poll::Pending
    });
    let result = result.await;
    drop(frames);
    while handlers.next().await.is_some() {
        // Many handlers may have been paused.
        yield_now().await;
    }
    result
}

/// Handles one request. A panic is reported only to that request's caller.
async fn handle<S: Serve + Clone + 'static>(
    handler: ServiceHandler<S>,
    id: u64,
    request: Packet<S::Req>,
) -> (u64, Result<Reply<S::Resp>, ServerError>) {
    let response = AssertUnwindSafe(handler.respond(request)).catch_unwind().await;
    let panic_error = |panic| Err(ServerError::new(ErrorKind::Other, describe_panic(panic)));
    (id, response.unwrap_or_else(panic_error))
}

fn describe_panic(panic: Box<dyn Any + Send>) -> String {
    match panic.downcast_ref() {
        Some(NotImplemented { what, place }) => format!("not implemented: {what} ({place})"),
        None => format!("the handler panicked: {}", panic_message(&*panic)),
    }
}
