//! `cargo kit steps`: tests how `tracecheck` judges recorded steps, with runs of Raft's mutants and
//! variants. A run must be unsafe as steps if and only if it is unsafe as events.

mod compare;
mod convert;

pub use compare::{Comparison, compare, compare_file};

use crate::attempt;
use crate::bench::{self, BenchConfig, Course, TestBench};
use crate::cli::StepsArguments;
use crate::corpus::{self, DEFAULT_PACKAGE, Mutant, Variant};
use crate::edit::{self, Change, Edit};
use crate::parallel;
use anyhow::Context;
use labs::error::CliError;
use labs::files::Files;
use labs::run::Suite;
use labs::targets::{Request, Seeds, Traces};
use mutator::tree::BuildOutcome;
use scenario::line::{CauseKind, RunLine};
use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::Duration;

/// Wall-clock limit for one run.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Longer runs are not compared, because this program is not optimised.
const MAX_EVENTS: u64 = 20_000;

/// The mutants with runs that are unsafe only as events. Those runs are skipped.
const EXCEPTIONS: &[&str] = &[
    // Steps show the index of a stored snapshot, but not the one that the service gave with it.
    "31-snapshot-index-too-low",
    // In steps, a RequestVote does not count as a vote for its sender, which may be a learner.
    "70-no-own-vote",
    // A start's state counts as the disk. Losing a term that no sync has shown is only a warning.
    "75-term-forgotten",
    // No step shows that the lost vote had reached the disk, and no other server had seen it.
    "808-empty-log-is-first-start",
    // If no step applies a snapshot, L8 is reported as checked only in part.
    "101-snapshot-not-delivered",
    "399-only-first-snapshot-installed",
    // The kit records a candidate's own vote only in a new term, so E4 counts one vote too few.
    "263-candidate-keeps-its-term",
    // A late heartbeat of the old term is like a delayed one. Only the labs forbid it.
    "265-ex-leader-sends-heartbeats",
    // Outside the labs, M1 lets one joint configuration follow another that shares a set of voters.
    "350-joint-configuration-never-left",
];

/// The mutants whose bug can show as steps in a run whose events are safe. Those runs are skipped.
const FOUND_ONLY_AS_STEPS: &[&str] = &[
    // L11 checks that a follower's entries come from a leader only if the trace marks its steps.
    "92-follower-appends-commands",
    "2252-follower-starts-a-change",
    // Steps can get a DS5 warning for an AppendEntries that leaves after its sender has stepped down.
    "390-ex-leader-keeps-its-timers",
];

/// Counts the runs that were selected.
#[derive(Default)]
struct Totals {
    compared: usize,
    unsafe_runs: usize,
    skipped: usize,
    /// One line for each run whose verdicts differ.
    differences: Vec<String>,
}

/// Runs the command.
pub fn main(arguments: &StepsArguments) -> Result<ExitCode, CliError> {
    let mut course = Course::discover()?;
    let mutants = corpus::mutants(&course.files)?;
    let variants = corpus::variants(&course.files)?;
    let mut changes: Vec<Change<'_>> =
        mutants.iter().map(Mutant::change).chain(variants.iter().map(Variant::change)).collect();
    changes.retain(|change| change.package == DEFAULT_PACKAGE);
    let changes =
        &corpus::select(changes, |change| change.id, &arguments.only, "mutant or variant")?;

    // Build the reference. A change has had no effect on a run that has one of its hashes.
    delay_stops(&mut course.files)?;
    let jobs = bench::jobs(arguments.jobs, changes.len());
    let packages = vec![DEFAULT_PACKAGE.to_owned()];
    let config = BenchConfig { packages, changes, scenarios: &[], seeds: 1, jobs };
    let bench = TestBench::set_up(&course, config)?;
    let reference = run_part(&bench.reference[DEFAULT_PACKAGE][0], None, arguments.seed)?;
    let unchanged: BTreeSet<_> = reference.into_iter().map(|line| line.hash).collect();

    // Compare a sample of the other runs of each change.
    let work = |job: usize, change: &Change<'_>| {
        let BuildOutcome::Suites(suites) = bench.build_change(job, *change)?.outcome else {
            return Err(CliError::failed(format!("{} does not compile", change.id)));
        };
        let mutant = mutants.iter().find(|mutant| mutant.id == change.id);
        let part = mutant.and_then(|mutant| mutant.part.as_deref());
        let mut lines = run_part(&suites[0], part, arguments.seed)?;
        lines.retain(|line| line.events <= MAX_EVENTS && !unchanged.contains(&line.hash));
        // A run that lacks an optional part has no trace.
        lines.retain(|line| !has_cause(line, CauseKind::NotImplemented));
        compare_sample(change.id, &suites[0], lines, arguments)
    };
    let mut totals = Totals::default();
    let bar = parallel::progress_bar(changes.len(), "mutants and variants");
    parallel::for_each(jobs, changes, &bar, work, |of_change| {
        for difference in &of_change.differences {
            println!("{difference}");
        }
        totals.compared += of_change.compared;
        totals.unsafe_runs += of_change.unsafe_runs;
        totals.skipped += of_change.skipped;
        totals.differences.extend(of_change.differences);
    })?;

    let Totals { compared, unsafe_runs, skipped, differences } = totals;
    println!(
        "Compared {compared} runs of {} mutants and variants, {unsafe_runs} of them unsafe: {} have \
         another verdict as steps. Skipped {skipped} that steps cannot show.",
        changes.len(),
        differences.len()
    );
    Ok(if compared > 0 && differences.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(1) })
}

/// Edits the harness, so that a run continues for 50 ms after a violation, and ends with a message.
///
/// It would otherwise end in the middle of a step. A wrong vote, for example, would be recorded as a
/// decision, but never as the reply that steps show.
pub fn delay_stops(files: &mut Files) -> Result<(), CliError> {
    let edit = |old: &str, new: &str| Edit {
        item: "judged_boxed".to_owned(),
        old: old.to_owned(),
        new: new.to_owned(),
        package: None,
    };
    let edits = [
        edit("let shared_header", "let mut stop_ns = u64::MAX; let shared_header"),
        edit(
            "Judge::observe_shared(&shared_judge, record, &shared_violation)",
            "if Judge::observe_shared(&shared_judge, record, &shared_violation) {
                stop_ns = stop_ns.min(record.t_ns + 50_000_000);
            }
            record.t_ns > stop_ns && matches!(record.event, Event::Send { .. })",
        ),
    ];
    for (path, text) in edit::apply(&edits, files).context("cannot edit the harness")? {
        files.insert(path, text.into_bytes());
    }
    Ok(())
}

/// Runs the fast scenarios of one part, or of all. A mutant may crash or hang the program, so some
/// results can be missing.
fn run_part(suite: &Suite, part: Option<&str>, seed: u64) -> Result<Vec<RunLine>, CliError> {
    let scenarios = suite.scenarios.iter().filter(|scenario| !attempt::is_slow(scenario));
    let scenarios = scenarios.filter(|scenario| part.is_none_or(|part| scenario.part == part));
    let names = scenarios.map(|scenario| scenario.name.clone()).collect();

    let folder = bench::temporary_directory()?;
    let binary = suite.binary.with_variable("RAFTLAB_TRACE_DIR", &folder.path().to_string_lossy());
    let traces = Traces::Failing { hashes: true };
    let request = Request { names, seeds: Seeds::Only(seed), jobs: 1, traces };
    let mut lines = Vec::new();
    binary.run_within(&request, Some(TIMEOUT), |line| lines.push(line))?;
    Ok(lines)
}

fn has_cause(line: &RunLine, kind: CauseKind) -> bool {
    line.cause.as_ref().is_some_and(|cause| cause.kind == kind)
}

/// Compares a sample of the runs that broke a rule, and one of the others.
fn compare_sample(
    id: &str,
    suite: &Suite,
    mut lines: Vec<RunLine>,
    arguments: &StepsArguments,
) -> Result<Totals, CliError> {
    // The hashes differ between mutants and seeds, so the samples do too.
    lines.sort_by(|left, right| left.hash.cmp(&right.hash));
    let broke_rule = |line: &RunLine| has_cause(line, CauseKind::Rule);
    let (violating, others): (Vec<_>, Vec<_>) = lines.into_iter().partition(broke_rule);

    let mut totals = Totals::default();
    for lines in [violating, others] {
        let limit = totals.compared.saturating_add(arguments.sample);
        for line in lines {
            if totals.compared == limit {
                break;
            }
            let Some(comparison) = compare_run(id, suite, &line, arguments)? else {
                totals.skipped += 1;
                continue;
            };
            let exceptions = if comparison.is_unsafe { EXCEPTIONS } else { FOUND_ONLY_AS_STEPS };
            if comparison.difference.is_some() && exceptions.contains(&id) {
                totals.skipped += 1;
                continue;
            }
            totals.compared += 1;
            totals.unsafe_runs += usize::from(comparison.is_unsafe);
            if let Some(difference) = comparison.difference {
                let RunLine { scenario, seed, .. } = line;
                totals.differences.push(format!("{id}: {scenario} {seed}: {difference}"));
            }
        }
    }
    Ok(totals)
}

/// Repeats a run to get its trace, and compares its verdicts.
fn compare_run(
    id: &str,
    suite: &Suite,
    RunLine { scenario, seed, .. }: &RunLine,
    arguments: &StepsArguments,
) -> Result<Option<Comparison>, CliError> {
    let folder = bench::temporary_directory()?;
    let path = folder.path().join("trace.jsonl");
    let traces = Traces::File(path.clone());
    let request =
        Request { names: vec![scenario.clone()], seeds: Seeds::Only(*seed), jobs: 1, traces };
    attempt::run_to_end(&suite.binary, &request, Some(TIMEOUT))?;

    let name = format!("{id}.{scenario}.{seed}");
    let events =
        std::fs::read(&path).with_context(|| format!("cannot read the trace of {name}"))?;
    let comparison = compare_file(&events).with_context(|| format!("invalid trace of {name}"))?;
    if let (Some(directory), Some(Comparison { steps, .. })) = (&arguments.trace_dir, &comparison) {
        let files = Files::from([
            (format!("events/{name}.jsonl"), events),
            (format!("steps/{name}.jsonl"), steps.clone().into_bytes()),
        ]);
        labs::files::write(&files, directory)?;
    }
    Ok(comparison)
}
