//! Connects programs to a running cluster. Applications use [`client::Client`]. Below it,
//! [`Cluster`] manages the connections to the servers, on a single thread.
//!
//! Invariants
//! - Every connection starts with a [`handshake`], so a server that belongs to another cluster or
//!   runs an incompatible version rejects it with an error message.
//! - Servers assign client IDs, and reuse an ID only after assigning millions of others.
//!
//! Contains no server logic.

pub mod auth;
pub mod backup;
pub mod client;
mod cluster;
mod deprecated;
mod expiries;
pub mod handshake;
mod hidden;
pub mod join;
pub mod json;
#[doc(hidden)]
pub mod last_entry;
pub mod lease;
pub mod lock;
mod probe;
pub mod protocol;
mod refusal;
mod retry;
mod rotation;
pub mod services;
mod single_write;
mod store_client;
mod timeouts;
pub mod tls;
pub mod tolerance;
#[doc(hidden)]
pub mod trace;
pub mod transfer;

pub use crate::tls::{Expiry, Files, Tls, TlsError, certificates, server_name};
pub use cluster::{Cluster, ClusterError, Options};
pub use hidden::HiddenPairs;
pub use protocol::{NodeClient, parse_server_id, resolve_server_name};
pub use refusal::describe_rpc_error;
pub use single_write::Reservation;
pub use store_client::{Failure, StoreClient};
pub use timeouts::RESPONSE_TIMEOUT;

#[doc(hidden)]
#[allow(deprecated, reason = "former names")]
pub use deprecated::{Ends, greeting, id, named, reason};
