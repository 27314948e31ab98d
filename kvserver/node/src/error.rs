//! Server startup errors, and conversions from other errors.

use kv_cluster::protocol::NodeError;
use std::io;

/// Why a server did not start, or has failed since.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The data directory cannot be used.
    #[error(transparent)]
    Folder(#[from] raft_wal::OpenError),
    /// The settings are invalid.
    #[error(transparent)]
    Settings(#[from] raft::StartError),
    /// The certificate cannot be used.
    #[error(transparent)]
    Tls(#[from] kv_cluster::TlsError),
    /// The server could not join its cluster; contains the complete message.
    #[error("{0}")]
    Join(String),
    /// Any other error; contains the complete message.
    #[error("{0}")]
    Other(String),
}

/// Turns an error or a message into the error for an invalid request.
pub(crate) fn invalid(error: impl ToString) -> NodeError {
    NodeError::Invalid(error.to_string())
}

/// Returns a function that wraps an I/O error as "cannot `action`: cause".
pub(crate) fn failed_to(action: impl std::fmt::Display) -> impl FnOnce(io::Error) -> StartError {
    move |error| StartError::Other(format!("cannot {action}: {error}"))
}
