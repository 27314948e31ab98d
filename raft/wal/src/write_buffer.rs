//! The log's write buffer, which lives on the server's thread. Each sync drains it.
//!
//! The buffer never accesses the disk.

use crate::Fault;
use crate::metadata::LogMetadata;
use crate::segment::BATCH_HEADER_BYTES;
use crate::thread::Job;
use raft::core::{Durable, Index, Write};
use std::io;

/// The most memory that is set aside for the next batch.
const MAX_RESERVED_BYTES: usize = 256 << 10;

#[derive(Debug)]
pub(crate) struct WriteBuffer {
    pub(crate) metadata: LogMetadata,
    /// Space for the batch header, followed by the records written since the last sync.
    bytes: Vec<u8>,
    /// Whether a snapshot has been written since the last sync.
    has_snapshot: bool,
    /// The highest index that the server knows to be committed.
    pub(crate) committed: Index,
    /// Describes an invalid write, if one occurred. No later write may be stored.
    fault: Option<Fault>,
}

impl WriteBuffer {
    pub(crate) fn new(metadata: LogMetadata, committed: Index) -> WriteBuffer {
        WriteBuffer {
            metadata,
            bytes: vec![0; BATCH_HEADER_BYTES],
            has_snapshot: false,
            committed,
            fault: None,
        }
    }

    /// Updates the commit index. Returns whether the log thread can be notified immediately. If
    /// not, the committed entries may still be in this buffer, and the next job carries the index.
    pub(crate) fn commit(&mut self, index: Index) -> bool {
        let last = self.metadata.last_index();
        if index > last {
            let fault = format!("entry {index} is committed, but the log ends at index {last}");
            self.fault.get_or_insert(fault.into());
        }
        if self.fault.is_some() {
            return false;
        }

        let has_advanced = index > self.committed;
        self.committed = self.committed.max(index);
        has_advanced && self.bytes.len() == BATCH_HEADER_BYTES
    }

    /// Buffers a write and returns the state that will be durable once it has been synced.
    pub(crate) fn write(&mut self, write: &Write) -> Durable {
        if self.fault.is_none()
            && let Err(fault) = self.metadata.write(write, &mut self.bytes)
        {
            self.fault = Some(fault);
        }
        self.has_snapshot |= matches!(write, Write::Snapshot(_));
        self.metadata.durable()
    }

    /// Takes everything that was written since the last call.
    pub(crate) fn take(&mut self) -> io::Result<Job> {
        if let Some(fault) = &self.fault {
            return Err(io::Error::other(fault.clone()));
        }

        // The next batch is probably about as large as this one.
        let next = Vec::with_capacity(MAX_RESERVED_BYTES.min(2 * self.bytes.len()));
        let bytes = std::mem::replace(&mut self.bytes, next);
        self.bytes.resize(BATCH_HEADER_BYTES, 0);
        let has_snapshot = std::mem::take(&mut self.has_snapshot);
        Ok(Job { bytes, summary: self.metadata.summary(), has_snapshot, committed: self.committed })
    }
}
