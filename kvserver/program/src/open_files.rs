//! Divides the process's open file limit among its ports.
//!
//! Invariant: even if all ports are at their limits, files remain for the log, snapshots and other
//! servers. A server that cannot open its next log file would have to stop.

use crate::settings::Plan;

/// The files that clients cannot take, unless that is more than half of all. A server needs about
/// 40 for itself, and up to 14 for each other server.
const RESERVED_FILES: usize = 200;
/// HTTP gets all the connections that are configured if the limit is at least twice their number
/// plus this.
const NON_HTTP_FILES: usize = 1_000;
/// `OPEN_MAX` on macOS.
#[cfg(unix)]
const PORTABLE_LIMIT: u64 = 10_240;

/// Raises the open file limit, and sets the number of connections for each port. Returns a warning
/// if HTTP gets fewer than are configured.
pub(crate) fn limit_connections(plan: &mut Plan) -> Option<String> {
    let Plan { limits, sockets, server, .. } = plan;
    let requested = limits.connections;
    let required_files = 2 * requested + NON_HTTP_FILES;
    let files = raise_limit(required_files);
    if files < required_files {
        limits.connections = requested.min(files / 4).max(1);
    }
    limits.reserved_connections = (files / 32).clamp(1, limits.reserved_connections);

    // The ports for `kv` and for etcd clients get equal parts of what the others leave.
    let mut taken = RESERVED_FILES.min(files / 2);
    if sockets.http.is_some() {
        taken += limits.connections + limits.reserved_connections;
    }
    if sockets.health.is_some() {
        let health = health_limits(limits);
        taken += health.connections + health.reserved_connections;
    }
    let ports = if sockets.etcd.is_some() { 2 } else { 1 };
    server.max_connections = files.saturating_sub(taken) / ports;

    if sockets.http.is_none() || limits.connections == requested {
        return None;
    }
    Some(format!(
        "the limit of {files} open files is too low for {requested} HTTP connections \
         (api.max-connections), so only {} are allowed. Raise the limit with `ulimit -n` or \
         LimitNOFILE in systemd",
        limits.connections
    ))
}

/// Returns the limits of the port for health checks, which has few clients.
pub(crate) fn health_limits(http: &kv_http::Limits) -> kv_http::Limits {
    kv_http::Limits { connections: http.reserved_connections, ..http.clone() }
}

/// Raises the open file limit as far as possible, and returns it.
#[cfg(unix)]
fn raise_limit(required: usize) -> usize {
    use nix::sys::resource::{Resource::RLIMIT_NOFILE, getrlimit, setrlimit};
    let Ok((mut limit, hard_limit)) = getrlimit(RLIMIT_NOFILE) else { return usize::MAX };

    // Some systems report an unlimited hard limit but reject that value, so also try lower ones.
    for candidate in [hard_limit, PORTABLE_LIMIT, required as u64] {
        if candidate > limit && setrlimit(RLIMIT_NOFILE, candidate, hard_limit).is_ok() {
            limit = candidate;
        }
    }
    usize::try_from(limit).unwrap_or(usize::MAX)
}

#[cfg(not(unix))]
fn raise_limit(_: usize) -> usize {
    usize::MAX
}
