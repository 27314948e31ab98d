//! `cargo labs replay`: runs one scenario with one seed, or replays a shrunk run from its file.

use crate::cli::ReplayArguments;
use crate::error::CliError;
use crate::layout::{paragraph, row};
use crate::results;
use crate::run::{self, Suite};
use crate::shrink::{self, Schedule};
use crate::table::{self, Row};
use crate::targets::{Request, Seeds, Traces, Workspace};
use scenario::last_result::{ExplainedResult, tested_ms};
use scenario::line::{CauseKind, Listed, RunLine, RunVerdict};
use scenario::{Plan, shell_word};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// Runs the command.
pub fn main(arguments: &ReplayArguments) -> Result<ExitCode, CliError> {
    let trace = arguments.trace.as_deref().map(writable_file).transpose()?;
    let file = Path::new(&arguments.test);
    let is_file = arguments.test.ends_with(".toml") || file.is_file();
    match (is_file, arguments.seed) {
        (true, None) => replay_file(arguments, file, trace.as_deref()),
        (true, Some(seed)) => Err(CliError::usage(format!(
            "{} is a shrunk-run file, which contains its own seed: omit the argument {seed}",
            arguments.test
        ))),
        (false, Some(seed)) => replay_seed(arguments, seed, trace),
        (false, None) => Err(CliError::usage(format!(
            "missing seed: specify one, for example `cargo labs replay {} 7`, or pass a shrunk-run \
             file",
            arguments.test
        ))),
    }
}

/// Runs a scenario with a seed.
fn replay_seed(
    arguments: &ReplayArguments,
    seed: u64,
    trace: Option<PathBuf>,
) -> Result<ExitCode, CliError> {
    let traces = trace.map_or(Traces::Failing { hashes: true }, Traces::File);
    let (suites, _) = suites(arguments, &arguments.test)?;
    let (suite, test) = run::find_scenario(&suites, &arguments.test)?;
    let request =
        Request { names: vec![test.to_owned()], seeds: Seeds::Only(seed), jobs: 1, traces };
    let mut results = Vec::new();
    let (binary, _cores) = suite.binary.isolated_if(arguments.apart)?;
    binary.run(&request, |line| results.push(line))?;
    let result = results.pop().ok_or_else(|| {
        CliError::failed("the test program returned no result. This is a bug in the kit")
    })?;
    let exit_code = print_result(suite, &result);
    // Do not record the result of a program that the user has named, because it may have been built
    // from other code.
    if arguments.binary.is_none() {
        record(&Workspace::current()?, suite, result);
    }
    Ok(exit_code)
}

/// Records the result, and summarizes the known failures of its part. The summary goes to standard
/// error, because it depends on earlier commands.
fn record(workspace: &Workspace, suite: &Suite, run: RunLine) {
    let Some(scenario) = suite.scenarios.iter().find(|listed| listed.name == run.scenario) else {
        return;
    };
    let directory = workspace.results_directory();
    let built_ms = tested_ms(suite.binary.path());
    let has_passed = run.verdict == RunVerdict::Pass;

    // After a pass, suggest running the whole part if some of its failures are from an older build.
    let earlier_failures = last_failures(&directory, suite, &scenario.part);
    if has_passed && earlier_failures.iter().any(|last| last.result.built_ms != built_ms) {
        let part = &scenario.part;
        let option = scenario::external::option();
        eprintln!("\nTo update the other results of {part}:\n  cargo labs run {part}{option}");
    }

    results::record_at(
        &directory,
        built_ms,
        [&Row { scenario: scenario.clone(), runs: vec![run] }],
    );

    // Summarize the failures of the current build, including this run if it has failed.
    let failures = last_failures(&directory, suite, &scenario.part);
    let current = failures.iter().filter(|last| last.result.built_ms == built_ms);
    let runs = current.filter_map(|last| last.run.as_ref()).collect();
    let summary = results::summary(&workspace.root, runs);
    if has_passed && !summary.is_empty() {
        eprintln!("\nThis run passed. These are the last results of {}:", scenario.part);
    }
    eprint!("{summary}");
}

/// Returns the saved results of the part's tests that failed in their last run.
fn last_failures(directory: &Path, suite: &Suite, part: &str) -> Vec<ExplainedResult> {
    let mut results = ExplainedResult::load_all(directory);
    let mut failures = Vec::new();
    for scenario in suite.scenarios.iter().filter(|scenario| scenario.part == part) {
        let Some(last) = results.remove(&scenario.name) else { continue };
        if last.result.failed.is_some() {
            failures.push(last);
        }
    }
    failures
}

/// Replays a shrunk run.
fn replay_file(
    arguments: &ReplayArguments,
    file: &Path,
    trace: Option<&Path>,
) -> Result<ExitCode, CliError> {
    let schedule = Schedule::read(file)?;
    let path = file.display();
    let Schedule { test, seed, cause, plan, .. } = &schedule;
    let option = scenario::external::option();
    let (suites, kit_fingerprint) = suites(arguments, test)?;
    let (suite, test) = run::find_scenario(&suites, test)
        .map_err(|error| CliError { message: format!("{path}: {error}"), ..error })?;
    if let Some(recorded) = &schedule.kit
        && let Some(current) = &kit_fingerprint
        && recorded != current
    {
        return Err(CliError::usage(format!(
            "{path} was written for a different version of the kit, which numbers faults \
             differently: shrink the run again with `cargo labs shrink {test} {seed}{option}`"
        )));
    }

    let replay_command = format!("cargo labs replay {}{option}", shell_word(&path.to_string()));
    let (binary, _cores) = suite.binary.isolated_if(arguments.apart)?;
    let result = binary.run_with_plan((test, *seed), plan, &replay_command, trace)?;

    // Compare the result with the failure that was shrunk.
    let failure = schedule.failure.trim_end_matches('.');
    let is_same_failure = result.key.as_ref() == Some(cause);
    if !is_same_failure && *plan != Plan::default() && test_cannot_finish(&result) {
        print_note(&format!(
            "The original failure no longer occurs: {failure}. The shrunk run is otherwise \
             inconclusive, because the test may need the parts that were removed. Check whether \
             the full run passes: cargo labs replay {test} {seed}{option}"
        ));
        return Ok(ExitCode::FAILURE);
    }
    let exit_code = print_result(suite, &result);
    if result.verdict == RunVerdict::Pass {
        print_note(&format!(
            "The original failure no longer occurs: {failure}. Check that the full run also \
             passes: cargo labs replay {test} {seed}{option}"
        ));
    } else if !is_same_failure {
        print_note(&format!("This failure differs from the original one, which was: {failure}."));
    }
    Ok(exit_code)
}

/// Returns whether the run failed only because the test waited for something that cannot happen
/// with idle clients and removed faults.
fn test_cannot_finish(result: &RunLine) -> bool {
    use CauseKind::{Deadlock, Expectation, Missed, TimeUp, Undecided};
    let kind = result.cause.as_ref().map(|cause| cause.kind);
    matches!(kind, Some(Expectation | TimeUp | Deadlock | Missed | Undecided))
}

fn print_note(message: &str) {
    println!("\n{}", paragraph(message, "", ""));
}

/// Returns the suites that may contain this test, built as requested, and the kit's fingerprint.
fn suites(
    arguments: &ReplayArguments,
    test: &String,
) -> Result<(Vec<Suite>, Option<String>), CliError> {
    if arguments.release {
        let workspace = Workspace::current()?;
        let binaries = workspace.build_release(std::slice::from_ref(test))?;
        return Ok((run::list_suites(binaries)?, shrink::kit_fingerprint(&workspace)));
    }
    shrink::suites(arguments.binary.as_deref(), std::slice::from_ref(test))
}

/// Prints the result of a run. Returns the exit code.
fn print_result(suite: &Suite, result: &RunLine) -> ExitCode {
    if result.verdict == RunVerdict::Pass {
        let listed = suite.scenarios.iter().find(|scenario| scenario.name == result.scenario);
        print!("{}", describe_pass(listed, result));
        return ExitCode::SUCCESS;
    }
    println!("{}", run::wrap_report(result.report.as_deref().unwrap_or_default()));
    ExitCode::FAILURE
}

/// Describes a run that passed.
fn describe_pass(listed: Option<&Listed>, result: &RunLine) -> String {
    let is_script = listed.is_some_and(|listed| !listed.seeded);
    let script = if is_script { " (a script, so the seed has no effect)" } else { "" };
    let mut out = format!("{}, seed {}, passed{script}\n\n", result.scenario, result.seed);
    if let Some(listed) = listed {
        row(
            &mut out,
            "tried",
            &format!("{} ({}).", listed.sentence.trim_end_matches('.'), listed.source),
        );
    }
    if let Some(report) = &result.report {
        row(&mut out, "broken", report);
    }
    let RunLine { rpcs, bytes, events, .. } = result;
    let seconds = result.virtual_ns as f64 / 1e9;
    let size =
        format!("{seconds:.3} s of virtual time, {rpcs} RPCs, {bytes} bytes, {events} events");
    row(&mut out, "ran", &size);
    row(&mut out, "rules", &table::abbreviate_rules(result.rules.keys().map(String::as_str)));
    out + &trace_rows(result)
}

/// Returns the path of the run's trace and the command that shows it; empty if no trace was
/// written.
pub(crate) fn trace_rows(result: &RunLine) -> String {
    let Some(path) = &result.trace else { return String::new() };
    let word = shell_word(path);
    format!(
        "  trace       {path}\n              cargo tracecheck view {word} --open\n              \
         cargo tracecheck log {word}\n"
    )
}

/// Returns the absolute path of the file. Its directory must be writable.
pub(crate) fn writable_file(path: &Path) -> Result<PathBuf, CliError> {
    let write_error = |error: std::io::Error| {
        CliError::usage(format!(
            "cannot write the trace to {}: {error}. Choose another file with --trace",
            path.display()
        ))
    };
    let absolute_path = std::path::absolute(path).map_err(write_error)?;
    if absolute_path.is_dir() {
        return Err(CliError::usage(format!(
            "--trace expects a file, but {} is a directory: add a file name, for example run.jsonl",
            path.display()
        )));
    }
    tempfile::tempfile_in(absolute_path.parent().unwrap_or(Path::new("/"))).map_err(write_error)?;
    Ok(absolute_path)
}
