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
        let (bom_len, big_endian) = match prefix[..] {
            [0xef, 0xbb, 0xbf, ..] => (3, None),
            [0xff, 0xfe, ..] => (2, Some(false)),
            [0xfe, 0xff, ..] => (2, Some(true)),
            [byte, 0, ..] if byte != 0 => (0, Some(false)),
            [0, byte, ..] if byte != 0 => (0, Some(true)),
            _ => (0, None),
        };
        prefix.drain(..bom_len);
        let bytes: Vec<u8> = prefix.iter().copied().filter(|byte| *byte != 0).collect();
        // Some programs still use classic Mac OS line endings.
        let has_cr_endings =
            !bytes.contains(&b'\n') && bytes.iter().rev().skip(1).any(|byte| *byte == b'\r');
        let input = Cursor::new(prefix).chain(input);
        Ok(if big_endian.is_none() && !has_cr_endings {
            State::Utf8(input)
        } else {
            let undecoded = Vec::new();
            let text = Vec::new();
            State::Other(Converted {
                input,
                big_endian,
                has_cr_endings,
                undecoded,
                text,
                consumed: 0,
            })
        })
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

struct Converted<R> {
    input: R,
    /// The byte order of UTF-16; `None` for UTF-8.
    big_endian: Option<bool>,
    /// Whether lines end in `\r` alone.
    has_cr_endings: bool,
    /// The leading bytes of a character that has been only partially read.
    undecoded: Vec<u8>,
    text: Vec<u8>,
    /// The number of bytes of text consumed so far.
    consumed: usize,
}

impl<R: BufRead> Converted<R> {
    fn fill(&mut self) -> io::Result<&[u8]> {
        while self.consumed >= self.text.len() {
            self.text.clear();
            self.consumed = 0;
            let chunk = self.input.fill_buf()?;
            let count = chunk.len();
            if self.big_endian.is_some() { &mut self.undecoded } else { &mut self.text }
                .extend_from_slice(chunk);
            self.input.consume(count);
            if count == 0 {
                // The file ends in the middle of a character. Emit a lone UTF-8 lead byte so that
                // the output is invalid too.
                if !std::mem::take(&mut self.undecoded).is_empty() {
                    self.text.push(0xc3);
                }
                break;
            }
            if let Some(big_endian) = self.big_endian {
                self.decode(big_endian);
            }
            if self.has_cr_endings {
                for byte in self.text.iter_mut().filter(|byte| **byte == b'\r') {
                    *byte = b'\n';
                }
            }
        }
        Ok(&self.text[self.consumed..])
    }

    fn decode(&mut self, big_endian: bool) {
        let unit = |pair: &[u8]| {
            let pair = [pair[0], pair[1]];
            if big_endian { u16::from_be_bytes(pair) } else { u16::from_le_bytes(pair) }
        };
        let mut even_len = self.undecoded.len() / 2 * 2;
        // The second half of a surrogate pair may not have arrived yet.
        if even_len > 0 && (0xd800..0xdc00).contains(&unit(&self.undecoded[even_len - 2..])) {
            even_len -= 2;
        }
        for unit in char::decode_utf16(self.undecoded[..even_len].chunks_exact(2).map(unit)) {
            match unit {
                Ok(c) => self.text.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes()),
                Err(_) => self.text.push(0xff),
            }
        }
        self.undecoded.drain(..even_len);
    }
}
