//! Measures how long entries take to be committed and applied, and holds the few facts that the
//! state machine shares with the tasks that monitor it.

use crate::storage::sync_monitor::SyncMonitor;
use kv_http::metrics::{Kind, Metrics};
use raft::core::{Change, Index};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

/// A period in which this server knows no leader.
#[derive(Clone, Copy)]
pub(crate) struct LeaderGap {
    pub(crate) since: Instant,
    /// Whether the server has known none since it started.
    pub(crate) is_first: bool,
}

/// The metrics and state of the server thread.
pub(crate) struct Meter {
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) syncs: Rc<SyncMonitor>,
    /// `None` while this server knows a leader.
    pub(crate) leader_gap: watch::Sender<Option<LeaderGap>>,
    /// Whether this server is the leader.
    pub(crate) is_leader: Cell<bool>,
    /// Notified when a command has compacted the history, or a snapshot no longer needs it.
    pub(crate) compaction: Notify,
    /// Whether the leader refuses writes because its disk is nearly full.
    pub(crate) leader_disk_full: Cell<bool>,
    /// The last time this server had applied everything that the leader had reported as committed.
    pub(crate) caught_up_at: Cell<Option<Instant>>,
    /// The last index and timestamp of each of this leader's log writes that is still waiting to be
    /// applied. Used to measure commit latency.
    pending_writes: RefCell<VecDeque<(Index, Instant)>>,
}

impl Meter {
    pub(crate) fn new(metrics: Arc<Metrics>) -> Rc<Meter> {
        Rc::new(Meter {
            metrics,
            syncs: Rc::default(),
            leader_gap: watch::Sender::new(Some(LeaderGap {
                since: Instant::now(),
                is_first: true,
            })),
            is_leader: Cell::new(false),
            compaction: Notify::new(),
            leader_disk_full: Cell::new(false),
            caught_up_at: Cell::new(None),
            pending_writes: RefCell::default(),
        })
    }

    /// Records whether this server knows a leader.
    pub(crate) fn set_has_leader(&self, has_leader: bool) {
        let had_leader = self.leader_gap.borrow().is_none();
        if has_leader != had_leader {
            let gap = LeaderGap { since: Instant::now(), is_first: false };
            self.leader_gap.send_replace(had_leader.then_some(gap));
        }
    }

    /// Whether this server has stopped following the leader because its disk has stalled. Its watches
    /// would stay silent, so they must end.
    pub(crate) fn has_dropped_out(&self) -> bool {
        self.leader_gap.borrow().is_some() && self.syncs.is_stalled()
    }

    /// Notes the time of a leader's log write. A follower measures no commit latency.
    pub(crate) fn record_write(&self, change: &Change) {
        let mut pending = self.pending_writes.borrow_mut();
        if self.is_leader.get() {
            pending.push_back((change.from + change.entries.len() as Index - 1, Instant::now()));
        } else {
            pending.clear();
        }
    }

    /// Records how long an entry took to execute, and the commit latency of the write that it
    /// completes.
    pub(crate) fn record_execution(&self, index: Index, kind: Kind, started_at: Instant) {
        let now = Instant::now();
        self.metrics.record_apply(kind, now - started_at);
        let mut pending = self.pending_writes.borrow_mut();
        while let Some((last, written_at)) = pending.front().copied()
            && last <= index
        {
            pending.pop_front();
            // An earlier write has ended with one of Raft's own entries, perhaps long ago.
            if last == index {
                self.metrics.record_commit(now - written_at);
            }
        }
    }
}
