//! Checks whether the server is running in a container.

use std::env;
use std::net::SocketAddr;
use std::path::Path;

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
