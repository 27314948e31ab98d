//! Converts source files to UTF-8 with `\n` line endings, regardless of the editor that saved them.
//!
//! This never changes the meaning of the code, because the compiler itself reads `\r\n` as `\n`,
//! even within strings.

use std::io::Read;
use tracecheck::text::Text;

/// Like [`decode`], for callers that do not report invalid bytes.
pub(crate) fn to_text(bytes: &[u8]) -> String {
    let (text, _invalid_line) = decode(bytes);
    text
}

/// Returns the text of a file, and the number of the first line with invalid bytes.
///
/// Such bytes are usually accented characters in comments, from an editor that saves Latin-1. The
/// compiler would reject the whole file, so each invalid byte is replaced with `\u{fffd}`. Guessing
/// the character would be unreliable.
pub fn decode(bytes: &[u8]) -> (String, Option<usize>) {
    let mut converted = Vec::with_capacity(bytes.len());
    // Reading from memory cannot fail.
    let _ = Text::new(bytes).read_to_end(&mut converted);
    let (text, invalid_line) = match String::from_utf8(converted) {
        Ok(text) => (text, None),
        Err(error) => {
            let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
            let line = 1 + valid.iter().filter(|byte| **byte == b'\n').count();
            (String::from_utf8_lossy(error.as_bytes()).into_owned(), Some(line))
        }
    };
    (text.replace("\r\n", "\n"), invalid_line)
}
