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
use std::task::{Context, Poll, ready};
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
    if listener.socket.is_none()
        && let Some(system) = system::simulated()
    {
        let mut arrivals =
            system.listen(listener.address).expect("the address was free when it was bound");
        let accept_next = async move || arrivals.recv().await.ok_or(ErrorKind::NotConnected.into());
        return start(listener.address, accept_next, serve);
    }
    serve_sockets(listener, move |socket, peer| serve(Box::new(socket), peer))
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
        let (socket, peer) = socket.accept().await?;
        configure(&socket)?;
        Ok((socket, peer))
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
    let mut outbox = Outbox::new(max_frame_bytes);
    let serve_peer = poll_fn(|cx| {
        // Start a handler for each request, unless the peer is not reading its replies.
        while frames.unwritten() <= outbox.max_unwritten {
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

        // Run the handlers while there is room for their replies.
        while outbox.has_room(&frames) {
            let Poll::Ready(Some((id, response))) = handlers.poll_next_unpin(cx) else { break };
            outbox.push(id, response);
        }

        // Write the replies.
        let was_full = !outbox.has_room(&frames);
        outbox.release(&mut frames, cx);
        if let Poll::Ready(Err(error)) = frames.poll_flush_frames(cx) {
            return Poll::Ready(Err(error));
        }

        // Go on if that has made room, but let other tasks run first. Otherwise the handlers are
        // paused, and the peer is disconnected if that lasts too long.
        if frames.unwritten() <= outbox.max_unwritten {
            outbox.pause_timer = None;
            if was_full {
                cx.waker().wake_by_ref();
            }
        } else if !handlers.is_empty() {
            let pause_timer = outbox.pause_timer.get_or_insert_with(|| Box::pin(sleep(MAX_PAUSE)));
            ready!(pause_timer.as_mut().poll(cx));
            return Poll::Ready(Err(ErrorKind::TimedOut.into()));
        }
        Poll::Pending
    });
    let result = serve_peer.await;

    // Close the stream, and let the handlers finish. Yield in between, because many may have been
    // paused.
    drop(frames);
    while handlers.next().await.is_some() {
        yield_now().await;
    }
    result
}

/// The encoded replies of one connection that have not been passed to its stream yet.
struct Outbox {
    replies: Vec<u8>,
    /// Whether any of them must be sent without delay.
    is_due: bool,
    /// Ends the wait of delayed replies. It keeps running when they are sent early, so that most
    /// delayed replies need no timer of their own.
    delay_timer: Option<Pin<Box<Sleep>>>,
    /// Runs while the handlers are paused; see [`MAX_PAUSE`].
    pause_timer: Option<Pin<Box<Sleep>>>,
    max_frame_bytes: usize,
    max_unwritten: usize,
}

impl Outbox {
    fn new(max_frame_bytes: usize) -> Outbox {
        Outbox {
            replies: Vec::new(),
            is_due: false,
            delay_timer: None,
            pause_timer: None,
            max_frame_bytes,
            max_unwritten: max_frame_bytes.min(MAX_UNWRITTEN_BYTES),
        }
    }

    fn has_room(&self, frames: &Frames) -> bool {
        frames.unwritten() + self.replies.len() <= self.max_unwritten
    }

    fn push<T: Serialize>(&mut self, id: u64, response: Result<Reply<T>, ServerError>) {
        let may_wait = response.as_ref().is_ok_and(|reply| reply.may_wait);
        if !may_wait {
            self.is_due = true;
        }
        let packet = response.map(|reply| reply.packet);
        codec::encode_reply(id, packet, self.max_frame_bytes, &mut self.replies);
    }

    /// Passes all replies to the stream if one is due, their delay has ended, or the outbox is
    /// full.
    fn release(&mut self, frames: &mut Frames, cx: &mut Context<'_>) {
        if !self.is_due && !self.replies.is_empty() && self.delay_timer.is_none() {
            self.delay_timer = Some(Box::pin(sleep(MAX_REPLY_DELAY)));
        }
        if let Some(delay_timer) = &mut self.delay_timer {
            let has_ended = delay_timer.as_mut().poll(cx).is_ready();
            if has_ended {
                self.delay_timer = None;
                self.is_due = true;
            }
        }

        if self.is_due || !self.has_room(frames) {
            frames.enqueue(&mut self.replies);
            self.is_due = false;
        }
    }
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
