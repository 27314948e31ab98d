//! `cargo kit apart`: checks that the service's mutants and variants get the same verdicts when each
//! server and client runs in its own process, as in a final grading run.

use crate::attempt;
use crate::bench::{self, BenchConfig, Course, TestBench};
use crate::cli::ApartArguments;
use crate::corpus::{self, Mutant, Variant};
use crate::edit::{Change, Sources};
use crate::parallel;
use labs::error::CliError;
use labs::run::Suite;
use labs::student_files::StudentFiles;
use labs::targets::{Binary, Request, Seeds, Traces};
use mutator::tree::BuildOutcome;
use scenario::line::{RunLine, RunVerdict};
use std::process::ExitCode;
use std::time::Duration;

/// Wall-clock limit for one run.
const TIMEOUT: Duration = Duration::from_secs(300);

/// The results of a scenario in both modes.
struct Comparison {
    /// The run in one process.
    together: RunLine,
    /// The run with a process for each server and client, if it reported a result.
    apart: Option<RunLine>,
}

/// Counts the compared runs, and those that differ.
#[derive(Default)]
struct Totals {
    runs: usize,
    different_verdicts: usize,
    /// Runs with the same verdict in both modes, but different traces.
    different_traces: usize,
}

impl Totals {
    /// Counts a run of the mutant or variant `id`, and prints how the two modes differ.
    fn add(&mut self, id: &str, Comparison { together, apart }: Comparison) {
        self.runs += 1;
        let name = format!("{id}: {} {}", together.scenario, together.seed);
        let verdict = apart.as_ref().map(|line| line.verdict);
        if verdict != Some(together.verdict) {
            self.different_verdicts += 1;
            println!("{name}: {:?} in one process, but {verdict:?} apart", together.verdict);
        } else if apart.is_some_and(|apart| apart.hash != together.hash) {
            self.different_traces += 1;
            println!("{name}: the same verdict, but another trace");
        }
    }
}

/// Runs the command.
pub fn main(arguments: &ApartArguments) -> Result<ExitCode, CliError> {
    let course = Course::discover()?;
    let mutants = corpus::mutants(&course.files)?;
    let variants = corpus::variants(&course.files)?;
    let mut changes: Vec<Change<'_>> =
        mutants.iter().map(Mutant::change).chain(variants.iter().map(Variant::change)).collect();
    changes.retain(|change| change.package != corpus::DEFAULT_PACKAGE);
    let changes =
        &corpus::select(changes, |change| change.id, &arguments.only, "mutant or variant")?;

    // Build the packages that test these changes.
    let jobs = bench::jobs(arguments.jobs, changes.len());
    let mut packages: Vec<String> =
        changes.iter().map(|change| change.package.to_owned()).collect();
    packages.sort();
    packages.dedup();
    let config = BenchConfig { packages, changes, scenarios: &[], seeds: 1, jobs };
    let bench = TestBench::set_up(&course, config)?;
    let sources = Sources::parse(&course.files).map_err(CliError::usage)?;
    let student_files = StudentFiles::load(&course.workspace.root).map_err(CliError::usage)?;

    // Run each change in both modes.
    let work = |job: usize, change: &Change<'_>| {
        let Change { id, edits, .. } = *change;
        let BuildOutcome::Suites(suites) = bench.build_change(job, *change)?.outcome else {
            return Err(CliError::failed(format!("{id} does not compile")));
        };
        let edited = sources.apply(edits).map_err(CliError::usage)?;
        let is_edited = |part: &str| edited.keys().any(|path| student_files.owns(part, path));
        let comparisons = compare(&suites[0], is_edited, arguments).map_err(|error| CliError {
            message: format!("cannot compare {id}: {}", error.message),
            ..error
        })?;
        Ok((id.to_string(), comparisons))
    };
    let mut totals = Totals::default();
    let bar = parallel::progress_bar(changes.len(), "mutants and variants");
    parallel::for_each(jobs, changes, &bar, work, |(id, comparisons)| {
        for comparison in comparisons {
            totals.add(&id, comparison);
        }
    })?;

    let Totals { runs, different_verdicts, different_traces } = totals;
    println!(
        "Compared {runs} runs of {} mutants and variants: {different_verdicts} have another \
         verdict, and {different_traces} only another trace.",
        changes.len()
    );
    Ok(if runs > 0 && different_verdicts == 0 { ExitCode::SUCCESS } else { ExitCode::from(1) })
}

/// Runs the scenarios of the edited parts, and repeats a sample of the failing and of the passing
/// ones apart.
fn compare(
    suite: &Suite,
    is_edited: impl Fn(&str) -> bool,
    arguments: &ApartArguments,
) -> Result<Vec<Comparison>, CliError> {
    // A change to the kit, or to Raft, can affect every part.
    let affects_all = !suite.scenarios.iter().any(|scenario| is_edited(&scenario.part));
    let scenarios = suite.scenarios.iter().filter(|scenario| !attempt::is_slow(scenario));
    let scenarios = scenarios.filter(|scenario| affects_all || is_edited(&scenario.part));
    let names = scenarios.map(|scenario| scenario.name.clone()).collect();
    let lines = run(&suite.binary, names, arguments.seed)?;
    let (passing, failing): (Vec<_>, Vec<_>) =
        lines.into_iter().partition(|line| line.verdict == RunVerdict::Pass);

    let (binary, _cores) = suite.binary.isolated()?;
    let mut comparisons = Vec::new();
    for mut lines in [failing, passing] {
        // Sample by trace hash. The hashes differ between mutants and seeds, so the samples do
        // too.
        lines.sort_by(|left, right| left.hash.cmp(&right.hash));
        for together in lines.into_iter().take(arguments.sample) {
            let apart = run(&binary, vec![together.scenario.clone()], together.seed)?.pop();
            comparisons.push(Comparison { together, apart });
        }
    }
    Ok(comparisons)
}

fn run(binary: &Binary, names: Vec<String>, seed: u64) -> Result<Vec<RunLine>, CliError> {
    let folder = bench::temporary_directory()?;
    let binary = binary.with_variable("RAFTLAB_TRACE_DIR", &folder.path().to_string_lossy());
    let traces = Traces::Failing { hashes: true };
    let request = Request { names, seeds: Seeds::Only(seed), jobs: 1, traces };
    attempt::run_to_end(&binary, &request, Some(TIMEOUT))
}
