//! What the harness offers to the crate that runs lab 2's core as another program.

use crate::early_end::is_breach;
use crate::process::RequestHandler;
use crate::scenario::{Ending, Run, Scenario};
use crate::text::shell_word;
use crate::{guard, judge, output, thread_plan};
use labrpc_sim::Abort;
use std::sync::{LazyLock, OnceLock};

pub use crate::early_end::{Quote, breach, end_run, give_up};

/// The environment variable with the command that starts the program.
pub const COMMAND_VAR: &str = "RAFTLAB_CORE";
/// Set if the command came from `--core`, which the commands in reports then repeat.
pub const OPTION_VAR: &str = "RAFTLAB_CORE_OPTION";
/// The environment variable with the grader's secret for [`Sample::Secret`].
pub const SAMPLE_VAR: &str = "RAFTLAB_CORE_SAMPLE";
/// The Cargo feature that a test program needs for it.
pub const FEATURE: &str = "raft-labs/external";

/// Returns how a run should end instead, if the program must not be trusted.
pub type Review = fn(&FinishedRun) -> Option<Ending>;

static REVIEW: OnceLock<Review> = OnceLock::new();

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

/// Starts a server in a separate process, which ends when the returned function is dropped. Returns
/// `None` if servers run in this process, or in the program.
pub fn connect(seed: u64) -> Option<RequestHandler> {
    if is_active() { None } else { crate::process::connect(seed) }
}

/// Returns whether this run is the second attempt, which has the machine to itself.
pub fn is_retry() -> bool {
    guard::has_full_limits()
}

/// Returns what a command needs in order to use the same program.
pub fn option() -> String {
    let is_from_option = std::env::var_os(OPTION_VAR).is_some();
    match command() {
        Some(command) if is_from_option => format!(" --core {}", shell_word(command)),
        _ => String::new(),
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
