//! The snapshot file format: a header, followed by the state in checksummed chunks.
//!
//! | offset | content |
//! |---|---|
//! | 0 | `raft-snp`, version, disk ID, length of the descriptor, CRC-32 of these fields and the descriptor: 8 bytes each |
//! | 40 | the descriptor, padded with zeros |
//! | 4096 | chunks of [`CHUNK_BYTES`] bytes, of which the last may be shorter; each is followed by its CRC-32 in 4 bytes |
//!
//! Numbers are little-endian.
//!
//! Invariant: the header is written last, after all chunks. An unfinished file therefore has no
//! valid header.
//!
//! At most one chunk is in memory at a time.

use crate::Descriptor;
use crate::files::Blob;
use std::io;
use std::ops::Range;

/// The number of bytes of state in each chunk.
pub(crate) const CHUNK_BYTES: u64 = 64 * 1024;
/// The length of the checksum after each chunk.
const CHECKSUM_BYTES: u64 = 4;
const HEADER_BYTES: u64 = 4096;
const VERSION: u64 = 1;
const MAGIC: u64 = u64::from_le_bytes(*b"raft-snp");

/// Where the header has its first three fields.
const MAGIC_FIELD: Range<usize> = 0..8;
const VERSION_FIELD: Range<usize> = 8..16;
const DISK_FIELD: Range<usize> = 16..24;

/// Returns the error for a file whose content has changed since it was written.
pub(crate) fn corruption_error(reason: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.into())
}

/// Returns the offset of a chunk in the file, or `u64::MAX` if no file can contain the chunk.
fn chunk_offset(chunk: u64) -> u64 {
    chunk.saturating_mul(CHUNK_BYTES + CHECKSUM_BYTES).saturating_add(HEADER_BYTES)
}

/// Writes the service state to a file, chunk by chunk.
pub(crate) struct ChunkedFile {
    file: Box<dyn Blob>,
    chunks_written: u64,
    /// Buffered bytes that do not fill a chunk yet.
    buffer: Vec<u8>,
    /// The checksum of all bytes so far.
    hasher: crc32fast::Hasher,
}

impl ChunkedFile {
    pub(crate) fn begin(file: Box<dyn Blob>) -> ChunkedFile {
        ChunkedFile {
            file,
            chunks_written: 0,
            buffer: Vec::new(),
            hasher: crc32fast::Hasher::new(),
        }
    }

    /// Resumes an unfinished file after its last valid chunk.
    pub(crate) fn resume(file: Box<dyn Blob>) -> ChunkedFile {
        let mut chunks = ChunkedFile::begin(file);
        while let Ok(chunk) = read_chunk(&*chunks.file, chunks.chunks_written, CHUNK_BYTES) {
            chunks.hasher.update(&chunk);
            chunks.chunks_written += 1;
        }
        chunks
    }

    /// Returns the number of bytes of state added so far.
    pub(crate) fn length(&self) -> u64 {
        self.chunks_written * CHUNK_BYTES + self.buffer.len() as u64
    }

    /// Adds bytes up to the end of the current chunk, and returns their number. After an error,
    /// none were added, so the caller may try again. A `BufWriter` does so when it is dropped.
    pub(crate) fn push(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let buffered = self.buffer.len();
        let bytes = &bytes[..bytes.len().min(CHUNK_BYTES as usize - buffered)];
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() as u64 == CHUNK_BYTES {
            self.write_chunk().inspect_err(|_| self.buffer.truncate(buffered))?;
        }
        self.hasher.update(bytes);
        Ok(bytes.len())
    }

    /// Writes the buffer as the next chunk.
    fn write_chunk(&mut self) -> io::Result<()> {
        let checksum = crc32fast::hash(&self.buffer);
        self.buffer.extend_from_slice(&checksum.to_le_bytes());
        self.file.write_at(chunk_offset(self.chunks_written), &self.buffer)?;
        self.buffer.clear();
        self.chunks_written += 1;
        Ok(())
    }

    pub(crate) fn checksum(&self) -> u32 {
        self.hasher.clone().finalize()
    }

    /// Writes the remaining bytes and the header, and syncs the file.
    pub(crate) fn finish(mut self, disk: u64, descriptor: &Descriptor) -> io::Result<()> {
        if !self.buffer.is_empty() {
            self.write_chunk()?;
        }
        self.file.write_at(0, &encode_header(disk, descriptor))?;
        self.file.sync()
    }
}

fn encode_header(disk: u64, descriptor: &Descriptor) -> Vec<u8> {
    let descriptor = descriptor.encode_fields();
    let fields = [MAGIC, VERSION, disk, descriptor.len() as u64];
    let mut bytes: Vec<u8> = fields.iter().flat_map(|number| number.to_le_bytes()).collect();

    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&bytes);
    hasher.update(&descriptor);

    bytes.extend(u64::from(hasher.finalize()).to_le_bytes());
    bytes.extend(descriptor);
    bytes
}

/// Checks that a file contains this snapshot and belongs to this disk.
pub(crate) fn check_header(file: &dyn Blob, disk: u64, descriptor: &Descriptor) -> io::Result<()> {
    let expected = encode_header(disk, descriptor);
    let header = file.read_at(0, HEADER_BYTES)?;
    if header.strip_prefix(&*expected).is_some_and(|rest| rest.iter().all(|byte| *byte == 0)) {
        return Ok(());
    }

    let reason = if header.get(MAGIC_FIELD) != expected.get(MAGIC_FIELD) {
        "the snapshot file is incomplete or has an invalid format"
    } else if header.get(VERSION_FIELD) != expected.get(VERSION_FIELD) {
        "unsupported format version"
    } else if header.get(DISK_FIELD) != expected.get(DISK_FIELD) {
        "it belongs to another disk"
    } else {
        "the header is damaged"
    };
    Err(corruption_error(reason))
}

/// Reads a chunk of `length` bytes and checks it.
pub(crate) fn read_chunk(file: &dyn Blob, chunk: u64, length: u64) -> io::Result<Vec<u8>> {
    let mut bytes = file.read_at(chunk_offset(chunk), length + CHECKSUM_BYTES)?;
    if bytes.len() as u64 != length + CHECKSUM_BYTES {
        return Err(corruption_error(format!(
            "the file is truncated at byte {}",
            chunk_offset(chunk) + bytes.len() as u64
        )));
    }

    let checksum = bytes.split_off(length as usize);
    if checksum != crc32fast::hash(&bytes).to_le_bytes() {
        return Err(corruption_error(format!(
            "the chunk at byte {} is damaged",
            chunk_offset(chunk)
        )));
    }
    Ok(bytes)
}
