//! Manages open connections, and evicts idle ones when the limit is reached.
//!
//! Invariants
//! - Health checks always get a response, because some slots are reserved for them.
//! - A connection with a request in progress is never closed.
//! - A request over the limit is queued, and is rejected only if its slot is needed.

use crate::answer::ApiError;
use axum::body::{Body, Bytes, HttpBody};
use axum::http::StatusCode;
use hyper::body::{Frame, SizeHint};
use kv_cluster::tls::reject_tls;
use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// How long a new connection may stay silent before it can be closed.
const FIRST_BYTE_TIMEOUT: Duration = Duration::from_secs(1);
/// A connection with no traffic for this long is considered dead. Every response takes less than
/// half this time.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// How often a new connection looks for a slot while all are busy.
const ADMIT_RETRY_DELAY: Duration = Duration::from_millis(20);

/// What a connection is doing, in eviction order: earlier variants are closed first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Activity {
    Idle,
    /// Newly accepted; no data received yet.
    Accepted,
    /// Receiving a request.
    Receiving,
    /// Waiting for a request permit.
    Queued,
    /// Processing a request.
    Processing,
    /// Sending the end of a response.
    Flushing,
}

/// A connection.
pub(crate) struct Connection {
    state: Mutex<State>,
    /// Signals that the connection must close.
    close: Notify,
    /// Signals that the request is rejected because a new connection needs its slot.
    refused: Notify,
}

struct State {
    activity: Activity,
    /// When the activity started or data was last transferred.
    since: Instant,
    /// The permit for the request, held until the client has received the response.
    permit: Option<OwnedSemaphorePermit>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// What a connection was doing when it was examined. Ordered by eviction priority: the least active
/// first, and among those the oldest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Usage {
    activity: Activity,
    since: Instant,
}

impl Connection {
    fn set_activity(&self, activity: Activity) {
        let mut state = lock(&self.state);
        state.activity = activity;
        state.since = Instant::now();
    }

    fn usage(&self) -> Usage {
        let state = lock(&self.state);
        Usage { activity: state.activity, since: state.since }
    }

    /// Called when data has been received.
    fn record_incoming_data(&self, bytes: &[u8]) {
        let mut state = lock(&self.state);
        if state.activity == Activity::Accepted {
            // Only the log line is needed, because hyper responds to invalid HTTP.
            let _ = reject_tls(bytes);
        }
        state.activity = state.activity.max(Activity::Receiving);
        state.since = Instant::now();
    }

    /// Called when part of the pending data has been written.
    fn on_write(&self) {
        lock(&self.state).since = Instant::now();
    }

    /// Called when all pending data has been flushed.
    fn on_flush(&self) {
        let mut state = lock(&self.state);
        if state.activity == Activity::Flushing {
            *state = State { activity: Activity::Idle, since: Instant::now(), permit: None };
        }
    }
}

/// All connections accepted on one socket.
pub(crate) struct Connections {
    limit: usize,
    /// The number of connections allowed beyond the limit.
    reserve: usize,
    /// One permit per concurrent request.
    permits: Arc<Semaphore>,
    table: Mutex<ConnectionTable>,
}

/// A connection that may be closed, unless its usage has changed since it was found.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    usage: Usage,
    id: u64,
}

#[derive(Default)]
struct ConnectionTable {
    open: BTreeMap<u64, Arc<Connection>>,
    /// What remains of the last search for idle connections, with the next one to close at the end.
    /// Without it, every new connection would examine all the others.
    candidates: Vec<Candidate>,
    next_id: u64,
    /// Whether a warning about the limit has been logged.
    warned: bool,
}

impl Connections {
    pub(crate) fn new(limit: usize, reserve: usize) -> Arc<Connections> {
        let permits = Arc::new(Semaphore::new(limit));
        Arc::new(Connections { limit, reserve, permits, table: Mutex::default() })
    }

    /// Returns a slot for a new connection, closing another one if necessary.
    pub(crate) async fn admit(self: &Arc<Self>) -> Slot {
        // Let evicted connections close their sockets. Otherwise a burst of new ones would take
        // more file descriptors than the limit allows.
        let is_full = lock(&self.table).open.len() >= self.limit;
        if is_full {
            tokio::task::yield_now().await;
        }

        loop {
            if let Some(slot) = self.try_admit() {
                return slot;
            }
            // Poll, because there is room once any connection closes, becomes idle or stalls.
            tokio::time::sleep(ADMIT_RETRY_DELAY).await;
        }
    }

    fn try_admit(self: &Arc<Self>) -> Option<Slot> {
        let mut table = lock(&self.table);
        if !self.make_room(&mut table) {
            return None;
        }

        let state =
            Mutex::new(State { activity: Activity::Accepted, since: Instant::now(), permit: None });
        let connection =
            Arc::new(Connection { state, close: Notify::new(), refused: Notify::new() });
        let id = table.next_id;
        table.next_id += 1;
        table.open.insert(id, connection.clone());
        Some(Slot { id, connection, connections: self.clone() })
    }

    /// Returns whether there is room for a new connection, closing another one if necessary.
    fn make_room(&self, table: &mut ConnectionTable) -> bool {
        let count = table.open.len();
        if count < self.limit / 2 {
            table.warned = false;
        }
        if count < self.limit {
            return true;
        }

        if !table.warned {
            table.warned = true;
            tracing::warn!(
                "reached the limit of {count} HTTP connections on a port; each new one replaces an \
                 idle one. For the HTTP API, api.max-connections sets the limit"
            );
        }

        // Close an idle connection, or else use the reserve. Only once that is used up, close one
        // whose request has not started to execute.
        let closed_one = table.close_least_active(is_idle);
        if closed_one || count < self.limit + self.reserve {
            return true;
        }
        table.close_least_active(|usage| usage.activity <= Activity::Queued)
    }

    /// Closes an idle connection because the open file limit has been reached.
    pub(crate) fn evict_one(&self, error: &io::Error) {
        let mut table = lock(&self.table);
        if !table.warned {
            table.warned = true;
            let count = table.open.len();
            tracing::warn!(
                "cannot accept more than {count} HTTP connections, so idle ones are being closed: \
                 {error}"
            );
        }
        table.close_least_active(|usage| usage.activity <= Activity::Receiving);
    }
}

/// Whether a connection is unused, or has made no progress for too long.
fn is_idle(Usage { activity, since }: Usage) -> bool {
    match activity {
        Activity::Idle => true,
        Activity::Accepted => since.elapsed() > FIRST_BYTE_TIMEOUT,
        _ => since.elapsed() > STALL_TIMEOUT,
    }
}

impl ConnectionTable {
    /// Closes the least active connection for which `may_close` returns true, preferring the
    /// oldest. Returns whether there was one.
    fn close_least_active(&mut self, may_close: impl Fn(Usage) -> bool) -> bool {
        let Some(Candidate { usage, id }) = self.next_candidate(may_close) else { return false };

        // Stop counting the connection now, even though closing it takes a moment.
        if let Some(connection) = self.open.remove(&id) {
            if usage.activity == Activity::Queued {
                connection.refused.notify_one()
            } else {
                connection.close.notify_one()
            }
        }
        true
    }

    /// Returns the next connection to close. Searches only when no candidate is left.
    fn next_candidate(&mut self, may_close: impl Fn(Usage) -> bool) -> Option<Candidate> {
        loop {
            if self.candidates.is_empty() {
                for (&id, connection) in &self.open {
                    let usage = connection.usage();
                    if may_close(usage) {
                        self.candidates.push(Candidate { usage, id });
                    }
                }
                self.candidates.sort_unstable_by(|a, b| a.cmp(b).reverse());
            }

            // Skip a candidate from a search with another condition, and one that has been closed
            // or used since.
            let candidate = self.candidates.pop()?;
            if may_close(candidate.usage)
                && self.open.get(&candidate.id).is_some_and(|open| open.usage() == candidate.usage)
            {
                return Some(candidate);
            }
        }
    }
}

/// The slot of a connection, released when this is dropped.
pub(crate) struct Slot {
    id: u64,
    connection: Arc<Connection>,
    connections: Arc<Connections>,
}

impl Slot {
    /// Waits until the connection is told to close.
    pub(crate) async fn evicted(&self) {
        self.connection.close.notified().await;
    }

    /// Starts a request, either immediately or once a permit becomes free.
    pub(crate) async fn begin_request(&self, skip_queue: bool) -> Result<Request, ApiError> {
        let connection = self.connection.clone();
        let permit = if skip_queue {
            None
        } else {
            connection.set_activity(Activity::Queued);
            let permits = self.connections.permits.clone();
            tokio::select! {
                biased;
                permit = permits.acquire_owned() => permit.ok(),
                () = connection.refused.notified() => return Err(ApiError::new(
                    StatusCode::SERVICE_UNAVAILABLE,
                    "too many requests in flight (api.max-connections). Nothing was changed; retry \
                     in a moment",
                )),
            }
        };
        lock(&connection.state).permit = permit;
        connection.set_activity(Activity::Processing);
        Ok(Request { connection })
    }

    /// Wraps the stream of this connection to track its activity.
    pub(crate) fn watch<S>(&self, stream: S) -> WatchedStream<S> {
        WatchedStream { stream, connection: self.connection.clone() }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        lock(&self.connections.table).open.remove(&self.id);
    }
}

/// An in-flight request. It lasts until its response has been fully generated.
pub(crate) struct Request {
    connection: Arc<Connection>,
}

impl Drop for Request {
    fn drop(&mut self) {
        self.connection.set_activity(Activity::Flushing);
    }
}

impl Request {
    /// Wraps the body of the response. The request ends when the body has been sent or dropped.
    pub(crate) fn wrap_body(self, body: Body) -> Body {
        Body::new(TrackedBody { body, _request: self })
    }
}

struct TrackedBody {
    body: Body,
    _request: Request,
}

impl HttpBody for TrackedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// A stream that reports received data and completed writes.
pub(crate) struct WatchedStream<S> {
    stream: S,
    connection: Arc<Connection>,
}

impl<S> WatchedStream<S> {
    fn record_write(&self, result: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if result.is_ready() {
            self.connection.on_write();
        }
        result
    }
}

/// hyper doubles a connection's buffer whenever a read fills it, and keeps it while the connection
/// is idle. This keeps it at 16 KiB.
const MAX_READ_BYTES: u64 = 15 << 10;

impl<S: AsyncRead + Unpin> AsyncRead for WatchedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let filled = buffer.filled().len();
        let result =
            Pin::new(&mut (&mut self.stream).take(MAX_READ_BYTES)).poll_read(context, buffer);
        if buffer.filled().len() > filled {
            self.connection.record_incoming_data(&buffer.filled()[filled..]);
        }
        result
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WatchedStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.record_write(result)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.stream).poll_write_vectored(context, bytes);
        self.record_write(result)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let result = Pin::new(&mut self.stream).poll_flush(context);
        if result.is_ready() {
            self.connection.on_flush();
        }
        result
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
