//! Replays the committed part of the log before the server participates in the cluster.
//!
//! A new leader learns the commit index all at once, and Raft then delivers everything up to that
//! index in one step. With a million entries, that took longer than the other servers' election
//! timeout, and the next leader had the same problem. Everything known to be committed is therefore
//! applied at startup. Raft sees those entries as covered by a snapshot that exists only in this
//! process.

use crate::replication::{self, decode_entry, read_migration_entry};
use crate::settings::Settings;
use crate::storage::disk_machine::{
    LoadedSnapshot, has_no_file, rebuild_machine, snapshot_members,
};
use crate::storage::meter::Meter;
use kv_store::Command;
use raft::core::reserved::{members_in, with_members};
use raft::core::{Durable, Entry, Index, Log, Saved, Snap, Write};
use raft::storage::Store;
use raft_wal::{Entries, Wal};
use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::time::Duration;

/// Raft's storage: the write-ahead log, in which the part that was replayed at startup counts as a
/// snapshot.
pub(crate) struct RaftStorage {
    wal: Wal,
    /// The state that Raft loads at its start; `None` afterwards.
    saved: Option<Saved>,
    pub(crate) meter: Rc<Meter>,
    /// The log index of the migration entry, which switches the cluster from the lab service to the
    /// store.
    pub(crate) migration_index: Rc<Cell<Option<Index>>>,
}

impl RaftStorage {
    /// Returns the entries that were not applied at startup; `None` once Raft has loaded them.
    pub(crate) fn tail(&self) -> Option<&Log> {
        self.saved.as_ref().map(|saved| &saved.log)
    }

    /// Whether the store has written the entries that were not applied, without a migration.
    pub(crate) fn began_as_store(&self) -> bool {
        let entries = self.tail().map_or(&[][..], Log::entries);
        self.migration_index.get().is_none()
            && entries.iter().any(|entry| store_entry(entry).is_some())
    }
}

/// Returns the index of the first migration entry among these entries, which start at index `from`.
fn find_migration_entry(from: Index, entries: &[Entry]) -> Option<Index> {
    let is_migration = |entry: &Entry| {
        entry.command.as_ref().is_some_and(|command| read_migration_entry(command).is_some())
    };
    entries.iter().position(is_migration).map(|offset| from + offset as Index)
}

/// Returns the index of the migration entry in a log.
pub(crate) fn migration_entry_index(log: &Log) -> Option<Index> {
    let (base_index, _) = log.base();
    find_migration_entry(base_index + 1, log.entries())
}

/// Decodes an entry of the store.
fn store_entry(entry: &Entry) -> Option<replication::Entry> {
    let (_, bytes) = decode_entry(entry.command.as_deref()?)?;
    labrpc::decode(bytes).ok()
}

/// Whether an entry contains a command for the store that meets a condition.
pub(crate) fn has_command(entry: &Entry, condition: impl Fn(&Command) -> bool) -> bool {
    let Some(entry) = store_entry(entry) else { return false };
    matches!(entry.request(), replication::Entry::Command(command) if condition(command))
}

/// Applies the entries known to be committed, except the last few, so that lagging followers can
/// receive entries instead of a snapshot. Entries up to the migration entry are always applied, so
/// that the migration is complete before the server participates. So are those up to the last
/// change of users or roles, by which requests are authorized even without a leader. Returns the
/// snapshot for Raft, if there is one, and its state machine.
pub(crate) fn replay_committed(
    wal: Wal,
    (mut saved, entries): (Saved, Entries),
    settings: &Settings,
    meter: Rc<Meter>,
) -> io::Result<(RaftStorage, Option<LoadedSnapshot>)> {
    // Determine the last entry to apply. Later ones stay in memory for lagging followers.
    let committed = if settings.keeps_whole_log() { 0 } else { wal.committed_at_open() };
    let tail_start = wal.tail_start(settings.trailing_bytes()).min(committed.saturating_sub(1));
    let mut upto = committed.saturating_sub(settings.trailing_entries).max(tail_start);

    // Read the log. `base` is the index and term of the last applied entry, and `tail` has the
    // entries after it. At a committed entry that cannot wait, the whole tail is applied.
    let mut base = saved.log.base();
    let mut machine = rebuild_machine(&saved, base.0, &wal.snapshots())?;
    let mut members = saved.snap.as_ref().and_then(snapshot_members);
    let mut migration_index = None;
    let mut tail = Vec::new();
    let read = entries.read(|index, entry| {
        if migration_index.is_none() {
            migration_index = find_migration_entry(index, std::slice::from_ref(&entry));
        }
        let changes_users = || has_command(&entry, |command| matches!(command, Command::Auth(_)));
        if index > upto && index <= committed && (migration_index == Some(index) || changes_users())
        {
            upto = index;
        }
        tail.push(entry);
        if index <= upto {
            for entry in tail.drain(..) {
                base = (base.0 + 1, entry.term);
                if let Some(new_members) = entry.command.as_deref().and_then(members_in) {
                    members = Some(new_members);
                }
                machine.replay(base.0, &entry);
            }
        }
    });
    read.map_err(io::Error::other)?;

    if base != saved.log.base() {
        // Cover the applied entries with a snapshot that has no file, only the membership.
        let data = with_members(members.as_ref(), Vec::new());
        let (index, term) = base;
        saved.snap = Some(Snap { index, term, data });
    }
    saved.log = Log::after(base, tail);

    let snapshot = saved.snap.clone().map(|snap| LoadedSnapshot { snap, machine });
    let migration_index = Rc::new(Cell::new(migration_index));
    Ok((RaftStorage { wal, saved: Some(saved), meter, migration_index }, snapshot))
}

impl Store for RaftStorage {
    fn load(&mut self) -> Saved {
        self.saved.take().unwrap_or_default()
    }

    fn write(&mut self, write: Write) -> Durable {
        if let Write::Log(change) = &write {
            self.meter.record_write(change);
            // Look for the migration entry, unless it is known and precedes the change.
            if self.migration_index.get().is_none_or(|index| index >= change.from) {
                self.migration_index.set(find_migration_entry(change.from, &change.entries));
            }
        }
        match write {
            // A snapshot without a file removes entries only from memory.
            Write::Snapshot(snap) if has_no_file(&snap.data) => {
                // In its place, make a write that changes nothing on disk.
                self.wal.write(Write::Compact { upto: 0 })
            }
            write => self.wal.write(write),
        }
    }

    fn sync(&mut self) -> labrpc::LocalBoxFuture<'static, io::Result<()>> {
        let sync = self.wal.sync();
        let meter = self.meter.clone();
        meter.syncs.begin_log_sync();
        Box::pin(async move {
            let result = sync.await;
            meter.metrics.record_fsync(meter.syncs.finish_log_sync());
            result
        })
    }

    fn sync_time(&self) -> Option<Duration> {
        Some(self.meter.syncs.sync_time())
    }

    fn live_bytes(&self) -> u64 {
        self.wal.live_bytes()
    }

    fn snapshot_bytes(&self) -> u64 {
        self.wal.snapshot_bytes()
    }
}
