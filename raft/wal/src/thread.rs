//! The log thread, which writes batches to disk so that the server's thread never blocks on I/O.
//!
//! Invariants
//! - Batches are written one at a time, in submission order.
//! - After the first error, nothing more is written and every later sync fails.
//! - The commit index in a batch never exceeds the last entry in the log at that point. Otherwise a
//!   restart could find different entries there and treat them as committed.
//!
//! A batch is acknowledged only once it is durable.
//!
//! Rejected: `io_uring`, which was no faster in a benchmark on Linux 6.18; syncing on the server's
//! thread, which uses a quarter less kernel time but lets a stalled disk block heartbeats and
//! reads.

use crate::metadata::Summary;
use crate::record::KeptSnapshots;
use crate::segment::BATCH_HEADER_BYTES;
use crate::snapshots::Snapshots;
use crate::writer::Writer;
use raft::core::Index;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender};
use std::time::Duration;
use tokio::sync::oneshot;

/// How long the log must be idle before an empty batch is written. The empty batch proves that the
/// previous batch is durable, and records the commit index. Followers learn the commit index up to
/// one heartbeat later, so the delay is long enough for a single batch to do both.
const IDLE_TIMEOUT: Duration = Duration::from_millis(60);

/// The data for one sync.
pub(crate) struct Job {
    /// The records, preceded by space for the batch header.
    pub(crate) bytes: Vec<u8>,
    /// The state of the log after these records.
    pub(crate) summary: Summary,
    /// Whether the records include a new snapshot.
    pub(crate) has_snapshot: bool,
    /// The highest index that the server knows to be committed.
    pub(crate) committed: Index,
}

/// A request from the server's thread.
pub(crate) enum Request {
    /// Writes a job, or fails if the job could not be created. The result is sent back on the
    /// channel.
    Sync(io::Result<Job>, oneshot::Sender<io::Result<()>>),
    /// Records a new commit index. All entries up to that index were submitted in earlier jobs.
    Committed(Index),
}

pub(crate) struct LogThread {
    pub(crate) writer: Writer,
    pub(crate) snapshots: Snapshots,
    to_housekeeper: Sender<KeptSnapshots>,
    /// The state of the log after the last batch.
    summary: Summary,
    /// The highest index known to be committed.
    pub(crate) committed: Index,
    /// The same index, shared with other threads.
    pub(crate) shared_committed: Arc<AtomicU64>,
    /// Whether a *marker* is needed: an empty batch that proves that the last one is durable, and
    /// records the commit index.
    needs_marker: bool,
    /// `Ok` until a write fails, and the first error from then on.
    health: io::Result<()>,
}

impl LogThread {
    pub(crate) fn new(
        writer: Writer,
        snapshots: Snapshots,
        to_housekeeper: Sender<KeptSnapshots>,
        summary: Summary,
        committed: Index,
    ) -> LogThread {
        LogThread {
            writer,
            snapshots,
            to_housekeeper,
            summary,
            committed,
            shared_committed: Arc::new(AtomicU64::new(committed)),
            // Opening the log has just written a summary batch, which does a marker's job: it
            // proves that all earlier batches are durable, and contains no new data itself.
            needs_marker: false,
            health: Ok(()),
        }
    }

    /// Runs until all senders are dropped.
    pub(crate) fn run(mut self, requests: &Receiver<Request>) {
        loop {
            match requests.recv_timeout(self.idle_timeout().unwrap_or(Duration::MAX)) {
                Ok(request) => self.handle(request),
                Err(RecvTimeoutError::Timeout) => self.on_idle_timeout(),
                Err(RecvTimeoutError::Disconnected) => return self.close(),
            }
        }
    }

    /// Returns how long to wait for the next request before writing a marker; `None` if no marker
    /// is needed.
    pub(crate) fn idle_timeout(&self) -> Option<Duration> {
        let awaits_marker = self.health.is_ok() && self.needs_marker && self.writer.fsync;
        if awaits_marker { Some(IDLE_TIMEOUT) } else { None }
    }

    pub(crate) fn on_idle_timeout(&mut self) {
        self.health = self.write_marker();
    }

    pub(crate) fn handle(&mut self, request: Request) {
        match request {
            Request::Sync(job, reply) => {
                if self.health.is_ok() {
                    self.health = job.and_then(|job| self.write_job(job));
                }

                // The caller may have stopped waiting.
                let _ = reply.send(clone_result(&self.health));

                if self.health.is_ok() {
                    self.health = self.rotate();
                }
            }
            Request::Committed(index) if self.health.is_ok() => {
                // Record the commit index even while the log is idle: if all other servers are
                // lost, this server is the only record of which entries are committed.
                self.needs_marker |= index > self.committed;
                self.commit(index);
            }
            Request::Committed(_) => {}
        }
    }

    /// Writes a last batch, which also stores the latest commit index.
    pub(crate) fn close(&mut self) {
        if self.health.is_ok()
            && let Err(error) = self.write_marker()
        {
            tracing::warn!(
                "the log was not closed properly, so the next start cannot verify its last record: \
                 {error}"
            );
        }
    }

    /// Writes the data for one sync.
    pub(crate) fn write_job(&mut self, mut job: Job) -> io::Result<()> {
        // A restart needs the snapshot's file as soon as the log refers to it.
        if job.has_snapshot
            && let Some(newest) = &job.summary.kept.newest
        {
            self.snapshots.check_exists(newest)?;
        }

        if job.bytes.len() > BATCH_HEADER_BYTES {
            self.writer.append(&mut job.bytes, job.committed)?;
            self.needs_marker = true;
        }
        self.summary = job.summary;
        self.commit(job.committed);

        if job.has_snapshot {
            if !self.writer.fsync {
                // The housekeeper is about to delete files that a restart would need if the last
                // batch were lost.
                self.write_marker()?;
            }
            // This cannot fail, because the housekeeper outlives this thread.
            let _ = self.to_housekeeper.send(self.summary.kept.clone());
        }
        Ok(())
    }

    /// Updates the commit index. All entries up to `index` are in the log's files.
    pub(crate) fn commit(&mut self, index: Index) {
        self.committed = index;
        self.shared_committed.store(index, Ordering::Release);
    }

    /// Rotates to a new segment if necessary. This runs after the sync result has been sent, so the
    /// caller does not wait for it.
    pub(crate) fn rotate(&mut self) -> io::Result<()> {
        let has_rotated = self.writer.rotate(&self.summary, self.committed)?;
        if has_rotated {
            // Wake the housekeeper, so that it prepares the next segment.
            let _ = self.to_housekeeper.send(self.summary.kept.clone());
        }
        Ok(())
    }

    /// Writes an empty batch to prove that all previous batches are durable.
    pub(crate) fn write_marker(&mut self) -> io::Result<()> {
        self.writer.write_marker(self.committed)?;
        self.needs_marker = false;
        Ok(())
    }
}

/// Returns a copy of the result for another caller.
fn clone_result(result: &io::Result<()>) -> io::Result<()> {
    result.as_ref().copied().map_err(|error| io::Error::new(error.kind(), error.to_string()))
}
