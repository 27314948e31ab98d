//! Opens the configured sockets, waiting if an address is not available yet.
//!
//! While a machine is booting, its host name or address may not be available yet. That is not a
//! configuration error, so the server waits.
//!
//! Invariant: unless explicitly allowed, a server without certificates never opens a socket that
//! other machines can reach, even if that becomes apparent only when its host name is resolved.

use crate::Failure;
use kv_http::{ListenAddress, listen_on};
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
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

/// Why a socket's address cannot be used.
pub(crate) enum SocketError {
    /// The settings are invalid.
    Invalid(String),
    /// The address is not available yet.
    Unavailable(String),
}

/// The result of resolving a socket's address.
pub(crate) struct Resolved {
    pub(crate) addresses: Vec<SocketAddr>,
    /// Set if other machines could change keys through the socket without a certificate.
    pub(crate) warning: Option<String>,
}

impl Socket {
    /// Fails if the two sockets cannot both be open. Port 0 means any free port. Host names are
    /// compared only by their spelling.
    pub(crate) fn check_distinct(&self, other: &Socket) -> Result<(), String> {
        let [first, second] = [self, other].map(|socket| &socket.listen_address.address);
        let overlaps = match (first.parse(), second.parse()) {
            (Ok(first), Ok(second)) => covers(first, second) || covers(second, first),
            _ => first == second,
        };
        if overlaps && !first.ends_with(":0") {
            return Err(format!(
                "{} and {} have the same address, {second}. Use different ports",
                self.name, other.name
            ));
        }
        Ok(())
    }

    /// Returns this socket with an address that its host name has resolved to.
    pub(crate) fn at(&self, address: SocketAddr) -> Socket {
        let mut socket = self.clone();
        socket.listen_address.address = address.to_string();
        socket
    }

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

    /// Opens the socket as soon as possible, and logs a warning if that exposes the keys.
    pub(crate) fn listen(&self) -> Result<TcpListener, Failure> {
        let start = Instant::now();
        let mut last_warning = String::new();
        loop {
            let reason = match self.resolve() {
                Ok(Resolved { addresses, warning }) => match bind(&addresses, listen_on) {
                    Ok(socket) => {
                        // For an IP address, it was logged with the warnings about the settings.
                        if self.listen_address.is_host_name()
                            && let Some(warning) = warning
                        {
                            tracing::warn!("{warning}");
                        }
                        return Ok(socket);
                    }
                    Err(error) => self.reason_to_wait(&error, start.elapsed())?,
                },
                Err(SocketError::Invalid(reason)) => return Err(Failure::usage(reason)),
                Err(SocketError::Unavailable(reason)) => reason,
            };
            if last_warning != reason {
                tracing::warn!("{reason}; waiting for it to become available");
                last_warning = reason;
            }
            thread::sleep(RETRY_DELAY);
        }
    }

    /// Describes why the socket did not open. Fails if it is not worth waiting any longer.
    fn reason_to_wait(&self, error: &io::Error, waited: Duration) -> Result<String, Failure> {
        let Socket { name, listen_address: ListenAddress { address, .. }, .. } = self;
        let reason = format!("cannot listen on {address} ({name}): {error}");
        match error.kind() {
            ErrorKind::AddrNotAvailable => {
                Ok(format!("{name} is {address}, but this machine does not have that address yet"))
            }
            ErrorKind::AddrInUse if waited < PORT_IN_USE_TIMEOUT => Ok(reason),
            _ => Err(Failure::failed(reason)),
        }
    }
}

/// Whether a socket at `first` takes the address `second`. Linux reserves the port of a wildcard
/// address on every interface. `[::]` includes IPv4, unless the machine is configured otherwise.
fn covers(first: SocketAddr, second: SocketAddr) -> bool {
    let is_dual_stack = || {
        let setting = std::fs::read_to_string("/proc/sys/net/ipv6/bindv6only");
        !setting.is_ok_and(|setting| setting.trim() == "1")
    };
    let is_wildcard = cfg!(target_os = "linux")
        && first.ip().is_unspecified()
        && (first.is_ipv4() == second.is_ipv4() || (first.is_ipv6() && is_dual_stack()));
    first == second || (is_wildcard && first.port() == second.port())
}

/// Opens the first address that this machine has; [`ListenAddress::watch_dns`] adds the others.
/// Fails if any of them is in use, because some clients would reach the other process.
fn bind<T>(addresses: &[SocketAddr], open: impl Fn(SocketAddr) -> io::Result<T>) -> io::Result<T> {
    let mut sockets = Vec::new();
    let mut errors = Vec::new();
    for (index, address) in addresses.iter().enumerate() {
        // A hosts file may list an address twice.
        if addresses[..index].contains(address) {
            continue;
        }
        match open(*address) {
            Ok(socket) => sockets.push(socket),
            Err(error) if error.kind() == ErrorKind::AddrInUse => return Err(error),
            // `[::]` stands for all interfaces, also on a machine without IPv6.
            Err(_) if address.ip() == Ipv6Addr::UNSPECIFIED => {
                sockets.push(open((Ipv4Addr::UNSPECIFIED, address.port()).into())?);
            }
            Err(error) => errors.push(error),
        }
    }
    if let Some(socket) = sockets.into_iter().next() {
        return Ok(socket);
    }

    // A privileged port will never open. A missing address may, unlike a missing address family.
    let decisive_error = errors.into_iter().min_by_key(|error| match error.kind() {
        ErrorKind::PermissionDenied => 0,
        ErrorKind::AddrNotAvailable => 1,
        _ => 2,
    });
    Err(decisive_error.unwrap_or_else(|| ErrorKind::AddrNotAvailable.into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ErrorKind::{AddrInUse, AddrNotAvailable, PermissionDenied, Unsupported};

    #[test]
    fn an_occupied_address_stops_the_start_but_a_missing_family_does_not() {
        let [v4, v6, any_v4, any_v6] = ["127.0.0.1:1", "[::1]:1", "0.0.0.0:1", "[::]:1"]
            .map(|text| text.parse::<SocketAddr>().expect("an address"));
        for (addresses, v4_error, v6_error, expected) in [
            (&[v6, v4][..], None, None, Ok(v6)),
            (&[v6, v4], Some(AddrInUse), None, Err(AddrInUse)),
            (&[v6, v4], None, Some(AddrInUse), Err(AddrInUse)),
            (&[v4, v6], Some(AddrInUse), Some(AddrNotAvailable), Err(AddrInUse)),
            (&[v6, v4], None, Some(AddrNotAvailable), Ok(v4)),
            (&[v6, v4], None, Some(Unsupported), Ok(v4)),
            (&[v4, v6], Some(AddrNotAvailable), Some(Unsupported), Err(AddrNotAvailable)),
            (&[v4, v6], Some(PermissionDenied), Some(AddrNotAvailable), Err(PermissionDenied)),
            (&[any_v6], None, Some(Unsupported), Ok(any_v4)),
            (&[any_v6], None, Some(AddrInUse), Err(AddrInUse)),
        ] {
            let open = |address: SocketAddr| {
                let error = if address.is_ipv4() { v4_error } else { v6_error };
                error.map_or(Ok(address), |kind| Err(io::Error::from(kind)))
            };
            let result = bind(addresses, open).map_err(|error| error.kind());
            assert_eq!(result, expected, "{addresses:?} {v4_error:?} {v6_error:?}");
        }
    }
}
