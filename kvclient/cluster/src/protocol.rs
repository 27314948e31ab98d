//! The RPCs that production servers provide in addition to the key/value protocol that students
//! implement.
//!
//! The HTTP API, `kv` and the servers themselves all use these calls, so each operation is
//! implemented once. Operations sent this way need no client session: the receiving server acts as
//! the client.

use crate::auth::{AuthRequest, AuthResponse};
use crate::join::JoinToken;
use crate::tls::rotation::{RotationRequest, RotationStatus};
use kv_store::auth::AuthError;
use kv_store::{Answer, Bytes, Command, CommandError, Event, Keys, LeaseId, Pair, Read, Revision};
use labrpc::End;
use raftlab_types::{Index, Role, Server, Term};
use raftlab_types::{KvCall, KvOutcome};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::str::FromStr;

#[doc(hidden)]
#[allow(deprecated, reason = "former names")]
pub use crate::deprecated::{Done, Held, HowRead, Refused, Told, id, named};

/// Parses a server name: `s1`, `1` and `node1` all mean server s1.
pub fn parse_server_id(text: &str) -> Option<Server> {
    const MAX_NAME_BYTES: usize = 63;

    let digits =
        text.trim_start_matches(|c: char| c.is_ascii_alphabetic() || matches!(c, '-' | '_'));
    let number = digits.parse().ok()?;
    if number == 0 || text.len() > MAX_NAME_BYTES {
        return None;
    }
    Some(Server(number))
}

/// Resolves a server name against the given members. Names can be zero-based, like the pods of a
/// StatefulSet: if the members' host names follow that pattern, `kv-0` means s1.
pub fn resolve_server_name(name: &str, members: &[Member]) -> Option<Server> {
    let prefix = name.trim_end_matches(|c: char| c.is_ascii_digit());
    // An ID means the same whatever the hosts are called.
    if matches!(prefix, "" | "s") {
        return parse_server_id(name);
    }
    let mut hosts = members
        .iter()
        .filter_map(|member| Some((member.address.split(['.', ':']).next()?, member.server)));
    let on_this_host: Vec<_> = hosts.clone().filter(|(host, _)| *host == name).collect();
    if let [(_, server)] = on_this_host[..] {
        return Some(server);
    }

    // Find a member whose host name has the same prefix, and take the difference between its ID and
    // the number in its host name.
    let offset = hosts
        .find_map(|(host, Server(id))| id.checked_sub(host.strip_prefix(prefix)?.parse().ok()?));
    let Some(offset) = offset else { return parse_server_id(name) };
    let number: u8 = name[prefix.len()..].parse().ok()?;
    number.checked_add(offset).map(Server)
}

/// How stale a read may be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Consistency {
    /// Linearizable: the leader confirms its leadership with a majority before it responds.
    #[default]
    Strong,
    /// Served by the leader without a round trip. After a leader change, the result may briefly
    /// miss recent writes.
    Leader,
    /// Served by any server from its local data, even without a leader. The result may be
    /// arbitrarily stale.
    Stale,
}

impl FromStr for Consistency {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.to_ascii_lowercase().as_str() {
            "strong" => Ok(Consistency::Strong),
            "leader" => Ok(Consistency::Leader),
            "stale" => Ok(Consistency::Stale),
            _ => {
                Err(format!("unknown consistency level `{text}`; expected strong, leader or stale"))
            }
        }
    }
}

/// The result of an executed operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperationResult {
    /// The outcome; never failed or unknown.
    pub outcome: KvOutcome,
    /// The applied index at the time of the response. Any server that has applied this index has
    /// applied the operation.
    pub index: Index,
}

/// The value of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadValue {
    /// The value; empty if the key does not exist.
    pub value: String,
    /// The consistency and staleness of the read.
    pub how: ReadInfo,
}

/// The consistency and staleness of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadInfo {
    /// The consistency level of the result.
    pub consistency: Consistency,
    /// The applied index when the key was read.
    pub index: Index,
    /// The maximum age of the result in milliseconds. `None` if the server has not heard from a
    /// leader since it started.
    pub age_ms: Option<u64>,
}

impl ReadInfo {
    /// Returns whether the result may be missing committed writes because leader heartbeats are
    /// overdue. If so, an export must not be presented as complete.
    pub fn may_miss_writes(&self) -> bool {
        const MAX_FRESH_AGE_MS: u64 = 1_000;
        self.consistency == Consistency::Stale
            && self.age_ms.is_none_or(|age| age > MAX_FRESH_AGE_MS)
    }
}

/// One page of the store's keys, in order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page {
    /// The keys and their values.
    pub keys: BTreeMap<String, String>,
    /// Whether more keys follow.
    pub more: bool,
    /// The consistency and staleness of the read.
    pub how: ReadInfo,
}

/// Pairs in key order. Keys and values are arbitrary bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pairs {
    /// The pairs. The revision is 0 for a service without revisions.
    pub pairs: Vec<Pair>,
    /// Whether more pairs follow.
    pub more: bool,
    /// The store's revision at the time of the read.
    pub revision: Revision,
    /// The consistency and staleness of the read.
    pub how: ReadInfo,
}

impl From<Page> for Pairs {
    fn from(Page { keys, more, how: read_info }: Page) -> Pairs {
        let to_pair = |(key, value): (String, String)| Pair {
            key: key.as_str().into(),
            value: value.as_str().into(),
            ..Pair::default()
        };
        Pairs { pairs: keys.into_iter().map(to_pair).collect(), more, revision: 0, how: read_info }
    }
}

/// The default limit for a request to the store, as encoded in its log. etcd has the same one.
pub const MAX_REQUEST_BYTES: usize = 3 << 19;
/// The highest value to which a server can raise that limit. etcd recommends no more.
pub const HIGHEST_REQUEST_LIMIT: usize = 10 << 20;

/// The error for binary or empty values in a cluster that has not migrated to the store.
pub const TEXT_ONLY_MESSAGE: &str = "this cluster still runs the key/value service of earlier \
                                     versions, which accepts only non-empty text of up to 1 MiB. \
                                     To migrate to the store, run `kv cluster finalize-upgrade`";

/// Why a server did not execute a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum NodeError {
    /// The operation was not applied and can be retried.
    #[error("no leader with a quorum accepted the request in time. It was not applied; retry it")]
    NoLeader,
    /// The outcome of the operation is unknown.
    #[error(
        "the request was not confirmed, so the outcome is unknown. Check whether it was applied \
         before you retry"
    )]
    Unknown,
    /// The request is invalid. Contains the message.
    #[error("{0}")]
    Invalid(String),
    /// The operation exceeds the size limit. Contains a message with the limit.
    #[error("{0}")]
    TooLarge(String),
    /// The leader's disk is nearly full, or the data has reached a server's memory quota.
    #[error(
        "the store is full: its disk is nearly full, or its data has reached the memory quota. \
         Reads and deletes still work. Delete keys and then run `kv compact`, or add space"
    )]
    NoSpace,
    /// The server is overloaded.
    #[error("too many requests in flight on this server. Retry in a moment")]
    Busy,
    /// A membership change is in progress. Repeat the request to learn its outcome.
    #[error(
        "a membership change is in progress: a new server is still receiving the log, or another \
         change has not finished. Retry later"
    )]
    UnderWay,
    /// The server was removed from its cluster.
    #[error("this server was removed from the cluster. Use another server")]
    Removed,
    /// The server is shutting down.
    #[error("this server is shutting down. Use another server")]
    Stopping,
    /// The caller lacks a permission, or a change to users or roles is invalid. Earlier clients
    /// receive `Invalid`.
    #[error(transparent)]
    Auth(#[from] AuthError),
}

impl NodeError {
    /// The errors after which a request has had no effect, and another server may execute it.
    pub(crate) const TRY_ANOTHER: [NodeError; 4] =
        [NodeError::NoLeader, NodeError::Busy, NodeError::Removed, NodeError::Stopping];
}

/// The status of a server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// The cluster name.
    pub cluster: String,
    /// The server's ID.
    pub server: Server,
    /// The server's software version.
    pub version: String,
    /// The number of times the server has started.
    pub incarnation: u32,
    /// Milliseconds since the last start.
    pub up_ms: u64,
    /// The server's role.
    pub role: Role,
    /// The current term.
    pub term: Term,
    /// The leader, if the server knows it.
    pub leader: Option<Server>,
    /// Whether the server can serve requests that need a quorum: it knows the leader and has caught
    /// up since it started.
    pub ready: bool,
    /// The index of the last log entry.
    pub last_index: Index,
    /// The highest index known to be committed.
    pub commit_index: Index,
    /// The index of the last applied entry.
    pub applied_index: Index,
    /// The last index covered by the latest snapshot.
    pub snapshot_index: Index,
    /// The size of the log on disk in bytes.
    pub log_bytes: u64,
    /// The number of keys.
    pub keys: u64,
    /// The state of the disk.
    pub disk: Disk,
    /// All members of the cluster, including this server.
    pub members: Vec<Member>,
    /// Whether a membership change is in progress.
    pub changing: bool,
    /// Whether this server was removed from the cluster.
    pub removed: bool,
    /// The initial members of the cluster.
    pub founders: Vec<Server>,
}

/// Free space on a server's disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disk {
    /// Free space in bytes.
    pub free_bytes: u64,
    /// Whether there is too little space for writes.
    pub nearly_full: bool,
}

impl Disk {
    /// Minimum free space required to accept entries. A server whose log fills the disk would have
    /// to stop.
    pub const MIN_FREE_BYTES: u64 = 32 << 20;
}

/// A member of the cluster, as seen by another server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The server's ID.
    pub server: Server,
    /// The address for servers and clients.
    pub address: String,
    /// The address of its HTTP API, if it has reported one.
    pub http: Option<String>,
    /// Whether it is a voter. New servers are learners until they have caught up.
    pub votes: bool,
    /// Milliseconds since the member was last heard from. `None` if it has not been heard from
    /// since this server started; 0 for this server itself.
    pub heard_ms: Option<u64>,
    /// The highest index known to be replicated to it. Only the leader knows this for other
    /// servers.
    pub matched: Option<Index>,
    /// The reason for the rejection, if either server is rejecting the other.
    pub refused: Option<String>,
}

#[doc(hidden)]
pub use ClientIdLease as Lease; // the released name

/// An ID for a [`KvClient`](kvclient::KvClient). Unless it is released, it is reused only after
/// millions of other IDs have been assigned; the previous client's operations then fail with an
/// unknown outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientIdLease {
    /// The client ID.
    pub client_id: u32,
    /// The number of the last operation; the client continues after it.
    pub last_op: u64,
}

/// A server health check.
///
/// The fields never change: new information is reported as another check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    /// The name of the check, a single word.
    pub name: String,
    /// What is wrong and how to fix it, or `None` if the check passes.
    pub problem: Option<String>,
    /// Whether the problem is only a warning, so the server can still serve requests.
    pub harmless: bool,
}

impl Check {
    /// The name of the check that fails while the data has reached the server's memory quota.
    pub const MEMORY: &str = "memory";
    /// The name of the check that fails while the data has reached another voter's memory quota,
    /// even if that voter is down.
    pub const QUOTA: &str = "quota";
    /// The name of the check that fails while a sync of the server's disk does not finish.
    pub const SYNC: &str = "sync";

    /// Returns the problem if it keeps the server from counting toward a majority. A missing leader
    /// affects all servers, and low disk space only prevents a server from leading.
    pub fn disabling_problem(&self) -> Option<&str> {
        let is_warning = self.harmless || matches!(&*self.name, "leader" | "disk");
        if is_warning { None } else { self.problem.as_deref() }
    }

    /// Whether this check reports that writes are rejected because of any server's memory quota.
    pub fn is_quota_reached(&self) -> bool {
        self.fails(Check::MEMORY) || self.fails(Check::QUOTA)
    }

    /// Whether this check has the given name and reports a problem.
    pub fn fails(&self, name: &str) -> bool {
        self.name == name && self.problem.is_some()
    }
}

/// The store's response to a request, or why the request did not reach it.
pub type StoreResult<T> = Result<Result<T, CommandError>, NodeError>;

/// An ordered batch of events for the watched keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Events {
    /// The events; empty if none occurred before the timeout. A revision is never split across
    /// responses.
    pub events: Vec<Event>,
    /// The revision from which to resume.
    pub next: Revision,
}

/// One chunk of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupPart {
    /// The ID of the backup.
    pub number: u64,
    /// The store revision captured in the backup.
    pub revision: Revision,
    /// The next bytes of backup data.
    pub bytes: Vec<u8>,
}

/// The RPCs that a production server provides in addition to the key/value protocol.
///
/// Released calls keep their order and encoding. Older servers close the connection when they
/// receive an unknown call.
#[tarpc::service]
pub trait NodeRpc {
    /// Executes an operation, regardless of which server is the leader. A get is linearizable.
    async fn operate(call: KvCall) -> Result<OperationResult, NodeError>;
    /// Reads a key.
    async fn read(key: String, consistency: Consistency) -> Result<ReadValue, NodeError>;
    /// Reads the keys that start with `prefix` and come after `after`: at most `most` keys, and
    /// about one megabyte.
    async fn list(
        prefix: String,
        after: Option<String>,
        most: u32,
        consistency: Consistency,
    ) -> Result<Page, NodeError>;
    /// Returns the server's status.
    async fn status() -> NodeStatus;
    /// Assigns an ID to a client.
    async fn lease() -> ClientIdLease;
    /// Takes a snapshot now. Once the snapshot is on disk, returns the last index that it covers.
    async fn snapshot() -> Result<Index, NodeError>;
    /// Releases the ID of a stopped client. All its operations up to the lease's `last_op` must
    /// have succeeded.
    async fn give_back(lease: ClientIdLease);
    /// Transfers leadership to a server, by default to the most up-to-date one. Returns the new
    /// leader.
    async fn transfer(to: Option<Server>) -> Result<Server, NodeError>;
    /// Adds a server at the given address, or at its previous address, and waits a limited time for
    /// it to be promoted to voter. The new server can replace an existing one.
    async fn join(
        server: Server,
        address: Option<String>,
        instead_of: Option<Server>,
    ) -> Result<(), NodeError>;
    /// Removes a server from the cluster.
    async fn leave(server: Server) -> Result<(), NodeError>;
    /// Returns the results of the server's health checks.
    async fn checks() -> Vec<Check>;
    /// Grants a server permission to stop if the others would still have a quorum and no other
    /// server is about to stop. Otherwise, returns the reason for refusing.
    async fn may_stop(server: Server) -> Result<Option<String>, NodeError>;
    /// Bootstraps the cluster without the given unresponsive servers. Only a server that is waiting
    /// for them can do this.
    async fn bootstrap(without: Vec<Server>) -> Result<(), NodeError>;
    /// Reads pairs from the store.
    async fn find(read: Read, consistency: Consistency) -> StoreResult<Answer>;
    /// Executes a command on the store, regardless of which server is the leader.
    async fn execute(command: Command) -> StoreResult<Answer>;
    /// Returns the next events for these keys, or no events after `within_ms`. Without `from`,
    /// starts after the latest write.
    async fn events(keys: Keys, from: Option<Revision>, within_ms: u64) -> StoreResult<Events>;
    /// Renews leases. Returns the remaining TTL of each in seconds, measured from the time of the
    /// call; 0 for an expired lease.
    async fn renew(leases: Vec<LeaseId>) -> Result<Vec<i64>, NodeError>;
    /// Returns the next part of a backup, or `None` at the end. `next` is the backup ID and the
    /// number of parts received so far; without it, the server starts a new backup. A client that
    /// pauses for a minute or loses a part must start over.
    async fn backup(next: Option<(u64, u64)>) -> Result<Option<BackupPart>, NodeError>;
    /// Returns the remaining and granted TTL of a lease in seconds, or `None` if the lease does not
    /// exist.
    async fn remaining(lease: LeaseId) -> Result<Option<(i64, i64)>, NodeError>;
    /// Returns the server's address for etcd clients, or `None` if it does not serve them.
    async fn etcd_address() -> Option<String>;
    /// Irreversibly migrates a cluster from an earlier version to the store. Returns true if the
    /// migration is complete, and false if it is still in progress.
    async fn finalize_upgrade() -> Result<bool, NodeError>;
    /// Returns all leases with their granted TTL in seconds.
    async fn leases() -> Result<Vec<(LeaseId, i64)>, NodeError>;
    /// Reads the pairs whose keys start with `prefix` and come after `after`: at most `limit` pairs
    /// and about one megabyte, but at least one pair if any match.
    async fn pairs(
        prefix: Bytes,
        after: Option<Bytes>,
        limit: u32,
        consistency: Consistency,
    ) -> Result<Pairs, NodeError>;
    /// Returns how many [`Command`] variants this server can decode. Later versions only append new
    /// variants.
    async fn known_commands() -> u32;
    /// Like `pairs`, as of an earlier revision.
    async fn pairs_at(
        prefix: Bytes,
        after: Option<Bytes>,
        revision: Revision,
    ) -> StoreResult<Pairs>;
    /// Logs in, or reads or changes users and roles.
    async fn auth(request: AuthRequest) -> Result<AuthResponse, NodeError>;
    /// Creates a token with which one machine can join within this many seconds.
    async fn join_token(seconds: u64) -> Result<JoinToken, NodeError>;
    /// Executes an operation with the ID that was [reserved](crate::Reservation) for this
    /// connection.
    async fn operate_reserved(call: KvCall) -> kvclient::protocol::Response;
    /// Replaces the cluster's certificate authority.
    async fn rotation(request: RotationRequest) -> Result<RotationStatus, NodeError>;
}

/// A client for the [`NodeRpc`] calls of one server.
pub type NodeClient = NodeRpcClient<End<NodeRpcRequest, NodeRpcResponse>>;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_names_resolve_by_member_host() {
        let new_member = |server, address: &str| Member {
            server: Server(server),
            address: address.to_owned(),
            http: None,
            votes: true,
            heard_ms: None,
            matched: None,
            refused: None,
        };
        let zero_based = [new_member(2, "kv-1.kv:7001"), new_member(3, "kv-2.kv:7001")];
        let one_based = [new_member(1, "node-1:7001"), new_member(2, "10.0.0.2:7001")];
        let swapped = [new_member(1, "db-2:7001"), new_member(2, "db-1.example:7001")];
        let like_ids = [new_member(1, "s0:7001"), new_member(2, "s1:7001")];
        for (name, members, server) in [
            ("db-2", &swapped, Some(1)),
            ("db-1", &swapped, Some(2)),
            ("s1", &like_ids, Some(1)),
            ("kv-0", &zero_based, Some(1)),
            ("kv-3", &zero_based, Some(4)),
            ("s1", &zero_based, Some(1)),
            ("node-2", &one_based, Some(2)),
            ("kv-2", &one_based, Some(2)),
            ("kv-0", &one_based, None),
            ("kv-", &zero_based, None),
        ] {
            assert_eq!(resolve_server_name(name, members), server.map(Server), "{name}");
        }
    }
}
