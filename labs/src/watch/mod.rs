//! `cargo labs watch`: on every save, builds the code, reruns a part or a test, and shows what
//! changed.
//!
//! A save during a test run aborts that run and starts the next one. The output consists of
//! complete lines in order, so that it works in any terminal, in a file and with a screen reader.
//! What the command is waiting for goes to standard error. Runs until the user stops it.

pub(crate) mod build;
mod change;
mod sources;

pub use build::errors;
pub use change::{Changes, TestResult, TestResults};
pub use sources::Sources;

use crate::cli::WatchArguments;
use crate::error::CliError;
use crate::layout::paragraph;
use crate::progress::{Course, Outcome, list};
use crate::results::{failures, summary};
use crate::run::{self, Selection};
use crate::table::Row;
use crate::targets::{Request, Seeds, Termination, Traces, Workspace};
use build::Build;
use scenario::last_result::SEEDS;
use scenario::line::{CauseKind, RunLine, RunVerdict};
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// How long a test may run before a notice says that the command is waiting for it.
const SLOW_TEST: Duration = Duration::from_secs(3);

struct Watch {
    workspace: Workspace,
    /// The names or prefixes of the watched tests.
    filters: Vec<String>,
    sources: Sources,
    /// The previous results.
    results: TestResults,
    /// The failure whose report was printed last.
    last_report: Option<ReportedFailure>,
}

#[derive(PartialEq, Eq)]
struct ReportedFailure {
    test: String,
    /// See [`RunLine::key`].
    key: Option<String>,
}

/// Runs the command.
pub fn main(arguments: &WatchArguments) -> Result<ExitCode, CliError> {
    let workspace = Workspace::current()?;
    let course = Course::load(&workspace)?;
    let filters = if arguments.tests.is_empty() {
        vec![current_part(&course)?]
    } else {
        arguments.tests.clone()
    };
    run::check_labs(&workspace, &filters)?;
    println!(
        "Watching {}. The tests run again on every save. Press Ctrl-C to stop.",
        filters.join(" and ")
    );
    if !workspace.is_prebuilt() {
        println!("The first build may take a minute or two.");
    }

    let sources = Sources::scan(&workspace.root);
    let results = previous_results(&course);
    let mut watch = Watch { workspace, filters, sources, results, last_report: None };
    loop {
        let has_finished = watch.build_and_run()?;
        if has_finished {
            eprintln!("\nWaiting for you to save a file.");
            while !watch.sources.have_changed() {
                std::thread::sleep(sources::POLL_INTERVAL);
            }
        }
        let saved = list(watch.sources.settle().iter().map(String::as_str));
        println!("\n----\n{}", paragraph(&format!("Saved: {saved}"), "", ""));
    }
}

/// Returns the part that the student is working on, or the last one if all are finished.
fn current_part(course: &Course) -> Result<String, CliError> {
    match course.current().or(course.parts.last()) {
        Some(part) => Ok(part.lab.clone()),
        None => Err(CliError::usage("this course has no parts; specify a test to watch")),
    }
}

/// Returns the results from before this command started.
fn previous_results(course: &Course) -> TestResults {
    let tests = course.parts.iter().flat_map(|part| &part.tests);
    let results = tests.filter_map(|test| match test.result {
        Outcome::Unknown => None,
        Outcome::Passed => Some((test.name.clone(), TestResult::Passed)),
        Outcome::Failed(_) => Some((test.name.clone(), TestResult::Failed(None))),
    });
    results.collect()
}

impl Watch {
    /// Builds and runs the tests once. Returns false if a save interrupted them.
    fn build_and_run(&mut self) -> Result<bool, CliError> {
        if !self.workspace.is_prebuilt() {
            eprintln!("Building the tests.");
        }
        let show_status = |status: &str| eprintln!("  {status}");
        // The next save may also fix an error outside the code, such as a half-edited manifest.
        let result = build::build(&self.workspace, &self.filters, show_status);
        let programs = match result.unwrap_or_else(|error| Build::Failed(error.message)) {
            Build::Succeeded(programs) => programs,
            Build::Failed(errors) => {
                println!("\n{errors}\n\nThe build failed, so no tests were run.");
                return Ok(true);
            }
        };
        if self.sources.have_changed() {
            return Ok(false);
        }
        let suites = run::list_suites(programs)?;
        let selected = run::select(&suites, &self.filters)?;
        let mut rows = Vec::new();
        for selection in &selected {
            match self.run(selection)? {
                Some(suite_rows) => rows.extend(suite_rows),
                None => return Ok(false),
            }
        }
        run::save_results(&selected, &rows);
        self.print_results(&rows);
        Ok(true)
    }

    /// Runs the tests of one program. Returns `None` if a save interrupted them.
    fn run(&mut self, selection: &Selection<'_>) -> Result<Option<Vec<Row>>, CliError> {
        let request = Request {
            names: selection.scenarios.iter().map(|scenario| scenario.name.clone()).collect(),
            seeds: Seeds::UntilFailure(SEEDS),
            jobs: run::default_jobs(),
            traces: Traces::Failing { hashes: false },
        };
        let mut rows: Vec<Row> = selection
            .scenarios
            .iter()
            .map(|scenario| Row { scenario: scenario.clone(), runs: Vec::new() })
            .collect();
        eprintln!("Running {} {}.", rows.len(), if rows.len() == 1 { "test" } else { "tests" });

        let mut awaited = Awaited { row: 0, since: Some(Instant::now()) };
        // Collect the results, and stop the program as soon as a file is saved.
        let binary = &selection.suite.binary;
        let termination = binary.run_while(&request, Some(sources::POLL_INTERVAL), |line| {
            if let Some(line) = line
                && let Some(row) = rows.iter_mut().find(|row| row.scenario.name == line.scenario)
            {
                row.runs.push(line);
            }
            if let Some(name) = awaited.take_slow_test(&rows) {
                eprintln!("  Waiting for {name}");
            }
            !self.sources.have_changed()
        })?;

        match termination {
            Termination::Stopped => return Ok(None),
            Termination::Crashed(message) => println!("\n{}", run::wrap_report(&message)),
            Termination::Finished => {}
        }

        // A test that a crash has interrupted has not passed, even if its first seeds have.
        for row in rows.iter_mut().filter(|row| is_unfinished(row)) {
            row.runs.clear();
        }
        Ok(Some(rows))
    }

    /// Prints what changed, how many tests pass, and one failure.
    fn print_results(&mut self, rows: &[Row]) {
        let rows_with_runs = rows.iter().filter(|row| !row.runs.is_empty());
        let results: TestResults =
            rows_with_runs.map(|row| (row.scenario.name.clone(), result_of(row))).collect();
        let changes = Changes::between(&self.results, &results);
        let passed = results.values().filter(|result| **result == TestResult::Passed).count();

        // Print the changes, if there are earlier results to compare with.
        let is_first_run = !results.keys().any(|name| self.results.contains_key(name));
        let differences = if is_first_run { String::new() } else { changes.describe() };
        println!(
            "\n{differences}{}: {passed} of {} tests pass.",
            self.filters.join(" and "),
            rows.len()
        );

        // Print the first failure in the book's order, or what to do next.
        let failures = failures(&self.workspace.root, rows);
        match failures.first() {
            Some(failure) => self.print_failure(failure),
            None if passed == rows.len() => {
                self.last_report = None;
                println!("\nFor your next task:\n  cargo labs progress");
            }
            None => {}
        }
        print!("{}", summary(&self.workspace.root, failures));
        self.results.extend(results);
    }

    /// Prints the report for a failing run, or a single line if the same report was printed last
    /// time.
    fn print_failure(&mut self, run: &RunLine) {
        let failure = ReportedFailure { test: run.scenario.clone(), key: run.key.clone() };
        let name = &run.scenario;
        let seed = run.seed;
        if self.last_report.as_ref() == Some(&failure) {
            println!(
                "\n{name} still fails for the same reason. To replay it:\n  cargo labs replay \
                 {name} {seed}{}",
                scenario::external::option()
            );
        } else {
            println!("\n{}", run::wrap_report(run.report.as_deref().unwrap_or_default()));
            let topic = missing_function(run).unwrap_or_else(|| name.clone());
            println!("\nFor a hint:\n  cargo labs hint {topic}");
        }
        self.last_report = Some(failure);
    }
}

/// The test whose results arrive next. The test program reports them in the order of the rows.
struct Awaited {
    row: usize,
    /// When the previous test finished; `None` once this one has been named.
    since: Option<Instant>,
}

impl Awaited {
    /// Returns the test's name, once, when it has taken longer than [`SLOW_TEST`].
    fn take_slow_test<'a>(&mut self, rows: &'a [Row]) -> Option<&'a str> {
        let row = rows.iter().position(is_unfinished)?;
        if row != self.row {
            *self = Awaited { row, since: Some(Instant::now()) };
        }
        if self.since?.elapsed() < SLOW_TEST {
            return None;
        }
        self.since = None;
        Some(&rows[row].scenario.name)
    }
}

/// Returns whether a test has neither failed nor passed with all of its seeds.
fn is_unfinished(row: &Row) -> bool {
    let seeds = if row.scenario.seeded { SEEDS } else { 1 };
    row.failures().next().is_none() && (row.runs.len() as u64) < seeds
}

fn result_of(row: &Row) -> TestResult {
    match row.runs.iter().find(|run| run.verdict != RunVerdict::Pass) {
        None => TestResult::Passed,
        Some(run) if missing_function(run).is_some() => TestResult::NotWritten,
        Some(run) => TestResult::Failed(run.key.clone()),
    }
}

/// Returns the unimplemented function that ended this run, if any, in the form that
/// `cargo labs hint` accepts. The stub's message contains the part, the function and the task.
fn missing_function(run: &RunLine) -> Option<String> {
    let cause = run.cause.as_ref().filter(|cause| cause.kind == CauseKind::NotImplemented)?;
    let mut words = cause.sentence.split(": ");
    Some(format!("{}:{}", words.next()?, words.next()?))
}
