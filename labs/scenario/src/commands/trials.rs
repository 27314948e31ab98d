//! The default mode: every scenario is a test for `cargo test` and cargo-nextest.

use crate::judged_run::{JudgedRun, RepeatPolicy, TracePolicy, run_and_judge};
use crate::last_result::{self, SEEDS};
use crate::line::{RunLine, RunVerdict};
use crate::reporting::trace_file;
use crate::running::output;
use crate::running::supervisor::{self, FAILURE_EXIT_CODE};
use crate::scenario::Scenario;
use crate::summary;
use anyhow::{anyhow, bail};
use libtest_mimic::{Arguments, Failed, FormatSetting, Trial};
use std::fs::OpenOptions;
use std::io::Write;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

/// An ordinary test in addition to the scenarios: its name and its function.
pub type ExtraTest = (String, Box<dyn FnOnce() -> anyhow::Result<()> + Send>);

/// The seeds to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Seeds {
    /// This many seeds, starting from 0. Must be at least 1.
    UpTo(u64),
    /// Only this seed.
    Only(u64),
    /// A non-empty, half-open range of seeds.
    Range { start: u64, end: u64 },
}

impl Seeds {
    /// Returns the seeds for this scenario. A script runs only with seed 0.
    pub(crate) fn for_scenario(self, scenario: &Scenario) -> std::ops::RangeInclusive<u64> {
        match self {
            _ if !scenario.seeded => 0..=0,
            Seeds::UpTo(count) => 0..=count.saturating_sub(1),
            Seeds::Only(seed) => seed..=seed,
            Seeds::Range { start, end } => start..=end.saturating_sub(1),
        }
    }

    /// Returns whether to repeat a passing run. Only the first seed is repeated, because code that
    /// reads a clock is nondeterministic whatever the seed. Scripts are not repeated: some spend
    /// seconds exploring, and the lab's other scenarios run the same code.
    pub(crate) fn repeat(self, scenario: &Scenario, seed: u64) -> RepeatPolicy {
        if scenario.seeded && *self.for_scenario(scenario).start() == seed {
            RepeatPolicy::All
        } else {
            RepeatPolicy::Failing
        }
    }
}

/// Runs the selected tests.
pub(crate) fn main(
    arguments: &Arguments,
    scenarios: &[Scenario],
    extra_tests: Vec<ExtraTest>,
) -> u8 {
    if arguments.nocapture {
        output::show_prints();
    }
    let seeds = match seeds_from_environment() {
        Ok(seeds) => seeds,
        Err(error) => {
            eprintln!("error: {error:#}");
            return 2;
        }
    };

    // Run the tests, and collect the failing run of each scenario.
    let failures = Arc::new(Mutex::new(Vec::new()));
    let mut trials = Vec::new();
    for scenario in scenarios {
        trials.push(scenario_trial(*scenario, seeds, failures.clone()));
    }
    trials.extend(extra_tests.into_iter().map(extra_trial));
    let results = libtest_mimic::run(arguments, trials);

    // Print the summary, which says which report to read first.
    if arguments.format != Some(FormatSetting::Json) {
        let failures = failures.lock().unwrap_or_else(PoisonError::into_inner);
        let summary = summary::render(raftlab_cargo::workspace_root(), failures.iter().collect());
        if !summary.is_empty() {
            // If standard output is closed, there is no reader.
            let _ = writeln!(std::io::stdout(), "{summary}");
        }
    }
    if results.has_failed() { FAILURE_EXIT_CODE } else { 0 }
}

/// Returns the test for a scenario. If it fails, it adds the failing run to `failures`.
fn scenario_trial(scenario: Scenario, seeds: Seeds, failures: Arc<Mutex<Vec<RunLine>>>) -> Trial {
    Trial::test(scenario.name, move || {
        let Some(failure) = run_until_failure(&scenario, seeds).map_err(to_failed)? else {
            return Ok(());
        };
        let report = Failed::from(failure.report.as_deref().unwrap_or_default());
        failures.lock().unwrap_or_else(PoisonError::into_inner).push(failure);
        Err(report)
    })
}

fn extra_trial((name, test): ExtraTest) -> Trial {
    Trial::test(name.clone(), move || supervisor::track_test(&name, None, test).map_err(to_failed))
}

fn to_failed(error: anyhow::Error) -> Failed {
    Failed::from(format!("{error:#}"))
}

/// Runs the scenario with each seed until one fails, records the result, and returns that failure.
fn run_until_failure(scenario: &Scenario, seeds: Seeds) -> anyhow::Result<Option<RunLine>> {
    let directory = trace_file::directory();
    let traces = TracePolicy::Failing(directory.clone());
    let built_ms = std::env::current_exe().map_or(0, |program| last_result::tested_ms(&program));
    let mut passed = Vec::new();
    let mut failure = None;
    for seed in seeds.for_scenario(scenario) {
        let run = || run_and_judge(scenario, seed, seeds.repeat(scenario, seed), &traces);
        let judged_run = supervisor::track_test(scenario.name, Some(seed), run);
        write_hash(scenario, seed, &judged_run)?;
        if judged_run.verdict != RunVerdict::Pass {
            failure = Some(judged_run.into_line(scenario, seed, false));
            break;
        }
        passed.push(seed);
    }

    // The test's result stands even if it cannot be recorded.
    let _ =
        last_result::record_passes(&directory, built_ms, scenario.name, scenario.seeded, &passed);
    if let Some(failure) = &failure {
        let _ = last_result::record_failure(&directory, built_ms, failure);
    }
    Ok(failure)
}

/// Appends the scenario, the seed, the number of events and the trace hash to the file named by
/// `RAFTLAB_HASHES`, if set, so that runs can be compared across processes.
fn write_hash(scenario: &Scenario, seed: u64, judged_run: &JudgedRun) -> anyhow::Result<()> {
    let Some(path) = std::env::var_os("RAFTLAB_HASHES").filter(|path| !path.is_empty()) else {
        return Ok(());
    };
    let Some(run) = &judged_run.run else { return Ok(()) };
    let hash = trace_file::hash(run);
    let line = format!("{} {seed} {} {hash:032x}\n", scenario.name, run.records.len());
    let file = OpenOptions::new().create(true).append(true).open(&path);
    // Use a single write per line so that lines from different tests do not interleave.
    let write_result = file.and_then(|mut file| file.write_all(line.as_bytes()));
    write_result.map_err(|error| {
        let path = Path::new(&path).display();
        anyhow!(
            "cannot write to {path} (set in RAFTLAB_HASHES): {error}. Choose another file or unset \
             the variable."
        )
    })
}

fn seeds_from_environment() -> anyhow::Result<Seeds> {
    let count = env_number("RAFTLAB_SEEDS")?;
    let seed = env_number("RAFTLAB_SEED")?;
    match (count, seed) {
        (Some(_), Some(_)) => {
            bail!(
                "RAFTLAB_SEEDS and RAFTLAB_SEED are both set; unset one of them. RAFTLAB_SEEDS \
                 sets the number of seeds, while RAFTLAB_SEED selects a single seed"
            )
        }
        (Some(0), None) => bail!("RAFTLAB_SEEDS must be at least 1"),
        (Some(count), None) => Ok(Seeds::UpTo(count)),
        (None, Some(seed)) => Ok(Seeds::Only(seed)),
        (None, None) => Ok(Seeds::UpTo(SEEDS)),
    }
}

fn env_number(variable: &str) -> anyhow::Result<Option<u64>> {
    let Some(text) = std::env::var_os(variable).filter(|text| !text.is_empty()) else {
        return Ok(None);
    };
    let text = text.to_string_lossy();
    let parsed = text.trim().parse().map(Some);
    parsed.map_err(|_| {
        anyhow!("invalid {variable} `{text}`; expected a whole number, for example {variable}=7")
    })
}
