//! Reads a trace line by line, keeping only one line in memory.
//!
//! Any input yields either a record or an error message that gives the line number and says what to
//! do.

use crate::text::{NOT_TEXT, Text};
use std::io::{BufRead, Read};
use tracecheck_schema::{Action, Header, Line, LineError, Record, SCHEMA};
use tracecheck_schema::{read_declared_events, read_line};

#[doc(hidden)]
#[allow(deprecated, reason = "former names")]
pub use crate::deprecated::LONGEST;

/// The maximum length of a line, in bytes.
pub const MAX_LINE_BYTES: usize = 16 << 20;

/// An error from reading a trace, with its location.
#[derive(Debug, thiserror::Error)]
#[error("{}{problem}", if *.line == 0 { String::new() } else { format!("line {line} ") })]
pub struct ReadError {
    /// The line number, starting at 1; 0 if the problem is not specific to a line.
    pub line: u64,
    /// The problem.
    pub problem: Problem,
}

impl ReadError {
    /// Whether the only problem is an incomplete last line.
    pub fn is_cut(&self) -> bool {
        matches!(self.problem, Problem::Cut)
    }
}

/// The problem with a line, worded to follow a prefix such as `line 7 `.
#[derive(Debug, thiserror::Error)]
pub enum Problem {
    /// The input is empty.
    #[error(
        "the file is empty; expected a trace header. The run may have stopped before it recorded \
         anything"
    )]
    Empty,
    /// The last line is incomplete.
    #[error(
        "is cut off, so the trace is truncated. Record the run again, or judge only the complete \
         lines"
    )]
    Cut,
    /// The line is neither UTF-8 nor UTF-16.
    #[error("{NOT_TEXT}")]
    NotText,
    /// The line is too long.
    #[error("is longer than 16 MiB, the limit for a record; check that this is the right file")]
    TooLong,
    /// The line is not JSON.
    #[error(
        "is not valid JSON ({0}); traces use the JSON Lines format, so check that this is the \
         right file"
    )]
    NotJson(String),
    /// The line is JSON, but not a header.
    #[error(
        "is not a trace header ({0}), but every trace must start with one; check whether lines \
         were removed"
    )]
    NotAHeader(String),
    /// The line is JSON, but not a record.
    #[error("is not a record ({0}); the recorder uses a different schema, or the line was edited")]
    NotARecord(String),
    /// This version does not support the action.
    #[error(
        "has an unknown action `{0}`; `tracecheck events` lists the known ones. If a newer kit \
         recorded the trace, use its version of tracecheck"
    )]
    UnknownAction(String),
    /// The schema version is not supported.
    #[error(
        "has schema version {0}, but this tool reads version {SCHEMA}; use the version of \
         tracecheck from the kit that recorded the trace"
    )]
    OtherVersion(u32),
    /// The file contains two runs.
    #[error(
        "is a second header, but a file must contain only one run; split the file at this line"
    )]
    SecondHeader,
    /// An I/O error occurred.
    #[error("cannot be read: {0}")]
    Io(std::io::Error),
}

/// Reads the records of a trace one at a time.
pub struct Reader<R> {
    input: Text<R>,
    line: u64,
    buffer: Vec<u8>,
    declared_events: Option<Vec<Action>>,
}

impl<R: BufRead> Reader<R> {
    /// Reads the header.
    ///
    /// # Errors
    ///
    /// Returns an error if the first line is not a header with the supported schema version.
    pub fn open(input: R) -> Result<(Header, Reader<R>), ReadError> {
        let input = Text::new(input);
        let mut reader = Reader { input, line: 0, buffer: Vec::new(), declared_events: None };
        if !reader.fill()? {
            return Err(ReadError { line: 0, problem: Problem::Empty });
        }
        match reader.parse(true)? {
            Line::Header(header) => {
                let text = String::from_utf8_lossy(&reader.buffer);
                reader.declared_events = read_declared_events(&text)
                    .map_err(|error| reader.error(problem(&text, true, true, error)))?;
                Ok((header, reader))
            }
            Line::Record(_) => Err(reader.error(Problem::NotAHeader("it is a record".to_owned()))),
        }
    }

    /// Returns the events that the header says its recorder writes, if it has such a list.
    pub fn declared_events(&self) -> Option<&[Action]> {
        self.declared_events.as_deref()
    }

    /// Returns the next record with its line, or `None` at the end. Nothing more can be read after
    /// an error.
    pub fn next_record(&mut self) -> Option<Result<(u64, Record), ReadError>> {
        match self.fill() {
            Ok(false) => None,
            Ok(true) => Some(self.parse(false).and_then(|line| match line {
                Line::Record(record) => Ok((self.line, record)),
                Line::Header(_) => Err(self.error(Problem::SecondHeader)),
            })),
            Err(error) => Some(Err(error)),
        }
    }

    fn error(&self, problem: Problem) -> ReadError {
        ReadError { line: self.line, problem }
    }

    /// Reads the next non-blank line into the buffer.
    fn fill(&mut self) -> Result<bool, ReadError> {
        loop {
            self.buffer.clear();
            self.line += 1;
            let limit = MAX_LINE_BYTES as u64 + 1;
            let read = (&mut self.input).take(limit).read_until(b'\n', &mut self.buffer);
            if let Err(error) = read {
                return Err(self.error(Problem::Io(error)));
            }
            if self.buffer.is_empty() {
                return Ok(false);
            }
            if self.buffer.len() > MAX_LINE_BYTES {
                return Err(self.error(Problem::TooLong));
            }
            if !self.buffer.trim_ascii().is_empty() {
                return Ok(true);
            }
        }
    }

    fn parse(&self, first: bool) -> Result<Line, ReadError> {
        let is_complete = self.buffer.last() == Some(&b'\n');
        let text = match std::str::from_utf8(&self.buffer) {
            Ok(text) => text,
            Err(error) if !is_complete && error.error_len().is_none() => {
                return Err(self.error(Problem::Cut));
            }
            Err(_) => return Err(self.error(Problem::NotText)),
        };
        read_line(text, first).map_err(|error| self.error(problem(text, is_complete, first, error)))
    }
}

fn problem(text: &str, is_complete: bool, first: bool, error: LineError) -> Problem {
    // Only the last line can lack a newline. If its JSON is incomplete, the line was cut off.
    let ends_early = || {
        let parsed = serde_json::from_str::<serde_json::Value>(text);
        parsed.is_err_and(|error| error.is_eof())
    };
    match error {
        LineError::NotJson(_) if !is_complete && ends_early() => Problem::Cut,
        LineError::NotJson(reason) => Problem::NotJson(reason),
        LineError::NotARecord(reason) if first => Problem::NotAHeader(reason),
        LineError::NotARecord(_) if read_line(text, true).is_ok() => Problem::SecondHeader,
        LineError::NotARecord(reason) => Problem::NotARecord(reason),
        LineError::OtherVersion(version) => Problem::OtherVersion(version),
        LineError::UnknownAction(name) => Problem::UnknownAction(name),
    }
}
