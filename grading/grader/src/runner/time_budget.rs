//! Limits the running time of a submission's tests, relative to the time that the reference
//! solution took on the same machine.
//!
//! A slow program never fails a test. Tests that are stopped are *not graded*, and an instructor
//! decides: `cargo grade settle NAME grade` runs them without a time limit.

use crate::grades::record::{Seeds, Test};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The reference's per-run time for each test, in milliseconds.
pub type ReferenceTimes = BTreeMap<String, f64>;

/// Maximum ratio of a submission's running time to the reference's.
const MAX_SLOWDOWN: f64 = 20.0;
/// A smaller ratio is not given as the reason why tests were stopped.
const MIN_REPORTED_SLOWDOWN: f64 = 5.0;
/// The minimum time limit. Short tests are a poor measure of speed on a busy machine.
const MIN_LIMIT: Duration = Duration::from_secs(600);

/// The time budget of one submission.
#[derive(Debug)]
pub struct TimeBudget<'a> {
    reference: &'a ReferenceTimes,
    /// `None` for no limit.
    limit: Option<Duration>,
    /// How long the submission's tests have run so far.
    spent: Duration,
    /// The reference's running time for the same tests.
    expected: Duration,
}

impl<'a> TimeBudget<'a> {
    /// Creates the budget for these tests. `limit` is the course's own time limit, if any.
    pub fn new(
        reference: &'a ReferenceTimes,
        tests: &[(&Test, Seeds)],
        limit: Option<Duration>,
    ) -> TimeBudget<'a> {
        let expected: Duration =
            tests.iter().map(|(test, seeds)| expected_time(reference, test, *seeds)).sum();
        // Without reference timings, only the course's own limit applies.
        let default_limit = if reference.is_empty() {
            None
        } else {
            Some(expected.mul_f64(MAX_SLOWDOWN).max(MIN_LIMIT))
        };

        TimeBudget {
            reference,
            limit: limit.or(default_limit),
            spent: Duration::ZERO,
            expected: Duration::ZERO,
        }
    }

    /// Creates an unlimited budget, for submissions that staff have approved.
    pub fn unlimited(reference: &'a ReferenceTimes) -> TimeBudget<'a> {
        TimeBudget { reference, limit: None, spent: Duration::ZERO, expected: Duration::ZERO }
    }

    /// Multiplies the limit.
    pub(crate) fn extended(self, factor: u32) -> TimeBudget<'a> {
        TimeBudget { limit: self.limit.map(|limit| limit * factor), ..self }
    }

    /// Returns whether a run that started at `started_at` has exceeded the time limit.
    pub fn is_exhausted(&self, started_at: Instant) -> bool {
        self.limit.is_some_and(|limit| self.spent + started_at.elapsed() >= limit)
    }

    /// Charges the time elapsed since `started_at` to the budget.
    pub fn charge(&mut self, started_at: Instant, tests: &[&Test], seeds: Seeds) {
        self.spent += started_at.elapsed();
        self.expected += tests.iter().map(|test| expected_time(self.reference, test, seeds)).sum();
    }

    /// Explains why tests were stopped or not started.
    pub fn stop_reason(&self) -> String {
        let rounded_minutes = (self.spent.as_secs() + 30) / 60;
        let time = match rounded_minutes {
            0 | 1 => "a minute".to_owned(),
            minutes => format!("{minutes} minutes"),
        };
        let slowdown = self.spent.as_secs_f64() / self.expected.as_secs_f64();
        let comparison = if slowdown.is_finite() && slowdown >= MIN_REPORTED_SLOWDOWN {
            format!("this code is {slowdown:.0} times slower than the reference solution")
        } else {
            "this is the course's time limit".to_owned()
        };
        format!("Stopped after running tests for {time}: {comparison}.")
    }
}

fn expected_time(reference: &ReferenceTimes, test: &Test, seeds: Seeds) -> Duration {
    let run_ms = reference.get(&test.name).copied().unwrap_or_default();
    Duration::from_secs_f64(run_ms * seeds.count as f64 / 1_000.0)
}
