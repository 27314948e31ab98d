//! Errors returned by requests to the replicated state machine.

/// Why a request failed to produce a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The request was not applied.
    #[error("no leader with a quorum accepted the request in time. It was not applied; retry it")]
    NoLeader,
    /// The leader's disk is nearly full, or the data has reached a memory quota.
    #[error("the store is full. Writes are rejected until space is freed")]
    NoSpace,
    /// The request may or may not take effect.
    #[error(
        "the leader failed before it replied, so the outcome is unknown. Check the data before you \
         retry"
    )]
    Unknown,
}
