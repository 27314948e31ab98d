//! The format of a segment, which is a file that holds part of the log.
//!
//! A segment consists of a header of [`HEAD`] bytes followed by batches, each aligned to 8 bytes.
//! Data after the last batch is ignored: a new segment contains zeros there, and a recycled one
//! contains old batches.
//!
//! All fields are 8 bytes long and little-endian.
//!
//! | header | batch |
//! |---|---|
//! | `raft-wal` | salt of the segment |
//! | format version | number of the batch |
//! | disk ID | number of the last batch that was durable when this one was written |
//! | number of the segment | highest known commit index |
//! | salt | length of the records in bytes |
//! | CRC-32 of the fields above | CRC-32 of the fields above and the records |
//! | | the records, padded with zeros to a multiple of 8 bytes |
//!
//! Invariants
//! - Batches are numbered 1, 2, 3 … across all segments.
//! - A file gets a new salt each time it is used as a segment, so batches from an earlier use are
//!   not valid.

use crate::Fault;
use crate::record::CONTINUES;
use serde::{Deserialize, Serialize};
use std::cell::Cell;

#[doc(hidden)]
#[allow(deprecated, reason = "former names")]
pub use crate::deprecated::BATCH_HEAD;

/// The length of a segment's header, chosen so that the first batch does not share a disk block
/// with it.
pub const HEAD: usize = 4096;
/// The length of a batch's header.
pub const BATCH_HEADER_BYTES: usize = 48;
/// The format version that this crate reads and writes.
pub(crate) const VERSION: u64 = 1;

const MAGIC: u64 = u64::from_le_bytes(*b"raft-wal");

/// The length of every field.
const FIELD_BYTES: usize = 8;

/// The offsets of the fields in a batch's header. The salt comes first.
mod batch_offset {
    pub(super) const NUMBER: usize = 8;
    pub(super) const DURABLE: usize = 16;
    pub(super) const COMMITTED: usize = 24;
    pub(super) const LENGTH: usize = 32;
    pub(super) const CHECKSUM: usize = 40;
}

/// The offsets of the fields in a segment's header.
mod header_offset {
    pub(super) const MAGIC: usize = 0;
    pub(super) const VERSION: usize = 8;
    pub(super) const DISK: usize = 16;
    pub(super) const NUMBER: usize = 24;
    pub(super) const SALT: usize = 32;
    pub(super) const CHECKSUM: usize = 40;
}

/// The contents of a segment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Segment {
    /// The number in the file name. Segments are numbered consecutively.
    pub number: u64,
    /// The salt that starts every batch in this segment.
    pub salt: u64,
    /// The contents of the whole file.
    #[serde(with = "serde_bytes")]
    pub bytes: Vec<u8>,
}

/// A batch: the records that were written with one sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Batch<'a> {
    /// The batch number.
    pub number: u64,
    /// The number of the last batch that was durable when this one was written.
    pub durable: u64,
    /// The highest commit index known to the server when it wrote the batch.
    pub committed: u64,
    /// The encoded records.
    pub records: &'a [u8],
    /// The offset of the batch in the file.
    pub begin: usize,
    /// The offset of the next batch.
    pub end: usize,
}

impl Batch<'_> {
    /// Returns whether this is the last batch of its segment and the log continues in the next one.
    pub fn continues(&self) -> bool {
        self.records == [CONTINUES]
    }
}

thread_local! {
    static BATCHES_READ: Cell<u64> = const { Cell::new(0) };
}

/// Returns how many times this thread has verified a batch's checksum. Tests use it to measure the
/// cost of recovery without a clock.
pub fn batches_read() -> u64 {
    BATCHES_READ.get()
}

/// Returns the number at an offset, or `None` if the data is too short.
fn u64_at(bytes: &[u8], offset: usize) -> Option<u64> {
    bytes.get(offset..)?.first_chunk().map(|number| u64::from_le_bytes(*number))
}

impl Segment {
    /// Returns the batch at an offset if it is complete and its checksum is correct.
    pub fn batch_at(&self, start: usize) -> Option<Batch<'_>> {
        // Most offsets hold no batch, and this comparison rules them out quickly.
        if u64_at(&self.bytes, start)? != self.salt {
            return None;
        }

        let read_field = |offset: usize| u64_at(&self.bytes, start + offset);
        let length = usize::try_from(read_field(batch_offset::LENGTH)?).ok()?;
        let records = self.bytes.get(start + BATCH_HEADER_BYTES..)?.get(..length)?;

        BATCHES_READ.set(BATCHES_READ.get() + 1);
        let fields = &self.bytes[start..start + batch_offset::CHECKSUM];
        if read_field(batch_offset::CHECKSUM)? != checksum(fields, records) {
            return None;
        }

        Some(Batch {
            number: read_field(batch_offset::NUMBER)?,
            durable: read_field(batch_offset::DURABLE)?,
            committed: read_field(batch_offset::COMMITTED)?,
            records,
            begin: start,
            end: (start + BATCH_HEADER_BYTES + length).next_multiple_of(8),
        })
    }

    /// Returns all valid batches at or after an offset, skipping any other data between them.
    pub fn batches_after(&self, from: usize) -> impl Iterator<Item = Batch<'_>> {
        // A batch starts with the salt, at a multiple of 8 bytes.
        let words = self.bytes.get(from..).unwrap_or_default().chunks_exact(8).enumerate();
        let candidates = words.filter(|(_, word)| **word == self.salt.to_le_bytes());
        candidates.filter_map(move |(position, _)| self.batch_at(from + 8 * position))
    }
}

fn checksum(header: &[u8], records: &[u8]) -> u64 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(header);
    hasher.update(records);
    hasher.finalize().into()
}

/// Turns `bytes` into a batch. The buffer must hold [`BATCH_HEADER_BYTES`] bytes reserved for the
/// header, followed by the records.
pub fn seal(bytes: &mut Vec<u8>, salt: u64, number: u64, durable: u64, committed: u64) {
    let length = (bytes.len() - BATCH_HEADER_BYTES) as u64;
    let (header, records) = bytes.split_at_mut(BATCH_HEADER_BYTES);
    let values = [salt, number, durable, committed, length];
    for (field, value) in header.chunks_mut(FIELD_BYTES).zip(values) {
        field.copy_from_slice(&value.to_le_bytes());
    }
    let sum = checksum(&header[..batch_offset::CHECKSUM], records);
    header[batch_offset::CHECKSUM..].copy_from_slice(&sum.to_le_bytes());
    bytes.resize(bytes.len().next_multiple_of(8), 0);
}

/// The contents of a segment's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentHeader {
    pub(crate) disk: u64,
    pub(crate) number: u64,
    /// The random number that starts every batch of the segment.
    pub salt: u64,
}

impl SegmentHeader {
    pub(crate) fn encode(self) -> Vec<u8> {
        let fields = [MAGIC, VERSION, self.disk, self.number, self.salt];
        let mut bytes: Vec<u8> = fields.iter().flat_map(|number| number.to_le_bytes()).collect();
        bytes.extend(checksum(&bytes, &[]).to_le_bytes());
        bytes.resize(HEAD, 0);
        bytes
    }

    /// Decodes and checks a header.
    pub fn decode(bytes: &[u8]) -> Result<SegmentHeader, Fault> {
        let read_field = |offset: usize| u64_at(bytes, offset).ok_or("the file is too short");

        if read_field(header_offset::MAGIC)? != MAGIC {
            return Err("this file is not a log segment".into());
        }
        // Check the version before the checksum, which a newer format may compute differently.
        if read_field(header_offset::VERSION)? > VERSION {
            return Err(Fault::Newer);
        }
        if read_field(header_offset::CHECKSUM)? != checksum(&bytes[..header_offset::CHECKSUM], &[])
        {
            return Err("the header is damaged".into());
        }
        Ok(SegmentHeader {
            disk: read_field(header_offset::DISK)?,
            number: read_field(header_offset::NUMBER)?,
            salt: read_field(header_offset::SALT)?,
        })
    }
}
