//! Serves reads from disk on a server that has had no leader since it started. These reads see
//! every entry that is recorded on disk as committed.
//!
//! Raft applies the tail of the log only after a leader sends its commit index. If a majority is
//! lost, there will be no leader, but the last copy of the keys must remain readable.

use crate::storage::disk_machine::{DiskMachine, rebuild_machine};
use futures::FutureExt;
use futures::future::{LocalBoxFuture, Shared};
use labrpc::system::run_blocking;
use raft::core::Index;
use raft_wal::{DiskReader, Snapshots, Wal};
use std::cell::RefCell;
use std::io;
use std::rc::Rc;

/// The committed state on disk.
pub(crate) struct DiskState {
    pub(crate) machine: DiskMachine,
    /// The index of the last entry that the machine contains.
    pub(crate) applied: Index,
}

type LoadResult = Result<Rc<DiskState>, Rc<io::Error>>;

/// The state machine loaded from disk. All reads share one copy, even while it is being loaded.
#[derive(Default)]
pub(crate) struct DiskCopy(RefCell<Option<Shared<LocalBoxFuture<'static, LoadResult>>>>);

impl DiskCopy {
    /// Reads the disk on the first call. The result remains valid, because nothing is added while
    /// there is no leader.
    pub(crate) async fn get(&self, wal: &Wal) -> LoadResult {
        // Start loading, unless an earlier call has. All callers wait for the same future.
        let start = || {
            let disk = wal.reader();
            let snapshots = wal.snapshots();
            let copy = run_blocking(move || load(&disk, &snapshots));
            async { Ok(Rc::new(copy.await??)) }.boxed_local().shared()
        };
        let loading = self.0.borrow_mut().get_or_insert_with(start).clone();
        let result = loading.await;
        if result.is_err() {
            // Let the next call try again.
            self.0.take();
        }
        result
    }

    /// Drops the copy on another thread. Once there is a leader, the live state machine has all the
    /// data.
    pub(crate) async fn clear(&self) {
        let Some(loading) = self.0.take() else { return };
        if let Some(Ok(copy)) = loading.now_or_never()
            && let Some(copy) = Rc::into_inner(copy)
        {
            // Fails only during shutdown.
            let _ = run_blocking(move || drop(copy)).await;
        }
    }
}

/// Rebuilds the state machine from the snapshot and the committed entries after it.
fn load(disk: &DiskReader, snapshots: &Snapshots) -> io::Result<DiskState> {
    let (saved, entries, committed) = disk.read_lazily().map_err(io::Error::other)?;
    let (mut applied, _) = saved.log.base();
    let mut machine = rebuild_machine(&saved, applied, snapshots)?;
    let read = entries.read(|index, entry| {
        if index <= committed {
            machine.replay(index, &entry);
            applied = index;
        }
    });
    read.map_err(io::Error::other)?;
    Ok(DiskState { machine, applied })
}
