//! The journal's file format: how records are written, and which of them can be read after a crash.
//!
//! A file consists of a header and frames; all numbers are little-endian. Header: magic bytes (8),
//! the number of the first record (8), a checksum of these 16 bytes (8). Frame: the record's length
//! (4), its number (8), the highest number covered by a completed sync at the time of writing (8),
//! a checksum of these 20 bytes and the record (8), the record. The checksums are xxh3.
//!
//! An invalid frame is treated as a torn tail left by a crash, unless a later frame shows that it
//! was already durable. Damage is therefore reported, except in the records of the last sync.

use std::hash::Hasher;
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

const MAGIC: [u8; 8] = *b"raftlab1";
/// Size of the header.
pub(super) const HEADER_BYTES: usize = 24;
/// Size of a frame without its record.
pub(super) const FRAME_HEADER_BYTES: usize = 28;
/// Offsets of the fields in a frame. The length comes first.
const NUMBER_OFFSET: usize = 4;
const DURABLE_OFFSET: usize = 12;
const CHECKSUM_OFFSET: usize = 20;

/// The fields of a frame.
struct Frame {
    length: u32,
    number: u64,
    /// The highest record number that was durable when the frame was written.
    durable: u64,
}

/// The position of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RecordPosition {
    pub(super) number: u64,
    /// The offset of the record's frame.
    pub(super) offset: u64,
    /// The size of the record, excluding the frame header.
    pub(super) length: u32,
}

/// The result of scanning a journal file.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Scan {
    /// The number of the first record, or of the next one if there is none.
    pub(super) first: u64,
    pub(super) positions: Vec<RecordPosition>,
    /// The end of the last complete record.
    pub(super) end: u64,
}

/// Damage that a crash cannot cause.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Damage {
    pub(super) offset: u64,
    pub(super) problem: String,
}

/// Returns the header of a file whose first record has this number.
pub(super) fn encode_header(first: u64) -> [u8; HEADER_BYTES] {
    let mut header = [0; HEADER_BYTES];
    header[..8].copy_from_slice(&MAGIC);
    header[8..16].copy_from_slice(&first.to_le_bytes());
    let checksum = xxh3_64(&header[..16]);
    header[16..].copy_from_slice(&checksum.to_le_bytes());
    header
}

/// Appends the frame of a record.
///
/// # Panics
/// Panics if the record is 4 GiB or larger.
pub(super) fn encode_frame(number: u64, durable: u64, record: &[u8], out: &mut Vec<u8>) {
    let length = u32::try_from(record.len()).expect("a record is smaller than 4 GiB");
    let start = out.len();
    out.extend_from_slice(&length.to_le_bytes());
    out.extend_from_slice(&number.to_le_bytes());
    out.extend_from_slice(&durable.to_le_bytes());
    let checksum = checksum(&out[start..], record);
    out.extend_from_slice(&checksum.to_le_bytes());
    out.extend_from_slice(record);
}

fn checksum(header: &[u8], record: &[u8]) -> u64 {
    let mut hasher = Xxh3::new();
    hasher.write(header);
    hasher.write(record);
    hasher.digest()
}

fn read_u64(bytes: &[u8], offset: usize) -> Option<u64> {
    Some(u64::from_le_bytes(bytes.get(offset..offset + 8)?.try_into().ok()?))
}

/// Returns the frame at `offset` if it is complete. The checksum is slow, so it is only computed
/// for a frame that `is_wanted` accepts.
fn complete_frame(
    bytes: &[u8],
    offset: usize,
    is_wanted: impl Fn(&Frame) -> bool,
) -> Option<Frame> {
    let bytes = bytes.get(offset..)?;
    let frame = Frame {
        length: u32::from_le_bytes(*bytes.first_chunk()?),
        number: read_u64(bytes, NUMBER_OFFSET)?,
        durable: read_u64(bytes, DURABLE_OFFSET)?,
    };
    let expected_checksum = read_u64(bytes, CHECKSUM_OFFSET)?;
    if !is_wanted(&frame) {
        return None;
    }
    let record = bytes.get(FRAME_HEADER_BYTES..FRAME_HEADER_BYTES + frame.length as usize)?;
    if checksum(&bytes[..CHECKSUM_OFFSET], record) == expected_checksum {
        Some(frame)
    } else {
        None
    }
}

/// Returns the number of the file's first record, or `None` if the header is invalid.
fn decode_header(bytes: &[u8]) -> Option<u64> {
    let first = read_u64(bytes, MAGIC.len())?;
    // Leave room for the numbers of later records.
    let is_valid = (1..u64::MAX / 2).contains(&first);
    if is_valid && bytes.starts_with(&encode_header(first)) { Some(first) } else { None }
}

/// Finds the records in a file, stopping at a torn tail if a crash left one.
pub(super) fn scan(bytes: &[u8]) -> Result<Scan, Damage> {
    // A file is renamed only after its header has been written, so a crash cannot damage the
    // header.
    let Some(first) = decode_header(bytes) else {
        return Err(Damage { offset: 0, problem: "its header is damaged".to_owned() });
    };

    // Read frames as long as they are complete and numbered consecutively.
    let mut positions = Vec::new();
    let mut offset = HEADER_BYTES;
    let mut next_number = first;
    while let Some(frame) = complete_frame(bytes, offset, |frame| frame.number == next_number) {
        positions.push(RecordPosition {
            number: next_number,
            offset: offset as u64,
            length: frame.length,
        });
        offset += FRAME_HEADER_BYTES + frame.length as usize;
        next_number += 1;
    }

    // Search the rest of the file for proof that the missing record was durable. Other complete
    // frames are not damage, because a disk can reorder writes.
    // No record in the rest can have a higher number than this, because each takes some bytes.
    let max_number = next_number + (bytes.len() - offset) as u64;
    let proves_durability = |frame: &Frame| {
        next_number < frame.number && frame.number <= max_number && next_number <= frame.durable
    };
    for later_offset in offset + 1..bytes.len() {
        if let Some(Frame { number, .. }) = complete_frame(bytes, later_offset, proves_durability) {
            let problem = format!(
                "record {next_number} is damaged, even though it was durable when record \
                 {number} was written"
            );
            return Err(Damage { offset: offset as u64, problem });
        }
    }
    Ok(Scan { first, positions, end: offset as u64 })
}
