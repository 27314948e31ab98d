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
    let has_partial_line = PRINTER.with_borrow(|printer| {
        printer.as_ref().is_some_and(|printer| !printer.partial_line.is_empty())
    });
    if has_partial_line {
        capture(format_args!("\n"));
    }
}

/// Captures printed text if this thread is running a simulation. Returns false if it is not.
fn capture(text: Arguments<'_>) -> bool {
    let is_recording = PRINTER.with_borrow(|printer| printer.as_ref().map(Printer::is_recording));
    let Some(is_recording) = is_recording else { return false };
    // Discard the text without formatting it, which is the most expensive step.
    if !is_recording {
        return true;
    }

    // Format the text before borrowing the printer, because formatting may itself print something.
    let text = text.to_string();
    PRINTER.with_borrow_mut(|printer| {
        let Some(printer) = printer else { return false };
        printer.push(&text);
        true
    })
}

impl Printer {
    fn is_recording(&self) -> bool {
        self.recorder.is_some() && self.lines <= MAX_LINES && !turn::is_down()
    }

    /// Appends text to the current line, and records each line that it completes.
    fn push(&mut self, text: &str) {
        for part in text.split_inclusive('\n') {
            let capacity = MAX_LINE_CHARS.saturating_sub(self.partial_line.chars().count());
            self.partial_line.extend(part.trim_end_matches('\n').chars().take(capacity));
            if part.ends_with('\n') {
                let line = std::mem::take(&mut self.partial_line);
                self.record(line);
            }
        }
    }

    /// Records a line. The first one over the limit is replaced by a notice, and later ones are
    /// dropped.
    fn record(&mut self, mut line: String) {
        self.lines += 1;
        if self.lines > MAX_LINES + 1 {
            return;
        }
        if self.lines > MAX_LINES {
            line = format!(
                "(more than {MAX_LINES} lines: the remaining output of this run is omitted)"
            );
        }
        if let Some(recorder) = &self.recorder {
            let node = turn::current_node().unwrap_or(Node::Run);
            recorder.record(Event::Printed { by: node, line }, None, None);
        }
    }
}
