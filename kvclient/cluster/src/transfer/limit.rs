//! Limits the size of an entry while it is read, because the parsers would buffer any amount.

use std::cell::Cell;
use std::io::{self, Read};

/// What a byte outside of strings counts for: a field of a few bytes takes hundreds in memory.
const STRUCTURE_WEIGHT: usize = 64;

/// The limit for one entry in a file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EntryLimit {
    /// The limit for a request, which a key and its value must fit.
    pub(crate) request_bytes: usize,
}

impl EntryLimit {
    /// The largest valid entry takes twice its size if it consists of quotes, which CSV doubles. The
    /// rest allows for other columns and fields.
    pub(crate) fn bytes(self) -> usize {
        2 * self.request_bytes + (512 << 10)
    }
}

#[derive(Debug, thiserror::Error)]
#[error(
    "the entry is too large, or a closing quote is missing: a key and its value must not exceed \
     {} bytes",
    .0.request_bytes
)]
pub(crate) struct TooLarge(pub(crate) EntryLimit);

/// Where in the JSON text the next byte is.
#[derive(Clone, Copy)]
enum Position {
    /// Outside of strings.
    Structure,
    /// In a string.
    String,
    /// After the backslash of an escape sequence.
    Escape,
    /// In a `\uXXXX` escape sequence.
    UnicodeEscape { digits_left: u8 },
}

impl Position {
    /// Returns how much a byte at this position adds to the size of the entry. An escape sequence
    /// counts as one byte, its backslash.
    fn weight(self, byte: u8) -> usize {
        match self {
            Position::Structure if byte.is_ascii_whitespace() => 0,
            Position::Structure => STRUCTURE_WEIGHT,
            Position::String => 1,
            Position::Escape | Position::UnicodeEscape { .. } => 0,
        }
    }

    /// Returns the position after this byte.
    fn after(self, byte: u8) -> Position {
        match (self, byte) {
            (Position::Structure, b'"') => Position::String,
            (Position::String, b'"') => Position::Structure,
            (Position::String, b'\\') => Position::Escape,
            (Position::Structure | Position::String, _) => self,
            (Position::Escape, b'u') => Position::UnicodeEscape { digits_left: 4 },
            (Position::Escape | Position::UnicodeEscape { digits_left: 1 }, _) => Position::String,
            (Position::UnicodeEscape { digits_left }, _) => {
                Position::UnicodeEscape { digits_left: digits_left - 1 }
            }
        }
    }
}

/// Passes JSON through until the current entry is too large.
pub(crate) struct LimitedJson<'a, R> {
    input: R,
    /// The size of the current entry. The parser resets it after each one.
    size: &'a Cell<usize>,
    limit: EntryLimit,
    position: Position,
}

impl<'a, R> LimitedJson<'a, R> {
    pub(crate) fn new(input: R, size: &'a Cell<usize>, limit: EntryLimit) -> Self {
        LimitedJson { input, size, limit, position: Position::Structure }
    }
}

impl<R: Read> Read for LimitedJson<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.size.get() > self.limit.bytes() {
            return Err(io::Error::other(TooLarge(self.limit)));
        }
        let count = self.input.read(buffer)?;
        for &byte in &buffer[..count] {
            self.size.set(self.size.get() + self.position.weight(byte));
            self.position = self.position.after(byte);
        }
        Ok(count)
    }
}
