//! The requests and responses exchanged between clients and servers, and among servers.
//!
//! # Decisions
//!
//! **The protocol belongs to the client crate**, and servers depend on it, so that a client does
//! not link Raft.
//! Rejected: defining the protocol in `kvserver`.
//!
//! **A refusal states whether the operation may have been accepted** ([`Response::Refused`]), so
//! the client can distinguish "not applied" from "outcome unknown". Rejected: reporting an unknown
//! outcome for every failed operation.

use labrpc::End;
use serde::{Deserialize, Serialize};

pub use raftlab_types::{KvCall, KvOutcome, Op};
pub use raftlab_types::{Server, Term};

#[doc(hidden)]
#[allow(deprecated, reason = "former names")]
pub use crate::deprecated::MOST_BYTES;

/// The service name for these calls.
pub const SERVICE: &str = "kv";

/// The client end of a connection to a server, real or simulated.
pub type KvEnd = End<KvRpcRequest, KvRpcResponse>;

/// An operation, as sent to a server, forwarded to the coordinator and written to the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The ID of the operation. Retries use the same one.
    pub op: Op,
    /// The operation to execute.
    pub call: KvCall,
}

/// Maximum total size of the keys and values in one request. Every message that carries a request
/// has a higher limit.
pub const MAX_OPERATION_BYTES: usize = 1 << 20;

/// A request exceeds the size limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error(
    "the operation's keys and values total {bytes} bytes, but the limit is {MAX_OPERATION_BYTES}. \
     Split the value"
)]
pub struct TooLarge {
    /// The size of the request.
    pub bytes: usize,
}

impl Request {
    /// Checks that the request is within the size limit.
    ///
    /// # Errors
    /// Returns an error if it exceeds [`MAX_OPERATION_BYTES`].
    pub fn check_size(&self) -> Result<(), TooLarge> {
        let values = match &self.call {
            KvCall::Get { .. } | KvCall::Delete { .. } => 0,
            KvCall::Put { value, .. } | KvCall::Append { value, .. } => value.len(),
            KvCall::Cas { from, to, .. } => from.len() + to.len(),
        };
        let bytes = self.call.key().len() + values;
        if bytes > MAX_OPERATION_BYTES { Err(TooLarge { bytes }) } else { Ok(()) }
    }
}

/// A server's response to a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    /// The operation was executed, by either this attempt or an earlier one.
    Done(KvOutcome),
    /// The operation is not known to have been executed.
    Refused {
        /// The reason.
        why: Refusal,
        /// Whether the operation may have been proposed. If so, it may still take effect.
        taken: bool,
    },
}

/// Why a request was not executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    /// The server found no coordinator with a quorum in time: it is partitioned, or too many other
    /// servers are down.
    NoQuorum,
    /// Too many requests are already waiting on this server.
    Busy,
    /// The request was forwarded to a server that is not the coordinator.
    NotCoordinator,
}

/// The status of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// Whether the server has joined: since it started, it has caught up to a commit index reported
    /// by a coordinator.
    pub joined: bool,
    /// The term of the current coordinator, if the server knows it.
    pub coord_term: Option<Term>,
}

impl Status {
    /// Returns whether the server is ready for clients.
    pub fn ready(&self) -> bool {
        self.joined && self.coord_term.is_some()
    }
}

/// The RPCs provided by key/value servers.
#[tarpc::service]
pub trait KvRpc {
    /// Handles a client's request. Clients may use any server.
    async fn request(request: Request) -> Response;
    /// Handles a client request forwarded by another server that believes this server is the
    /// coordinator. The request is never forwarded again.
    async fn forward(request: Request) -> Response;
    /// Announces that a server has just started.
    async fn server_join(server: Server);
    /// Returns the server's status.
    async fn status() -> Status;
}
