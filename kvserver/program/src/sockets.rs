//! Opens the configured sockets, waiting if an address is not available yet.
//!
//! While a machine is booting, its host name or address may not be available yet. That is not a configuration error, so
//! the server waits.
//!
//! Invariant: unless explicitly allowed, a server without certificates never opens a socket that other machines can
//! reach, even if that becomes apparent only when its host name is resolved.

use crate::Failure;
use kv_http::ListenAddress;
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener};
use std::thread;
use std::time::{Duration, Instant};

/// Delay between attempts.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// How long to wait for a port that is in use, because a previous server may still be shutting down.
const PORT_IN_USE_TIMEOUT: Duration = Duration::from_secs(10);

/// A configured socket.
#[derive(Clone, Debug)]
pub(crate) struct Socket {
    /// The name of the setting.
    pub(crate) name: &'static str,
    pub(crate) place: ListenAddress,
    /// Whether clients can change keys without a certificate.
    pub(crate) unprotected: bool,
}

/// Why a socket cannot be opened.
pub(crate) enum SocketError {
    /// The settings are invalid.
    Invalid(String),
    /// The address is not available yet.
    Unavailable(String),
    /// The port is in use by another program, which may exit.
    InUse(String),
    /// The operating system denied permission.
    Denied(String),
}

impl Socket {
    /// Resolves the address. Returns the result and an optional warning. Blocks while a name is being resolved.
    pub(crate) fn resolve(&self) -> Result<(Vec<SocketAddr>, Option<String>), SocketError> {
        let Socket { name, place: ListenAddress { address, .. }, unprotected: open } = self;
        let found = self.place.resolve().map_err(|why| match why.kind() {
            ErrorKind::PermissionDenied => SocketError::Invalid(format!(
                "{name} is {address}, which other machines can reach. They could read and change every key. \
                 Use TLS (--security-auto, or `kv tls init`), or allow this with \
                 --security-unprotected if the network is trusted"
            )),
            _ => SocketError::Unavailable(format!(
                "{name} is {address}, but the host name cannot be resolved yet ({why})"
            )),
        })?;
        let reached = *open && found.iter().any(|one| !one.ip().is_loopback());
        let warning = reached.then(|| {
            format!(
                "{name} is {address}: anyone who can reach it can read and change every key, and \
                traffic is not encrypted"
            )
        });
        Ok((found, warning))
    }

    fn try_to_listen(&self) -> Result<(TcpListener, Option<String>), SocketError> {
        let (found, warning) = self.resolve()?;
        let socket = TcpListener::bind(&found[..]).map_err(|why| {
            let (name, address) = (self.name, &self.place.address);
            match why.kind() {
                ErrorKind::AddrNotAvailable => SocketError::Unavailable(format!(
                    "{name} is {address}, but this machine does not have that address yet"
                )),
                ErrorKind::AddrInUse => {
                    SocketError::InUse(format!("cannot listen on {address} ({name}): {why}"))
                }
                _ => SocketError::Denied(format!("cannot listen on {address} ({name}): {why}")),
            }
        })?;
        Ok((socket, warning))
    }

    /// Opens the socket as soon as possible.
    pub(crate) fn listen(&self) -> Result<TcpListener, Failure> {
        let (begin, mut told) = (Instant::now(), String::new());
        loop {
            let why = match self.try_to_listen() {
                Ok((socket, warning)) => {
                    // For an IP address, the warning has already been logged.
                    warning
                        .filter(|_| self.place.is_host_name())
                        .iter()
                        .for_each(|warning| tracing::warn!("{warning}"));
                    return Ok(socket);
                }
                Err(SocketError::Invalid(why)) => return Err(Failure::usage(vec![why])),
                Err(SocketError::Denied(why)) => return Err(Failure::failed(why)),
                Err(SocketError::InUse(why)) if begin.elapsed() >= PORT_IN_USE_TIMEOUT => {
                    return Err(Failure::failed(why));
                }
                Err(SocketError::InUse(why) | SocketError::Unavailable(why)) => why,
            };
            if told != why {
                tracing::warn!("{why}; waiting for it to become available");
                told = why;
            }
            thread::sleep(RETRY_DELAY);
        }
    }
}
