//! Checks the quotes in CSV. The `csv` crate accepts any input and would drop quotes or truncate
//! values.
//!
//! A quoted cell starts and ends with a quote. In any other cell, quotes are ordinary characters.

use crate::transfer::limit::{EntryLimit, TooLarge};
use std::io::{self, BufRead, Read};

/// The parser state before the next character.
#[derive(Clone, Copy)]
enum QuoteState {
    /// At the start of a cell.
    Start,
    /// After spaces at the start of a cell.
    Space,
    /// In an unquoted cell.
    Plain,
    /// In a quoted cell.
    Quoted,
    /// After a quote in a quoted cell. It ends the cell unless another quote follows.
    End,
}

/// Passes text through up to the first invalid quote, where it returns an error with the line
/// number. A read never goes beyond the end of a row, so the parser has returned all earlier rows
/// by then.
pub(crate) struct QuoteChecker<R> {
    input: R,
    delimiter: u8,
    state: QuoteState,
    line: u64,
    /// The line on which the last quoted cell started.
    start_line: u64,
    /// The line on which the current row started. The `csv` crate's own count is too low after
    /// `\r\n` and after empty lines.
    pub(crate) row_line: u64,
    /// The length of the current row so far.
    row_bytes: usize,
    limit: EntryLimit,
    /// The error to report for an unquoted cell with a leading space, if leading spaces are not
    /// allowed.
    leading_space_error: Option<&'static str>,
}

#[derive(Debug, thiserror::Error)]
enum QuoteError {
    #[error("line {0}: the closing quote is missing")]
    Unterminated(u64),
    #[error("line {0}: {1}")]
    TooLarge(u64, TooLarge),
    #[error(
        "line {line}: unexpected text after the closing quote{}. Quote the whole cell, and double \
         each quote in it",
        if start_line == line { String::new() } else { format!(" of the cell that starts on line {start_line}") }
    )]
    TrailingText { line: u64, start_line: u64 },
    #[error("line {0}: unexpected space before a quote. Remove it")]
    SpaceBeforeQuote(u64),
    #[error("line {line}: {reason}")]
    LeadingSpace { line: u64, reason: &'static str },
}

impl<R: BufRead> QuoteChecker<R> {
    /// `line` is the number of the first line.
    pub(crate) fn new(input: R, delimiter: u8, line: u64, limit: EntryLimit) -> QuoteChecker<R> {
        QuoteChecker {
            input,
            delimiter,
            state: QuoteState::Start,
            line,
            start_line: line,
            row_line: line,
            row_bytes: 0,
            limit,
            leading_space_error: None,
        }
    }

    /// From now on, rejects unquoted cells that start with a space.
    pub(crate) fn reject_leading_spaces(&mut self, reason: &'static str) {
        self.leading_space_error = Some(reason);
    }

    /// Processes one character.
    fn step(&mut self, byte: u8) -> Result<(), QuoteError> {
        let ends_cell = byte == self.delimiter || matches!(byte, b'\n' | b'\r');
        self.state = match (self.state, byte) {
            (QuoteState::Quoted, b'"') => QuoteState::End,
            (QuoteState::Quoted, _) => QuoteState::Quoted,
            (QuoteState::End, b'"') => QuoteState::Quoted,
            (_, _) if ends_cell => QuoteState::Start,
            (QuoteState::End, _) => {
                return Err(QuoteError::TrailingText {
                    line: self.line,
                    start_line: self.start_line,
                });
            }
            (QuoteState::Space, b'"') => {
                return Err(QuoteError::SpaceBeforeQuote(self.line));
            }
            (QuoteState::Start, b'"') => {
                self.start_line = self.line;
                QuoteState::Quoted
            }
            (QuoteState::Start | QuoteState::Space, b' ') => QuoteState::Space,
            (QuoteState::Space, _) => match self.leading_space_error {
                Some(reason) => return Err(QuoteError::LeadingSpace { line: self.line, reason }),
                None => QuoteState::Plain,
            },
            _ => QuoteState::Plain,
        };
        self.advance_position(byte)
    }

    /// Counts a character that has been processed, and limits the length of its row.
    fn advance_position(&mut self, byte: u8) -> Result<(), QuoteError> {
        if self.row_bytes == 0 {
            self.row_line = self.line;
        }
        if byte == b'\n' {
            self.line += 1;
        }
        self.row_bytes += 1;

        // A line break in a quoted cell does not end the row.
        if matches!((self.state, byte), (QuoteState::Start, b'\n' | b'\r')) {
            self.row_bytes = 0;
        }
        if self.row_bytes > self.limit.bytes() {
            return Err(QuoteError::TooLarge(self.row_line, TooLarge(self.limit)));
        }
        Ok(())
    }
}

impl<R: BufRead> Read for QuoteChecker<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        for (count, slot) in buffer.iter_mut().enumerate() {
            let Some(&byte) = self.input.fill_buf()?.first() else {
                if matches!(self.state, QuoteState::Quoted) {
                    return Err(io::Error::other(QuoteError::Unterminated(self.start_line)));
                }
                return Ok(count);
            };
            self.input.consume(1);
            self.step(byte).map_err(io::Error::other)?;
            *slot = byte;
            if self.row_bytes == 0 {
                return Ok(count + 1);
            }
        }
        Ok(buffer.len())
    }
}
