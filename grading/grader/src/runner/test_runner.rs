//! Runs the tests on a submission's programs and determines the result of each.
//!
//! Each test runs with successive seeds until one fails. If a program crashes or hangs, the runner knows which test was
//! in progress and continues with the remaining tests in a new process.

use crate::grades::record::{Seeds, Status, Test, TestResult};
use crate::runner::time_budget::TimeBudget;
use labs::error::CliError;
use labs::targets::{self, Binary, Request, Termination, Traces};
use scenario::line::{CauseKind, RunLine, RunVerdict};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Runs the tests of one program and reports each result in order. The program is stopped if it produces no result for
/// `silence`, or when the submission's time limit is reached.
///
/// # Errors
/// Returns an error if the program cannot be started.
pub fn run(
    program: &Binary,
    tests: &[&Test],
    seeds: Seeds,
    silence: Duration,
    pace: &mut TimeBudget<'_>,
    mut result: impl FnMut(TestResult),
) -> Result<(), CliError> {
    let mut left = tests;
    // A program that exits prematurely during a test is retried once, because another program may have exhausted the
    // machine's memory.
    let mut tried = false;
    while let Some(first) = left.first() {
        let began = Instant::now();
        if pace.is_exhausted(began) {
            let why = pace.stop_reason();
            left.iter().for_each(|test| result(TestResult::not_passed(test, Status::NotGraded, &why)));
            break;
        }
        let request = Request {
            names: left.iter().map(|test| test.name.clone()).collect(),
            seeds: targets::Seeds::RangeUntilFailure(seeds.first, seeds.first + seeds.count),
            jobs: 1,
            traces: Traces::Never,
        };
        let mut last: BTreeMap<String, RunLine> = BTreeMap::new();
        let mut took: BTreeMap<String, Duration> = BTreeMap::new();
        let mut since = began;
        let ended = program.run_while(&request, Some(silence), |line| {
            line.is_some_and(|line| {
                *took.entry(line.scenario.clone()).or_default() += since.elapsed();
                since = Instant::now();
                last.insert(line.scenario.clone(), line);
                !pace.is_exhausted(began)
            })
        })?;
        // A test is complete if it failed or if a later test has a result.
        let complete = |position: usize, test: &Test| {
            let Some(line) = last.get(&test.name) else { return false };
            let is_last = left.get(position + 1).is_none_or(|next| !last.contains_key(&next.name));
            !is_last || line.verdict != RunVerdict::Pass || ended == Termination::Finished
        };
        let done = left.iter().enumerate().take_while(|(position, test)| complete(*position, test)).count();
        for test in &left[..done] {
            result(TestResult { took: took[&test.name], ..result_from_run(test, &last[&test.name]) });
        }
        pace.charge(began, &left[..left.len().min(done + 1)], seeds);
        left = &left[done..];
        if pace.is_exhausted(Instant::now()) {
            continue;
        }
        let Some(stopped) = left.first() else { break };
        if stopped.name == first.name && tried {
            result(aborted_result(stopped, &ended, silence));
            left = &left[1..];
            tried = false;
        } else {
            tried = true;
        }
    }
    Ok(())
}

/// Returns the result of a test, from its last run.
fn result_from_run(test: &Test, line: &RunLine) -> TestResult {
    let status = match (line.verdict, line.cause.as_ref().map(|cause| cause.kind)) {
        (RunVerdict::Pass, _) => return TestResult::passed(test),
        (RunVerdict::NotJudged, _) => Status::NotGraded,
        (_, Some(CauseKind::Kit | CauseKind::Trace | CauseKind::NotJudged)) => Status::NotGraded,
        (RunVerdict::Fail | RunVerdict::NotReproducible, _) => Status::Failed,
    };
    let sentence = line.cause.as_ref().map_or("", |cause| &cause.sentence);
    let sentence = match line.cause.as_ref().map(|cause| cause.kind) {
        Some(CauseKind::NotImplemented) => format!("not implemented yet: {sentence}"),
        _ => sentence.to_owned(),
    };
    TestResult {
        seed: Some(line.seed),
        cause: line.key.clone(),
        report: line.report.clone(),
        loses_data: line.cause.as_ref().is_some_and(|cause| cause.loses_data),
        ..TestResult::not_passed(test, status, &sentence)
    }
}

/// Returns the result of a test during which the program crashed or hung twice.
fn aborted_result(test: &Test, ended: &Termination, silence: Duration) -> TestResult {
    let why = match ended {
        Termination::Crashed(sentence) => format!("The test could not be judged: {sentence}"),
        Termination::Stopped | Termination::Finished => {
            format!("The test returned no result within {} s.", silence.as_secs())
        }
    };
    TestResult::not_passed(test, Status::NotGraded, &why)
}
