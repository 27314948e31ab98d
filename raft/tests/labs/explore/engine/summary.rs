//! The facts about a server state that an exploration needs, computed once per state.

use super::server::ServerState;
use crate::properties::View;
use raft::core::{Config, Index, Server, Timer};

#[derive(Clone, Debug)]
pub(super) struct Summary {
    /// The part that the safety properties depend on.
    pub(super) view: View,
    /// The highest index delivered to the service.
    pub(super) delivered: Index,
    /// The timers that are running.
    pub(super) timers: Vec<Timer>,
    /// The possible numbers of writes that a sync can cover.
    pub(super) sync_points: Vec<usize>,
    /// The number of writes that are not durable.
    pub(super) unsynced: usize,
    /// Whether the service could take a new snapshot.
    pub(super) can_snapshot: bool,
    /// The voters from this server's point of view.
    pub(super) voters: Vec<Server>,
    /// The callers that are waiting for a reply from this server.
    pub(super) callers: Vec<Server>,
    /// A hash of everything that is observable.
    pub(super) observable: u64,
}

impl Summary {
    pub(super) fn new(server: &ServerState, config: &Config) -> Summary {
        let view = View::from_core(&server.core, &server.disk, config);
        Summary {
            can_snapshot: server.delivered > view.log.base.0,
            view,
            delivered: server.delivered,
            timers: server.timers.iter().copied().collect(),
            sync_points: server.sync_points().collect(),
            unsynced: server.unsynced.len(),
            voters: server.core.membership().voters().iter().copied().collect(),
            callers: server.callers(),
            observable: server.observable(),
        }
    }
}
