//! Whether the disk and the memory have space for more writes.
//!
//! Each server may have a *memory quota*: the maximum size of the store's data, including its
//! history. Every server stores all the data, so the lowest quota of any voter limits the whole
//! cluster. A learner's does not, so that a new server cannot stop the cluster's writes.
//!
//! Invariant: the leader refuses a write before it appends it. An entry in the log is always
//! applied, so servers with different quotas still have the same state.
//!
//! Decision: the quota applies to the size of the data. Rejected: the resident memory, which does
//! not shrink reliably when keys are deleted.

use crate::replication::Entry;
use crate::settings::{RequestLimits, Settings};
use bytesize::ByteSize;
use kv_http::metrics::Metrics;
use kv_store::Command;
use raft::core::{Index, Server};
use raft::storage::Store;
use raft_wal::Wal;
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

/// What a busy server needs even with a small quota: for its stacks, its log, the snapshot that it
/// is writing, and the allocator's partly used pages.
const BUSY_OVERHEAD_BYTES: u64 = 112 << 20;
/// The same for a server that has had no leader since it started.
const IDLE_OVERHEAD_BYTES: u64 = 64 << 20;

/// Another member's memory quota.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct MemberQuota {
    pub(crate) bytes: u64,
    pub(crate) server: Server,
}

/// The limits of one server. In all methods, the parameter `bytes` is the current size of the
/// store's data.
pub(crate) struct Capacity {
    me: Server,
    wal: Wal,
    metrics: Arc<Metrics>,
    /// This server's memory quota in bytes; `u64::MAX` if it has none.
    quota: u64,
    /// The memory that the process can use; `u64::MAX` if it has no limit.
    memory_limit: u64,
    pub(crate) request_limits: RequestLimits,
    max_history_bytes: u64,
    /// The limit for the uncommitted entries.
    pub(crate) queue_bytes: u64,
    /// The size of the requests that are still arriving, or wait until they can be proposed.
    pub(crate) waiting_bytes: Rc<Cell<usize>>,
    /// The limit for the pairs or events in one response, without their keys and values.
    pub(crate) max_result_bytes: usize,
    /// The lowest quota of the other voters.
    pub(crate) member_quota: Cell<Option<MemberQuota>>,
    /// A voter that reports that it is full, with the size of the data when it began to.
    pub(crate) alarm: Cell<Option<MemberQuota>>,
    /// Whether this server is a voter, so that its quota limits the cluster.
    pub(crate) is_voter: Cell<bool>,
    /// The size of the log at which writes wait for the snapshot in progress.
    pub(crate) max_log_bytes: Cell<Option<u64>>,
    /// Whether the last log line about the disk reported it as full.
    is_disk_reported: Cell<bool>,
    /// Whether the last log line about the memory reported it as full.
    is_memory_reported: Cell<bool>,
}

impl Capacity {
    pub(crate) fn new(settings: &Settings, wal: Wal, metrics: Arc<Metrics>) -> Capacity {
        metrics.memory_quota.set(to_gauge(settings.memory_quota.unwrap_or(0)));
        let quota = settings.memory_quota.unwrap_or(u64::MAX);
        // A few results exist at a time, and their vectors have spare capacity.
        let max_result_bytes = (quota / 8).clamp(4 << 20, 1 << 30) as usize;
        Capacity {
            me: settings.me,
            wal,
            metrics,
            quota,
            memory_limit: settings.memory_limit.unwrap_or(u64::MAX),
            request_limits: settings.request_limits,
            max_history_bytes: settings.max_history_bytes,
            waiting_bytes: Rc::default(),
            // A proposed write exists in several copies.
            queue_bytes: (quota / 8).clamp(4 << 20, 128 << 20),
            max_result_bytes,
            member_quota: Cell::default(),
            alarm: Cell::default(),
            is_voter: Cell::new(true),
            max_log_bytes: Cell::default(),
            is_disk_reported: Cell::new(false),
            is_memory_reported: Cell::new(false),
        }
    }

    /// Whether the data has reached a quota that this server knows of.
    pub(crate) fn is_reached(&self, bytes: u64) -> bool {
        bytes >= self.quota || self.full_member(bytes).is_some()
    }

    /// Whether this server's quota makes the cluster reject writes.
    fn is_own_quota_binding(&self, bytes: u64) -> bool {
        bytes >= self.quota && self.is_voter.get()
    }

    /// Returns the other voter that is full, unless this server's quota stops writes too.
    pub(crate) fn full_member(&self, bytes: u64) -> Option<MemberQuota> {
        if self.is_own_quota_binding(bytes) {
            return None;
        }
        let is_reached = |quota: &MemberQuota| bytes >= quota.bytes;
        self.member_quota.get().filter(is_reached).or(self.alarm.get().filter(is_reached))
    }

    /// Whether the leader has space for a command.
    pub(crate) fn admits(&self, command: &[u8], bytes: u64) -> bool {
        let is_disk_full = self.wal.space().low;
        if !is_disk_full && !self.is_reached(bytes) {
            return true;
        }
        self.report(bytes);

        // A full store accepts commands that free space. If the disk has space, it also accepts
        // metadata, so that the servers can still change members and certificates.
        let entry = Entry::decode(command);
        let is_metadata = matches!(entry.request(), Entry::Command(Command::SetMetadata { .. }));
        entry.frees_space() || (is_metadata && !is_disk_full)
    }

    /// Whether an idle server can hold the data twice. Writes that were accepted before the quota
    /// was reached can take a full store slightly above it, so this allows a margin.
    pub(crate) fn has_space_for_copy(&self, bytes: u64) -> bool {
        bytes <= self.quota.saturating_add(2 * self.queue_bytes)
            && bytes <= self.max_bytes_of_all_copies(IDLE_OVERHEAD_BYTES) / 2
    }

    /// Returns the memory that is left for a snapshot's data or for a list of all versions.
    /// Together with the store, they may take twice the quota, plus a margin for writes in
    /// progress, if the memory limit allows it.
    pub(crate) fn spare_bytes(&self, bytes: u64) -> u64 {
        let limit = self.quota.saturating_mul(2).saturating_add(self.queue_bytes);
        limit.min(self.max_bytes_of_all_copies(BUSY_OVERHEAD_BYTES)).saturating_sub(bytes)
    }

    /// Returns what the memory limit leaves for the store and its copies. This assumes that a full
    /// store fits, so that a small one can be copied under any limit.
    fn max_bytes_of_all_copies(&self, overhead: u64) -> u64 {
        let full_store = self.quota.saturating_add(self.queue_bytes);
        self.memory_limit.saturating_sub(overhead).max(full_store)
    }

    /// Returns the limit for the writes that this server has proposed.
    pub(crate) fn max_proposed_bytes(&self) -> usize {
        // Those of three servers may be applied at once, and must not push each other out of the
        // history before a watch could read them.
        (self.queue_bytes / 2).max(4 << 20).min(self.max_history_bytes / 4) as usize
    }

    /// Returns the limit for `waiting_bytes`. These requests have fewer copies than proposed ones.
    pub(crate) fn max_waiting_bytes(&self) -> usize {
        2 * self.queue_bytes as usize
    }

    /// Whether the log has grown faster than it is committed or covered by a snapshot.
    pub(crate) fn has_backlog(&self, commit_index: Index) -> bool {
        self.wal.bytes_after(commit_index) > self.queue_bytes
            || self.max_log_bytes.get().is_some_and(|max| self.wal.live_bytes() > max)
    }

    /// Updates the metrics, and logs when the disk or the memory has become full or is no longer.
    pub(crate) fn report(&self, bytes: u64) {
        let is_full = self.is_own_quota_binding(bytes) || self.full_member(bytes).is_some();
        self.metrics.data_bytes.set(to_gauge(bytes));
        self.metrics.memory_quota_reached.set(is_full.into());

        log_change(
            &self.is_disk_reported,
            self.disk_problem(),
            "the disk is no longer nearly full",
        );
        let recovery = "the data is below the memory quota again";
        log_change(&self.is_memory_reported, self.memory_problem(bytes), recovery);
    }

    pub(crate) fn disk_problem(&self) -> Option<String> {
        if !self.wal.space().low {
            return None;
        }
        Some(format!(
            "the disk is nearly full: {} will accept writes again once another {} is free. \
             Delete keys and run `kv compact`, or free disk space",
            self.me,
            ByteSize(self.wal.missing_bytes()).display().iec()
        ))
    }

    pub(crate) fn memory_problem(&self, bytes: u64) -> Option<String> {
        if !self.is_own_quota_binding(bytes) {
            return None;
        }
        Some(format!(
            "writes are rejected: the data and its history take {}, and the memory quota of {} \
             is {}. Delete keys and then run `kv compact`, or raise storage.memory-quota",
            ByteSize(bytes).display().iec(),
            self.me,
            ByteSize(self.quota).display().iec()
        ))
    }

    pub(crate) fn learner_problem(&self, bytes: u64) -> Option<String> {
        if self.is_voter.get() || bytes < self.quota {
            return None;
        }
        Some(format!(
            "{} may run out of memory: the data and its history take {}, and its memory quota of \
             {} does not limit writes while it is not a voter. Give it more memory, or raise \
             storage.memory-quota",
            self.me,
            ByteSize(bytes).display().iec(),
            ByteSize(self.quota).display().iec()
        ))
    }

    pub(crate) fn member_problem(&self, bytes: u64) -> Option<String> {
        let member = self.full_member(bytes)?;
        let MemberQuota { bytes: quota, server } = member;
        if self.member_quota.get() != Some(member) {
            return Some(format!(
                "writes are rejected: {server} reports that it has reached its memory quota. \
                 Delete keys and then run `kv compact`, or raise its storage.memory-quota"
            ));
        }
        Some(format!(
            "writes are rejected: the data and its history take {}, and the memory quota of \
             {server} is {}. Delete keys and then run `kv compact`, start {server} with a higher \
             storage.memory-quota, or remove it with `kv cluster leave {server}`",
            ByteSize(bytes).display().iec(),
            ByteSize(quota).display().iec()
        ))
    }
}

/// Logs a problem when it appears, and `recovery` when it has disappeared.
fn log_change(is_reported: &Cell<bool>, problem: Option<String>, recovery: &str) {
    let was_reported = is_reported.replace(problem.is_some());
    match problem {
        Some(problem) if !was_reported => tracing::warn!("{problem}"),
        None if was_reported => tracing::info!("{recovery}, so it does not prevent writes"),
        _ => {}
    }
}

fn to_gauge(bytes: u64) -> i64 {
    bytes.try_into().unwrap_or(i64::MAX)
}
