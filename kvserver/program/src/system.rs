//! Checks the server's environment: the open file limit, and whether it is running in a container.

use std::env;
use std::net::SocketAddr;
use std::path::Path;

/// The file descriptors that a server needs in addition to its HTTP connections: for its disk,
/// peers and clients.
const RESERVED_FILES: usize = 1_000;

/// Raises the open file limit to allow `requested` HTTP connections, plus the same number for
/// health checks. Returns the number of connections that the limit allows, and a warning if that is
/// fewer than `requested`. A server that cannot open its next log file would have to stop.
pub(crate) fn reserve_connections(requested: usize) -> (usize, Option<String>) {
    let required_files = 2 * requested + RESERVED_FILES;
    let files = raise_file_limit(required_files);
    if files >= required_files {
        return (requested, None);
    }

    // Give HTTP and health checks a quarter of the files each, which leaves half for the rest.
    let connections = requested.min(files / 4).max(1);
    let warning = format!(
        "the limit of {files} open files is too low for {requested} HTTP connections \
         (api.max-connections), so only {connections} are allowed. Raise the limit with `ulimit \
         -n` or LimitNOFILE in systemd"
    );
    (connections, Some(warning))
}

/// Raises the open file limit to at least `requested` if possible. Returns the resulting limit.
#[cfg(unix)]
fn raise_file_limit(requested: usize) -> usize {
    use nix::sys::resource::{Resource::RLIMIT_NOFILE, getrlimit, setrlimit};
    let Ok((soft_limit, hard_limit)) = getrlimit(RLIMIT_NOFILE) else { return usize::MAX };
    let required_limit = requested as u64;

    // Try the hard limit, and then only as much as is required: some systems report an unlimited
    // hard limit but reject that value.
    let mut limit = soft_limit;
    if soft_limit < required_limit {
        for candidate in [hard_limit, hard_limit.min(required_limit)] {
            if setrlimit(RLIMIT_NOFILE, candidate, hard_limit).is_ok() {
                limit = candidate;
                break;
            }
        }
    }
    usize::try_from(limit).unwrap_or(usize::MAX)
}

#[cfg(not(unix))]
fn raise_file_limit(_: usize) -> usize {
    usize::MAX
}

/// Returns a warning if the server runs in a container and its HTTP address cannot be reached from
/// outside.
pub(crate) fn container_warning(http: SocketAddr) -> Option<String> {
    // Docker and Podman create these files, other runtimes set the variable, and Kubernetes sets a
    // variable holding its own address.
    let is_container = ["/.dockerenv", "/run/.containerenv"]
        .iter()
        .any(|file| Path::new(file).exists())
        || ["container", "KUBERNETES_SERVICE_HOST"].iter().any(|name| env::var_os(name).is_some());
    if !is_container || !http.ip().is_loopback() {
        return None;
    }

    Some(format!(
        "HTTP listens on {http}, which cannot be reached from outside this container unless it \
         uses the host's network. For a published port (`docker run -p`), set \
         KVSERVER_API_LISTEN=0.0.0.0:{}, with certificates or KVSERVER_SECURITY_UNPROTECTED=true",
        http.port()
    ))
}
