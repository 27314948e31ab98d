//! Reports the server's state to systemd, as sd_notify(3) describes.
//!
//! Rejected: the `sd-notify` crate. It takes an abstract address for a path, and blocks for as long
//! as the receiver's queue is full.

use std::ffi::OsStr;
use std::{env, io};

/// Sends a state such as `READY=1`. This has no effect without systemd.
pub(crate) fn notify(state: &str) {
    if let Some(address) = env::var_os("NOTIFY_SOCKET")
        && !address.is_empty()
        && let Err(error) = send(&address, state)
    {
        tracing::warn!("cannot send {state} to {} (NOTIFY_SOCKET): {error}", address.display());
    }
}

#[cfg(target_os = "linux")]
fn send(address: &OsStr, state: &str) -> io::Result<()> {
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::ffi::OsStrExt;
    use std::os::unix::net::{SocketAddr, UnixDatagram};
    use std::time::Duration;

    const TIMEOUT: Duration = Duration::from_secs(5);

    let address = match address.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(address)?,
    };
    let socket = UnixDatagram::unbound()?;
    socket.set_write_timeout(Some(TIMEOUT))?;
    socket.send_to_addr(format!("{state}\n").as_bytes(), &address).map(drop)
}

#[cfg(not(target_os = "linux"))]
fn send(_address: &OsStr, _state: &str) -> io::Result<()> {
    Ok(())
}
