//! Runs each test with the *usual* seeds, which are the course's, and, if it passes, with *fresh*
//! ones, which are chosen at random.

use super::build::{self, Built};
use super::starter_tree::StarterTree;
use crate::error::CliError;
use crate::graded;
use crate::points::{ScoredPart, Status, Test, TestResult};
use crate::results::record;
use crate::run::{Suite, default_jobs};
use crate::syllabus::{Syllabus, is_secret};
use crate::table::Row;
use crate::targets::{Binary, Request, Seeds, Termination, Traces, Workspace};
use indicatif::ProgressBar;
use scenario::line::{Listed, RunLine, RunVerdict};
use std::ops::Range;
use std::time::Duration;

/// How long a program may run without a result. It is the grader's default.
const IDLE_TIMEOUT: Duration = Duration::from_secs(180);

/// The results of one part, with one entry per test in each list.
struct PartResults {
    name: String,
    /// The results with the usual seeds.
    usual: Vec<TestResult>,
    /// The results with the usual and the fresh seeds together.
    with_fresh: Vec<TestResult>,
}

/// The results of the tested parts.
pub(super) struct Results {
    /// In course order.
    parts: Vec<PartResults>,
    /// The first failing run of each test.
    failures: Vec<RunLine>,
    pub(super) fresh_seeds: Range<u64>,
    pub(super) syllabus: Syllabus,
}

impl Results {
    /// Returns the scores with the usual seeds.
    pub(super) fn usual_scores(&self) -> Vec<ScoredPart<'_>> {
        self.syllabus.score(self.parts.iter().map(|part| (&*part.name, &*part.usual)))
    }

    /// Returns the scores with the fresh seeds in addition.
    pub(super) fn scores_with_fresh(&self) -> Vec<ScoredPart<'_>> {
        self.syllabus.score(self.parts.iter().map(|part| (&*part.name, &*part.with_fresh)))
    }

    /// Returns the failures that cost points.
    pub(super) fn counted_failures(&self) -> Vec<&RunLine> {
        self.failures.iter().filter(|run| self.is_counted(&run.scenario)).collect()
    }

    fn is_counted(&self, test: &str) -> bool {
        let mut results = self.parts.iter().flat_map(|part| &part.with_fresh);
        results.any(|result| result.test == test && result.counts())
    }

    pub(super) fn has_full_points(&self) -> bool {
        let scores = self.scores_with_fresh();
        scores.iter().map(ScoredPart::points).all(|score| score.points == score.max)
    }
}

/// Builds and runs the tests of these parts, and records their results in the workspace.
pub(super) fn run(
    workspace: &Workspace,
    tree: &StarterTree,
    syllabus: &Syllabus,
    parts: &[String],
    fresh_seeds: Range<u64>,
) -> Result<Results, CliError> {
    let results_dir = workspace.results_directory();
    let tester = Tester { usual_seeds: 0..syllabus.seed_count(), fresh_seeds };
    let mut all_results = Vec::new();
    let mut failures = Vec::new();
    build::for_each_part(workspace, tree, parts, |built| {
        let spinner = ProgressBar::new_spinner().with_message(format!("testing {}", built.part));
        spinner.enable_steady_tick(Duration::from_millis(100));
        let mut results =
            PartResults { name: built.part.to_owned(), usual: Vec::new(), with_fresh: Vec::new() };
        for suite in &built.suites {
            let rows = tester.test_part(built, suite, &mut results)?;
            record(&results_dir, &suite.binary, &rows);
            failures.extend(rows.iter().filter_map(|row| row.failures().next().cloned()));
        }
        syllabus.apply(&mut results.usual);
        syllabus.apply(&mut results.with_fresh);
        all_results.push(results);
        spinner.finish_and_clear();
        Ok(())
    })?;

    Ok(Results {
        parts: all_results,
        failures,
        fresh_seeds: tester.fresh_seeds,
        syllabus: syllabus.clone(),
    })
}

/// What the tests of all parts share.
struct Tester {
    usual_seeds: Range<u64>,
    fresh_seeds: Range<u64>,
}

impl Tester {
    /// Runs a suite's public tests of one part. Adds their results to `part`, and returns the runs.
    fn test_part(
        &self,
        built: &Built<'_>,
        suite: &Suite,
        part: &mut PartResults,
    ) -> Result<Vec<Row>, CliError> {
        let mut tests = Vec::new();
        let mut rows = Vec::new();
        for test in &suite.scenarios {
            if test.part == part.name && !is_secret(test) {
                tests.push(test);
                rows.push(Row { scenario: test.clone(), runs: Vec::new() });
            }
        }

        // Run the usual seeds, unless the part needs a file that was not built. That blocks all of
        // its tests or none.
        let mut usual: Vec<TestResult> = tests
            .iter()
            .filter_map(|test| built.build.blocked_result(&Test::from(*test)))
            .collect();
        if usual.is_empty() {
            usual = run_tests(&suite.binary, &tests, self.usual_seeds.clone(), &mut rows)?;
        }

        // Run the fresh seeds for the tests that have passed and depend on the seed.
        let mut passed_tests = Vec::new();
        for (test, result) in tests.iter().zip(&usual) {
            if test.seeded && result.status == Status::Passed {
                passed_tests.push(*test);
            }
        }
        let fresh = run_tests(&suite.binary, &passed_tests, self.fresh_seeds.clone(), &mut rows)?;

        // A test that did not run with the fresh seeds keeps its usual result.
        for result in usual {
            let fresh_result = fresh.iter().find(|other| other.test == result.test);
            part.with_fresh
                .push(graded::hold_at_stub(fresh_result.unwrap_or(&result).clone(), built.held));
            part.usual.push(graded::hold_at_stub(result, built.held));
        }
        Ok(rows)
    }
}

/// Returns one result per test, and adds the runs that it is based on to `rows`. If the program
/// crashes or hangs, each test runs by itself.
fn run_tests(
    program: &Binary,
    tests: &[&Listed],
    seeds: Range<u64>,
    rows: &mut [Row],
) -> Result<Vec<TestResult>, CliError> {
    if tests.is_empty() || seeds.is_empty() {
        return Ok(Vec::new());
    }
    let request = Request {
        names: tests.iter().map(|test| test.name.clone()).collect(),
        seeds: Seeds::RangeUntilFailure(seeds.start, seeds.end),
        jobs: default_jobs(),
        traces: Traces::Never,
    };
    let mut lines = Vec::new();
    let termination = program.run_within(&request, Some(IDLE_TIMEOUT), |line| lines.push(line))?;

    let mut results = Vec::new();
    for listed in tests {
        let test = Test::from(*listed);
        let runs: Vec<&RunLine> = lines.iter().filter(|line| line.scenario == test.name).collect();

        if let Some(run) = deciding_run(&runs, &termination) {
            results.push(TestResult::from_run(&test, run));
            if let Some(row) = rows.iter_mut().find(|row| row.scenario.name == test.name) {
                row.runs.extend(runs.into_iter().cloned());
            }
        } else if tests.len() > 1 {
            // Run this test alone, because another one may have stopped the program.
            results.extend(run_tests(program, &[listed], seeds.clone(), rows)?);
        } else {
            let reason = match &termination {
                Termination::Crashed(message) => message,
                Termination::Finished | Termination::Stopped => "the test returned no result",
            };
            results.push(TestResult::not_passed(&test, Status::NotGraded, reason));
        }
    }
    Ok(results)
}

/// Returns the run that decides a test: its first failure, or else its last run. Passing runs
/// decide nothing unless the program has finished, because a missing seed might fail.
fn deciding_run<'a>(runs: &[&'a RunLine], termination: &Termination) -> Option<&'a RunLine> {
    if let Some(failure) = runs.iter().find(|run| run.verdict != RunVerdict::Pass) {
        return Some(failure);
    }
    if *termination == Termination::Finished { runs.last().copied() } else { None }
}
