//! Ends a run early, when the code under test runs in another process and that process fails.
//!
//! The run's thread is then deep inside the simulation, waiting for a response. [`end_run`] stores
//! the outcome in a thread-local and unwinds the thread like a panic. The simulation catches that,
//! and the harness fetches the outcome with [`take_ending`].
//!
//! A *breach* is one such outcome: a core written in another language has violated the line
//! protocol that it must speak. The report of a breach quotes the offending lines.

use crate::running::guard;
use crate::scenario::{Ending, Expectation, unmet};
use crate::text::Row;
use labrpc_sim::Abort;
use std::cell::RefCell;

/// The source of the expectations that [`breach`] creates.
const PROTOCOL: &str = "the core protocol";
/// The labels that a report can show in front of a quote. The empty one continues the row above.
const QUOTE_LABELS: [&str; 8] =
    ["server", "alone", "sent", "answer", "at", "replayed", "stderr", ""];

thread_local! {
    /// How the code under test ended this thread's run.
    static ENDING: RefCell<Option<Ending>> = const { RefCell::new(None) };
}

/// A line that a report quotes.
#[derive(Debug)]
pub struct Quote {
    label: &'static str,
    text: String,
}

impl Quote {
    /// Creates a quote. `label` is one of those in `QUOTE_LABELS`.
    pub fn new(label: &'static str, text: String) -> Quote {
        Quote { label, text: tracecheck::escape_control(&text) }
    }

    /// Returns the quoted text.
    pub fn text(&self) -> &str {
        &self.text
    }
}

/// Ends this run without a verdict, because the machine may be at fault.
pub fn give_up(reason: String) -> ! {
    guard::give_up(reason.clone());
    std::panic::resume_unwind(Box::new(reason))
}

/// Ends this run. The simulation stops as it does after a panic.
pub fn end_run(ending: Ending) -> ! {
    // Explorations catch the panic, and report its message.
    let message = match &ending {
        Ending::Expectation(expectation) => expectation.sentence.clone(),
        Ending::Aborted(Abort::Panic { message, .. }) => message.clone(),
        _ => "the code ended its process".to_owned(),
    };
    ENDING.set(Some(ending));
    std::panic::resume_unwind(Box::new(message))
}

/// Returns the ending for a breach. `sentence` says what happened, and `expected` what should have.
pub fn breach(sentence: String, expected: &str, quotes: &[Quote]) -> Ending {
    // `Expectation` has no field for quotes. Store them in `line`, which otherwise holds a line of
    // a script.
    let lines: Vec<String> =
        quotes.iter().map(|Quote { label, text }| format!("{label}\t{text}")).collect();
    let line = Some(lines.join("\n").into());
    Ending::Expectation(Expectation { line, ..unmet(PROTOCOL, sentence, expected, Vec::new()) })
}

/// Returns the rows that quote the exchange, if this is a [`breach`].
pub(crate) fn quotes(expectation: &Expectation) -> Option<Vec<Row>> {
    if expectation.source != PROTOCOL {
        return None;
    }
    // `breach` has stored one quote per line: its label, a tab, and its text.
    let lines = expectation.line.as_ref()?;
    let mut rows = Vec::new();
    for (label, text) in lines.lines().filter_map(|line| line.split_once('\t')) {
        let label = QUOTE_LABELS.into_iter().find(|known| *known == label).unwrap_or_default();
        rows.push(Row::new(label, text));
    }
    Some(rows)
}

pub(crate) fn is_breach(ending: &Ending) -> bool {
    matches!(ending, Ending::Expectation(expectation) if expectation.source == PROTOCOL)
}

/// Returns how the code under test ended this run, if it did so in another process.
pub(crate) fn take_ending() -> Option<Ending> {
    ENDING.take()
}
