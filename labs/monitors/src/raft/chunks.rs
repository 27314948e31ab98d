//! Detects followers that forget snapshot chunks they have received, which makes the leader resend
//! them forever.

use labrpc::schema::{Event, Kind, Record, Says};
use raftlab_types::sorted::SortedMap;
use raftlab_types::{Index, Server};

/// How many times a server's reported byte count must decrease before it is flagged. A restart or a
/// late message can cause a single decrease.
const MIN_REGRESSIONS: u64 = 5;

/// The progress of snapshot transfers to all servers.
#[derive(Default)]
pub struct Chunks {
    by_follower: SortedMap<Server, IncomingSnapshot>,
}

/// The snapshot that a server is receiving.
#[derive(Default)]
struct IncomingSnapshot {
    /// The last index that the snapshot covers.
    last_index: Index,
    /// The number of bytes that the server last reported.
    received_bytes: u64,
    /// How many times the reported byte count has decreased.
    regressions: u64,
    /// How many times the first chunk arrived although the server had reported more.
    restarts: u64,
}

impl Chunks {
    pub fn observe(&mut self, server: Server, record: &Record) {
        match record.event {
            Event::Recv {
                kind: Kind::InstallRequest,
                says: Some(Says::Chunk { upto, offset, .. }),
                ..
            } => {
                let incoming = self.by_follower.get_or_default(server);
                if incoming.last_index != upto {
                    *incoming =
                        IncomingSnapshot { last_index: upto, ..IncomingSnapshot::default() };
                }
                if offset == 0 && incoming.received_bytes > 0 {
                    incoming.restarts += 1;
                }
            }
            Event::Send { kind: Kind::InstallReply, says: Some(Says::Received(bytes)), .. } => {
                let incoming = self.by_follower.get_or_default(server);
                if bytes < incoming.received_bytes {
                    incoming.regressions += 1;
                }
                incoming.received_bytes = bytes;
            }
            _ => {}
        }
    }

    /// Returns whether the leader repeatedly starts over although this server has reported
    /// progress.
    pub fn is_restarted_by_leader(&self, server: Server) -> bool {
        self.by_follower.get(&server).is_some_and(|incoming| incoming.restarts >= MIN_REGRESSIONS)
    }

    /// Returns the last index of the snapshot whose chunks this server repeatedly forgets, if there
    /// is one.
    pub fn forgotten_by(&self, server: Server) -> Option<Index> {
        self.by_follower
            .get(&server)
            .filter(|incoming| incoming.regressions >= MIN_REGRESSIONS)
            .map(|incoming| incoming.last_index)
    }
}
