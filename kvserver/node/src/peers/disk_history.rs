//! Determines whether a restarted server still has everything that it acknowledged to other
//! servers.
//!
//! A disk that was wiped or rolled back has lost votes and entries. If its server participated in
//! the cluster, committed entries could be lost. If a disk is cloned, both copies might start. Each
//! server therefore stores, for every peer, its last accepted start and the index up to which its
//! log was committed and durable. A restarted server must continue from that state.
//!
//! The restarted server first asks all peers whether it may rejoin, and only then has them record
//! its start. One case cannot be detected: a clone that is partitioned from the running original,
//! along with every server it can reach. To those servers, the original appears to be gone.
//!
//! This module does no I/O.

use crate::storage::origin::Start;
use kv_cluster::handshake::ServerIdentity;
use raft::core::Index;
use serde::{Deserialize, Serialize};

/// Identifies one start of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DiskIdentity {
    pub(crate) disk: u64,
    /// How many times the server has started from this disk.
    pub(crate) start: u32,
    /// A random number chosen at that start.
    pub(crate) nonce: u64,
}

impl From<&ServerIdentity> for DiskIdentity {
    fn from(server: &ServerIdentity) -> DiskIdentity {
        DiskIdentity { disk: server.disk, start: server.start, nonce: server.drawn }
    }
}

/// The history of a server's disk, as reported by that server. Earlier versions do not report it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DiskHistory {
    /// False while the server is asking whether it may rejoin, and after it has been excluded.
    /// While this is false, peers do not record this start, and it does not block other starts.
    pub(crate) is_participating: bool,
    /// The server's earlier starts.
    pub(crate) starts: Vec<Start>,
    /// The index of the last log entry at startup.
    pub(crate) last_index: Index,
}

/// What a server stores about a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KnownServer {
    /// The last accepted start.
    pub(crate) identity: DiskIdentity,
    /// The address at which it was reached.
    pub(crate) address: Option<String>,
    /// The index up to which its log was committed and durable.
    pub(crate) confirmed_index: Index,
}

/// Why a server must not participate in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Conflict {
    /// Its disk was wiped or replaced.
    OtherDisk,
    /// A later start has already been accepted.
    EarlierStart,
    /// The disk was copied, and another copy has been accepted since then.
    Diverged,
    /// Its log ends before an entry that it has acknowledged.
    LostEntries { last_index: Index, confirmed: Index },
}

/// What a refused server should do. Sent after the reason in the handshake.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RefusalAction {
    /// Nothing.
    #[default]
    None,
    /// Ask again later: the other server cannot decide yet.
    AskAgain,
    /// Stop participating: another server is running with the same data.
    Duplicate,
    /// Stop participating: the server has lost data that it acknowledged.
    Outdated,
}

/// Why a server was refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PeerRefusal {
    pub(crate) reason: String,
    pub(crate) consequence: RefusalAction,
}

impl From<String> for PeerRefusal {
    fn from(reason: String) -> PeerRefusal {
        PeerRefusal { reason, consequence: RefusalAction::None }
    }
}

/// The result of connecting to a server's former address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProbeResult {
    /// The server is not running there.
    NotRunning,
    /// A process is accepting connections but not responding. It may be paused.
    Unresponsive,
    /// This incarnation of the server is running there and participating.
    Running(DiskIdentity),
}

impl ProbeResult {
    /// Returns the action that the restarted server `new` must take, given this result.
    pub(crate) fn action_for(self, new: DiskIdentity) -> RefusalAction {
        match self {
            ProbeResult::Running(other) if other.disk == new.disk && other != new => {
                RefusalAction::Duplicate
            }
            ProbeResult::Unresponsive => RefusalAction::AskAgain,
            ProbeResult::Running(_) | ProbeResult::NotRunning => RefusalAction::None,
        }
    }
}

impl KnownServer {
    /// Compares a server's current identity and history with this record.
    pub(crate) fn compare(
        &self,
        current: DiskIdentity,
        history: Option<&DiskHistory>,
    ) -> Result<(), Conflict> {
        let previous = self.identity;
        if current == previous {
            return Ok(());
        }

        if current.disk != previous.disk {
            return Err(Conflict::OtherDisk);
        }
        if current.start <= previous.start {
            return Err(Conflict::EarlierStart);
        }

        // Earlier versions do not send a history.
        let Some(history) = history else { return Ok(()) };
        // If the accepted start has another nonce in this history, it ran on another copy.
        if history
            .starts
            .iter()
            .any(|start| start.number == previous.start && start.nonce != previous.nonce)
        {
            return Err(Conflict::Diverged);
        }
        if history.last_index < self.confirmed_index {
            return Err(Conflict::LostEntries {
                last_index: history.last_index,
                confirmed: self.confirmed_index,
            });
        }

        Ok(())
    }
}

#[cfg(test)]
mod explore;
