//! The etcd v3 protocol on top of the versioned store, so that etcd clients such as `etcdctl`,
//! Kubernetes and Patroni work unchanged.
//!
//! ```text
//! gRPC ──▶ authority ─▶ grpc ─┐
//!                             ├─▶ methods ─▶ kv, watch, lease, lock, members, … ─▶ the server's store
//! JSON ──▶ http1 ─▶ gateway ──┘
//! ```
//!
//! Invariants:
//! - Any server accepts any request.
//! - Responses, errors and events match those of etcd 3.5, character for character where clients
//!   compare strings. Unsupported features return an error that suggests an alternative, and are
//!   never emulated with made-up data.
//!
//! Decision: `h2` with a small gRPC layer, on the server's own thread. Rejected: `tonic`, whose
//! services must be `Send`, so that each request would wake two threads.

mod auth;
mod authority;
mod classify;
mod context;
mod convert;
mod encoded;
mod encoding;
mod exchange;
mod framing;
mod gateway;
mod grpc;
mod health;
mod http1;
mod json;
mod kv;
mod leader;
mod lease;
mod lock;
mod maintenance;
mod members;
pub mod messages;
mod methods;
mod snapshot;
mod status;
mod upload;
mod watch;

pub(crate) use snapshot::KEEP_REVISION;
pub use snapshot::{EtcdSnapshot, OversizedKey, is_etcd_snapshot};

use crate::access::session::{MAX_RANGES, Session};
use crate::access::usage::Usage;
use authority::{AuthorityRepair, PREFACE};
use context::{ConnectionLimits, ServerContext, Shared};
use futures::FutureExt;
use kv_cluster::tls::reject_tls;
use kv_http::metrics::Metrics;
use raftlab_types::Server;
use real_tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::{Semaphore, watch::Sender};
use tokio::time::sleep;
use xxhash_rust::xxh3::xxh3_64;

/// The maximum number of snapshots and hashes in progress. Each needs memory for every version in
/// the store.
const MAX_SCANS: usize = 2;
/// The maximum number of large answers that are being sent on one connection.
const MAX_SENDERS: usize = 16;

/// How much a connection reads before its calls get a turn to admit or refuse the data. Otherwise
/// h2 would first buffer everything that all clients have sent. At 16 KiB, hyper would double
/// its buffer.
const READ_TURN_BYTES: usize = 15 << 10;

/// How long a connection that has sent nothing may delay a shutdown.
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_millis(100);

/// Serves etcd clients.
#[derive(Clone)]
pub(crate) struct EtcdServer(Rc<Shared>);

impl EtcdServer {
    /// Creates the service for server `me` of this cluster.
    pub(crate) fn new(metrics: &Metrics, cluster: &str, me: Server) -> Self {
        EtcdServer(Rc::new(Shared {
            name_hash: xxh3_64(cluster.as_bytes()),
            me,
            method_metrics: methods::metrics(&metrics.etcd),
            scan_permits: Semaphore::new(MAX_SCANS),
            scan_waiters: Rc::default(),
            is_stopping: Sender::new(false),
        }))
    }

    /// Makes every connection end once its unary calls have been answered. Streams end with an
    /// error, so that their clients resume them on another server.
    pub(crate) fn shut_down(&self) {
        self.0.is_stopping.send_replace(true);
    }

    /// Serves a connection until it ends. The protocol is detected from its first bytes.
    ///
    /// # Errors
    /// Returns an error if the protocol is unknown, or the connection fails.
    pub(crate) async fn serve(
        self,
        session: Session,
        mut stream: impl AsyncRead + AsyncWrite + Unpin + 'static,
        usage: Usage,
    ) -> io::Result<()> {
        // Read until the bytes either are HTTP/2's preface, or differ from it.
        let mut prefix = Vec::with_capacity(PREFACE.len());
        while prefix.len() < PREFACE.len() && PREFACE.starts_with(&prefix) {
            let mut rest = (&mut stream).take((PREFACE.len() - prefix.len()) as u64);
            let length = tokio::select! {
                length = rest.read_buf(&mut prefix) => length?,
                () = self.0.wait_for_shutdown().then(|()| sleep(FIRST_REQUEST_TIMEOUT)) => {
                    return Ok(());
                }
            };
            if length == 0 {
                // The client has closed the connection.
                return Ok(());
            }
        }

        reject_tls(&prefix)?;

        let connection = Rc::new(ConnectionLimits {
            usage,
            range_permits: Semaphore::new(MAX_RANGES),
            send_permits: Semaphore::new(MAX_SENDERS).into(),
        });
        let ctx = ServerContext { session, shared: self.0, connection, call: None };
        let stream = PrefixedStream::new(prefix, stream);
        if stream.prefix == PREFACE {
            grpc::serve(stream, ctx).await
        } else {
            http1::serve(stream, ctx).await
        }
    }
}

/// A stream whose first bytes have already been read, and which takes turns with other tasks.
struct PrefixedStream<S> {
    prefix: Vec<u8>,
    stream: S,
    /// Set for HTTP/2.
    repair: Option<AuthorityRepair>,
    /// The bytes that have been read since the stream last had to wait.
    turn_bytes: usize,
}

impl<S> PrefixedStream<S> {
    fn new(prefix: Vec<u8>, stream: S) -> Self {
        let repair = if prefix == PREFACE { Some(AuthorityRepair::default()) } else { None };
        PrefixedStream { prefix, stream, repair, turn_bytes: 0 }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for PrefixedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.turn_bytes >= READ_TURN_BYTES {
            self.turn_bytes = 0;
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        if self.prefix.is_empty() {
            let start = buffer.filled().len();
            let limit = (READ_TURN_BYTES - self.turn_bytes) as u64;
            let result = Pin::new(&mut (&mut self.stream).take(limit)).poll_read(context, buffer);
            let length = buffer.filled().len() - start;
            self.turn_bytes = if result.is_ready() { self.turn_bytes + length } else { 0 };
            if let Some(repair) = &mut self.repair {
                repair.repair(&mut buffer.filled_mut()[start..]);
            }
            return result;
        }
        let length = self.prefix.len().min(buffer.remaining());
        buffer.put_slice(&self.prefix[..length]);
        self.prefix.drain(..length);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for PrefixedStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
