//! Standard output and standard error. A closed pipe is not an error: `head` closes it when it has
//! read enough.

use super::{Color, Status};
use crate::columns::wrap;
use anyhow::Context;
use std::io::{self, BufWriter, ErrorKind, Write};
use std::process::ExitCode;
use terminal_size::{Width, terminal_size_of};

/// The line width if there is no terminal, and its limits if there is one.
const DEFAULT_WIDTH: usize = 80;
const MIN_WIDTH: usize = 40;
const MAX_WIDTH: usize = 400;
/// A paragraph gets at least this many characters per line, however long its head is.
const MIN_TEXT_WIDTH: usize = 20;

/// Standard output, with or without colours.
pub struct Output {
    inner: BufWriter<io::Stdout>,
    /// Whether the reader has closed the pipe.
    closed: bool,
    pub color: bool,
    /// The maximum line width in characters.
    pub width: usize,
}

impl Output {
    pub fn new(color: Color) -> Output {
        let color = match color {
            Color::Auto => {
                anstream::AutoStream::choice(&io::stdout()) != anstream::ColorChoice::Never
            }
            Color::Always => true,
            Color::Never => false,
        };
        let width = preferred_width().clamp(MIN_WIDTH, MAX_WIDTH);
        Output { inner: BufWriter::new(io::stdout()), closed: false, color, width }
    }

    pub fn text(&mut self, text: &str) -> anyhow::Result<()> {
        if self.closed {
            return Ok(());
        }
        let written = self.inner.write_all(text.as_bytes());
        self.ignore_broken_pipe(written)
    }

    pub fn line(&mut self, text: &str) -> anyhow::Result<()> {
        self.text(text.trim_end_matches(' '))?;
        self.text("\n")
    }

    /// Wraps `text` to `width` characters. The first line starts with `head`, and the remaining
    /// lines are indented to match.
    pub fn paragraph(&mut self, head: &str, text: &str) -> anyhow::Result<()> {
        let indent = head.chars().count();
        let text_width = self.width.saturating_sub(indent).max(MIN_TEXT_WIDTH);
        for (index, part) in wrap(text, text_width).iter().enumerate() {
            let head = if index == 0 { head } else { "" };
            self.line(&format!("{head:<indent$}{part}"))?;
        }
        Ok(())
    }

    /// Whether the reader has closed the output.
    pub fn is_closed(&self) -> bool {
        self.closed
    }

    pub fn flush(&mut self) -> anyhow::Result<()> {
        if self.closed {
            return Ok(());
        }
        let flushed = self.inner.flush();
        self.ignore_broken_pipe(flushed)
    }

    /// Flushes the output, prints the command's error if it has one, and returns its exit code.
    pub fn finish(mut self, result: anyhow::Result<Status>) -> ExitCode {
        let result = result.and_then(|status| self.flush().map(|()| status));
        let status = result.unwrap_or_else(|error| {
            print_error(&format!("{error:#}"));
            Status::Unreadable
        });
        ExitCode::from(status.code())
    }

    fn ignore_broken_pipe(&mut self, outcome: io::Result<()>) -> anyhow::Result<()> {
        match outcome {
            Err(error) if error.kind() == ErrorKind::BrokenPipe => {
                self.closed = true;
                Ok(())
            }
            other => other.context("cannot write to standard output"),
        }
    }
}

/// Returns the width in `COLUMNS`, or else the terminal's.
fn preferred_width() -> usize {
    // Shells rarely export COLUMNS, so if it is set, assume the user wants that width.
    if let Ok(text) = std::env::var("COLUMNS")
        && let Ok(width) = text.parse()
    {
        return width;
    }
    match terminal_size_of(io::stdout()) {
        Some((Width(width), _)) => width.into(),
        None => DEFAULT_WIDTH,
    }
}

/// Writes a message to standard error. Ignores errors.
pub fn print_error(message: &str) {
    let _ = writeln!(anstream::stderr(), "tracecheck: {message}");
}
