//! Reads text files in common encodings: UTF-8 or UTF-16, with or without a byte-order mark, and
//! with any line endings.
//!
//! All text files that the kit reads go through this module. For example, PowerShell on Windows
//! writes UTF-16 when output is redirected with `>`, and Windows editors add a byte-order mark to
//! UTF-8.
//!
//! - Without a byte-order mark, UTF-16 is detected by a zero byte in the first character. This
//!   works because every file format in the kit starts with an ASCII character.
//! - Other encodings are rejected rather than guessed, because the same byte can be `é` in one
//!   encoding and a different character in another.
//! - `encoding_rs` is not used because it would add tables for forty encodings to every student's
//!   first build.

use std::io::{self, BufRead, Chain, Cursor, Read};
use std::path::Path;

/// Reads a whole file in any supported encoding, like [`std::fs::read_to_string`].
///
/// # Errors
///
/// Returns an error if the file cannot be read or is not text; in the latter case, the error names
/// the line.
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    decode(&std::fs::read(path)?)
}

/// Decodes the contents of a whole file.
///
/// # Errors
///
/// Returns an error that names the line if the contents are not text.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let mut text = Vec::with_capacity(bytes.len());
    Text::new(bytes).read_to_end(&mut text)?;
    String::from_utf8(text).map_err(|error| {
        let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        let line = 1 + valid.iter().filter(|byte| **byte == b'\n').count();
        io::Error::new(io::ErrorKind::InvalidData, format!("line {line} {NOT_TEXT}"))
    })
}

/// Returns the lines that contain one of these words, each with its number, counted from 1.
///
/// Tools use it to search all sources. This crate is optimised, unlike theirs.
#[doc(hidden)]
#[inline(never)]
pub fn lines_containing<'a>(text: &'a str, words: &[&str]) -> Vec<(usize, &'a str)> {
    let lines = (1..).zip(text.lines());
    lines.filter(|(_, line)| words.iter().any(|word| line.contains(word))).collect()
}

/// The error message for an undecodable line, worded to follow a prefix such as `line 7 `.
#[doc(hidden)]
pub const NOT_TEXT: &str = "is not valid UTF-8 or UTF-16. Check that this is the right file and \
                            that it is not compressed, or save it as UTF-8";

/// The first bytes of a file, followed by the rest.
type Input<R> = Chain<Cursor<Vec<u8>>, R>;

/// A reader that converts a file in any supported encoding to UTF-8 with `\n` line endings. Invalid
/// text stays invalid UTF-8, so that the caller can report the line.
pub struct Text<R>(State<R>);

enum State<R> {
    /// The encoding is not known yet.
    New(Option<R>),
    Utf8(Input<R>),
    Other(Converted<Input<R>>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Encoding {
    Utf8,
    Utf16(ByteOrder),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ByteOrder {
    LittleEndian,
    BigEndian,
}

impl ByteOrder {
    /// Reads a UTF-16 code unit from the first two bytes.
    fn read_unit(self, bytes: &[u8]) -> u16 {
        let pair = [bytes[0], bytes[1]];
        match self {
            ByteOrder::LittleEndian => u16::from_le_bytes(pair),
            ByteOrder::BigEndian => u16::from_be_bytes(pair),
        }
    }
}

/// The code units that form the first half of a UTF-16 surrogate pair.
const HIGH_SURROGATES: std::ops::Range<u16> = 0xd800..0xdc00;
/// The first byte of a UTF-8 character of two bytes. It is invalid at the end of a text.
const UTF8_LEAD_BYTE: u8 = 0xc3;
/// A byte that never occurs in UTF-8.
const INVALID_UTF8_BYTE: u8 = 0xff;

/// The number of leading bytes used to detect the encoding and the line endings.
const SNIFF_BYTES: u64 = 4096;

impl<R: BufRead> Text<R> {
    /// Creates a reader without reading from `input`.
    pub fn new(input: R) -> Text<R> {
        Text(State::New(Some(input)))
    }

    /// Determines the encoding from the first bytes.
    fn begin(mut input: R) -> io::Result<State<R>> {
        let mut prefix = Vec::new();
        (&mut input).take(SNIFF_BYTES).read_to_end(&mut prefix)?;

        // Look for a byte-order mark, or else for a zero byte in the first character.
        let (bom_len, encoding) = match prefix[..] {
            [0xef, 0xbb, 0xbf, ..] => (3, Encoding::Utf8),
            [0xff, 0xfe, ..] => (2, Encoding::Utf16(ByteOrder::LittleEndian)),
            [0xfe, 0xff, ..] => (2, Encoding::Utf16(ByteOrder::BigEndian)),
            [byte, 0, ..] if byte != 0 => (0, Encoding::Utf16(ByteOrder::LittleEndian)),
            [0, byte, ..] if byte != 0 => (0, Encoding::Utf16(ByteOrder::BigEndian)),
            _ => (0, Encoding::Utf8),
        };
        prefix.drain(..bom_len);

        // Detect classic Mac OS line endings, which some programs still use. Ignore a `\r` at the
        // very end of the prefix, because a `\n` may follow it.
        let mut earlier_bytes = prefix.iter().rev().filter(|byte| **byte != 0).skip(1);
        let has_cr_endings = !prefix.contains(&b'\n') && earlier_bytes.any(|byte| *byte == b'\r');

        let input = Cursor::new(prefix).chain(input);
        if encoding == Encoding::Utf8 && !has_cr_endings {
            return Ok(State::Utf8(input));
        }
        Ok(State::Other(Converted {
            input,
            encoding,
            has_cr_endings,
            undecoded: Vec::new(),
            text: Vec::new(),
            consumed: 0,
        }))
    }
}

impl<R: BufRead> BufRead for Text<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if let State::New(input) = &mut self.0
            && let Some(input) = input.take()
        {
            self.0 = Text::begin(input)?;
        }
        match &mut self.0 {
            State::New(_) => Ok(&[]),
            State::Utf8(input) => input.fill_buf(),
            State::Other(input) => input.fill(),
        }
    }

    fn consume(&mut self, count: usize) {
        match &mut self.0 {
            State::New(_) => {}
            State::Utf8(input) => input.consume(count),
            State::Other(input) => input.consumed += count,
        }
    }
}

impl<R: BufRead> Read for Text<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(buffer)?;
        self.consume(count);
        Ok(count)
    }
}

/// A file whose encoding or line endings have to be converted.
struct Converted<R> {
    input: R,
    encoding: Encoding,
    /// Whether lines end in `\r` alone.
    has_cr_endings: bool,
    /// The leading bytes of a character that has been only partially read.
    undecoded: Vec<u8>,
    /// The last chunk of the input, converted.
    text: Vec<u8>,
    /// The number of bytes of text consumed so far.
    consumed: usize,
}

impl<R: BufRead> Converted<R> {
    /// Returns the text that has not been consumed, converting more of the input if there is none.
    fn fill(&mut self) -> io::Result<&[u8]> {
        while self.consumed >= self.text.len() {
            self.text.clear();
            self.consumed = 0;

            // Read a chunk.
            let chunk = self.input.fill_buf()?;
            let count = chunk.len();
            match self.encoding {
                Encoding::Utf8 => self.text.extend_from_slice(chunk),
                Encoding::Utf16(_) => self.undecoded.extend_from_slice(chunk),
            }
            self.input.consume(count);

            // If the file ends in the middle of a character, make the output do so too.
            if count == 0 {
                if !self.undecoded.is_empty() {
                    self.undecoded.clear();
                    self.text.push(UTF8_LEAD_BYTE);
                }
                break;
            }

            // Convert it.
            if let Encoding::Utf16(order) = self.encoding {
                self.decode_utf16(order);
            }
            if self.has_cr_endings {
                for byte in self.text.iter_mut().filter(|byte| **byte == b'\r') {
                    *byte = b'\n';
                }
            }
        }
        Ok(&self.text[self.consumed..])
    }

    /// Moves all complete characters from `undecoded` to `text`.
    fn decode_utf16(&mut self, order: ByteOrder) {
        // Leave an odd byte, and a surrogate pair whose second half has not arrived yet.
        let mut len = self.undecoded.len() / 2 * 2;
        if len > 0 && HIGH_SURROGATES.contains(&order.read_unit(&self.undecoded[len - 2..])) {
            len -= 2;
        }

        let units = self.undecoded[..len].chunks_exact(2).map(|pair| order.read_unit(pair));
        for character in char::decode_utf16(units) {
            match character {
                Ok(c) => self.text.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes()),
                Err(_) => self.text.push(INVALID_UTF8_BYTE),
            }
        }
        self.undecoded.drain(..len);
    }
}
