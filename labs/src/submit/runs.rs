//! Runs each test with the usual seeds and, if it passes, with fresh ones.

use super::build::Built;
use crate::error::CliError;
use crate::points::{ScoredPart, Status, Test, TestResult};
use crate::results::record;
use crate::run::default_jobs;
use crate::student_files::StudentFiles;
use crate::syllabus::{Syllabus, is_secret};
use crate::table::Row;
use crate::targets::{Binary, Request, Seeds, Termination, Traces};
use indicatif::ProgressBar;
use scenario::line::{Listed, RunLine, RunVerdict};
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

/// How long a program may run without a result. It is the grader's default.
const IDLE_TIMEOUT: Duration = Duration::from_secs(180);

/// Parts in course order, each with its results.
type ResultsByPart = Vec<(String, Vec<TestResult>)>;

/// The results of the tested parts.
pub(super) struct Results {
    usual: ResultsByPart,
    /// The results of the usual and the fresh seeds together.
    all: ResultsByPart,
    /// The first failing run of each test.
    failures: Vec<RunLine>,
    pub(super) fresh_seeds: Range<u64>,
    pub(super) syllabus: Syllabus,
}

impl Results {
    /// Returns the scores with the usual seeds, and with the fresh ones in addition.
    pub(super) fn scores(&self) -> [Vec<ScoredPart<'_>>; 2] {
        [&self.usual, &self.all].map(|parts| {
            self.syllabus.score(parts.iter().map(|(name, results)| (name.as_str(), &results[..])))
        })
    }

    /// Returns the failures that cost points.
    pub(super) fn counted_failures(&self) -> Vec<&RunLine> {
        let is_counted = |run: &&RunLine| {
            let mut results = self.all.iter().flat_map(|(_, results)| results);
            results.any(|result| result.test == run.scenario && result.counts())
        };
        self.failures.iter().filter(is_counted).collect()
    }

    pub(super) fn has_full_points(&self) -> bool {
        let [_, all] = self.scores();
        all.iter().map(ScoredPart::points).all(|score| score.points == score.max)
    }
}

/// Runs the tests of these parts, and records their results in `results_dir`.
pub(super) fn run(
    built: &Built,
    list: &StudentFiles,
    syllabus: &Syllabus,
    parts: &[String],
    fresh_seeds: Range<u64>,
    results_dir: &Path,
) -> Result<Results, CliError> {
    let spinner = ProgressBar::new_spinner();
    spinner.enable_steady_tick(Duration::from_millis(100));
    let mut results = Results {
        usual: Vec::new(),
        all: Vec::new(),
        failures: Vec::new(),
        fresh_seeds,
        syllabus: syllabus.clone(),
    };
    for part in parts {
        spinner.set_message(format!("testing {part}"));
        let (mut usual, mut all) = (Vec::new(), Vec::new());
        for suite in &built.suites {
            let tests: Vec<&Listed> = suite
                .scenarios
                .iter()
                .filter(|test| test.part == *part && !is_secret(test))
                .collect();
            let to_row = |test: &&Listed| Row { scenario: (*test).clone(), runs: Vec::new() };
            let mut rows: Vec<Row> = tests.iter().map(to_row).collect();
            let blocked = tests.iter().map(|test| blocked_result(built, list, &Test::from(*test)));
            let first = match blocked.collect() {
                Some(blocked) => blocked,
                None => run_tests(&suite.binary, &tests, 0..syllabus.seed_count(), &mut rows)?,
            };

            let passed = tests.iter().zip(&first).filter(|(_, last)| last.status == Status::Passed);
            let again: Vec<&Listed> =
                passed.map(|(test, _)| *test).filter(|test| test.seeded).collect();
            let second = run_tests(&suite.binary, &again, results.fresh_seeds.clone(), &mut rows)?;
            let latest = |result: &TestResult| {
                second.iter().find(|other| other.test == result.test).unwrap_or(result).clone()
            };
            all.extend(first.iter().map(latest));
            usual.extend(first);

            record(results_dir, &suite.binary, &rows);
            results.failures.extend(rows.iter().filter_map(|row| row.failures().next().cloned()));
        }
        syllabus.apply(&mut usual);
        syllabus.apply(&mut all);
        results.usual.push((part.clone(), usual));
        results.all.push((part.clone(), all));
    }
    spinner.finish_and_clear();
    Ok(results)
}

/// Returns the result of a test that needs a file that is held or does not compile.
fn blocked_result(built: &Built, list: &StudentFiles, test: &Test) -> Option<TestResult> {
    match list.first_problem(&test.part, &built.held) {
        Some(reason) => Some(TestResult::not_passed(test, Status::NotGraded, reason)),
        None => Some(list.first_problem(&test.part, &built.compile_errors)?.to_result(test)),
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
        let not_graded = |reason: &str| TestResult::not_passed(&test, Status::NotGraded, reason);
        let runs = lines.iter().filter(|line| line.scenario == test.name);
        let failure = runs.clone().find(|line| line.verdict != RunVerdict::Pass);
        match (failure.or(runs.clone().next_back()), &termination) {
            (Some(line), _)
                if line.verdict != RunVerdict::Pass || termination == Termination::Finished =>
            {
                results.push(TestResult::from_run(&test, line));
                if let Some(row) = rows.iter_mut().find(|row| row.scenario.name == test.name) {
                    row.runs.extend(runs.cloned());
                }
            }
            _ if tests.len() > 1 => {
                results.extend(run_tests(program, &[listed], seeds.clone(), rows)?)
            }
            (_, Termination::Crashed(message)) => results.push(not_graded(message)),
            _ => results.push(not_graded("the test returned no result")),
        }
    }
    Ok(results)
}
