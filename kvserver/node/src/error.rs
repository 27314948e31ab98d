//! Server startup errors.

use std::io;

/// Why a server did not start.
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

/// Returns a function that wraps an I/O error as "cannot `what`: cause".
pub(crate) fn failed_to(what: impl std::fmt::Display) -> impl FnOnce(io::Error) -> StartError {
    move |why| StartError::Other(format!("cannot {what}: {why}"))
}
