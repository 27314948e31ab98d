//! The byte streams under a connection.

use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

/// The stream that carries messages: a socket, or a wrapper around one.
pub trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<S: AsyncRead + AsyncWrite + Unpin> Stream for S {}

/// Prepares a socket for requests and responses.
///
/// Disables Nagle's algorithm, because each call waits for its reply, so there is nothing to batch.
/// Enables TCP keepalive, because a machine that loses power or its network never closes its
/// connections.
///
/// # Errors
/// Returns an error if the socket has been closed.
pub fn configure(socket: &TcpStream) -> io::Result<()> {
    // Keepalive pauses while data is unacknowledged, and Linux resends that for 15 minutes. This
    // limit applies to both, so data that is sent just before the last probe doubles it at most.
    #[cfg(target_os = "linux")]
    SockRef::from(socket).set_tcp_user_timeout(Some(Duration::from_secs(50)))?;

    // Elsewhere, the usual 9 probes end the connection after two minutes of silence.
    let keepalive = TcpKeepalive::new()
        .with_time(Duration::from_secs(30))
        .with_interval(Duration::from_secs(10));
    socket.set_nodelay(true)?;
    SockRef::from(socket).set_tcp_keepalive(&keepalive)
}
