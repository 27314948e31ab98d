//! The requests that servers send to the leader.

use labrpc::End;
use raft::core::{Index, Term};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

/// The name of this service on the servers.
pub const SERVICE: &str = "replica";

/// Why an entry or a read was not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NotAccepted {
    /// The server is not the leader.
    NotLeader,
    /// The server did not respond, and may have accepted the entry.
    Unknown,
    /// The leader has no disk space or memory for the entry.
    NoSpace,
}

/// The requests that servers send to the leader. The order and encoding of released calls must not
/// change.
#[tarpc::service]
pub trait ReplicaRpc {
    /// Proposes an entry. Returns its index and term; the entry is committed only if it is executed
    /// at this index in this term.
    async fn propose(entry: Vec<u8>) -> Result<(Index, Term), NotAccepted>;
    /// Confirms that the server is the leader. Returns the index of its last executed entry. A
    /// server that has executed up to this index has seen everything that was committed before the
    /// call.
    async fn read() -> Result<Index, NotAccepted>;
    /// Like `propose`, for several entries.
    async fn propose_all(entries: Vec<ByteBuf>) -> Vec<Result<(Index, Term), NotAccepted>>;
    /// Like `read`. The caller also confirms that it is still in this term, as a reply to a
    /// heartbeat would.
    async fn read_in_term(term: Term) -> Result<Index, NotAccepted>;
}

/// A connection to one server for these calls.
pub type ReplicaEnd = End<ReplicaRpcRequest, ReplicaRpcResponse>;
