//! Replays the committed part of the log before the server participates in the cluster.
//!
//! A new leader learns the commit index all at once, and Raft then delivers everything up to that
//! index in one step. With a million entries, that took longer than the other servers' election
//! timeout, and the next leader had the same problem. Everything known to be committed is therefore
//! applied at startup. Raft sees those entries as covered by a snapshot that exists only in this
//! process.

use crate::replication::read_migration_entry;
use crate::storage::disk_machine::{DiskMachine, rebuild_machine};
use crate::storage::meter::Meter;
use raft::core::reserved::{split_snapshot, with_members};
use raft::core::{Durable, Entry, Index, Log, Saved, Snap, Write};
use raft::storage::Store;
use raft_wal::Wal;
use std::cell::Cell;
use std::io;
use std::rc::Rc;
use tokio::time::Instant;

/// The disk as Raft sees it: the part of the log that has already been executed counts as a
/// snapshot.
pub(crate) struct NodeStore {
    wal: Wal,
    saved: Option<Saved>,
    pub(crate) meter: Rc<Meter>,
    /// The log index of the migration entry; 0 if there is none.
    pub(crate) migration_index: Rc<Cell<Index>>,
}

/// Returns the index of the first migration entry among these entries, which start at index `from`;
/// 0 if there is none.
fn find_migration_entry(from: Index, entries: &[Entry]) -> Index {
    let is_migration = |entry: &Entry| {
        entry.command.as_ref().is_some_and(|entry| read_migration_entry(entry).is_some())
    };
    entries.iter().position(is_migration).map_or(0, |index| from + index as Index)
}

/// Returns the index of the migration entry in a log; 0 if there is none.
pub(crate) fn migration_entry_index(log: &Log) -> Index {
    find_migration_entry(log.base().0 + 1, log.entries())
}

/// Applies the entries known to be committed, except the last `trailing_entries`, so that lagging
/// followers can receive entries instead of a snapshot. Entries up to the migration entry are
/// always applied, so that the migration is complete before the server participates. Returns the
/// snapshot for Raft, if there is one, and its state machine.
pub(crate) fn replay_committed(
    wal: Wal,
    mut saved: Saved,
    trailing_entries: u64,
    meter: Rc<Meter>,
) -> io::Result<(NodeStore, Option<(Snap, DiskMachine)>)> {
    let base = saved.log.base().0;
    let committed = wal.committed_at_open().min(saved.log.last_index());
    let migration_index = migration_entry_index(&saved.log);
    // When a trace is being written, the judge needs to see every entry.
    let min_index = if migration_index <= committed && trailing_entries < u64::MAX {
        migration_index.max(base)
    } else {
        base
    };
    let upto = committed.saturating_sub(trailing_entries).max(min_index);

    let machine =
        if upto > 0 { Some(rebuild_machine(&saved, upto, &wal.snapshots())?) } else { None };
    if upto > base {
        let term = saved.log.term_at(upto).unwrap_or(0);
        let snapshot_members = saved.snap.as_ref().and_then(|snap| split_snapshot(&snap.data).0);
        let members =
            saved.log.members_at(upto).map(|(_, members)| members.clone()).or(snapshot_members);
        saved.log.compact((upto, term));
        // This snapshot has no file, so it holds only the membership and no data.
        saved.snap =
            Some(Snap { index: upto, term, data: with_members(members.as_ref(), Vec::new()) });
    }

    let snapshot = saved.snap.clone().zip(machine);
    Ok((
        NodeStore {
            wal,
            saved: Some(saved),
            meter,
            migration_index: Rc::new(Cell::new(migration_index)),
        },
        snapshot,
    ))
}

impl Store for NodeStore {
    fn load(&mut self) -> Saved {
        self.saved.take().unwrap_or_default()
    }

    fn write(&mut self, write: Write) -> Durable {
        if let Write::Log(change) = &write {
            self.meter.record_write(change);
            if self.migration_index.get() == 0 || self.migration_index.get() >= change.from {
                self.migration_index.set(find_migration_entry(change.from, &change.entries));
            }
        }
        self.wal.write(write)
    }

    fn sync(&mut self) -> labrpc::LocalBoxFuture<'static, io::Result<()>> {
        let sync = self.wal.sync();
        let meter = self.meter.clone();
        let started_at = Instant::now();
        Box::pin(async move {
            let result = sync.await;
            meter.metrics.record_fsync(started_at.elapsed());
            result
        })
    }

    fn live_bytes(&self) -> u64 {
        self.wal.live_bytes()
    }

    fn snapshot_bytes(&self) -> u64 {
        self.wal.snapshot_bytes()
    }
}
