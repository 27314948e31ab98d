//! Prints results and messages.
//!
//! Invariant: a reader that exits early neither interrupts a command nor changes its exit code.

use crate::Failure;
use serde::Serialize;
use std::io::{self, ErrorKind, IsTerminal, Write};
use std::sync::atomic::{AtomicBool, Ordering};

/// Whether the reader of standard output has closed it.
static IS_CLOSED: AtomicBool = AtomicBool::new(false);

/// Like `eprintln!`, but does not panic if standard error is closed or its disk is full.
macro_rules! note {
    ($($arguments:tt)*) => {{
        use std::io::Write as _;
        let _ = writeln!(std::io::stderr(), $($arguments)*);
    }};
}
pub(crate) use note;

/// Prints a result that the user has asked for, so the command fails if it cannot be written.
pub(crate) fn print(text: &str) -> Result<(), Failure> {
    print_bytes(text.as_bytes())
}

/// Like [`print`], for arbitrary bytes.
pub(crate) fn print_bytes(bytes: &[u8]) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    match out.write_all(bytes).and_then(|()| out.flush()) {
        Ok(()) => {}
        Err(error) if error.kind() == ErrorKind::BrokenPipe => {
            IS_CLOSED.store(true, Ordering::Relaxed);
        }
        Err(error) => {
            return Err(Failure::Usage(format!("cannot write to standard output: {error}")));
        }
    }
    Ok(())
}

/// Prints what the command has done, which remains true if it cannot be written.
pub(crate) fn confirm(text: &str) {
    if let Err(error) = print(text) {
        note!("warning: {error}\n{}", text.trim_end());
    }
}

/// Returns whether printing more is pointless, because the reader has exited.
pub(crate) fn is_closed() -> bool {
    IS_CLOSED.load(Ordering::Relaxed)
}

pub(crate) fn print_json(value: &impl Serialize) -> Result<(), Failure> {
    print(&(serde_json::to_string(value).expect("results are always serializable") + "\n"))
}

/// Prints a value. Control characters are escaped on a terminal, but not in a pipe or file. Adds a
/// trailing newline if it is missing.
pub(crate) fn print_value(value: &[u8]) -> Result<(), Failure> {
    let end = if value.ends_with(b"\n") { "" } else { "\n" };
    if !io::stdout().is_terminal() {
        return print_bytes(&[value, end.as_bytes()].concat());
    }
    let lines: Vec<String> = value.split(|byte| *byte == b'\n').map(escape_line).collect();
    print(&(lines.join("\n") + end))
}

/// Formats text as a single line, escaping control characters and invalid UTF-8.
pub(crate) fn escape_line(text: impl AsRef<[u8]>) -> String {
    let mut escaped = String::with_capacity(text.as_ref().len());
    for part in text.as_ref().utf8_chunks() {
        for c in part.valid().chars() {
            match c {
                '\t' => escaped.push_str("    "),
                c if c.is_control() || is_invisible(c) => escaped.extend(c.escape_default()),
                c => escaped.push(c),
            }
        }
        for byte in part.invalid() {
            escaped.push_str(&format!("\\x{byte:02x}"));
        }
    }
    escaped
}

/// Returns whether a character is invisible or changes the text direction.
fn is_invisible(c: char) -> bool {
    matches!(c, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}')
}

/// Formats a table with aligned columns. A very long cell, and the last cell of a shorter row,
/// exceed their column.
pub(crate) fn table(rows: &[Vec<String>]) -> String {
    raftlab_table::render(&[raftlab_table::LEFT.at_most(100)], rows)
}
