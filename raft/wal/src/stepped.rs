//! The log without its threads, on any [`Folder`]. The caller triggers every step that a thread
//! would take, so a test can crash the disk between any two steps and replay the run exactly.

use crate::files::Folder;
use crate::housekeeper::Housekeeper;
use crate::open::{OpenLog, open};
use crate::record::KeptSnapshots;
use crate::thread::{LogThread, Request};
use crate::write_buffer::WriteBuffer;
use crate::{Identity, OpenError, Options, Snapshots, Space};
use raft::core::{Durable, Index, Saved, Write};
use std::io;
use std::sync::{Arc, mpsc};
use tokio::sync::oneshot;

/// The components of a [`Wal`](crate::Wal), driven by the caller. All methods propagate disk
/// errors.
pub struct SteppedLog {
    write_buffer: WriteBuffer,
    log: LogThread,
    housekeeper: Housekeeper,
    /// The snapshots in the directory.
    pub snapshots: Snapshots,
}

impl SteppedLog {
    /// Opens or creates the log, and returns it with the recovered state.
    pub fn open(
        folder: Arc<dyn Folder>,
        identity: &Identity,
        options: &Options,
    ) -> Result<(SteppedLog, Saved), OpenError> {
        let OpenLog { write_buffer, log, housekeeper, saved, entries, .. } =
            open(&folder, identity, options)?;
        let snapshots = log.snapshots.clone();
        Ok((SteppedLog { write_buffer, log, housekeeper, snapshots }, entries.add_to(saved)?))
    }

    /// Buffers a write, and returns what will be durable after the next sync.
    pub fn write(&mut self, write: &Write) -> Durable {
        self.write_buffer.write(write)
    }

    /// Writes the buffer as one batch.
    pub fn sync(&mut self) -> io::Result<()> {
        let job = self.write_buffer.take()?;
        self.log.write_job(job)
    }

    /// Records that the log is committed up to `index`.
    pub fn commit(&mut self, index: Index) {
        let can_notify_log = self.write_buffer.commit(index);
        if can_notify_log {
            self.log.commit(index);
        }
    }

    /// Starts a new segment if the current one is full.
    pub fn rotate(&mut self) -> io::Result<()> {
        self.log.rotate()
    }

    /// Writes an empty batch to prove that all earlier batches are durable.
    pub fn write_marker(&mut self) -> io::Result<()> {
        self.log.write_marker()
    }

    /// Prepares the next segment, deletes obsolete files and measures the free space.
    pub fn maintain(&mut self) -> io::Result<()> {
        self.housekeeper.maintain()
    }

    /// Runs the log thread's main loop with one sync per write, then closes the log. Returns the
    /// result of each sync.
    pub fn sync_each_and_close(mut self, writes: &[Write]) -> Vec<io::Result<()>> {
        let (requests, log_requests) = mpsc::channel();
        let mut replies = Vec::new();
        for write in writes {
            self.write(write);
            let (done, reply) = oneshot::channel();
            requests
                .send(Request::Sync(self.write_buffer.take(), done))
                .expect("the receiver exists");
            replies.push(reply);
        }

        drop(requests);
        self.log.run(&log_requests);

        replies
            .iter_mut()
            .map(|reply| reply.try_recv().expect("the loop replies to every sync"))
            .collect()
    }

    /// Returns the disk space measured by the last call to [`maintain`](Self::maintain).
    pub fn space(&self) -> Space {
        self.housekeeper.space_gauge.space()
    }

    /// Returns the highest index known to be committed.
    pub fn committed(&self) -> Index {
        self.write_buffer.committed
    }

    /// Returns what will be durable once the buffer has been synced.
    pub fn durable(&self) -> Durable {
        self.write_buffer.metadata.durable()
    }

    /// Returns the snapshots that the log refers to.
    pub fn kept(&self) -> &KeptSnapshots {
        &self.write_buffer.metadata.kept
    }

    /// Returns whether a sync waits for the disk.
    pub fn is_fsync_enabled(&self) -> bool {
        self.log.writer.fsync
    }
}
