//! Runs the tests on a submission's programs and determines the result of each.
//!
//! Each test runs with successive seeds until one fails. If a program crashes or hangs, the runner
//! knows which test was in progress and continues with the remaining tests in a new process.

use crate::grades::record::{Seeds, Status, Test, TestResult};
use crate::runner::time_budget::TimeBudget;
use labs::error::CliError;
use labs::targets::{self, Binary, Request, Termination, Traces};
use scenario::line::{RunLine, RunVerdict};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Runs the tests of one program and reports each result in order. The program is stopped if it
/// produces no result for `idle_timeout`, or when the submission's time limit is reached.
///
/// # Errors
/// Returns an error if the program cannot be started.
pub fn run(
    program: &Binary,
    tests: &[&Test],
    seeds: Seeds,
    idle_timeout: Duration,
    budget: &mut TimeBudget<'_>,
    mut on_result: impl FnMut(TestResult),
) -> Result<(), CliError> {
    let mut remaining = tests;
    // A program that exits prematurely during a test is retried once, because another program may
    // have exhausted the machine's memory.
    let mut is_retry = false;
    while let Some(first) = remaining.first() {
        let started_at = Instant::now();
        if budget.is_exhausted(started_at) {
            let reason = budget.stop_reason();
            for test in remaining {
                on_result(TestResult::not_passed(test, Status::NotGraded, &reason));
            }
            break;
        }

        // A retry runs by itself, because its error output ends up in the test's result. The output
        // of another test, which may be hidden, must not.
        let batch = if is_retry { &remaining[..1] } else { remaining };
        let output = run_batch(program, batch, seeds, idle_timeout, budget, started_at)?;

        // Report the complete tests, and charge the time for them and the one in progress.
        let completed_count = output.completed_count(batch);
        for test in &batch[..completed_count] {
            on_result(TestResult {
                duration: output.durations[&test.name],
                ..TestResult::from_run(test, &output.last_lines[&test.name])
            });
        }
        budget.charge(started_at, &batch[..batch.len().min(completed_count + 1)], seeds);
        remaining = &remaining[completed_count..];
        if budget.is_exhausted(Instant::now()) {
            // The check at the top of the loop reports the remaining tests as not graded.
            continue;
        }

        // After a batch, retry the first remaining test by itself, and give up on it if that does
        // not complete it either. After a retry, continue with a whole batch.
        if is_retry && completed_count == 0 {
            on_result(aborted_result(first, &output.termination, idle_timeout));
            remaining = &remaining[1..];
        }
        is_retry = !is_retry;
    }

    Ok(())
}

/// What one process reported about a batch of tests.
struct BatchOutput {
    /// The result of each test's last seed, by the test's name.
    last_lines: BTreeMap<String, RunLine>,
    /// The time that each test took for all its seeds.
    durations: BTreeMap<String, Duration>,
    termination: Termination,
}

impl BatchOutput {
    /// Returns the number of complete tests at the start of the batch. A test is complete if it
    /// did not pass, if the next one has a result, or if the program finished.
    fn completed_count(&self, batch: &[&Test]) -> usize {
        for (position, test) in batch.iter().enumerate() {
            let Some(line) = self.last_lines.get(&test.name) else { return position };
            let has_next_result = batch
                .get(position + 1)
                .is_some_and(|next| self.last_lines.contains_key(&next.name));
            let is_complete = line.verdict != RunVerdict::Pass
                || has_next_result
                || self.termination == Termination::Finished;
            if !is_complete {
                return position;
            }
        }
        batch.len()
    }
}

/// Runs these tests in one process, until it exits, falls silent or exhausts the budget.
fn run_batch(
    program: &Binary,
    batch: &[&Test],
    seeds: Seeds,
    idle_timeout: Duration,
    budget: &TimeBudget<'_>,
    started_at: Instant,
) -> Result<BatchOutput, CliError> {
    let request = Request {
        names: batch.iter().map(|test| test.name.clone()).collect(),
        seeds: targets::Seeds::RangeUntilFailure(seeds.first, seeds.first + seeds.count),
        jobs: 1,
        traces: Traces::Never,
    };

    let mut last_lines = BTreeMap::new();
    let mut durations: BTreeMap<String, Duration> = BTreeMap::new();
    let mut last_result_at = started_at;
    let termination = program.run_while(&request, Some(idle_timeout), |line| {
        // There is no line if the program has been silent for `idle_timeout`.
        let Some(line) = line else { return false };
        *durations.entry(line.scenario.clone()).or_default() += last_result_at.elapsed();
        last_result_at = Instant::now();
        last_lines.insert(line.scenario.clone(), line);
        !budget.is_exhausted(started_at)
    })?;
    Ok(BatchOutput { last_lines, durations, termination })
}

/// Returns the result of a test during which the program crashed or hung twice.
fn aborted_result(test: &Test, termination: &Termination, idle_timeout: Duration) -> TestResult {
    let reason = match termination {
        Termination::Crashed(message) => format!("The test could not be judged: {message}"),
        Termination::Stopped | Termination::Finished => {
            format!("The test returned no result within {} s.", idle_timeout.as_secs())
        }
    };
    TestResult::not_passed(test, Status::NotGraded, &reason)
}
