//! Reads the state that a restart would recover, while the server is running. Snapshots are created
//! from this state.
//!
//! Invariant: the result contains only committed entries. The disk may also contain uncommitted
//! entries that have since been replaced in memory, so an index alone does not identify an entry.

use crate::scan::{choose_snapshot, scan_log};
use crate::{Entries, OpenError, Snapshots};
use raft::core::{Change, Index, Saved};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Reads a running server's disk from any thread. See [`Wal::reader`](crate::Wal::reader).
#[derive(Clone)]
pub struct DiskReader {
    pub(crate) snapshots: Snapshots,
    /// The highest index that is known to be committed and is in the log's files.
    pub(crate) committed: Arc<AtomicU64>,
}

impl DiskReader {
    /// Reads the descriptor of the latest snapshot and the committed part of the log after it.
    /// Blocks the calling thread.
    ///
    /// # Errors
    /// Returns an error if the directory cannot be read, or if it changed too often during the
    /// read. In the latter case, retry.
    pub fn read(&self) -> Result<Saved, OpenError> {
        let read = || {
            let (saved, entries, committed) = self.read_lazily()?;
            entries.add_to(saved).map(|saved| (saved, committed))
        };
        // Try three times. If the server starts a new segment during a read, the end of the old one
        // may appear to be missing.
        let (mut saved, committed) = read().or_else(|_| read()).or_else(|_| read())?;

        if committed < saved.log.last_index() {
            saved.log.rewrite(&Change { from: committed + 1, entries: Vec::new() });
        }
        Ok(saved)
    }

    /// Like [`read`](Self::read), but leaves the entries on disk. Only those up to the returned
    /// index are committed.
    ///
    /// # Errors
    /// Returns an error if the directory cannot be read, or if it changed during the read.
    pub fn read_lazily(&self) -> Result<(Saved, Entries, Index), OpenError> {
        // Load the commit index first, because the files can only gain entries after that.
        let committed = self.committed.load(Ordering::Acquire);
        let folder = self.snapshots.folder().clone();
        let log = scan_log(&*folder, self.snapshots.disk())?;
        let warn = |reason: &str| tracing::warn!("{reason}");
        let state = choose_snapshot(log.replay, &self.snapshots, warn)?;
        let entries = Entries { folder, extents: log.extents, base: state.metadata.base.index };
        Ok((state.saved, entries, committed))
    }
}
