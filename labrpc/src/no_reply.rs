//! Calls that end without a reply.

use std::io::ErrorKind;
use tarpc::ServerError;

/// The service to which a caller reports that it has dropped a call. Such a message has no reply,
/// and the simulation does not count it as a call.
pub const CANCELLATION_SERVICE: &str = "raftlab::cancel";

/// Why a call has no reply. It travels as a [`ServerError`], the only error that handlers can
/// return and that every released peer can decode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum NoReply {
    /// The simulated network has lost a message, or the server is down.
    Lost,
    /// The caller no longer waits. If a handler returns this, the simulation sends nothing.
    Unwanted,
}

impl NoReply {
    /// Returns the error that stands for it.
    pub fn error(self) -> ServerError {
        let detail = match self {
            NoReply::Lost => "no answer",
            NoReply::Unwanted => "the call has expired or was cancelled",
        };
        ServerError::new(ErrorKind::TimedOut, detail.to_owned())
    }
}
