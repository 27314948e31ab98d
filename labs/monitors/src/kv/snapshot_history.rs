//! Records when each server took or restored a snapshot, to explain why its log is too long.

use labrpc::schema::{Event, Index, Record, Server};
use raftlab_types::sorted::SortedMap;

use Snapshot::{Restored, Taken};

/// The snapshots of each server, in order.
#[derive(Default)]
pub struct SnapshotHistory {
    by_server: SortedMap<Server, Vec<Snapshot>>,
}

/// How a server got a snapshot, and the last index that it covers.
enum Snapshot {
    Taken(Index),
    Restored(Index),
}

impl SnapshotHistory {
    pub fn observe(&mut self, record: &Record) {
        let snapshot = match record.event {
            Event::SnapshotTaken { index, .. } => Taken(index),
            Event::StateRestored { index, .. } => Restored(index),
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
            .is_some_and(|snapshots| matches!(snapshots[..], [.., Taken(_), Taken(_)]))
    }

    /// Describes a server's snapshots, as a sentence. `commit` is its commit index.
    pub fn describe(&self, server: Server, commit: Index) -> String {
        let snapshots = self.by_server.get(&server).map_or(&[][..], Vec::as_slice);
        let history = match snapshots {
            [] => "It has never taken a snapshot".to_owned(),
            [.., Restored(index)] => {
                format!("It has not taken a snapshot since it restored one up to entry {index}")
            }
            [Taken(index)] => format!("It took one snapshot, up to entry {index}, and none since"),
            [.., Taken(before) | Restored(before), Taken(last)] => {
                format!(
                    "It has had {} snapshots, the last two up to entries {before} and {last}",
                    snapshots.len()
                )
            }
        };
        format!("{history}; its commit index is {commit}.")
    }
}
