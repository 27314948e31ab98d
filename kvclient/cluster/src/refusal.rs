//! Decides what a failed attempt means: whether another server, or a later attempt, may succeed.

use crate::protocol::{NodeClient, NodeError};
use kv_store::auth::AuthError;
use labrpc::tcp::Unreachable;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use tarpc::client::RpcError;

/// The reasons for which a handshake refuses a login.
const LOGIN_ERRORS: [AuthError; 6] = [
    AuthError::LoginRequired,
    AuthError::LoginFailed,
    AuthError::NoPassword,
    AuthError::TooManyAttempts,
    AuthError::InvalidToken,
    AuthError::CertificateRequired,
];

/// Why one server did not execute a request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AttemptError {
    /// The server refused the request or the login.
    #[error(transparent)]
    Refused(#[from] NodeError),
    /// The server rejected the handshake, for example because it belongs to another cluster.
    #[error("{0}")]
    Rejected(String),
    /// The two sides' certificates or protocols do not match.
    #[error("{0}")]
    Incompatible(String),
    /// The server closed the connection, as an earlier version does if it lacks the call.
    #[error("connection closed by the server")]
    Closed,
    #[error("request timed out")]
    TimedOut,
    #[error("{0}")]
    Other(String),
}

impl From<RpcError> for AttemptError {
    fn from(error: RpcError) -> AttemptError {
        if let RpcError::Send(cause) = &error
            && let Some(Unreachable { why, .. }) = cause.downcast_ref()
        {
            return AttemptError::from_connecting(why);
        }
        match error {
            RpcError::Shutdown | RpcError::Channel(_) => AttemptError::Closed,
            RpcError::DeadlineExceeded => AttemptError::TimedOut,
            _ => AttemptError::Other(describe_rpc_error(&error)),
        }
    }
}

impl AttemptError {
    pub(crate) fn from_connecting(error: &io::Error) -> AttemptError {
        let reason = error.to_string();
        match error.kind() {
            // A local firewall can also deny permission.
            _ if error.raw_os_error().is_some() => AttemptError::Other(reason),
            ErrorKind::PermissionDenied => AttemptError::from_handshake(reason),
            ErrorKind::InvalidData => AttemptError::Incompatible(reason),
            ErrorKind::TimedOut => AttemptError::TimedOut,
            _ => AttemptError::Other(reason),
        }
    }

    /// Recovers the type of a refusal. The released handshake carries only its text.
    pub(crate) fn from_handshake(reason: String) -> AttemptError {
        for error in LOGIN_ERRORS.map(NodeError::Auth).into_iter().chain(NodeError::TRY_ANOTHER) {
            if error.to_string() == reason {
                return AttemptError::Refused(error);
            }
        }
        AttemptError::Rejected(reason)
    }

    /// Whether this server will fail again until the client's or its own setup is changed.
    pub(crate) fn is_permanent(&self) -> bool {
        match self {
            AttemptError::Refused(error) => error.is_permanent(),
            AttemptError::Rejected(_) | AttemptError::Incompatible(_) => true,
            AttemptError::Closed | AttemptError::TimedOut | AttemptError::Other(_) => false,
        }
    }
}

impl NodeError {
    /// Whether every other server would refuse too.
    pub(crate) fn ends_request(&self) -> bool {
        matches!(self, Self::Invalid(_) | Self::TooLarge(_) | Self::Auth(_) | Self::NoSpace)
    }

    /// Whether waiting cannot help.
    pub(crate) fn is_permanent(&self) -> bool {
        match self {
            Self::Auth(error) => *error != AuthError::TooManyAttempts,
            Self::Invalid(_) | Self::TooLarge(_) | Self::Removed => true,
            Self::NoLeader | Self::Unknown | Self::NoSpace => false,
            Self::Busy | Self::UnderWay | Self::Stopping => false,
        }
    }
}

/// Why a request has no result.
pub(crate) enum RequestError<'a> {
    /// A server refused it, and the others would too.
    Refused(NodeError),
    /// No server has executed it.
    Failed(Failures<'a>),
}

/// The last error of each server.
pub(crate) struct Failures<'a> {
    nodes: &'a [(String, NodeClient)],
    by_index: BTreeMap<usize, AttemptError>,
}

impl<'a> Failures<'a> {
    pub(crate) fn new(nodes: &'a [(String, NodeClient)]) -> Failures<'a> {
        Failures { nodes, by_index: BTreeMap::new() }
    }

    pub(crate) fn record(&mut self, index: usize, error: AttemptError) {
        // A timeout says less than an earlier error.
        if !matches!(error, AttemptError::TimedOut) {
            self.by_index.insert(index, error);
        }
    }

    /// Whether every server has failed.
    pub(crate) fn are_complete(&self) -> bool {
        self.by_index.len() == self.nodes.len()
    }

    pub(crate) fn are_permanent(&self) -> bool {
        self.are_complete() && self.by_index.values().all(AttemptError::is_permanent)
    }

    /// Returns the refusal of a server that has understood the request.
    pub(crate) fn refusal(&self) -> Option<NodeError> {
        self.by_index.values().rev().find_map(|error| match error {
            AttemptError::Refused(error) => Some(error.clone()),
            _ => None,
        })
    }

    /// Returns each server's address and error.
    pub(crate) fn reasons(&self) -> Vec<(String, String)> {
        let mut reasons = Vec::new();
        for (index, (address, _)) in self.nodes.iter().enumerate() {
            let error = self.by_index.get(&index).unwrap_or(&AttemptError::TimedOut);
            reasons.push((address.clone(), error.to_string()));
        }
        reasons
    }

    pub(crate) fn message(&self) -> String {
        let reasons: Vec<_> =
            self.reasons().iter().map(|(address, reason)| format!("{address}: {reason}")).collect();
        format!("no server could execute the request: {}", reasons.join("; "))
    }
}

/// Returns a user-facing description of a failed call.
pub fn describe_rpc_error(error: &RpcError) -> String {
    match error {
        RpcError::Send(error) => match error.downcast_ref::<Unreachable>() {
            Some(Unreachable { why: cause, .. }) => cause.to_string(),
            None => error.to_string(),
        },
        RpcError::Server(error) => error.detail.clone(),
        RpcError::DeadlineExceeded => "request timed out".to_owned(),
        RpcError::Shutdown | RpcError::Channel(_) => "connection closed by the server".to_owned(),
    }
}
