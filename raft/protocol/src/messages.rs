//! What clients and replicas send each other.

use protocol::{NodeId, Server};
use serde::{Deserialize, Serialize};
use std::fmt::{self, Debug};

/// Identifies a [`Client`](crate::Client). A node can have several, and gets new ones after a crash.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct SessionId {
    pub(crate) node: NodeId,
    pub(crate) nonce: u64,
}

/// A call, and also a log entry.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Request<Command> {
    /// It comes first, so that the adversary tells the variants apart like methods.
    pub(crate) command: Command,
    pub(crate) session: SessionId,
    pub(crate) number: u64,
    /// The client no longer waits for any request with a lower number.
    pub(crate) oldest_pending: u64,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Response<Output> {
    Done(Output),
    NotLeader { leader: Option<Server> },
}

impl<Command> tarpc::RequestName for Request<Command> {
    fn name(&self) -> &str {
        "execute"
    }
}

// Traces show what is between the parentheses.
impl<Command: Debug> Debug for Request<Command> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "({:?})", self.command)
    }
}

impl<Output: Debug> Debug for Response<Output> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Response::Done(output) => write!(formatter, "({output:?})"),
            Response::NotLeader { leader: None } => write!(formatter, "(no leader)"),
            Response::NotLeader { leader: Some(leader) } => write!(formatter, "(try {leader})"),
        }
    }
}
