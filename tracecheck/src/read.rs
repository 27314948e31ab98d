//! Reads a trace line by line, keeping only one line in memory. The log of a DistributedClocks
//! tracing server is converted to a trace, which takes the whole file.
//!
//! Any input yields either a record or an error message that gives the line number and says what to
//! do.

use crate::text::{NOT_TEXT, Text};
use crate::tracing_log::{self, Entry};
use crate::{escape_control, other_formats};
use std::io::{BufRead, Read};
use tracecheck_schema::{Action, Header, Line, LineError, Record, SCHEMA};
use tracecheck_schema::{read_declared_events, read_line};

pub use crate::tracing_log::{NS_PER_LINE, TRACING_KIT};

#[doc(hidden)]
#[allow(deprecated, reason = "former names")]
pub use crate::deprecated::LONGEST;

/// The maximum length of a line, in bytes.
pub const MAX_LINE_BYTES: usize = 16 << 20;

/// The number of bytes after the first line that are read to recognize another format.
const MAX_SAMPLE_BYTES: u64 = 64 << 10;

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
    /// Returns an error about the whole file. It poses as an I/O error, because a new variant of
    /// [`Problem`] would break users' matches.
    pub(crate) fn unsupported(reason: impl Into<String>) -> ReadError {
        let error = std::io::Error::new(std::io::ErrorKind::InvalidData, reason.into());
        ReadError { line: 0, problem: Problem::Io(error) }
    }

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
    #[error("is not a record ({0}); `tracecheck explain EVENT` lists the fields of an event")]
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
    /// An I/O error occurred, or the file is in another format, which the message names.
    #[error("cannot be read: {0}")]
    Io(std::io::Error),
}

/// What a line must contain, given its place in the file.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Expected {
    Header,
    Record,
}

/// Reads the records of a trace one at a time.
pub struct Reader<R> {
    input: Text<R>,
    line: u64,
    buffer: Vec<u8>,
    declared_events: Option<Vec<Action>>,
    /// The remaining records, if the input had to be converted.
    converted: Option<Converted>,
}

struct Converted {
    records: std::vec::IntoIter<(u64, Record)>,
    /// The last line, if it is incomplete. Storing an error would make readers not `UnwindSafe`.
    cut_line: Option<u64>,
}

impl Converted {
    fn next_record(&mut self) -> Option<Result<(u64, Record), ReadError>> {
        if let Some(next) = self.records.next() {
            return Some(Ok(next));
        }
        self.cut_line.take().map(|line| Err(ReadError { line, problem: Problem::Cut }))
    }
}

impl<R: BufRead> Reader<R> {
    /// Reads the header.
    ///
    /// # Errors
    ///
    /// Returns an error if the first line is not a header with the supported schema version, unless
    /// the input is a valid DistributedClocks log.
    pub fn open(mut input: R) -> Result<(Header, Reader<R>), ReadError> {
        if let Some(reason) = input.fill_buf().ok().and_then(other_formats::archive) {
            return Err(ReadError::unsupported(reason));
        }
        let input = Text::new(input);
        let buffer = Vec::new();
        let mut reader = Reader { input, line: 0, buffer, declared_events: None, converted: None };
        let has_line = reader.read_next_line()?;
        if !has_line {
            return Err(ReadError { line: 0, problem: Problem::Empty });
        }
        match reader.parse(Expected::Header) {
            Ok(Line::Header(header)) => {
                reader.declared_events = read_declared_events(reader.text()?)
                    .map_err(|error| reader.error(problem("", Expected::Header, error)))?;
                Ok((header, reader))
            }
            Ok(Line::Record(_)) => {
                Err(reader.error(Problem::NotAHeader("it is a record".to_owned())))
            }
            Err(_) if reader.is_tracing_log() => Ok((reader.convert()?, reader)),
            Err(error) => match reader.recognize_other_format() {
                Some(advice) => Err(ReadError::unsupported(advice)),
                None => Err(error),
            },
        }
    }

    /// Returns the events that the header says its recorder writes, if it has such a list.
    pub fn declared_events(&self) -> Option<&[Action]> {
        self.declared_events.as_deref()
    }

    fn is_tracing_log(&self) -> bool {
        let first = String::from_utf8_lossy(&self.buffer);
        first.trim_start().starts_with('{') && first.contains("\"TracerIdentity\"")
    }

    /// Reads a DistributedClocks log, starting with the line in the buffer.
    fn convert(&mut self) -> Result<Header, ReadError> {
        let mut entries = Vec::new();
        let mut cut_line = None;
        loop {
            match self.parse_entry() {
                Ok(entry) => entries.push(entry),
                Err(error) if error.is_cut() => cut_line = Some(error.line),
                Err(error) => return Err(error),
            }
            let has_line = self.read_next_line()?;
            if !has_line {
                break;
            }
        }

        let (header, records) =
            tracing_log::convert(entries, cut_line.is_some()).map_err(ReadError::unsupported)?;
        self.converted = Some(Converted { records: records.into_iter(), cut_line });
        Ok(header)
    }

    fn parse_entry(&self) -> Result<Entry, ReadError> {
        let text = self.text()?;
        Entry::parse(self.line, text).map_err(|reason| {
            if is_cut(text) {
                return self.error(Problem::Cut);
            }
            self.error(Problem::NotARecord(escape_control(&format!("it {reason}"))))
        })
    }

    /// Reads more of the input, and returns a message that names its format, if it is a known one.
    fn recognize_other_format(&mut self) -> Option<String> {
        (&mut self.input).take(MAX_SAMPLE_BYTES).read_to_end(&mut self.buffer).ok()?;
        let start = String::from_utf8_lossy(&self.buffer);
        other_formats::history(&start).or_else(|| other_formats::output(&start))
    }

    /// Returns the next record with its line, or `None` at the end. Nothing more can be read after
    /// an error.
    pub fn next_record(&mut self) -> Option<Result<(u64, Record), ReadError>> {
        if let Some(converted) = &mut self.converted {
            return converted.next_record();
        }
        match self.read_next_line() {
            Ok(false) => None,
            Ok(true) => Some(self.parse(Expected::Record).and_then(|line| match line {
                Line::Record(record) => Ok((self.line, record)),
                Line::Header(_) => Err(self.error(Problem::SecondHeader)),
            })),
            Err(error) => Some(Err(error)),
        }
    }

    fn error(&self, problem: Problem) -> ReadError {
        ReadError { line: self.line, problem }
    }

    /// Reads the next non-blank line into the buffer. Returns false at the end of the input.
    fn read_next_line(&mut self) -> Result<bool, ReadError> {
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

    /// Returns the line in the buffer.
    fn text(&self) -> Result<&str, ReadError> {
        std::str::from_utf8(&self.buffer).map_err(|error| {
            let is_cut = !self.buffer.ends_with(b"\n") && error.error_len().is_none();
            self.error(if is_cut { Problem::Cut } else { Problem::NotText })
        })
    }

    fn parse(&self, expected: Expected) -> Result<Line, ReadError> {
        let text = self.text()?;
        read_line(text, expected == Expected::Header)
            .map_err(|error| self.error(problem(text, expected, error)))
    }
}

/// Whether a line was cut off. Only the last line can lack a newline.
fn is_cut(text: &str) -> bool {
    let parse = || serde_json::from_str::<serde_json::Value>(text);
    !text.ends_with('\n') && parse().is_err_and(|error| error.is_eof())
}

/// Explains why a line cannot be parsed.
fn problem(text: &str, expected: Expected, error: LineError) -> Problem {
    match error {
        LineError::NotJson(_) if is_cut(text) => Problem::Cut,
        LineError::NotJson(reason) => Problem::NotJson(reason),
        LineError::NotARecord(reason) if expected == Expected::Header => {
            Problem::NotAHeader(reason)
        }
        // The line is not a record, but it can be parsed as a header.
        LineError::NotARecord(_) if read_line(text, true).is_ok() => Problem::SecondHeader,
        LineError::NotARecord(reason) => Problem::NotARecord(reason),
        LineError::OtherVersion(version) => Problem::OtherVersion(version),
        LineError::UnknownAction(name) => Problem::UnknownAction(name),
    }
}
