//! The caller's side: one TCP connection. The first call opens it, and after a failure, the next
//! call reopens it.
//!
//! Invariants
//! - At most one connection attempt is in progress at a time, and all calls wait for it.
//! - After the n-th consecutive failure, the backoff is 20 ms · 2ⁿ⁻¹, capped at 500 ms. A peer that
//!   accepts a connection and closes it without replying also counts as a failure.
//! - A socket closes once its last call and its last [`Connection`] have been dropped.

use super::exchange::Exchange;
use super::{Connector, Options, PlainConnector};
use crate::{LocalBoxFuture, Packet};
use futures::FutureExt;
use futures::future::Shared as SharedFuture;
use portable_tokio::task::{JoinHandle, spawn_local};
use portable_tokio::time::{Instant, timeout};
use serde::{Serialize, de::DeserializeOwned};
use std::cell::{Cell, Ref, RefCell};
use std::io;
use std::marker::PhantomData;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tarpc::RequestName;
use tarpc::client::RpcError;

const MIN_BACKOFF: Duration = Duration::from_millis(20);
/// The longest time that a connection waits before it tries to connect again.
pub const MAX_BACKOFF: Duration = Duration::from_millis(500);
/// The backoff is not doubled more often than this, so that the factor cannot overflow.
const MAX_DOUBLINGS: u32 = 16;
/// A socket is abandoned once dropped calls have waited this long without any reply on it.
/// Just below a common timeout of callers.
const MAX_SILENCE: Duration = Duration::from_millis(900);

/// A request was not sent because there is no connection. Wrapped in [`RpcError::Send`].
#[derive(Clone, Debug, thiserror::Error)]
#[error("cannot connect to {address}: {why}")]
pub struct Unreachable {
    /// The peer's address, as given by the caller.
    pub address: String,
    /// The error from the last attempt.
    #[source]
    pub why: Arc<io::Error>,
}

/// A connection to one server. Clones share it.
pub struct Connection<Req, Resp> {
    shared: Rc<Shared<Resp>>,
    request: PhantomData<fn(Req)>,
}

/// The state shared by all clones of a connection.
struct Shared<Resp> {
    address: String,
    options: Options,
    connector: Rc<dyn Connector>,
    state: RefCell<State<Resp>>,
    /// Number of failures since the last reply.
    failures: Cell<u32>,
}

type Attempt<Resp> = SharedFuture<LocalBoxFuture<'static, Result<Rc<Socket<Resp>>, Unreachable>>>;

enum State<Resp> {
    /// The next call opens the connection.
    Idle,
    /// The first call that sees the attempt finish updates the state.
    Connecting(Attempt<Resp>),
    Open(Rc<Socket<Resp>>),
    /// Calls before `until` fail immediately.
    Backoff {
        until: Instant,
        cause: Unreachable,
    },
}

/// An open socket, and the task that serves it.
struct Socket<Resp> {
    calls: Rc<Exchange<Packet<Resp>>>,
    dispatch: JoinHandle<()>,
    opened_at: Instant,
    /// Number of replies received.
    replies: Cell<u64>,
    /// How long consecutive dropped calls have waited since the last reply.
    silence: Cell<Duration>,
}

impl<Resp> Drop for Socket<Resp> {
    fn drop(&mut self) {
        // No call is waiting for a reply any more. Without the abort, the task would keep sending
        // for up to 15 minutes if the peer is gone.
        self.dispatch.abort();
    }
}

/// A call that has been sent.
struct PendingCall<'a, Resp> {
    shared: &'a Shared<Resp>,
    socket: Rc<Socket<Resp>>,
    /// The socket's number of replies when the call was sent.
    replies_before: u64,
    /// The socket's silence at that time.
    silence_before: Duration,
    sent_at: Instant,
}

impl<Resp> PendingCall<'_, Resp> {
    /// TCP takes minutes to notice that a peer is gone or has restarted, or to resume after a long
    /// partition. If no reply at all has arrived while this call was waiting, later calls use a new
    /// socket. Calls in flight keep the old one.
    fn abandon_socket_if_silent(&self) {
        if self.socket.replies.get() == self.replies_before && !self.socket.dispatch.is_finished() {
            self.shared.abandon_socket(&self.socket);
        }
    }
}

impl<Resp> Drop for PendingCall<'_, Resp> {
    fn drop(&mut self) {
        if self.socket.replies.get() != self.replies_before {
            return;
        }

        // Check for a silent socket here too. A caller with a shorter timeout than the
        // connection's drops the call before `send` would check.
        let silence = self.silence_before + self.sent_at.elapsed();
        self.socket.silence.set(self.socket.silence.get().max(silence));
        if silence >= MAX_SILENCE {
            self.abandon_socket_if_silent();
        }
    }
}

impl<Req, Resp> Clone for Connection<Req, Resp> {
    fn clone(&self) -> Self {
        Connection { shared: self.shared.clone(), request: PhantomData }
    }
}

impl<Req, Resp> Connection<Req, Resp> {
    /// Creates a connection to `address`: a `SocketAddr`, or `name:port`, which is resolved on
    /// every connection attempt. The socket is opened lazily by the first call.
    pub fn new(address: impl ToString, options: Options) -> Self {
        Connection::through(address, options, Rc::new(PlainConnector))
    }

    /// Creates a connection that uses the stream created by `connector`.
    pub fn through(address: impl ToString, options: Options, connector: Rc<dyn Connector>) -> Self {
        let shared = Shared {
            address: address.to_string(),
            options,
            connector,
            state: RefCell::new(State::Idle),
            failures: Cell::new(0),
        };
        Connection { shared: Rc::new(shared), request: PhantomData }
    }
}

impl<Req, Resp> Connection<Req, Resp>
where
    Req: Serialize + RequestName + 'static,
    Resp: DeserializeOwned + 'static,
{
    /// Sends a request and waits up to [`Options::call_timeout`] for the reply. Dropping the future
    /// abandons the call.
    ///
    /// # Errors
    /// - [`RpcError::Send`]: not sent, because there is no connection ([`Unreachable`]) or the
    ///   request is larger than [`Options::max_frame_bytes`].
    /// - [`RpcError::DeadlineExceeded`]: no reply arrived in time.
    /// - [`RpcError::Shutdown`], [`RpcError::Channel`]: the connection failed before the reply
    ///   arrived.
    /// - [`RpcError::Server`]: the server returned an error, for example because its handler
    ///   panicked.
    ///
    /// # Panics
    /// Panics outside a `LocalSet`.
    pub async fn call(&self, request: Packet<Req>) -> Result<Packet<Resp>, RpcError> {
        self.send(&request).await
    }

    /// Sends anything that deserializes as a `Packet<Req>`, such as a packet that borrows its body.
    pub(crate) async fn send(&self, request: &impl Serialize) -> Result<Packet<Resp>, RpcError> {
        // The pending call outlives the future, so that it can be examined after a timeout.
        let mut pending = None;
        let call_future = async {
            let socket = self.socket().await.map_err(|error| RpcError::Send(Box::new(error)))?;
            let call = PendingCall {
                shared: &self.shared,
                replies_before: socket.replies.get(),
                silence_before: socket.silence.get(),
                socket,
                sent_at: Instant::now(),
            };
            let call = pending.insert(call);
            let result = call.socket.calls.call(request).await;
            // Even an error from the server shows that the connection works.
            if let Ok(_) | Err(RpcError::Server(_)) = &result {
                call.socket.replies.set(call.socket.replies.get() + 1);
                call.socket.silence.set(Duration::ZERO);
                self.shared.failures.set(0);
            }
            result
        };

        let result = timeout(self.shared.options.call_timeout, call_future).await;
        if let Ok(result) = result {
            return result;
        }
        if let Some(call) = pending {
            call.abandon_socket_if_silent();
        }
        Err(RpcError::DeadlineExceeded)
    }

    /// Returns the open connection, or opens a new one.
    async fn socket(&self) -> Result<Rc<Socket<Resp>>, Unreachable> {
        let attempt = match &*self.shared.refresh_state() {
            State::Open(socket) => return Ok(socket.clone()),
            State::Backoff { cause, .. } => return Err(cause.clone()),
            State::Connecting(attempt) => Some(attempt.clone()),
            State::Idle => None,
        };
        let attempt = match attempt {
            Some(attempt) => attempt,
            None => self.start_attempt(),
        };
        let outcome = attempt.clone().await;
        self.shared.finish_attempt(&attempt, &outcome);
        outcome
    }

    /// Starts a connection attempt, and stores it so that other calls can wait for it too.
    fn start_attempt(&self) -> Attempt<Resp> {
        let Shared { address, options, connector, state, .. } = &*self.shared;
        let connecting = connect(address.clone(), options.clone(), connector.clone());
        let attempt = connecting.boxed_local().shared();
        state.replace(State::Connecting(attempt.clone()));
        attempt
    }
}

impl<Resp> Shared<Resp> {
    /// Returns the current state, after checking whether the socket has failed or the backoff has
    /// elapsed.
    fn refresh_state(&self) -> Ref<'_, State<Resp>> {
        let mut state = self.state.borrow_mut();
        // If an attempt has failed while no call was waiting for it, its error may be long outdated.
        if let State::Connecting(attempt) = &*state
            && attempt.strong_count() == Some(1)
            && let Some(Err(_)) = attempt.clone().now_or_never()
        {
            *state = State::Idle;
        }
        if let State::Open(socket) = &*state
            && socket.dispatch.is_finished()
        {
            // Reconnect at once if the socket ever worked. Otherwise it counts as a failure.
            let next = if socket.replies.get() > 0 {
                State::Idle
            } else {
                let error = io::Error::new(
                    io::ErrorKind::ConnectionAborted,
                    "the peer closed the connection",
                );
                let cause = Unreachable { address: self.address.clone(), why: Arc::new(error) };
                self.back_off(socket.opened_at, cause)
            };
            *state = next;
        }
        if let State::Backoff { until, .. } = &*state
            && *until <= Instant::now()
        {
            *state = State::Idle;
        }
        drop(state);
        self.state.borrow()
    }

    /// Updates the state after an attempt, unless another call has already done so.
    fn finish_attempt(
        &self,
        attempt: &Attempt<Resp>,
        outcome: &Result<Rc<Socket<Resp>>, Unreachable>,
    ) {
        let mut state = self.state.borrow_mut();
        if matches!(&*state, State::Connecting(current) if current.ptr_eq(attempt)) {
            *state = match outcome {
                Ok(socket) => State::Open(socket.clone()),
                Err(cause) => self.back_off(Instant::now(), cause.clone()),
            };
        }
    }

    fn abandon_socket(&self, socket: &Rc<Socket<Resp>>) {
        let mut state = self.state.borrow_mut();
        if matches!(&*state, State::Open(current) if Rc::ptr_eq(current, socket)) {
            *state = State::Idle;
        }
    }

    /// Counts a failure. The backoff grows with the number of consecutive failures.
    fn back_off(&self, from: Instant, cause: Unreachable) -> State<Resp> {
        let doublings = self.failures.get().min(MAX_DOUBLINGS);
        self.failures.set(doublings + 1);
        let until = from + MAX_BACKOFF.min(MIN_BACKOFF * (1 << doublings));
        State::Backoff { until, cause }
    }
}

/// Makes one connection attempt. It borrows nothing from the call that started it, because that
/// call may be dropped while others are waiting for the attempt.
async fn connect<Resp: DeserializeOwned + 'static>(
    address: String,
    options: Options,
    connector: Rc<dyn Connector>,
) -> Result<Rc<Socket<Resp>>, Unreachable> {
    let connecting = connector.open(address.clone());
    let result = match timeout(options.connect_timeout, connecting).await {
        Ok(result) => result,
        Err(_) => Err(io::Error::new(io::ErrorKind::TimedOut, "connection timed out")),
    };
    let stream =
        result.map_err(|error| Unreachable { address: address.clone(), why: Arc::new(error) })?;

    let calls = Rc::new(Exchange::new(options.max_frame_bytes, options.max_in_flight));
    let exchange = calls.clone();
    let dispatch = spawn_local(async move {
        let error = exchange.run(stream).await;
        // Only log the error, because `run` has already failed the calls in flight.
        tracing::debug!(%address, %error, "the connection failed");
    });
    Ok(Rc::new(Socket {
        calls,
        dispatch,
        opened_at: Instant::now(),
        replies: Cell::new(0),
        silence: Cell::default(),
    }))
}
