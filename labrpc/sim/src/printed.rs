//! Records what a node's code prints during a run, line by line, at the virtual time at which it
//! was printed.
//!
//! These records come from the network's recorder, so printing does not affect the numbering of a
//! node's own records.

use crate::turn;
use labrpc::Recorder;
use labrpc::schema::{Event, Node};
use std::cell::RefCell;
use std::fmt::Arguments;

/// Maximum number of lines per run, and of characters per line.
const MAX_LINES: usize = 10_000;
const MAX_LINE_CHARS: usize = 500;

/// Records the lines printed by this thread.
struct Printer {
    /// `None` before and after a run; output is then discarded.
    recorder: Option<Recorder>,
    /// Number of lines so far.
    lines: usize,
    /// The current, incomplete line.
    partial_line: String,
}

thread_local! {
    static PRINTER: RefCell<Option<Printer>> = const { RefCell::new(None) };
}

/// Captures what this thread prints from now on. Without a recorder, it is discarded.
pub(crate) fn start_capture(recorder: Option<Recorder>) {
    labrpc::offer_prints(capture);
    // An incomplete line was already recorded at the end of its turn.
    PRINTER.set(Some(Printer { recorder, lines: 0, partial_line: String::new() }));
}

/// Ends a line that was left incomplete in this turn.
pub(crate) fn end_line() {
    let is_open = || {
        PRINTER.with_borrow(|printer| {
            printer.as_ref().is_some_and(|printer| !printer.partial_line.is_empty())
        })
    };
    if is_open() {
        capture(format_args!("\n"));
    }
}

/// Captures printed text if this thread is running a simulation.
fn capture(text: Arguments<'_>) -> bool {
    let is_recording = |printer: &Printer| {
        printer.recorder.is_some() && printer.lines <= MAX_LINES && !turn::is_down()
    };
    match PRINTER.with_borrow(|printer| printer.as_ref().map(is_recording)) {
        None => return false,
        // Skip formatting, which is the most expensive step.
        Some(false) => return true,
        Some(true) => {}
    }
    // Formatting the text may itself print something.
    let text = text.to_string();
    PRINTER.with_borrow_mut(|printer| {
        let Some(printer) = printer else { return false };
        for part in text.split_inclusive('\n') {
            let capacity = MAX_LINE_CHARS.saturating_sub(printer.partial_line.chars().count());
            printer.partial_line.extend(part.trim_end_matches('\n').chars().take(capacity));
            if part.ends_with('\n') {
                let line = std::mem::take(&mut printer.partial_line);
                printer.record(line);
            }
        }
        true
    })
}

impl Printer {
    fn record(&mut self, line: String) {
        self.lines += 1;
        let line = match self.lines {
            ..=MAX_LINES => line,
            _ if self.lines == MAX_LINES + 1 => {
                format!(
                    "(more than {MAX_LINES} lines: the remaining output of this run is omitted)"
                )
            }
            _ => return,
        };
        if let Some(recorder) = &self.recorder {
            let node = turn::current_node().unwrap_or(Node::Run);
            recorder.record(Event::Printed { by: node, line }, None, None);
        }
    }
}
