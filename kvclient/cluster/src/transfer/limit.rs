//! Limits the size of an entry while it is read, because the parsers would buffer any amount.

use crate::protocol::MAX_REQUEST_BYTES;
use std::cell::Cell;
use std::io::{self, Read};

/// The largest valid entry takes twice its size in a file if it consists of quotes.
pub(crate) const MAX_ENTRY_BYTES: usize = 2 * MAX_REQUEST_BYTES + (512 << 10);
/// What a byte outside of strings counts for: a field of a few bytes takes hundreds in memory.
const STRUCTURE_WEIGHT: usize = 64;

#[derive(Debug, thiserror::Error)]
#[error(
    "the entry is too large, or a closing quote is missing: a key and its value must not exceed \
     {MAX_REQUEST_BYTES} bytes"
)]
pub(crate) struct TooLarge;

/// Passes JSON through until the current entry is too large.
pub(crate) struct LimitedJson<'a, R> {
    input: R,
    /// The size of the current entry. The parser resets it after each one.
    size: &'a Cell<usize>,
    is_quoted: bool,
    /// The bytes left of an escape sequence, which counts as one. 5 stands for its letter.
    escape: u8,
}

impl<'a, R> LimitedJson<'a, R> {
    pub(crate) fn new(input: R, size: &'a Cell<usize>) -> Self {
        LimitedJson { input, size, is_quoted: false, escape: 0 }
    }
}

impl<R: Read> Read for LimitedJson<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.size.get() > MAX_ENTRY_BYTES {
            return Err(io::Error::other(TooLarge));
        }
        let count = self.input.read(buffer)?;
        for byte in &buffer[..count] {
            let weight;
            (self.escape, weight) = match (self.escape, self.is_quoted, byte) {
                (5, _, b'u') => (4, 0),
                (5, ..) => (0, 0),
                (1.., ..) => (self.escape - 1, 0),
                (_, true, b'\\') => (5, 1),
                (_, true, _) => (0, 1),
                _ => (0, if byte.is_ascii_whitespace() { 0 } else { STRUCTURE_WEIGHT }),
            };
            self.is_quoted ^= *byte == b'"' && weight > 0;
            self.size.set(self.size.get() + weight);
        }
        Ok(count)
    }
}
