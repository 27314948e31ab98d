//! The interface between the load generator and a store.

use raftlab_types::{KvCall, KvOutcome};
use std::ops::Range;

/// A store with several servers. Each thread of the generator uses a clone.
pub trait Store: Clone + Send + 'static {
    /// The type of its clients.
    type Client: Client + 'static;

    /// Connects the clients with these numbers. They are assigned to servers round-robin, starting
    /// with client 0 on the first server, so that every store receives an evenly distributed load.
    ///
    /// # Errors
    /// Returns an error that names the unreachable server and the cause.
    fn connect(
        &self,
        clients: Range<usize>,
    ) -> impl Future<Output = anyhow::Result<Vec<Self::Client>>>;
}

/// A client. It runs one operation at a time.
pub trait Client {
    /// Runs an operation.
    ///
    /// # Errors
    /// Returns an error if the operation failed or its outcome is unknown.
    fn operate(&mut self, call: KvCall) -> impl Future<Output = Result<KvOutcome, OperationError>>;
}

/// Why an operation failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperationError {
    /// A short description of the error kind. Errors are grouped by this text, so it must not
    /// contain a key.
    pub kind: String,
    /// Whether the operation may have been applied or may be applied later.
    pub unknown: bool,
}

impl OperationError {
    /// Returns an error for an operation that was not applied and never will be.
    pub fn refused(kind: impl Into<String>) -> OperationError {
        OperationError { kind: kind.into(), unknown: false }
    }

    /// Returns an error for an operation whose outcome is unknown.
    pub fn unknown(kind: impl Into<String>) -> OperationError {
        OperationError { kind: kind.into(), unknown: true }
    }
}
