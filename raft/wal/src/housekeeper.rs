//! Maintains the data directory in the background: prepares the next segment, deletes old segments
//! and snapshots, and monitors the disk space.
//!
//! Two snapshots are normally retained, together with the log after the older one, so that losing
//! one snapshot file loses no data. Before the disk is so full that clients are refused, only the
//! newest snapshot is kept, provided that it is intact.
//!
//! Invariant: failed operations are retried later. The correctness of the log does not depend on
//! them.
//!
//! It never deletes data that a restart may need.

use crate::Descriptor;
use crate::files::Folder;
use crate::pool::Pool;
use crate::record::KeptSnapshots;
use crate::snapshots::{PART_SUFFIX, Snapshots, is_temporary};
use crate::space::SpaceGauge;
use raft::core::Index;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

/// The interval between disk space checks.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The retry delay after a quota is exceeded.
const QUOTA_RETRY_DELAY: Duration = Duration::from_secs(10);

pub(crate) struct Housekeeper {
    folder: Arc<dyn Folder>,
    pub(crate) pool: Arc<Pool>,
    pub(crate) space_gauge: Arc<SpaceGauge>,
    /// The snapshots that the durable log refers to.
    kept: KeptSnapshots,
    /// Each message lists the snapshots to keep from then on.
    updates: Receiver<KeptSnapshots>,
    /// The number of bytes that must stay free, if it is configured.
    reserve: Option<u64>,
    snapshots: Snapshots,
    /// The index of the last snapshot that was read in full and verified.
    verified_index: Index,
    /// The time at which a quota was last exceeded.
    quota_exceeded_at: Option<Instant>,
    /// The error from the last round of maintenance, so that the same warning is not repeated.
    last_error: Option<String>,
}

impl Housekeeper {
    /// `kept` contains the snapshots that the durable log refers to. `reserve` is the number of
    /// bytes that must stay free; by default, the size of two segments and a snapshot.
    pub(crate) fn new(
        pool: Arc<Pool>,
        kept: KeptSnapshots,
        updates: Receiver<KeptSnapshots>,
        reserve: Option<u64>,
        snapshots: Snapshots,
    ) -> Housekeeper {
        Housekeeper {
            folder: snapshots.folder().clone(),
            pool,
            space_gauge: Arc::default(),
            kept,
            updates,
            reserve,
            snapshots,
            verified_index: 0,
            quota_exceeded_at: None,
            last_error: None,
        }
    }

    /// Runs until the log thread has stopped.
    pub(crate) fn run(mut self) {
        loop {
            self.maintain_or_warn();
            match self.updates.recv_timeout(CHECK_INTERVAL) {
                Ok(snapshots) => self.kept = snapshots,
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    pub(crate) fn maintain_or_warn(&mut self) {
        let error = self.maintain().err().map(|error| error.to_string());
        if let Some(problem) = &error
            && error != self.last_error
        {
            tracing::warn!(
                "cannot clean up {}: {problem}; will retry",
                self.folder.path("").display()
            );
        }
        self.last_error = error;
    }

    /// Performs all pending maintenance.
    pub(crate) fn maintain(&mut self) -> io::Result<()> {
        if let Some(snapshots) = self.updates.try_iter().last() {
            self.kept = snapshots;
        }
        // Delete old files first, because the new segment may need their space.
        let was_short = self.space_gauge.is_short();
        let mut deleted = self.delete_obsolete();
        let prepared = self.prepare();
        self.measure_space()?;

        // A shortage makes the server take a snapshot, so make room before the next round.
        if !was_short && self.space_gauge.is_short() {
            deleted = self.delete_obsolete();
            self.measure_space()?;
        }
        deleted.and(prepared)
    }

    /// Prepares the next segment.
    ///
    /// There is no way to query the remaining quota. The only test is to write a whole segment, so
    /// back off after a failure instead of retrying every second.
    fn prepare(&mut self) -> io::Result<()> {
        if self.quota_exceeded_at.is_some_and(|at| at.elapsed() < QUOTA_RETRY_DELAY) {
            return Err(ErrorKind::QuotaExceeded.into());
        }
        let prepared = self.pool.prepare();
        let is_over_quota =
            prepared.as_ref().is_err_and(|error| error.kind() == ErrorKind::QuotaExceeded);
        self.quota_exceeded_at = if is_over_quota { Some(Instant::now()) } else { None };
        prepared
    }

    /// Measures the free disk space.
    pub(crate) fn measure_space(&self) -> io::Result<()> {
        let snapshot_bytes = self.kept.newest.as_ref().map_or(0, |newest| newest.length);
        let reserve = match self.reserve {
            Some(reserve) => reserve,
            None => {
                2 * self.pool.length() + snapshot_bytes.saturating_sub(self.next_snapshot_bytes()?)
            }
        };
        // An exceeded quota counts as a full disk. The file system's free space does not show it.
        let free_bytes =
            if self.quota_exceeded_at.is_some() { 0 } else { self.folder.free_bytes()? };
        self.space_gauge.set(free_bytes, reserve);
        Ok(())
    }

    /// Returns the space that the next snapshot has already taken out of the reserve.
    fn next_snapshot_bytes(&self) -> io::Result<u64> {
        let newest_index = self.kept.newest.as_ref().map_or(0, |newest| newest.index);
        let mut bytes = 0;
        for name in self.folder.names()? {
            let index = Descriptor::index_in(name.strip_suffix(PART_SUFFIX).unwrap_or(&name));
            if is_temporary(&name) || index.is_some_and(|index| index > newest_index) {
                // The file may have just been renamed.
                bytes += self.folder.open(&name).and_then(|file| file.length()).unwrap_or(0);
            }
        }
        Ok(bytes)
    }

    /// Deletes the snapshots and segments that a restart no longer needs.
    fn delete_obsolete(&mut self) -> io::Result<()> {
        let Some(newest) = self.kept.newest.clone() else { return Ok(()) };

        // If space is short, drop the older snapshot too, but first verify the newest one, which
        // becomes the only copy of the data.
        let can_drop_older = self.space_gauge.is_short() && self.is_intact(&newest);
        let older_snapshot = if can_drop_older { None } else { self.kept.older.as_ref() };
        let mut retained_names = vec![newest.file_name()];
        if let Some(older_snapshot) = older_snapshot {
            retained_names.push(older_snapshot.file_name());
        }

        // Delete the other snapshots, complete or not. Spare any that is newer than `newest`,
        // because the log might not refer to it yet.
        for name in self.folder.names()? {
            let index = Descriptor::index_in(name.strip_suffix(PART_SUFFIX).unwrap_or(&name));
            if index.is_some_and(|index| index <= newest.index) && !retained_names.contains(&name) {
                self.folder.remove(&name)?;
            }
        }

        // Retire the segments that the oldest retained snapshot covers.
        let upto = match older_snapshot {
            Some(older_snapshot) => older_snapshot.index,
            None if can_drop_older => newest.index,
            // Without an older snapshot, the fallback is the whole log from index 1.
            None => 0,
        };
        let has_space = !self.space_gauge.space().low;
        self.pool.release(upto, has_space)
    }

    /// Returns whether a snapshot is readable and undamaged. An intact one is read only once.
    fn is_intact(&mut self, snapshot: &Descriptor) -> bool {
        if self.verified_index != snapshot.index && self.snapshots.check(snapshot).is_ok() {
            self.verified_index = snapshot.index;
        }
        self.verified_index == snapshot.index
    }
}
