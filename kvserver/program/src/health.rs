//! `kvserver health`: checks a server on this machine over HTTP, so that a container image needs no
//! separate tool for health checks.

use crate::Failure;
use crate::settings::Settings;
use kv_cluster::{Tls, server_name};
use raftlab_types::Server;
use std::io::{self, ErrorKind};
use std::net::Ipv4Addr;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

/// Timeout after which a server is considered unhealthy.
const TIMEOUT: Duration = Duration::from_secs(3);
/// How much of a response is read.
const MAX_RESPONSE_BYTES: u64 = 1 << 20;

pub(crate) struct Response {
    pub(crate) status: u16,
    body: String,
}

/// What is needed to reach a server that uses TLS.
pub(crate) struct TlsTarget {
    tls: Tls,
    /// The server whose certificate is expected.
    server: Server,
}

pub(crate) fn main(settings: &Settings, ready: bool) -> Result<(), Failure> {
    let plan = settings.plan().map_err(Failure::usage_errors)?;
    // Prefer the health socket, which never uses TLS.
    let (address, tls) = match (plan.sockets.health, plan.sockets.http) {
        (Some(socket), _) => (socket.listen_address.address, None),
        (None, Some(socket)) => (
            socket.listen_address.address,
            plan.tls.map(|tls| TlsTarget { tls, server: plan.server.me }),
        ),
        (None, None) => {
            let reason =
                "cannot check the server over HTTP, because api.listen and health.listen are off";
            return Err(Failure::usage(reason));
        }
    };

    match get(&address, if ready { "/readyz" } else { "/livez" }, tls) {
        Ok(Response { status: 200, .. }) => Ok(()),
        Ok(Response { body, .. }) => {
            Err(Failure::failed(format!("the server at {address} reports: {}", body.trim())))
        }
        Err(error) => Err(Failure::failed(format!("no response from {address}: {error}"))),
    }
}

/// Sends a request to a server on this machine.
pub(crate) fn get(address: &str, path: &str, tls: Option<TlsTarget>) -> io::Result<Response> {
    let request =
        async { tokio::time::timeout(TIMEOUT, connect_and_exchange(address, path, tls)).await };
    let Ok(result) = labrpc::real::run(request)? else {
        return Err(io::Error::new(ErrorKind::TimedOut, "request timed out"));
    };
    parse_response(&result?)
        .ok_or_else(|| io::Error::new(ErrorKind::InvalidData, "not an HTTP response"))
}

async fn connect_and_exchange(
    address: &str,
    path: &str,
    tls: Option<TlsTarget>,
) -> io::Result<String> {
    let mut addresses = labrpc::system::resolve(address).await?;
    for address in addresses.iter_mut().filter(|address| address.ip().is_unspecified()) {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }

    let socket = TcpStream::connect(&addresses[..]).await?;
    match tls {
        None => exchange(socket, path).await,
        // The server accepts its own certificate.
        Some(TlsTarget { tls, server }) => {
            exchange(tls.connect(socket, &server_name(server)).await?, path).await
        }
    }
}

fn parse_response(text: &str) -> Option<Response> {
    let status = text.split(' ').nth(1)?.parse().ok()?;
    let (_header, body) = text.split_once("\r\n\r\n")?;
    Some(Response { status, body: body.to_owned() })
}

/// Sends the request and reads the response. With HTTP/1.0, the response ends when the connection
/// is closed.
async fn exchange(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    path: &str,
) -> io::Result<String> {
    stream.write_all(format!("GET {path} HTTP/1.0\r\nhost: localhost\r\n\r\n").as_bytes()).await?;
    let mut response = String::new();
    stream.take(MAX_RESPONSE_BYTES).read_to_string(&mut response).await?;
    Ok(response)
}
