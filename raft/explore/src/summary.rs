//! The facts about one server's state that an exploration needs to list the possible actions and to
//! check safety. Many cluster states contain the same server state, so they are computed only once.

use crate::properties::View;
use crate::server::ServerState;
use raft::core::{Config, Index, Server, Timer};

#[derive(Clone, Debug)]
pub(crate) struct Summary {
    /// The part that the safety properties depend on.
    pub(crate) view: View,
    /// The highest index delivered to the service.
    pub(crate) delivered_index: Index,
    /// The timers that are running.
    pub(crate) timers: Vec<Timer>,
    /// The possible numbers of writes that a sync can cover.
    pub(crate) sync_points: Vec<usize>,
    /// The number of writes that are not durable.
    pub(crate) unsynced_count: usize,
    /// Whether the service could take a new snapshot.
    pub(crate) can_snapshot: bool,
    /// The voters from this server's point of view.
    pub(crate) voters: Vec<Server>,
    /// The callers that are waiting for a reply from this server.
    pub(crate) callers: Vec<Server>,
    /// A hash of everything that is observable.
    pub(crate) observable_hash: u64,
}

impl Summary {
    pub(crate) fn new(server: &ServerState, config: &Config) -> Summary {
        let view = View::from_core(&*server.core, &server.io.disk, config);
        Summary {
            can_snapshot: server.delivered_index > view.log.base_index,
            view,
            delivered_index: server.delivered_index,
            timers: server.timers.iter().map(|(timer, ())| *timer).collect(),
            sync_points: server.sync_points.clone(),
            unsynced_count: server.io.unsynced().len(),
            voters: server.core.membership().voters().iter().copied().collect(),
            callers: server.callers(),
            observable_hash: server.observable(),
        }
    }
}
