//! Identifies a line in the files of a run with one number.

/// The location of a record: the file number in the high bits, the line number in the low bits.
pub type Location = u64;

/// The number of bits used for the line number.
const LINE_BITS: u32 = 40;

pub(crate) fn location(file: u64, line: u64) -> Location {
    file << LINE_BITS | line
}

/// Splits a location into its file number (zero-based) and line number (one-based).
pub fn split_location(location: Location) -> (usize, u64) {
    (
        usize::try_from(location >> LINE_BITS).unwrap_or(usize::MAX),
        location & ((1 << LINE_BITS) - 1),
    )
}
