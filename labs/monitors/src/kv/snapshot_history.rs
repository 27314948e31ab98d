//! Records when each server took or restored a snapshot, to explain why its log is too long.

use labrpc::schema::{Event, Index, Record, Server};
use raftlab_types::sorted::SortedMap;

/// The snapshots of each server, in order: the last index of each, and whether the server took it
/// itself.
#[derive(Default)]
pub struct SnapshotHistory {
    by_server: SortedMap<Server, Vec<(Index, bool)>>,
}

impl SnapshotHistory {
    pub fn observe(&mut self, record: &Record) {
        let snapshot = match record.event {
            Event::SnapshotTaken { index, .. } => (index, true),
            Event::StateRestored { index, .. } => (index, false),
            _ => return,
        };
        if let Some(server) = record.server() {
            self.by_server.get_or_default(server).push(snapshot);
        }
    }

    /// Returns whether a server takes snapshots regularly: its last two are its own.
    pub fn is_regular(&self, server: Server) -> bool {
        self.by_server
            .get(&server)
            .is_some_and(|snapshots| matches!(snapshots[..], [.., (_, true), (_, true)]))
    }

    /// Describes a server's snapshots, as a sentence. `commit` is its commit index.
    pub fn describe(&self, server: Server, commit: Index) -> String {
        let snapshots = self.by_server.get(&server).map_or(&[][..], Vec::as_slice);
        let history = match snapshots {
            [] => "It has never taken a snapshot".to_owned(),
            [.., (index, false)] => {
                format!("It has not taken a snapshot since it restored one up to entry {index}")
            }
            [(index, true)] => format!("It took one snapshot, up to entry {index}, and none since"),
            [.., (before, _), (last, true)] => {
                format!(
                    "It has taken {} snapshots, the last two up to entries {before} and {last}",
                    snapshots.len()
                )
            }
        };
        format!("{history}; its commit index is {commit}.")
    }
}
