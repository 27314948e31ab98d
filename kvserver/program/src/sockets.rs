//! Opens the configured sockets, waiting if an address is not available yet.
//!
//! While a machine is booting, its host name or address may not be available yet. That is not a
//! configuration error, so the server waits.
//!
//! Invariant: unless explicitly allowed, a server without certificates never opens a socket that
//! other machines can reach, even if that becomes apparent only when its host name is resolved.

use crate::Failure;
use kv_http::ListenAddress;
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener};
use std::thread;
use std::time::{Duration, Instant};

/// Delay between attempts.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// How long to wait for a port that is in use, because a previous server may still be shutting
/// down.
const PORT_IN_USE_TIMEOUT: Duration = Duration::from_secs(10);

/// A configured socket.
#[derive(Clone, Debug)]
pub(crate) struct Socket {
    /// The name of the setting.
    pub(crate) name: &'static str,
    pub(crate) listen_address: ListenAddress,
    /// Whether clients can change keys without a certificate.
    pub(crate) is_unprotected: bool,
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

/// The result of resolving a socket's address.
pub(crate) struct Resolved {
    addresses: Vec<SocketAddr>,
    /// Set if other machines could change keys through the socket without a certificate.
    pub(crate) warning: Option<String>,
}

impl Socket {
    /// Resolves the address. Blocks while a name is being resolved.
    pub(crate) fn resolve(&self) -> Result<Resolved, SocketError> {
        let Socket { name, listen_address: ListenAddress { address, .. }, is_unprotected } = self;
        let addresses = self.listen_address.resolve().map_err(|error| match error.kind() {
            ErrorKind::PermissionDenied => SocketError::Invalid(format!(
                "{name} is {address}, which other machines can reach. They could read and change \
                 every key. Use TLS (--security-auto, or `kv tls init`), or allow this with \
                 --security-unprotected if the network is trusted"
            )),
            _ => SocketError::Unavailable(format!(
                "{name} is {address}, but the host name cannot be resolved yet ({error})"
            )),
        })?;
        let is_exposed =
            *is_unprotected && addresses.iter().any(|address| !address.ip().is_loopback());
        if !is_exposed {
            return Ok(Resolved { addresses, warning: None });
        }
        let warning = format!(
            "{name} is {address}: anyone who can reach it can read and change every key, and \
             traffic is not encrypted"
        );
        Ok(Resolved { addresses, warning: Some(warning) })
    }

    /// Makes one attempt to open the socket, and logs a warning if that exposes the keys.
    fn try_to_listen(&self) -> Result<TcpListener, SocketError> {
        let Resolved { addresses, warning } = self.resolve()?;
        let socket = TcpListener::bind(&addresses[..]).map_err(|error| {
            let name = self.name;
            let address = &self.listen_address.address;
            match error.kind() {
                ErrorKind::AddrNotAvailable => SocketError::Unavailable(format!(
                    "{name} is {address}, but this machine does not have that address yet"
                )),
                ErrorKind::AddrInUse => {
                    SocketError::InUse(format!("cannot listen on {address} ({name}): {error}"))
                }
                _ => SocketError::Denied(format!("cannot listen on {address} ({name}): {error}")),
            }
        })?;

        // For an IP address, the warning was logged with those about the settings.
        if self.listen_address.is_host_name()
            && let Some(warning) = warning
        {
            tracing::warn!("{warning}");
        }
        Ok(socket)
    }

    /// Opens the socket as soon as possible.
    pub(crate) fn listen(&self) -> Result<TcpListener, Failure> {
        let start = Instant::now();
        let mut last_warning = String::new();
        loop {
            let reason = match self.try_to_listen() {
                Ok(socket) => return Ok(socket),
                Err(SocketError::Invalid(reason)) => return Err(Failure::usage(reason)),
                Err(SocketError::Denied(reason)) => return Err(Failure::failed(reason)),
                Err(SocketError::InUse(reason)) if start.elapsed() >= PORT_IN_USE_TIMEOUT => {
                    return Err(Failure::failed(reason));
                }
                Err(SocketError::InUse(reason) | SocketError::Unavailable(reason)) => reason,
            };
            if last_warning != reason {
                tracing::warn!("{reason}; waiting for it to become available");
                last_warning = reason;
            }
            thread::sleep(RETRY_DELAY);
        }
    }
}
