//! Calls over TCP: the real implementation behind [`End`](crate::End). It carries tarpc services
//! over its own framing, because tarpc's server spawns tasks for each call, which takes longer than
//! handling the call itself.
//!
//! The caller uses a [`Connection`]; the server uses a [`Listener`] and [`serve`]. Each message is
//! a frame: a 4-byte big-endian length, followed by the postcard-encoded message.
//!
//! Invariants
//! - A call finishes within its timeout, which includes the time to connect and any time spent
//!   queued because too many calls are in flight.
//! - A request is sent at most once. After [`RpcError::Send`](tarpc::client::RpcError::Send), it
//!   was not sent; after any other error, it may have been executed.
//! - A handler runs until it completes or its server stops; it is never cancelled because its
//!   caller disconnected.
//! - No matter what a peer sends, it can only break its own connection.
//!
//! This module works only inside a `LocalSet`, a `LocalRuntime`, or a simulation that has
//! [sockets](crate::system).

mod client;
mod codec;
mod exchange;
mod frames;
mod server;

pub use crate::socket::{Stream, configure};
pub use client::{Connection, MAX_BACKOFF, Unreachable};
pub use server::{Listener, Server, answer, serve, serve_sockets, serve_streams};

use crate::LocalBoxFuture;
use std::io;
use std::rc::Rc;
use std::time::Duration;
use tokio::net::TcpStream;

#[doc(hidden)]
#[allow(deprecated, reason = "former names")]
pub use crate::deprecated::Gate;

/// The limits of a [`Connection`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// Timeout for one connection attempt, including name resolution. 1 s by default.
    pub connect_timeout: Duration,
    /// Timeout for a call, including the time to connect. 5 s by default.
    pub call_timeout: Duration,
    /// Maximum number of calls in flight, at least 1. Additional calls are queued, and the wait
    /// counts towards their timeout. 1000 by default.
    pub max_in_flight: usize,
    /// Maximum size of a message in bytes, in either direction; at most 2³² - 1. A larger request
    /// fails on the caller's side. Defaults to 16 MiB, the same as for a [`Listener`].
    pub max_frame_bytes: usize,
}

const MAX_FRAME_BYTES: usize = 16 << 20;

impl Default for Options {
    fn default() -> Self {
        Options {
            connect_timeout: Duration::from_secs(1),
            call_timeout: Duration::from_secs(5),
            max_in_flight: 1000,
            max_frame_bytes: MAX_FRAME_BYTES,
        }
    }
}

/// Establishes a connection that is ready for messages: opens the socket, sets up encryption, and
/// performs a handshake.
pub trait Connector: 'static {
    /// Opens a connection. By default, it [connects](Connector::connect) and
    /// [passes](Connector::pass) a socket of the operating system. A connector that also runs in a
    /// simulation uses [`system::connect`](crate::system::connect).
    fn open(
        self: Rc<Self>,
        address: String,
    ) -> LocalBoxFuture<'static, io::Result<Box<dyn Stream>>> {
        Box::pin(async move {
            let socket = self.connect(address).await?;
            configure(&socket)?;
            self.pass(socket).await
        })
    }

    /// Opens the socket. By default, connects to `address`.
    fn connect(&self, address: String) -> LocalBoxFuture<'static, io::Result<TcpStream>> {
        Box::pin(TcpStream::connect(address))
    }

    /// Creates the stream that carries messages, or returns an error that explains why the
    /// connection is not allowed.
    fn pass(&self, socket: TcpStream) -> LocalBoxFuture<'static, io::Result<Box<dyn Stream>>> {
        Box::pin(async { Ok(Box::new(socket) as Box<dyn Stream>) })
    }
}

/// A plain socket, with no handshake or encryption.
struct PlainConnector;

impl Connector for PlainConnector {
    fn open(
        self: Rc<Self>,
        address: String,
    ) -> LocalBoxFuture<'static, io::Result<Box<dyn Stream>>> {
        Box::pin(async move {
            let (stream, _local_address) = crate::system::connect(&address).await?;
            Ok(stream)
        })
    }
}
