//! Writes batches to the segments, each with one write and one sync.
//!
//! Invariants
//! - A batch is written only after the previous one has been synced, so each batch proves that all
//!   earlier ones are durable. If syncs are disabled, each batch instead records the number of the
//!   last durable batch.
//! - Every segment starts with a summary, so a restart does not need the segments before it.
//!
//! A writer cannot continue after an error. The caller must discard it.

use crate::files::{Blob, is_full};
use crate::metadata::Summary;
use crate::pool::{OpenSegment, Pool, UsedSegment, file_name};
use crate::record::Record;
use crate::recovery::Tail;
use crate::segment::{BATCH_HEADER_BYTES, HEAD, seal};
use std::io;
use std::sync::Arc;

/// The usual size of a page in the operating system's cache.
const PAGE_BYTES: u64 = 4096;

pub(crate) struct Writer {
    pool: Arc<Pool>,
    segment: OpenSegment,
    /// The offset of the next batch.
    offset: u64,
    /// The number of the next batch.
    next: u64,
    /// The number of the last batch that is known to be durable.
    durable: u64,
    /// Whether writes are synced. If not, they count as durable immediately.
    pub(crate) fsync: bool,
}

impl Writer {
    /// Starts a new log in its first segment.
    pub(crate) fn begin(pool: Arc<Pool>, fsync: bool) -> io::Result<Writer> {
        let segment = pool.take()?;
        let mut writer = Writer { pool, segment, offset: HEAD as u64, next: 1, durable: 0, fsync };
        writer.write_summary(&Summary::default(), 0)?;
        Ok(writer)
    }

    /// Resumes a log at its tail, and makes the recovered data durable.
    pub(crate) fn resume(
        pool: Arc<Pool>,
        segment: OpenSegment,
        tail: &Tail,
        summary: &Summary,
        fsync: bool,
    ) -> io::Result<Writer> {
        // Erase the salt of each leftover batch. Go in reverse order, so that none of them ever
        // directly follows the log's last batch.
        for leftover in tail.leftovers.iter().rev() {
            segment.file.write_at(*leftover as u64, &[0; 8])?;
        }

        // Rewrite the batches that are not known to be durable. After a failed sync, the operating
        // system may consider them written even though they are not on disk.
        let (unproven_segment, from) = tail.unproven;
        let from = from as u64;
        if unproven_segment == segment.number {
            rewrite_range(&*segment.file, from, tail.at as u64 - from)?;
        } else {
            // The last batch indicates that the log continues in this segment, which is still
            // empty.
            rewrite_range(&*pool.open(unproven_segment)?, from, u64::MAX)?;
            segment.file.sync()?;
        }

        let mut writer = Writer {
            pool,
            segment,
            offset: tail.at as u64,
            next: tail.next,
            durable: tail.next - 1,
            fsync,
        };

        writer.write_summary(summary, tail.committed)?;
        writer.segment.file.expect_small_writes();
        Ok(writer)
    }

    /// Returns the current segment's file name.
    pub(crate) fn file_name(&self) -> String {
        file_name(self.segment.number)
    }

    /// Writes a batch. `bytes` must hold [`BATCH_HEADER_BYTES`] bytes reserved for the header,
    /// followed by the records.
    pub(crate) fn append(&mut self, bytes: &mut Vec<u8>, committed: u64) -> io::Result<()> {
        seal(bytes, self.segment.salt, self.next, self.durable, committed);

        let end = self.offset + bytes.len() as u64;
        let page_end = end.next_multiple_of(PAGE_BYTES);
        // If the batch is the first to write to its last page, pad it with zeros to the end of that
        // page. The operating system reads a page from disk before it writes only a part of it.
        let starts_new_page = page_end - PAGE_BYTES >= self.offset;
        if starts_new_page && page_end <= self.pool.length() {
            bytes.resize((page_end - self.offset) as usize, 0);
        }

        self.segment.file.write_at(self.offset, bytes)?;
        if self.fsync {
            self.segment.file.sync()?;
            self.durable = self.next;
        }

        self.offset = end;
        self.next += 1;
        Ok(())
    }

    /// Writes a batch and syncs it, even if syncs are disabled.
    fn append_durably(
        &mut self,
        write_records: impl FnOnce(&mut Vec<u8>),
        committed: u64,
    ) -> io::Result<()> {
        let mut bytes = vec![0; BATCH_HEADER_BYTES];
        write_records(&mut bytes);

        // Sync the earlier batches first, so that this batch's header can record them as durable.
        if !self.fsync {
            self.segment.file.sync()?;
            self.durable = self.next - 1;
        }

        self.append(&mut bytes, committed)?;
        self.segment.file.sync()?;
        self.durable = self.next - 1;
        Ok(())
    }

    /// Writes an empty batch, which proves that all earlier batches are durable.
    pub(crate) fn write_marker(&mut self, committed: u64) -> io::Result<()> {
        self.append_durably(|_| {}, committed)
    }

    fn write_summary(&mut self, summary: &Summary, committed: u64) -> io::Result<()> {
        let is_first = self.offset == HEAD as u64;
        self.append_durably(|out| summary.encode(out), committed)?;
        if is_first {
            let number = self.segment.number;
            self.pool.mark_used(UsedSegment { number, previous_index: summary.last.index });
        }
        Ok(())
    }

    /// Rotates to the next segment if this one is almost full. Returns whether it did.
    pub(crate) fn rotate(&mut self, summary: &Summary, committed: u64) -> io::Result<bool> {
        let length = self.pool.length();
        // Rotate a little early, so that the last batches usually fit in the preallocated file.
        if self.offset < length - length / 64 {
            return Ok(false);
        }

        // The next segment must exist before a batch in this one refers to it.
        let next = match self.pool.take() {
            // The current segment can keep growing as long as the disk has any space left.
            Err(error) if is_full(&error) => return Ok(false),
            next => next?,
        };

        self.append_durably(|out| Record::Continues.encode(out), committed)?;
        self.segment = next;
        self.offset = HEAD as u64;
        self.write_summary(summary, committed)?;
        Ok(true)
    }
}

/// Rewrites part of a file and makes it durable.
fn rewrite_range(file: &dyn Blob, from: u64, limit: u64) -> io::Result<()> {
    file.write_at(from, &file.read_at(from, limit)?)?;
    file.sync()
}
