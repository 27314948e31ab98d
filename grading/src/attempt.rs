//! Runs one program's scenarios, and records which ones fail and with which seed.
//!
//! Each scenario runs in its own process, with successive seeds, until one fails. If a program
//! crashes or hangs, this identifies the run responsible and lets the other scenarios continue.
//!
//! Choice: [`run_until`] runs a mutant with one seed, then with three, and stops once the mutant
//! has been caught as expected. Reason: developers check every day that each mutant is still
//! caught, and running all scenarios with all seeds takes several times as long. Rejected: stopping
//! at the first failure, because the matrix would not show which scenarios catch a bug.

use crate::json_lines::{Finding, Observation, SkippedRuns};
use crate::parallel;
use indicatif::ProgressBar;
use labs::error::CliError;
use labs::run::{Suite, default_jobs};
use labs::targets::{Binary, Request, Seeds, Termination, Traces};
use scenario::line::{Listed, RunLine, RunVerdict};
use std::ops::Range;
use std::time::{Duration, Instant};

/// Time limits, and the number of scenarios that run in parallel.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Wall-clock limit for one run. The reference's slowest run takes well under a second.
    pub per_run: Duration,
    /// Wall-clock limit for all runs of one program.
    pub total: Duration,
    /// Number of scenarios that run in parallel; at least 1.
    pub parallelism: usize,
}

impl Limits {
    /// Returns limits that allow ten times the time the reference needs for this many seeds on a
    /// busy machine. `programs` is the number of programs that run in parallel and share the
    /// processors.
    pub fn new(seeds: u64, programs: usize) -> Limits {
        let total_seconds = 600_u64.saturating_add(seeds.saturating_mul(6));
        let parallel_scenarios = (default_jobs() / programs.max(1)).max(1);
        Limits {
            per_run: Duration::from_secs(60),
            total: Duration::from_secs(total_seconds),
            parallelism: parallel_scenarios,
        }
    }
}

/// The combined results of running all scenarios on one program.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attempt {
    /// The scenarios that did not pass, in scenario order.
    pub findings: Vec<Finding>,
    /// Number of runs that produced a verdict.
    pub runs: u64,
    /// The runs that were skipped because the findings were already sufficient.
    pub skipped: Option<SkippedRuns>,
}

/// Seed counts that [`run_until`] tries first. The first seed catches most bugs.
const INITIAL_SEED_COUNTS: [u64; 2] = [1, 3];

/// Runs the fast scenarios with a few seeds. If `is_sufficient` does not accept the result, goes on
/// to run all scenarios with all seeds.
pub fn run_until(
    suites: &[Suite],
    seeds: u64,
    limits: Limits,
    is_sufficient: impl Fn(&[Finding]) -> bool,
) -> Result<Attempt, CliError> {
    for seed_count in INITIAL_SEED_COUNTS.into_iter().filter(|count| *count < seeds) {
        let attempt = run_matching(suites, seed_count, limits, |scenario| !is_slow(scenario))?;
        if is_sufficient(&attempt.findings) {
            let scenarios = suites.iter().flat_map(|suite| &suite.scenarios);
            let not_run = scenarios
                .filter(|scenario| is_slow(scenario))
                .map(|scenario| scenario.name.clone())
                .collect();
            return Ok(Attempt {
                skipped: Some(SkippedRuns { seeds: seed_count, not_run }),
                ..attempt
            });
        }
    }
    run(suites, seeds, limits)
}

/// Returns whether a scenario is an exploration or a memory measurement, either of which takes as
/// long as a hundred ordinary runs. Such scenarios have no seeds and are not required to exercise
/// any rules.
pub(crate) fn is_slow(scenario: &Listed) -> bool {
    !scenario.seeded && scenario.rules.is_empty()
}

/// Runs every scenario with up to `seeds` seeds.
pub fn run(suites: &[Suite], seeds: u64, limits: Limits) -> Result<Attempt, CliError> {
    run_matching(suites, seeds, limits, |_| true)
}

/// Like [`run`]. If everything passes, repeats the first seed of the fast scenarios without the
/// hooks in the C library, which macOS and Windows lack.
pub fn run_with_and_without_hooks(
    suites: &[Suite],
    seeds: u64,
    limits: Limits,
) -> Result<Attempt, CliError> {
    const NO_HOOKS_VAR: &str = "RAFTLAB_UNPROTECTED";
    let with_hooks = run(suites, seeds, limits)?;
    if !with_hooks.findings.is_empty() {
        return Ok(with_hooks);
    }
    let suites: Vec<Suite> =
        suites.iter().map(|suite| suite.with_variable(NO_HOOKS_VAR, "1")).collect();
    let mut attempt = run_matching(&suites, 1, limits, |scenario| !is_slow(scenario))?;
    attempt.runs += with_hooks.runs;
    for finding in &mut attempt.findings {
        let report = finding.report.as_deref().unwrap_or(finding.message());
        finding.report = Some(format!(
            "This fails only with {NO_HOOKS_VAR}=1, as on macOS and Windows.\n\n{report}"
        ));
    }
    Ok(attempt)
}

/// Like [`run`], for the scenarios that `is_selected` accepts.
pub(crate) fn run_matching(
    suites: &[Suite],
    seeds: u64,
    limits: Limits,
    is_selected: impl Fn(&Listed) -> bool,
) -> Result<Attempt, CliError> {
    let deadline = Instant::now() + limits.total;
    let mut scenarios = all_scenarios(suites);
    scenarios.retain(|(_, scenario)| is_selected(scenario));

    let work = |_, (binary, scenario): &(&Binary, &Listed)| {
        let remaining = deadline.saturating_duration_since(Instant::now());
        if remaining.is_zero() {
            let message = format!("the runs took more than {} s in total", limits.total.as_secs());
            let finding = aborted_finding(scenario, 1, Observation::NotJudged(message));
            return Ok(ScenarioResult { finding: Some(finding), runs: 0 });
        }
        run_one(binary, scenario, 0..seeds, limits.per_run.min(remaining))
    };
    let mut attempt = Attempt::default();
    let jobs = limits.parallelism.max(1);
    parallel::for_each(jobs, &scenarios, &ProgressBar::hidden(), work, |result| {
        if let Some(finding) = result.finding {
            attempt.findings.push(finding);
        }
        attempt.runs += result.runs;
    })?;
    Ok(attempt)
}

/// Returns the scenarios of all suites in order, each with the program that runs it.
pub(crate) fn all_scenarios(suites: &[Suite]) -> Vec<(&Binary, &Listed)> {
    let mut scenarios = Vec::new();
    for suite in suites {
        for scenario in &suite.scenarios {
            scenarios.push((&suite.binary, scenario));
        }
    }
    scenarios
}

/// The result of running one scenario with a range of seeds.
pub(crate) struct ScenarioResult {
    /// The first run that did not pass.
    pub(crate) finding: Option<Finding>,
    /// Number of runs that produced a verdict.
    runs: u64,
}

/// Runs one scenario until a seed fails. `timeout` limits each run.
pub(crate) fn run_one(
    binary: &Binary,
    scenario: &Listed,
    seeds: Range<u64>,
    timeout: Duration,
) -> Result<ScenarioResult, CliError> {
    let request = Request {
        names: vec![scenario.name.clone()],
        seeds: Seeds::RangeUntilFailure(seeds.start, seeds.end),
        jobs: 1,
        traces: Traces::Never,
    };
    let mut finding = None;
    let mut runs = 0;
    let termination = binary.run_within(&request, Some(timeout), |line| {
        runs += 1;
        if finding.is_none() {
            finding = failure(line);
        }
    })?;
    if finding.is_some() {
        return Ok(ScenarioResult { finding, runs });
    }

    // If the program crashed or hung, blame the seed after the last one that it reported.
    let observation = match termination {
        Termination::Finished => return Ok(ScenarioResult { finding: None, runs }),
        Termination::Crashed(message) => Observation::Died(message),
        Termination::Stopped => {
            Observation::NotJudged(format!("no verdict within {} s", timeout.as_secs()))
        }
    };
    // It may also have crashed after its last run, in which case that run is blamed.
    let seed_count = if scenario.seeded { seeds.end } else { 1 };
    let seeds_tried = seed_count.min(seeds.start + runs + 1);
    Ok(ScenarioResult { finding: Some(aborted_finding(scenario, seeds_tried, observation)), runs })
}

/// Returns the results of all requested runs. `timeout` limits each run.
///
/// # Errors
/// Returns an error if the program crashes or times out, because some results are then missing.
pub fn run_to_end(
    binary: &Binary,
    request: &Request,
    timeout: Option<Duration>,
) -> Result<Vec<RunLine>, CliError> {
    let mut lines = Vec::new();
    match binary.run_within(request, timeout, |line| lines.push(line))? {
        Termination::Finished => Ok(lines),
        Termination::Crashed(message) => Err(CliError::failed(message)),
        Termination::Stopped => Err(CliError::failed(format!(
            "a run gave no verdict within {} s",
            timeout.unwrap_or_default().as_secs()
        ))),
    }
}

/// Returns the finding for a run, unless it passed.
pub(crate) fn failure(line: RunLine) -> Option<Finding> {
    if line.verdict == RunVerdict::Pass {
        return None;
    }
    let cause = line.cause?;
    Some(Finding {
        scenario: line.scenario,
        seeds: line.seed + 1,
        observation: Observation::Failed(cause),
        report: line.report,
    })
}

fn aborted_finding(scenario: &Listed, seeds: u64, observation: Observation) -> Finding {
    Finding { scenario: scenario.name.clone(), seeds, observation, report: None }
}

/// Number of seeds the reference must pass before anything is compared with it. `cargo labs soak`
/// tries many more.
const REFERENCE_SEEDS: u64 = 30;

/// Runs all scenarios on the reference's `programs`, `jobs` programs at a time.
///
/// # Errors
/// Returns an error for the first scenario that fails: if the reference fails, a mutant's failure
/// proves nothing.
pub fn verify_reference(programs: &[Vec<Suite>], jobs: usize, seeds: u64) -> Result<(), CliError> {
    let seeds = seeds.min(REFERENCE_SEEDS);
    for batch in programs.chunks(jobs.max(1)) {
        let limits = Limits::new(seeds, batch.len());
        let work = |_, suites: &Vec<Suite>| run(suites, seeds, limits);
        let mut findings = Vec::new();
        parallel::for_each(batch.len(), batch, &ProgressBar::hidden(), work, |attempt| {
            findings.extend(attempt.findings)
        })?;
        if let Some(finding) = findings.first() {
            let scenario = &finding.scenario;
            let seed = finding.failing_seed();
            return Err(CliError::failed(format!(
                "the reference fails {scenario} with seed {seed} ({}), so a failing mutant would \
                 prove nothing; see `cargo labs replay {scenario} {seed}`",
                finding.label()
            )));
        }
    }
    Ok(())
}
