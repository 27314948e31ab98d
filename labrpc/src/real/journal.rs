//! The journal's file format: how records are written, and which of them can be read after a crash.
//!
//! A file consists of a header and frames; all numbers are little-endian. Header: magic bytes (8),
//! the number of the first record (8), a checksum of these 16 bytes (8). Frame: the record's length
//! (4), its number (8), the highest number covered by a completed sync at the time of writing (8),
//! a checksum of these 20 bytes and the record (8), the record. The checksums are xxh3.
//!
//! Invariant: either a synced record is returned, or its loss is reported as an error. An invalid
//! frame is treated as a torn tail left by a crash, unless a later frame shows that it was already
//! durable.

use std::hash::Hasher;
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

const MAGIC: [u8; 8] = *b"raftlab1";
/// Size of the header.
pub(super) const HEADER_BYTES: usize = 24;
/// Size of a frame without its record.
pub(super) const FRAME_HEADER_BYTES: usize = 28;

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

/// Returns the frame at `offset` if it is complete: its number, the durable number that it
/// contains, and its record's length.
fn complete_frame(
    bytes: &[u8],
    offset: usize,
    is_plausible: impl Fn(u64, u64) -> bool,
) -> Option<(u64, u64, u32)> {
    let bytes = bytes.get(offset..)?;
    let length = u32::from_le_bytes(bytes.get(..4)?.try_into().ok()?);
    let number = read_u64(bytes, 4)?;
    let durable = read_u64(bytes, 12)?;
    let expected_checksum = read_u64(bytes, 20)?;
    if !is_plausible(number, durable) {
        return None;
    }
    let record = bytes.get(FRAME_HEADER_BYTES..FRAME_HEADER_BYTES + length as usize)?;
    (checksum(&bytes[..20], record) == expected_checksum).then_some((number, durable, length))
}

/// Finds the records in a file, stopping at a torn tail if a crash left one.
pub(super) fn scan(bytes: &[u8]) -> Result<Scan, Damage> {
    // A file is renamed only after its header has been written, so a crash cannot damage the
    // header.
    let first = read_u64(bytes, 8)
        .filter(|first| *first > 0 && bytes.get(..HEADER_BYTES) == Some(&encode_header(*first)));
    let Some(first) = first else {
        return Err(Damage { offset: 0, problem: "its header is damaged".to_owned() });
    };
    let mut scan = Scan { first, positions: Vec::new(), end: HEADER_BYTES as u64 };
    let mut offset = HEADER_BYTES;
    let mut next = first;
    while let Some((number, _, length)) = complete_frame(bytes, offset, |number, _| number == next)
    {
        scan.positions.push(RecordPosition { number, offset: offset as u64, length });
        offset += FRAME_HEADER_BYTES + length as usize;
        next += 1;
    }
    scan.end = offset as u64;
    // Later frames may be complete, because a disk can reorder writes. This counts as damage only
    // if one of them shows that `next` was durable.
    let remaining_bytes = (bytes.len() - offset) as u64;
    let proves_durability = |number: u64, durable: u64| {
        next < number && number <= next + remaining_bytes && next <= durable
    };
    let later =
        (offset + 1..bytes.len()).find_map(|later| complete_frame(bytes, later, proves_durability));
    match later {
        None => Ok(scan),
        Some((later, ..)) => Err(Damage {
            offset: offset as u64,
            problem: format!(
                "record {next} is damaged, even though it was durable when record {later} was \
                 written"
            ),
        }),
    }
}
