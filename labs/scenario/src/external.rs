//! What the harness offers to the crate that runs lab 2's core as another program.

use crate::scenario::{Ending, Expectation, Run, Scenario, unmet};
use crate::text::shell_word;
use crate::{guard, judge, output, thread_plan};
use labrpc_sim::Abort;
use std::cell::RefCell;
use std::sync::{LazyLock, OnceLock};

/// The environment variable with the command that starts the program.
pub const COMMAND_VAR: &str = "RAFTLAB_CORE";
/// Set if the command came from `--core`, which the commands in reports then repeat.
pub const OPTION_VAR: &str = "RAFTLAB_CORE_OPTION";
/// The environment variable with the grader's secret for [`Sample::Secret`].
pub const SAMPLE_VAR: &str = "RAFTLAB_CORE_SAMPLE";
/// The Cargo feature that a test program needs for it.
pub const FEATURE: &str = "raft-labs/external";

/// The source of the expectations that [`breach`] creates.
const PROTOCOL: &str = "the core protocol";
const QUOTE_LABELS: [&str; 6] = ["sent", "answer", "at", "replayed", "stderr", ""];

/// Returns how a run should end instead, if the program must not be trusted.
pub type Review = fn(&FinishedRun) -> Option<Ending>;

static REVIEW: OnceLock<Review> = OnceLock::new();

thread_local! {
    /// How the code under test ended this thread's run.
    static ENDING: RefCell<Option<Ending>> = const { RefCell::new(None) };
}

/// A run whose servers have all ended.
#[derive(Debug)]
#[non_exhaustive]
pub struct FinishedRun {
    /// The run's seed.
    pub seed: u64,
    /// Whether the scenario has other seeds.
    pub is_seeded: bool,
    /// Whether the run has failed.
    pub has_failed: bool,
    /// False if the run only repeats or shrinks another one, or its cause is already known.
    pub needs_review: bool,
}

/// Which servers of passing runs are replayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Sample {
    /// A few, and always the same.
    Small,
    /// Some in every run, chosen by the grader's secret.
    Secret(u64),
    /// As many as is practical, to reproduce what the grader has found.
    All,
}

/// A line that a report quotes.
#[derive(Debug)]
pub struct Quote {
    label: &'static str,
    text: String,
}

impl Quote {
    /// Creates a quote. `label` is `sent`, `answer`, `at`, `replayed`, `stderr` or empty.
    pub fn new(label: &'static str, text: String) -> Quote {
        Quote { label, text: tracecheck::escape_control(&text) }
    }

    /// Returns the quoted text.
    pub fn text(&self) -> &str {
        &self.text
    }
}

/// Returns the command that starts the program, if one is set.
pub fn command() -> Option<&'static str> {
    static COMMAND: LazyLock<String> =
        LazyLock::new(|| std::env::var(COMMAND_VAR).unwrap_or_default());
    Some(COMMAND.as_str()).filter(|command| !command.trim().is_empty())
}

/// Returns the sample for this process's runs.
pub fn sample() -> Sample {
    static SECRET: LazyLock<Option<u64>> =
        LazyLock::new(|| std::env::var(SAMPLE_VAR).ok()?.parse().ok());
    match *SECRET {
        Some(secret) => Sample::Secret(secret),
        None if crate::process::is_apart() => Sample::All,
        None => Sample::Small,
    }
}

/// Declares that the program is used, and sets the function that is called after each run.
pub fn install(review: Review) {
    REVIEW.get_or_init(|| review);
}

/// Returns whether this thread's run uses the program. Only lab 2 and scripts do.
pub fn is_active() -> bool {
    REVIEW.get().is_some() && crate::running().is_none_or(|test| test.starts_with("lab2"))
}

/// Returns whether this run is the second attempt, which has the machine to itself.
pub fn is_retry() -> bool {
    guard::has_full_limits()
}

/// Ends this run without judging it.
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

/// Returns the ending for a program that has breached the protocol.
pub fn breach(sentence: String, expected: &str, quotes: &[Quote]) -> Ending {
    let lines: Vec<String> =
        quotes.iter().map(|Quote { label, text }| format!("{label}\t{text}")).collect();
    let line = Some(lines.join("\n").into());
    Ending::Expectation(Expectation { line, ..unmet(PROTOCOL, sentence, expected, Vec::new()) })
}

/// Returns the rows that quote the exchange, if this is a [`breach`].
pub(crate) fn quotes(expectation: &Expectation) -> Option<Vec<(&'static str, String)>> {
    let lines = expectation.line.as_ref().filter(|_| expectation.source == PROTOCOL)?;
    let mut rows = Vec::new();
    for (label, text) in lines.lines().filter_map(|line| line.split_once('\t')) {
        let label = QUOTE_LABELS.into_iter().find(|known| *known == label).unwrap_or_default();
        rows.push((label, text.to_owned()));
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

/// Returns what a command needs in order to use the same program.
pub(crate) fn option() -> String {
    match command().filter(|_| std::env::var_os(OPTION_VAR).is_some()) {
        Some(command) => format!(" --core {}", shell_word(command)),
        None => String::new(),
    }
}

pub(crate) fn review(scenario: &Scenario, seed: u64, run: &mut Run) {
    let Some(review) = REVIEW.get() else { return };
    let is_explained =
        is_breach(&run.ending) || matches!(run.ending, Ending::Aborted(Abort::NotImplemented(_)));
    let is_repetition = output::is_repeating() || !thread_plan::current().is_default();
    let finished = FinishedRun {
        seed,
        is_seeded: scenario.seeded,
        has_failed: judge::failure(scenario, run).is_some(),
        needs_review: !is_explained && !is_repetition,
    };
    if let Some(ending) = review(&finished) {
        run.ending = ending;
    }
}
