//! The errors of a [`Client`](super::Client).

use crate::protocol::NodeError;
use crate::refusal::RequestError;
use crate::store_client::Failure;
use kv_store::CommandError;

/// Why a request failed, and whether it may have changed the store.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The request has changed nothing, and never will. It is safe to repeat.
    #[error(transparent)]
    NotApplied(#[from] Cause),
    /// The write may have been applied, or may still be applied, at most once.
    #[error("the outcome of the write is unknown: no server confirmed it. Read before you retry")]
    OutcomeUnknown,
}

/// Why a request was not applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Cause {
    /// The store refused it, for example because a lease has expired or a permission is missing.
    #[error(transparent)]
    Refused(CommandError),
    /// The request, the addresses or the login are invalid, or the response would be too large.
    #[error("{0}")]
    Invalid(String),
    /// The store has reached its memory quota, or its disk is nearly full.
    #[error("{}", NodeError::NoSpace)]
    Full,
    /// No server could execute it in time. It may succeed later.
    #[error("{0}")]
    Unavailable(String),
}

impl From<RequestError<'_>> for Error {
    fn from(error: RequestError<'_>) -> Error {
        match error {
            RequestError::Refused(NodeError::Auth(denial)) => Error::refused(denial.into()),
            RequestError::Failed(failures) if failures.are_permanent() => {
                Cause::Invalid(failures.message()).into()
            }
            error => Error::from_read(error.into()),
        }
    }
}

impl Error {
    pub(crate) fn refused(error: CommandError) -> Error {
        Cause::Refused(error).into()
    }

    /// Converts the failure of a request that writes nothing.
    pub(crate) fn from_read(failure: Failure) -> Error {
        match failure {
            Failure::No(reason) | Failure::Usage(reason) => Cause::Invalid(reason).into(),
            Failure::Cluster(reason) => Cause::Unavailable(reason).into(),
        }
    }

    pub(super) fn from_write(error: NodeError) -> Error {
        let cause = match error {
            NodeError::Unknown | NodeError::UnderWay => return Error::OutcomeUnknown,
            NodeError::Auth(error) => Cause::Refused(error.into()),
            NodeError::Invalid(reason) | NodeError::TooLarge(reason) => Cause::Invalid(reason),
            NodeError::NoSpace => Cause::Full,
            NodeError::NoLeader | NodeError::Busy | NodeError::Removed | NodeError::Stopping => {
                Cause::Unavailable(error.to_string())
            }
        };
        cause.into()
    }
}
