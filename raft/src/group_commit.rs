//! Group commit: while a leader is replicating one group of proposals, the next ones wait and then
//! share a single message and a single sync. That message also carries the commit index of the
//! previous group.
//!
//! Only [`Raft::propose_all`](crate::Raft::propose_all) uses this, so the labs' runs are not
//! affected.
//!
//! Decision: proposals wait only while commits are fast. Messages and syncs are then most of the
//! cost, and the wait is short. With a slow disk or network, the core's pipelining is better.
//! Rejected: a fixed delay, which would slow down a single client.

use crate::core::{Index, Role, State};
use crate::shared::Proposer;
use std::time::Duration;

/// Proposals do not wait if the last group took longer than this to commit.
const MAX_COMMIT_TIME: Duration = Duration::from_millis(5);
/// A group of this many proposals fills a message, and waits no longer.
const MAX_PROPOSALS: usize = 256;
/// The same limit in bytes.
const MAX_BYTES: usize = 256 << 10;

/// The proposals that have not been passed to the core yet.
#[derive(Default)]
pub(crate) struct GroupCommit {
    waiting: Vec<(Vec<u8>, Proposer)>,
    bytes: usize,
    /// The group whose commit time is being measured.
    timed_group: Option<TimedGroup>,
    /// Whether the last measurement exceeded [`MAX_COMMIT_TIME`].
    is_slow: bool,
}

struct TimedGroup {
    last_index: Index,
    proposed_at: Duration,
}

impl GroupCommit {
    pub(crate) fn push(&mut self, command: Vec<u8>, proposer: Proposer) {
        self.bytes += command.len();
        self.waiting.push((command, proposer));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Ends the measurement once its group is committed, or this server no longer leads.
    pub(crate) fn measure_commit_time(&mut self, state: &State, now: impl FnOnce() -> Duration) {
        if let Some(group) = &self.timed_group
            && (state.role != Role::Leader || state.commit_index >= group.last_index)
        {
            self.is_slow = now().saturating_sub(group.proposed_at) > MAX_COMMIT_TIME;
            self.timed_group = None;
        }
    }

    /// Returns whether the waiting proposals should be passed to the core now.
    pub(crate) fn is_due(&self, state: &State) -> bool {
        let is_full = self.waiting.len() >= MAX_PROPOSALS || self.bytes >= MAX_BYTES;
        let is_replicating = state.role == Role::Leader && state.commit_index < state.last_index;
        !self.is_empty() && (!is_replicating || self.is_slow || is_full)
    }

    /// Removes the waiting proposals, which will follow the entry at `last_index`.
    pub(crate) fn take(&mut self, last_index: Index, now: Duration) -> Vec<(Vec<u8>, Proposer)> {
        if self.timed_group.is_none() {
            let last_index = last_index + self.waiting.len() as Index;
            self.timed_group = Some(TimedGroup { last_index, proposed_at: now });
        }
        self.bytes = 0;
        std::mem::take(&mut self.waiting)
    }
}
