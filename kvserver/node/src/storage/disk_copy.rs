//! Serves reads from disk on a server that has had no leader since it started. These reads see
//! every entry that is recorded on disk as committed.
//!
//! Raft applies the tail of the log only after a leader sends its commit index. If a majority is
//! lost, there will be no leader, but the last copy of the keys must remain readable.

use crate::storage::disk_machine::{DiskMachine, rebuild_machine};
use raft::core::Index;
use raft_wal::Wal;
use std::cell::RefCell;
use std::io;
use std::rc::Rc;

/// The state machine loaded from disk, cached on first use.
#[derive(Default)]
pub(crate) struct DiskCopy(RefCell<Option<Rc<(DiskMachine, Index)>>>);

impl DiskCopy {
    /// Reads the disk on the first call. The result remains valid, because nothing is added while
    /// there is no leader.
    pub(crate) async fn get(&self, wal: &Wal) -> io::Result<Rc<(DiskMachine, Index)>> {
        if let Some(cached) = &*self.0.borrow() {
            return Ok(cached.clone());
        }
        let disk = wal.reader();
        let snapshots = wal.snapshots();
        let read = labrpc::system::run_blocking(move || -> io::Result<_> {
            let saved = disk.read().map_err(io::Error::other)?;
            let index = saved.log.last_index();
            Ok((rebuild_machine(&saved, index, &snapshots)?, index))
        });
        let read = Rc::new(read.await??);
        self.0.replace(Some(read.clone()));
        Ok(read)
    }

    /// Drops the copy. Once there is a leader, the live state machine has all the data.
    pub(crate) fn clear(&self) {
        self.0.take();
    }
}
