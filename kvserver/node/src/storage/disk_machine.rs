//! The state machine of either service, read from disk.
//!
//! The log determines the service: the store takes effect at the migration entry, or at the first
//! entry of a new cluster.

use crate::replication::{
    Log, LogEntry, StoreMachine, is_replica_entry, is_store_snapshot, migration_entry,
    read_migration_entry,
};
use crate::storage::data_view::DataView;
use kv_store::Revision;
use kvserver::Machine;
use labrpc::schema::state_digest;
use raft::core::reserved::{is_reserved, split_snapshot};
use raft::core::{Entry, Index, Saved, Snap};
use raft_wal::{Descriptor, Snapshots};
use std::cell::RefCell;
use std::io::{self, BufRead, BufReader, Write};
use std::rc::Rc;

/// The revision of migrated data, unless the cluster was created from another cluster's data.
pub(crate) const FIRST_REVISION: Revision = 2;

/// The state machine of either service, read from disk.
pub(crate) enum DiskMachine {
    /// No command has been executed yet.
    New,
    Lab(Machine),
    Store(Box<Log<StoreMachine>>),
}

/// The next snapshot that Raft will deliver, and its machine. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct NextSnapshot(pub(crate) Rc<RefCell<Option<(Snap, DiskMachine)>>>);

impl NextSnapshot {
    /// Removes the machine, and returns it if it belongs to the snapshot that Raft delivers.
    pub(crate) fn take(&self, snap: &Snap) -> Option<DiskMachine> {
        let (expected, machine) = self.0.take()?;
        // Raft strips the membership from the data before it delivers a snapshot.
        ((expected.index, expected.term, split_snapshot(&expected.data).1)
            == (snap.index, snap.term, &snap.data))
            .then_some(machine)
    }
}

/// Migrates the state of the lab service to the store at this entry.
pub(crate) fn migrate(machine: Machine, entry: &[u8]) -> StoreMachine {
    let revision =
        read_migration_entry(entry).expect("the first entry of the store is the migration entry");
    let snapshot = kvserver::save(&machine);
    // Drop the old machine early, because there are already two copies of the data in memory.
    drop(machine);
    // Before it proposed the migration entry, the leader checked that all members can migrate.
    StoreMachine::migrate(&snapshot, revision)
        .expect("the machine's state is in the released format")
}

impl DiskMachine {
    /// Loads the machine from a snapshot.
    pub(crate) fn load(snapshots: &Snapshots, descriptor: &Descriptor) -> io::Result<DiskMachine> {
        let mut reader = BufReader::new(snapshots.open(descriptor)?);
        if !is_store_snapshot(reader.fill_buf()?) {
            return Ok(DiskMachine::Lab(kvserver::load(&snapshots.read(descriptor)?)));
        }
        let log = crate::replication::load(reader)?;
        // If the log contained only Raft's internal entries, either service can continue from it.
        Ok(if log.is_new() { DiskMachine::New } else { DiskMachine::Store(Box::new(log)) })
    }

    /// Writes a snapshot of the machine.
    pub(crate) fn save(&mut self, out: &mut dyn Write) -> io::Result<()> {
        match self {
            DiskMachine::New => crate::replication::save(&mut Log::default(), out),
            DiskMachine::Store(log) => crate::replication::save(log, out),
            DiskMachine::Lab(machine) => out.write_all(&kvserver::save(machine)),
        }
    }

    /// Assigns the log to the lab service if no command has been executed yet.
    pub(crate) fn default_to_lab(&mut self) {
        if let DiskMachine::New = self {
            *self = DiskMachine::Lab(Machine::default());
        }
    }

    /// Converts the machine to a store, even if the log ends before the migration entry.
    pub(crate) fn into_store(self) -> Box<Log<StoreMachine>> {
        match self {
            DiskMachine::New => Box::default(),
            DiskMachine::Store(log) => log,
            DiskMachine::Lab(machine) => {
                new_store_log(migrate(machine, &migration_entry(FIRST_REVISION)))
            }
        }
    }

    /// Executes an entry, unless it is one of Raft's own.
    pub(crate) fn replay(&mut self, index: Index, entry: &Entry) {
        if let Some(bytes) = entry.command.as_ref().filter(|command| !is_reserved(command)) {
            self.execute(LogEntry { index, term: entry.term, bytes });
        }
    }

    fn execute(&mut self, entry: LogEntry<'_>) {
        match self {
            DiskMachine::New if is_replica_entry(entry.bytes) => {
                *self = DiskMachine::Store(Box::default())
            }
            DiskMachine::Lab(machine) if is_replica_entry(entry.bytes) => {
                let machine = std::mem::take(machine);
                *self = DiskMachine::Store(new_store_log(migrate(machine, entry.bytes)));
            }
            _ => self.default_to_lab(),
        }

        match self {
            DiskMachine::New => {}
            DiskMachine::Lab(machine) => kvserver::replay(machine, entry.bytes),
            DiskMachine::Store(log) => log.replay(entry),
        }
    }

    pub(crate) fn view(&self) -> &dyn DataView {
        match self {
            DiskMachine::New => &(),
            DiskMachine::Store(log) => &log.machine,
            DiskMachine::Lab(machine) => machine,
        }
    }

    /// The state digest for traces; 0 for the store, whose state is not traced.
    pub(crate) fn digest(&self) -> u64 {
        match self {
            DiskMachine::New | DiskMachine::Store(_) => 0,
            DiskMachine::Lab(machine) => state_digest(machine.keys()),
        }
    }
}

fn new_store_log(machine: StoreMachine) -> Box<Log<StoreMachine>> {
    Box::new(Log { machine, ..Log::default() })
}

/// Rebuilds the state machine as of index `upto` from the data on disk.
pub(crate) fn rebuild_machine(
    saved: &Saved,
    upto: Index,
    snapshots: &Snapshots,
) -> io::Result<DiskMachine> {
    let mut machine = match &saved.snap {
        Some(snap) => {
            DiskMachine::load(snapshots, &Descriptor::from_snap(snap).map_err(io::Error::other)?)?
        }
        None => DiskMachine::New,
    };

    // After a crash, the log may still contain entries that the snapshot covers.
    let covered = saved.snap.as_ref().map_or(0, |snap| snap.index).max(saved.log.base().0);
    for index in covered + 1..=upto {
        if let Some(entry) = saved.log.entry(index) {
            machine.replay(index, entry);
        }
    }
    Ok(machine)
}
