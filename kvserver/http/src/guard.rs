//! Protects against requests from other websites in a browser on this machine: cross-site request
//! forgery and DNS rebinding.
//!
//! A web page can send requests to `localhost`, and a website can point its own domain name at
//! 127.0.0.1. In both cases, the headers differ from what curl and other programs send.
//!
//! Invariant: requests from non-browser clients are never rejected here if they address the server
//! by IP address, as `localhost`, or by a configured name. A server that is reachable from other
//! machines may have other names, which it can only learn from the settings.

use crate::answer::ApiError;
use axum::http::header::{HOST, ORIGIN};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderName, Request, StatusCode};
use kv_cluster::server_name;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// The accepted host names from the settings.
pub(crate) struct Hosts {
    names: Vec<String>,
}

impl Hosts {
    pub(crate) fn new(hosts: &[String]) -> Hosts {
        Hosts { names: hosts.iter().map(|host| host_name(host)).collect() }
    }

    fn contains(&self, host: &str) -> bool {
        self.names.contains(&host_name(host))
    }
}

/// Returns the normalized host name without the port.
fn host_name(host: &str) -> String {
    let authority = host.parse::<Authority>();
    let name = authority.as_ref().map_or(host, Authority::host);
    name.trim_matches(['[', ']']).trim_end_matches('.').to_ascii_lowercase()
}

pub(crate) struct Guard {
    /// Whether host names are restricted.
    is_restricted: bool,
    hosts: Arc<Hosts>,
}

impl Guard {
    /// Creates the guard for a socket. On a socket that other machines can reach, the configured
    /// names are enforced only if the socket gives access to keys, because Prometheus and
    /// orchestrators use their own host names.
    pub(crate) fn for_socket(address: SocketAddr, hosts: Arc<Hosts>, health_only: bool) -> Guard {
        let is_restricted = address.ip().is_loopback() || (!health_only && !hosts.names.is_empty());
        Guard { is_restricted, hosts }
    }

    pub(crate) fn check<B>(&self, request: &Request<B>) -> Result<(), ApiError> {
        let headers = request.headers();
        let host = header_text(headers, HOST);

        // Against DNS rebinding: the request must name this server, not another website.
        if self.is_restricted
            && let Some(host) = host
            && !is_local_host(host)
            && !self.hosts.contains(host)
        {
            return Err(ApiError::new(
                StatusCode::MISDIRECTED_REQUEST,
                format!(
                    "host name {} is not allowed. Use localhost or an IP address, or add the name \
                     to the api.hosts setting (for example, when using a proxy)",
                    host_name(host).escape_debug()
                ),
            ));
        }

        // Against request forgery: a browser's request must come from a page of this server.
        if let Some(origin) = header_text(headers, ORIGIN)
            && self.is_cross_site(origin, host)
        {
            return Err(ApiError::new(
                StatusCode::FORBIDDEN,
                "cross-site requests are not allowed. Use a non-browser client, or a page served \
                 by this server",
            ));
        }
        Ok(())
    }

    /// Whether a page at `origin` belongs to another site than `host`.
    fn is_cross_site(&self, origin: &str, host: Option<&str>) -> bool {
        let origin_host = origin.split_once("://").map(|(_, origin_host)| origin_host);
        // Accept the configured names too, because a proxy may use a different host name or port
        // than the browser.
        origin_host != host
            && !origin_host.is_some_and(|origin_host| self.hosts.contains(origin_host))
    }
}

fn header_text(headers: &HeaderMap, name: HeaderName) -> Option<&str> {
    // Replace a value that is not text with an invalid name, so that it does not count as absent.
    headers.get(name).map(|value| value.to_str().unwrap_or("?"))
}

fn is_local_host(host: &str) -> bool {
    let name = host_name(host);
    // The names in server certificates share a suffix, which cannot belong to a website.
    let certificate_suffix = server_name("");
    let is_certificate_name = name.ends_with(&certificate_suffix);
    is_certificate_name
        || name == "localhost"
        || name.ends_with(".localhost")
        || name.parse::<IpAddr>().is_ok()
}
