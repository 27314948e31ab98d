//! Detects clients that connect without TLS to a server that requires it, and responds with an
//! explanation. Also detects the opposite mistake.

use portable_tokio::time::Instant;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{self, Cursor, ErrorKind};
use std::time::Duration;
use tokio::io::{
    AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, Chain, Join, ReadHalf, WriteHalf, join,
    split,
};
use tokio::time::timeout;

/// A socket whose first byte has already been read.
pub type Socket<S> = Join<Chain<Cursor<Vec<u8>>, ReadHalf<S>>, WriteHalf<S>>;

/// The first byte of every TLS connection.
const TLS_HANDSHAKE_BYTE: u8 = 0x16;
/// The first bytes of a TLS handshake: the type of its record, and the major version.
const TLS_HELLO_PREFIX: [u8; 2] = [TLS_HANDSHAKE_BYTE, 0x03];
/// How long to drain the rest of a rejected request.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// Minimum interval between identical log messages.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Inspects the first byte of a connection, and returns a socket that yields that byte again. A
/// plain HTTP request gets an explanatory response instead, because people often send one by hand.
pub(crate) async fn open<S: AsyncRead + AsyncWrite>(socket: S) -> io::Result<Socket<S>> {
    let (mut reader, mut writer) = split(socket);
    let mut first_byte = vec![0];
    reader.read_exact(&mut first_byte).await?;

    // An HTTP request starts with its method, such as `GET`.
    if first_byte[0].is_ascii_uppercase() {
        writer.write_all(tls_required_response().as_bytes()).await?;
        writer.shutdown().await?;
        // Read the rest of the request, because closing a socket with unread data can discard the
        // response.
        let drain =
            async { while reader.read(&mut [0; 4096]).await.is_ok_and(|count| count > 0) {} };
        let _ = timeout(DRAIN_TIMEOUT, drain).await;
        return Err(rejection_error(
            "rejected an HTTP request without TLS. Clients must use https:// and a certificate",
        ));
    }

    // Any other plaintext client is passed on, and gets an alert from the TLS handshake.
    if first_byte[0] != TLS_HANDSHAKE_BYTE {
        warn_limited(
            "rejected a connection without TLS: this server requires it. Enable TLS on all servers \
             and clients, or on none",
        );
    }
    Ok(join(Cursor::new(first_byte).chain(reader), writer))
}

/// Checks the first bytes of a connection to a port without TLS.
///
/// # Errors
/// Logs and returns an error if they start a TLS handshake.
pub fn reject_tls(first_bytes: &[u8]) -> io::Result<()> {
    if first_bytes.starts_with(&TLS_HELLO_PREFIX) {
        return Err(rejection_error(
            "rejected a TLS connection: no certificate is configured for this port. Either all \
             servers and clients must use TLS, or none",
        ));
    }
    Ok(())
}

fn rejection_error(reason: &'static str) -> io::Error {
    warn_limited(reason);
    io::Error::new(ErrorKind::InvalidData, reason)
}

fn tls_required_response() -> String {
    let reason = "this server requires TLS. Use https:// and a certificate issued by the cluster's \
                  CA, for example `curl --cacert ca.pem --cert kv.pem --key kv-key.pem`";
    let body = format!("{{\"success\":false,\"error\":\"{reason}\"}}\n");
    let length = body.len();
    format!(
        "HTTP/1.1 400 Bad Request\r\ncontent-type: application/json\r\ncontent-length: {length}\r\n\
         connection: close\r\n\r\n{body}"
    )
}

/// Logs a rate-limited warning about a client. Some clients retry several times per second.
pub fn warn_limited(reason: &'static str) {
    if should_log(reason) {
        tracing::warn!("{reason}");
    }
}

/// Returns true at most once per [`LOG_INTERVAL`] for each message, and notes the time if it does.
pub(crate) fn should_log(message: &'static str) -> bool {
    thread_local! {
        /// Not shared between threads, so that simulated runs do not affect each other.
        static LAST_LOGGED: RefCell<BTreeMap<&'static str, Instant>> = const { RefCell::new(BTreeMap::new()) };
    }
    LAST_LOGGED.with_borrow_mut(|last_logged| {
        let is_due = last_logged.get(message).is_none_or(|time| time.elapsed() >= LOG_INTERVAL);
        if is_due {
            last_logged.insert(message, Instant::now());
        }
        is_due
    })
}
