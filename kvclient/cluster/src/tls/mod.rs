//! Mutual TLS for a cluster. Clients need a certificate from the cluster's own certificate
//! authority, or a password.
//!
//! Each server's certificate contains the name `sN.server.raftlab`, which does not depend on its
//! address, so servers can move. Client certificates contain no such name.
//! [`make`](certificates::make) creates the authority and all certificates in one step.
//!
//! Invariants
//! - Every certificate that is presented must be issued by the cluster's CA.
//! - Updated certificates, keys and CAs apply to new connections without a restart. Working files
//!   are never replaced by files that other servers would reject.
//! - Once a CA is no longer trusted, the connections that it authenticated end: see [`Trust`].
//!
//! Decision: ring provides the cryptography. Rejected: aws-lc, which adds a minute to the build for
//! a post-quantum key exchange.

mod anchor;
mod authority;
pub mod certificates;
mod endpoint;
mod key;
mod peer;
mod pem;
mod plaintext;
pub mod rotation;
mod verify;
mod x509;

pub use anchor::Anchor;
pub use authority::Authority;
pub use endpoint::{AcceptOptions, Files, RELOAD_TIME, Tls, TlsError};
pub use peer::{KeyId, PeerCertificate, Trust};
pub use plaintext::{Socket, reject_tls, warn_limited};
pub use verify::{explain_tls_error, log_refused_certificate};
pub use x509::Expiry;

/// Returns the name that a server's certificate must contain.
pub fn server_name(server: impl std::fmt::Display) -> String {
    format!("{server}.{ANY_SERVER}")
}

/// The name that every server's certificate contains.
pub const ANY_SERVER: &str = "server.raftlab";
