//! Support for an *external core*: a student's Raft for lab 2 that is written in another language,
//! such as Python. It runs as a separate program, and exchanges lines of JSON with the tests. The
//! `raft-external` crate talks to that program. This module gives that crate its settings, and a
//! hook at the end of each run.
//!
//! One process of the external core hosts all servers of a test, so they could share state, which
//! real servers cannot. Each run therefore ends with a [`Review`]: it replays some servers alone,
//! in other processes, and fails the run if they answer differently. The [`Sample`] decides how
//! many servers are replayed.

use crate::process::RequestHandler;
use crate::reporting::judge;
use crate::running::early_end::is_breach;
use crate::running::{guard, output, thread_plan, watchdog};
use crate::scenario::{Ending, Run, Scenario};
use crate::text::{Row, shell_word};
use labrpc_sim::Abort;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{LazyLock, OnceLock};
use std::time::Duration;

pub use crate::running::early_end::{Quote, breach, end_run, give_up};

/// The environment variable with the command that starts the external core.
pub const COMMAND_VAR: &str = "RAFTLAB_CORE";
/// The internal environment variable that is set if the user gave the command with `--core`. The
/// commands that reports suggest then need that option too.
pub const OPTION_VAR: &str = "RAFTLAB_CORE_OPTION";
/// The internal environment variable with the grader's secret for [`Sample::Secret`].
pub const SAMPLE_VAR: &str = "RAFTLAB_CORE_SAMPLE";
/// The Cargo feature that adds support for external cores to a test program.
pub const FEATURE: &str = "raft-labs/external";
/// The prefix of the names of lab 2's tests. Other labs always use the Rust core.
const LAB2_TEST_PREFIX: &str = "lab2";

/// Checks a finished run by replaying some of its servers. Returns the failure that replaces the
/// run's ending, or `None` if the ending stands.
pub type Review = fn(&FinishedRun) -> Option<Ending>;

/// Set if, and only if, this test program uses an external core.
static REVIEW: OnceLock<Review> = OnceLock::new();

/// Set once the external core has said that it is the kit's own, in Python.
static IS_PYTHON: AtomicBool = AtomicBool::new(false);
/// The suspicious lines in the external core's source.
static WARNINGS: OnceLock<Vec<String>> = OnceLock::new();
const MAX_WARNINGS: usize = 3;

/// A run whose servers have all ended.
#[derive(Debug)]
#[non_exhaustive]
pub struct FinishedRun {
    /// The run's seed.
    pub seed: u64,
    /// Whether the scenario runs with several seeds, and not just once.
    pub is_seeded: bool,
    /// Whether the run has failed.
    pub has_failed: bool,
    /// Whether servers should be replayed. False if the run only repeats or shrinks another one, or
    /// if it ended in a protocol error or an unimplemented function.
    pub needs_review: bool,
}

/// How many servers of passing runs are replayed. Replays are slow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Sample {
    /// A few, and always the same ones. This is the default for students.
    Small,
    /// Some in every run. The grader's secret number chooses them, so a core cannot predict which.
    Secret(u64),
    /// As many as is practical, so that `--apart` reproduces what the grader has found.
    All,
}

/// Returns the command that starts the external core, or `None` if the Rust core is tested.
pub fn command() -> Option<&'static str> {
    static COMMAND: LazyLock<String> =
        LazyLock::new(|| std::env::var(COMMAND_VAR).unwrap_or_default());
    if COMMAND.trim().is_empty() { None } else { Some(COMMAND.as_str()) }
}

/// Returns the sample for this process's runs.
pub fn sample() -> Sample {
    static SECRET: LazyLock<Option<u64>> =
        LazyLock::new(|| std::env::var(SAMPLE_VAR).ok()?.parse().ok());
    match *SECRET {
        Some(secret) => Sample::Secret(secret),
        None if crate::process::uses_separate_processes() => Sample::All,
        None => Sample::Small,
    }
}

/// Enables the external core, and sets the function that reviews each run.
pub fn install(review: Review) {
    REVIEW.get_or_init(|| review);
}

/// Returns whether the run on this thread uses the external core.
pub fn is_active() -> bool {
    if REVIEW.get().is_none() {
        return false;
    }
    match crate::running() {
        Some(test) => test.starts_with(LAB2_TEST_PREFIX),
        // Scripts and explorations are not tests, so they have no name.
        None => true,
    }
}

/// Returns the maximum CPU time of a turn, which `RAFTLAB_TURN` sets.
pub fn max_turn_cpu() -> Duration {
    watchdog::max_turn_cpu(true)
}

/// Makes reports speak of Python.
pub fn use_python() {
    IS_PYTHON.store(true, Ordering::Relaxed);
}

/// Returns whether the run on this thread uses the kit's core in Python.
pub fn is_python() -> bool {
    IS_PYTHON.load(Ordering::Relaxed) && is_active()
}

/// Adds warnings about the core's source to all later reports, unless they have them already.
pub fn warn_once(find: fn() -> Vec<String>) {
    // Not `get_or_init`, because a run must not wait for another thread.
    if WARNINGS.get().is_none() {
        let _ = WARNINGS.set(find());
    }
}

/// Returns the rows with those warnings, if the scenario uses the external core.
pub(crate) fn warnings(scenario: &Scenario) -> impl Iterator<Item = Row> {
    let warnings = WARNINGS.get().filter(|_| scenario.name.starts_with(LAB2_TEST_PREFIX));
    let shown = warnings.into_iter().flatten().take(MAX_WARNINGS);
    shown.map(|text| Row::new("warning", tracecheck::escape_control(text)))
}

/// Starts a process for one server's Rust code, and returns a function that sends it requests.
/// Dropping that function ends the process. Returns `None` if no such process is needed, because
/// servers run in this process or in the external core.
pub fn connect(seed: u64) -> Option<RequestHandler> {
    if is_active() { None } else { crate::process::connect(seed) }
}

/// Returns whether this run is the last attempt, so that a failure can no longer be blamed on a
/// busy machine. A run that makes no progress is retried once, with no other runs in parallel.
pub fn is_retry() -> bool {
    // A first attempt may get reduced time limits. Only the last one is guaranteed the full limits.
    guard::has_full_limits()
}

/// Returns the suffix that makes a suggested `cargo labs` command use the same external core:
/// `" --core COMMAND"`, or an empty string if the user did not pass `--core`. The leading space
/// lets callers append the result in both cases.
pub fn option() -> String {
    let is_from_option = std::env::var_os(OPTION_VAR).is_some();
    match command() {
        Some(command) if is_from_option => format!(" --core {}", shell_word(command)),
        _ => String::new(),
    }
}

/// Passes a finished run to the installed [`Review`], which may replace the run's ending.
pub(crate) fn review(scenario: &Scenario, seed: u64, run: &mut Run) {
    let Some(review) = REVIEW.get() else { return };
    let has_known_cause =
        is_breach(&run.ending) || matches!(run.ending, Ending::Aborted(Abort::NotImplemented(_)));
    let is_repetition = output::is_repeating() || !thread_plan::current().is_default();
    let finished = FinishedRun {
        seed,
        is_seeded: scenario.seeded,
        has_failed: judge::failure(scenario, run).is_some(),
        needs_review: !has_known_cause && !is_repetition,
    };
    if let Some(ending) = review(&finished) {
        run.ending = ending;
    }
}
