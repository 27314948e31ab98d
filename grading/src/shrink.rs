//! `cargo kit shrink`: measures how small the mutants' failing runs become, and checks that the
//! reference passes the shrunk runs.
//!
//! `cargo labs shrink` removes faults, message losses and clients from a failing run. If the
//! reference then fails as well, shrinking has broken the scenario itself, and the shrunk run
//! proves nothing about the bug.

use crate::attempt;
use crate::bench::{self, BenchConfig, Course, TestBench};
use crate::cli::ShrinkArguments;
use crate::corpus::{self, Mutant};
use crate::json_lines::Finding;
use crate::parallel;
use labs::cli::Format;
use labs::error::CliError;
use labs::run::Suite;
use labs::shrink::Schedule;
use labs::targets::{Request, Seeds, Traces};
use mutator::tree::{BuildOutcome, elapsed_ms};
use scenario::line::{CauseKind, RunSize, RunVerdict, ShrunkLine};
use serde::{Deserialize, Serialize};
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// Wall-clock limit for one run, the same as for mutants.
const RUN_TIMEOUT: Duration = Duration::from_secs(60);

/// The result for one mutant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShrinkResult {
    /// Its id.
    pub id: String,
    /// The shrunk run, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shrunk: Option<ShrunkLine>,
    /// Why there is no shrunk run.
    #[serde(rename = "why_not", default, skip_serializing_if = "Option::is_none")]
    pub skip_reason: Option<String>,
    /// Whether the reference passes with the same plan. False if that is unknown, and true if there
    /// is nothing to shrink.
    #[serde(rename = "sound")]
    pub is_sound: bool,
    /// Wall-clock time spent shrinking, in milliseconds.
    #[serde(rename = "ms")]
    pub duration_ms: u64,
}

impl ShrinkResult {
    fn skipped(mutant: &Mutant, reason: String) -> ShrinkResult {
        ShrinkResult {
            id: mutant.id.clone(),
            shrunk: None,
            skip_reason: Some(reason),
            is_sound: true,
            duration_ms: 0,
        }
    }

    fn not_judged(mutant: &Mutant, cause: &str) -> ShrinkResult {
        let reason = format!("NOT JUDGED: {cause}");
        ShrinkResult { is_sound: false, ..ShrinkResult::skipped(mutant, reason) }
    }
}

/// Runs the command.
pub fn main(arguments: &ShrinkArguments) -> Result<ExitCode, CliError> {
    let course = Course::discover()?;
    let mutants = corpus::mutants(&course.files)?;
    let mut mutants = corpus::select(mutants, |mutant| &mutant.id, &arguments.only, "mutant")?;
    mutants.retain(|mutant| {
        mutant.equivalent.is_none()
            && arguments.package.as_ref().is_none_or(|package| *package == mutant.package)
    });
    if mutants.is_empty() {
        return Err(CliError::usage("no mutants selected; choose others with --only or --package"));
    }
    let ids = mutants.iter().map(|mutant| &mutant.id);
    corpus::note_skipped(&arguments.only, ids, "it is equivalent, or in another package");

    let packages = corpus::packages(mutants.iter().map(|mutant| &mutant.package));
    let jobs = bench::jobs(arguments.jobs, mutants.len());
    // Each mutant is built alone: a panic is identified by its line number, which other mutants
    // would shift.
    let bench = TestBench::set_up(
        &course,
        BenchConfig { packages, changes: &[], scenarios: &[], seeds: 1, jobs },
    )?;

    let json = arguments.format == Format::Json;
    let bar = parallel::progress_bar(mutants.len(), "mutants");
    let work = |job: usize, mutant: &Mutant| shrink_mutant(&bench, job, mutant, arguments);
    let mut results = Vec::new();
    parallel::for_each(jobs, &mutants, &bar, work, |result: ShrinkResult| {
        if json {
            println!("{}", serde_json::to_string(&result).expect("strings and numbers serialize"));
        }
        results.push(result);
    })?;

    if !json {
        print!("{}", render_text(&results));
    }
    Ok(if results.iter().all(|result| result.is_sound) {
        ExitCode::SUCCESS
    } else {
        ExitCode::from(1)
    })
}

/// Builds the mutant, finds a failing run, and shrinks it.
fn shrink_mutant(
    bench: &TestBench<'_>,
    job: usize,
    mutant: &Mutant,
    arguments: &ShrinkArguments,
) -> Result<ShrinkResult, CliError> {
    let suites = match bench.build_edited(job, &mutant.package, &mutant.edits)?.outcome {
        BuildOutcome::Suites(suites) => suites,
        BuildOutcome::CompileError(errors) => {
            return Err(CliError::failed(format!("{} does not compile:\n{errors}", mutant.id)));
        }
    };
    check(mutant, &suites, &bench.reference[&mutant.package], arguments)
}

/// Shrinks a failing run of the mutant's `suites`, and runs the result on the `reference`.
///
/// # Errors
/// Returns an error if the reference cannot be started, or crashes.
pub fn check(
    mutant: &Mutant,
    suites: &[Suite],
    reference: &[Suite],
    arguments: &ShrinkArguments,
) -> Result<ShrinkResult, CliError> {
    let FailingRun { suite, scenario, seed, .. } = match find_failing_run(suites, mutant, arguments)
    {
        Ok(Some(run)) => run,
        Ok(None) => {
            let seeds = arguments.seeds;
            let reason = format!("{seeds} seeds give no expected failure that can be shrunk");
            return Ok(ShrinkResult::skipped(mutant, reason));
        }
        Err(error) => return Ok(ShrinkResult::not_judged(mutant, &error.message)),
    };

    let started_at = Instant::now();
    let shrunk = match suite.binary.shrink(&scenario, seed, None) {
        Ok(shrunk) => shrunk,
        Err(error) => return Ok(ShrinkResult::not_judged(mutant, &error.message)),
    };
    let duration_ms = elapsed_ms(started_at);

    // The shrunk run says nothing about the bug if the reference fails it in the same way.
    let plan = Schedule::from_shrunk(&shrunk, None).plan;
    let mut is_sound = false;
    for Suite { binary, scenarios } in reference {
        if scenarios.iter().any(|candidate| candidate.name == scenario) {
            let run = binary.run_with_plan((&scenario, seed), &plan, "nothing", None)?;
            is_sound = run.key.as_ref() != Some(&shrunk.key);
            if let Some(finding) = attempt::failure(run)
                && !finding.costs_points()
            {
                let cause = format!("the reference gave no verdict: {}", finding.message());
                return Ok(ShrinkResult::not_judged(mutant, &cause));
            }
        }
    }

    Ok(ShrinkResult {
        id: mutant.id.clone(),
        shrunk: Some(shrunk),
        skip_reason: None,
        is_sound,
        duration_ms,
    })
}

/// A run in which a mutant fails as expected.
struct FailingRun<'a> {
    suite: &'a Suite,
    scenario: String,
    seed: u64,
    event_count: u64,
}

/// Returns a run that fails as expected: the first one or, with `--largest`, the one with the most
/// events.
fn find_failing_run<'a>(
    suites: &'a [Suite],
    mutant: &Mutant,
    arguments: &ShrinkArguments,
) -> Result<Option<FailingRun<'a>>, CliError> {
    let mut largest: Option<FailingRun<'a>> = None;
    for suite in suites {
        for candidate in suite.scenarios.iter().filter(|candidate| candidate.seeded) {
            let Some((finding, event_count)) = first_failure(suite, &candidate.name, arguments)?
            else {
                continue;
            };
            if !mutant.expect.iter().any(|expected| finding.matches(expected)) {
                continue;
            }

            let seed = finding.failing_seed();
            let run = FailingRun { suite, scenario: finding.scenario, seed, event_count };
            if !arguments.largest {
                return Ok(Some(run));
            }
            if largest.as_ref().is_none_or(|largest| event_count > largest.event_count) {
                largest = Some(run);
            }
        }
    }
    Ok(largest)
}

/// Runs a scenario until a seed fails. Returns the failure and the number of events in its run.
/// A run without a verdict is an error.
fn first_failure(
    suite: &Suite,
    scenario: &str,
    arguments: &ShrinkArguments,
) -> Result<Option<(Finding, u64)>, CliError> {
    let request = Request {
        names: vec![scenario.to_owned()],
        seeds: Seeds::UntilFailure(arguments.seeds.get()),
        jobs: 1,
        traces: Traces::Never,
    };

    let lines = attempt::run_to_end(&suite.binary, &request, Some(RUN_TIMEOUT))
        .map_err(|error| CliError::failed(format!("{scenario}: {error}")))?;
    for line in lines {
        // `cargo labs shrink` refuses runs that get stuck or cannot be repeated.
        let is_stuck = line.cause.as_ref().is_some_and(|cause| cause.kind == CauseKind::Stuck);
        if is_stuck || line.verdict == RunVerdict::NotReproducible {
            continue;
        }

        let event_count = line.events;
        let Some(finding) = attempt::failure(line) else { continue };
        if !finding.costs_points() {
            return Err(CliError::failed(format!("{scenario}: {}", finding.message())));
        }
        return Ok(Some((finding, event_count)));
    }
    Ok(None)
}

/// Returns a row for each mutant, followed by the medians. The text is at most 100 columns wide.
pub fn render_text(results: &[ShrinkResult]) -> String {
    let mut out = String::new();
    for result in results {
        let Some(shrunk) = &result.shrunk else {
            let reason = result.skip_reason.as_deref().unwrap_or("unknown reason");
            out.push_str(&format!("{}: not shrunk: {reason}\n", result.id));
            continue;
        };
        let warning = if result.is_sound { "" } else { "  THE REFERENCE FAILS TOO" };
        out.push_str(&format!(
            "{}: {} in {}, seed {}{warning}\n",
            result.id, shrunk.key, shrunk.scenario, shrunk.seed
        ));
        let runs = if shrunk.exhausted { "runs (the maximum)" } else { "runs" };
        out.push_str(&format!(
            "    {}; {} {runs}, {:.1} s\n",
            labs::shrink::changes(shrunk).replace('\u{a0}', " "),
            shrunk.runs,
            result.duration_ms as f64 / 1e3
        ));
    }
    out.push_str(&medians(results));
    out
}

/// Summarizes how much the runs shrank, and how many are invalid because the reference fails them
/// too.
fn medians(results: &[ShrinkResult]) -> String {
    let runs: Vec<&ShrunkLine> =
        results.iter().filter_map(|result| result.shrunk.as_ref()).collect();
    let sizes = [
        median_change("events", &runs, |size| size.events),
        median_change("faults", &runs, |size| size.faults),
        median_change("lost or delayed messages", &runs, |size| size.losses),
        median_change("clients", &runs, |size| size.clients),
    ];
    let shrunk = results.iter().filter(|result| result.shrunk.is_some());
    let duration_ms = median(shrunk.clone().map(|result| result.duration_ms).collect());

    format!(
        "\n{} of {} mutants shrunk. Medians: {}; {} runs, {:.1} s.\nThe reference fails in the \
         same way on {} of the plans.\n",
        runs.len(),
        results.len(),
        sizes.join(", "),
        median(runs.iter().map(|run| run.runs).collect()),
        duration_ms as f64 / 1e3,
        shrunk.filter(|result| !result.is_sound).count(),
    )
}

/// Formats the medians of one measure before and after shrinking.
fn median_change(label: &str, runs: &[&ShrunkLine], measure: fn(&RunSize) -> u64) -> String {
    let before = median(runs.iter().map(|run| measure(&run.before)).collect());
    let after = median(runs.iter().map(|run| measure(&run.after)).collect());
    format!("{label} {before} → {after}")
}

/// Returns the upper median, or 0 if there are no values.
fn median(mut values: Vec<u64>) -> u64 {
    values.sort_unstable();
    values.get(values.len() / 2).copied().unwrap_or(0)
}
