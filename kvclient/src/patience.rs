//! The client's timeouts, and the errors that it returns.

use crate::protocol::TooLarge;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A client's timeouts and intervals. In a simulation, they are in virtual time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Patience {
    /// Timeout for one attempt. It must be longer than it takes a server to detect that it has no
    /// quorum.
    pub attempt: Duration,
    /// Timeout for an operation, including all attempts.
    pub operation: Duration,
    /// Delay between attempts. Unavailable servers are polled at ten times this interval.
    pub pause: Duration,
}

impl Default for Patience {
    /// 4 s per attempt, 60 s per operation, and 50 ms between attempts.
    fn default() -> Self {
        Patience {
            attempt: Duration::from_secs(4),
            operation: Duration::from_secs(60),
            pause: Duration::from_millis(50),
        }
    }
}

/// Why an operation has no result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum KvError {
    /// No server with a quorum accepted the operation, so it was not applied and never will be. (A
    /// network that duplicates requests could still deliver it. TCP does not.)
    #[error(
        "no server with a quorum accepted the operation within {within:?}. It was not applied; \
         retry it"
    )]
    NoQuorum {
        /// How long the client tried.
        within: Duration,
    },
    /// A server may have accepted the operation, but no server confirmed the result.
    #[error("no response within {within:?}, so the outcome of the operation is unknown")]
    Unknown {
        /// How long the client tried.
        within: Duration,
    },
    /// The operation exceeds the size limit and was not sent.
    #[error(transparent)]
    TooLarge(#[from] TooLarge),
    /// The response does not match the operation.
    #[error("protocol error: unexpected response {got} to {call}")]
    Nonsense {
        /// The operation.
        call: String,
        /// The response.
        got: String,
    },
}
