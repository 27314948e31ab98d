//! A server's persistent storage. [`Store`] is the interface that the driver uses; [`Storage`]
//! implements it with a journal.
//!
//! Each write is one record in the journal. When the log is compacted, a new record contains the
//! complete state, and the disk may delete all earlier records. What is already on disk is not
//! stored again: a correct core may repeat writes, and the tests limit the size of the journal.
//!
//! This module does not decide when to write, and never blocks on a sync.

use crate::core::{Change, Durable, Index, Saved, Write};
use labrpc::{Disk, LocalBoxFuture, decode, encode};
use serde::{Deserialize, Serialize};
use std::io;
use std::rc::Rc;

/// The reason a disk cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StorageError {
    /// The disk cannot be read.
    #[error("cannot read the disk: {0}")]
    Unreadable(String),
    /// A record is not valid.
    #[error(
        "record {number} on the disk is not valid for this server: {why}; use a different data \
         directory, or restore this one from a backup"
    )]
    Foreign {
        /// The record number.
        number: u64,
        /// The cause.
        why: String,
    },
}

/// Persistent storage for a server's term, vote, log and snapshot.
pub trait Store {
    /// Returns the saved state. Called once, before the first write.
    fn load(&mut self) -> Saved;

    /// Queues a write behind all earlier ones. Returns the state that will be durable once a
    /// subsequent sync completes.
    fn write(&mut self, write: Write) -> Durable;

    /// Completes when all previous writes are durable. After an error the server stops, because it
    /// is unknown which writes reached the disk.
    fn sync(&mut self) -> LocalBoxFuture<'static, io::Result<()>>;

    /// Returns the number of bytes that a restart reads in addition to the snapshot.
    fn live_bytes(&self) -> u64;

    /// Returns the size of the snapshot in bytes, or 0 without a snapshot.
    fn snapshot_bytes(&self) -> u64;

    /// Returns how long a sync takes at present. If a store measures this, its server keeps in
    /// contact with the others while it syncs, and gives elections the time that they need.
    fn sync_time(&self) -> Option<std::time::Duration> {
        None
    }
}

/// A record in the journal.
#[derive(Serialize, Deserialize)]
enum Record {
    /// A single write.
    Change(Write),
    /// The complete state. It replaces all earlier records, which may have been deleted.
    Everything(Saved),
}

/// A server's on-disk storage.
pub struct Storage {
    disk: Rc<dyn Disk>,
    /// The state after all writes so far, durable or not.
    image: Saved,
    /// Where the log began when the journal was last compacted, if no snapshot was written since.
    compacted: Option<Index>,
}

impl Storage {
    /// Opens the storage and reads its records.
    ///
    /// # Errors
    /// Returns an error if the disk cannot be read or contains an invalid record.
    pub fn open(disk: Rc<dyn Disk>) -> Result<Storage, StorageError> {
        let records = disk.read().map_err(|error| StorageError::Unreadable(error.to_string()))?;
        let mut image = Saved::default();
        for (number, record) in records {
            match decode(&record).map_err(|error| StorageError::Foreign { number, why: error })? {
                Record::Change(write) => apply(&mut image, &write),
                Record::Everything(saved) => image = saved,
            }
        }
        Ok(Storage { disk, image, compacted: None })
    }

    /// Returns the state that a restart would find if all writes so far were durable.
    pub fn image(&self) -> &Saved {
        &self.image
    }

    /// Completes when all writes so far are durable.
    pub fn sync(&self) -> LocalBoxFuture<'static, io::Result<()>> {
        self.disk.sync()
    }

    /// Returns the number of bytes on disk, excluding the snapshot's data.
    pub fn live_bytes(&self) -> u64 {
        self.disk.size().saturating_sub(snapshot_bytes(&self.image))
    }

    /// Replaces the complete state.
    pub fn fill(&mut self, saved: Saved) {
        let number = self.disk.write(&encode(&Record::Everything(saved.clone())));
        self.disk.forget_before(number);
        self.image = saved;
        self.compacted = None;
    }

    /// Writes to the disk. Returns the state that will be durable once a subsequent sync completes.
    pub fn write(&mut self, mut write: Write) -> Durable {
        if let Write::Log(change) = &mut write {
            skip_stored_entries(&self.image, change);
        }
        if self.is_stored(&write) {
            return durable(&self.image);
        }

        // A compaction replaces all records with the complete state. Other writes are appended.
        apply(&mut self.image, &write);
        if matches!(write, Write::Compact { .. }) {
            let number = self.disk.write(&encode(&Record::Everything(self.image.clone())));
            self.disk.forget_before(number);
            self.compacted = Some(self.image.log.base().0);
        } else {
            if matches!(write, Write::Snapshot(_)) {
                self.compacted = None;
            }
            self.disk.write(&encode(&Record::Change(write)));
        }
        durable(&self.image)
    }

    /// Returns whether a write repeats what is already on disk.
    fn is_stored(&self, write: &Write) -> bool {
        match write {
            Write::Hard(hard) => *hard == self.image.hard,
            Write::Log(change) => {
                change.entries.is_empty() && change.from == self.image.log.last_index() + 1
            }
            Write::Snapshot(snap) => self.image.snap.as_ref() == Some(snap),
            Write::Compact { upto } => self.compacted == Some(*upto),
        }
    }
}

impl Store for Storage {
    fn load(&mut self) -> Saved {
        self.image.clone()
    }

    fn write(&mut self, write: Write) -> Durable {
        Storage::write(self, write)
    }

    fn sync(&mut self) -> LocalBoxFuture<'static, io::Result<()>> {
        Storage::sync(self)
    }

    fn live_bytes(&self) -> u64 {
        Storage::live_bytes(self)
    }

    fn snapshot_bytes(&self) -> u64 {
        snapshot_bytes(&self.image)
    }
}

/// Removes the leading entries of a change that are already on disk.
fn skip_stored_entries(saved: &Saved, change: &mut Change) {
    // Leave the change whole unless it follows the snapshot in a log that agrees with the snapshot.
    // `apply` would otherwise discard the stored entries, or compact the log sooner than the core.
    if let Some(snap) = &saved.snap
        && (change.from <= snap.index || saved.log.term_at(snap.index) != Some(snap.term))
    {
        return;
    }

    let stored = (change.from..=saved.log.last_index())
        .zip(&change.entries)
        .take_while(|(index, entry)| saved.log.entry(*index) == Some(entry))
        .count();
    change.entries.drain(..stored);
    change.from += stored as u64;
}

/// Returns the size of the snapshot's data in bytes, or 0 without a snapshot.
pub fn snapshot_bytes(saved: &Saved) -> u64 {
    saved.snap.as_ref().map_or(0, |snap| snap.data.len() as u64)
}

/// Returns the durable state of a disk with this content.
pub fn durable(saved: &Saved) -> Durable {
    let mut last = (saved.log.last_index(), saved.log.last_term());
    let Some(snap) = &saved.snap else { return Durable { hard: saved.hard, last, snap: 0 } };

    // A snapshot that was just received replaces a log that lacks its last entry, even a longer one.
    let (base_index, _) = saved.log.base();
    if snap.index > base_index && saved.log.term_at(snap.index) != Some(snap.term) {
        last = (snap.index, snap.term);
    }
    Durable { hard: saved.hard, last, snap: snap.index }
}

/// Applies a write to the saved state.
pub fn apply(saved: &mut Saved, write: &Write) {
    match write {
        Write::Hard(hard) => saved.hard = *hard,
        Write::Log(change) => {
            // The server may have crashed between writing a snapshot and compacting the log. In
            // that case it restarted from the snapshot, so this change follows the snapshot rather
            // than the old log.
            if let Some(snap) = saved.snap.as_ref().filter(|snap| change.from > snap.index) {
                saved.log.compact((snap.index, snap.term));
            }
            saved.log.rewrite(change);
        }
        Write::Snapshot(snap) => saved.snap = Some(snap.clone()),
        Write::Compact { upto } => {
            let term = match &saved.snap {
                Some(snap) if snap.index == *upto => snap.term,
                // If no snapshot covers the entries, they are lost. That is a bug in the server,
                // and a rule will report it.
                _ => saved.log.term_at(*upto).unwrap_or(0),
            };
            saved.log.compact((*upto, term));
        }
    }
}
