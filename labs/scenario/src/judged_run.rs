//! Runs a scenario, judges the run, and writes its report and trace file.

use crate::last_result::SEEDS;
use crate::line::{Cause, CauseKind, FALSE_ACKNOWLEDGEMENT, RunLine, RunVerdict};
use crate::reporting::failure_key;
use crate::reporting::inspection::Inspection;
use crate::reporting::judge::{self, Failure};
use crate::reporting::report::{self, FailedRun};
use crate::reporting::{false_acknowledgement, field_changes, stranded, trace_file};
use crate::running::guard::GuardError;
use crate::running::run::run;
use crate::running::{early_end, rerun, thread_plan};
use crate::scenario::{Ending, Run, Scenario};
use anyhow::anyhow;
use labrpc_sim::{Abort, Plan};
use std::path::{Path, PathBuf};
use tracecheck::Verdict;

/// One judged run of a scenario with a single seed.
pub(crate) struct JudgedRun {
    pub(crate) verdict: RunVerdict,
    /// `None` only if there was no run to judge.
    pub(crate) run: Option<Run>,
    /// Why the run did not pass.
    pub(crate) cause: Option<Cause>,
    /// See [`RunLine::key`].
    pub(crate) key: Option<String>,
    /// The report for students. For a passing run, it describes the violation that the student was
    /// asked to cause, if any.
    pub(crate) report: String,
    /// The trace file, if it was written.
    pub(crate) trace: Option<PathBuf>,
}

/// Which traces are written, and where.
#[derive(Clone, Debug)]
pub(crate) enum TracePolicy {
    None,
    /// Write the traces of failing runs to this directory.
    Failing(PathBuf),
    /// Write all traces to this directory.
    All(PathBuf),
    /// Write the trace of the only run to this file.
    File(PathBuf),
}

/// Which runs are repeated to check that they are deterministic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RepeatPolicy {
    Failing,
    All,
}

/// The texts that describe a failure.
struct FailureText {
    /// What happened, as one sentence.
    sentence: String,
    /// See [`RunLine::key`].
    key: String,
    /// The full report for students.
    report: String,
}

impl JudgedRun {
    /// Returns a failure that breaks no rule and has no trace.
    fn without_trace(run: Option<Run>, kind: CauseKind, text: FailureText) -> JudgedRun {
        let FailureText { sentence, key, report } = text;
        let verdict =
            if kind == CauseKind::NotJudged { RunVerdict::NotJudged } else { RunVerdict::Fail };
        let cause = Cause { kind, rule: None, sentence, loses_data: false };
        JudgedRun { verdict, run, cause: Some(cause), key: Some(key), report, trace: None }
    }

    /// Converts the run into a machine-readable output line. The trace's hash is optional, because
    /// computing it takes over a third of the run time.
    pub(crate) fn into_line(self, scenario: &Scenario, seed: u64, with_hash: bool) -> RunLine {
        let JudgedRun { verdict, run, cause, key, report, trace } = self;
        let rules = run.iter().flat_map(|run| run.verdicts.iter()).filter_map(|(rule, verdict)| {
            match verdict {
                Verdict::Pass(obligations) if *obligations > 0 => {
                    Some((rule.id.to_owned(), *obligations))
                }
                _ => None,
            }
        });
        RunLine {
            scenario: scenario.name.to_owned(),
            seed,
            verdict,
            virtual_ns: run.as_ref().map_or(0, |run| run.virtual_ns),
            rpcs: run.as_ref().map_or(0, |run| run.rpcs),
            bytes: run.as_ref().map_or(0, |run| run.bytes),
            events: run.as_ref().map_or(0, |run| run.records.len() as u64),
            rules: rules.collect(),
            hash: match &run {
                Some(run) if with_hash => Some(format!("{:032x}", trace_file::hash(run))),
                _ => None,
            },
            cause,
            key,
            report: (!report.is_empty()).then_some(report),
            trace: trace.map(|path| trace_file::display(&path)),
            wall_us: None,
        }
    }
}

/// Runs the scenario with this seed and judges it.
pub(crate) fn run_and_judge(
    scenario: &Scenario,
    seed: u64,
    repeat: RepeatPolicy,
    traces: &TracePolicy,
) -> JudgedRun {
    try_run_and_judge(scenario, seed, repeat, traces)
        .unwrap_or_else(|error| no_run(scenario, seed, error))
}

/// Returns an error if any run on which the verdict depends has no result.
fn try_run_and_judge(
    scenario: &Scenario,
    seed: u64,
    repeat: RepeatPolicy,
    traces: &TracePolicy,
) -> Result<JudgedRun, GuardError> {
    let run = run(scenario, seed)?;

    // An unimplemented function needs only a one-line report, with no second run and no trace.
    if let Ending::Aborted(Abort::NotImplemented(stub)) = &run.ending {
        let report =
            format!("not implemented: {} ({})", stub.what.trim_end_matches('.'), stub.place);
        let text = FailureText { sentence: stub.what.clone(), key: stub.what.clone(), report };
        return Ok(JudgedRun::without_trace(Some(run), CauseKind::NotImplemented, text));
    }

    // Report a failure, unless the run has only missed a required rule that other seeds exercise.
    if let Some(failure) = judge::failure(scenario, &run) {
        let is_missed_by_chance = judge::has_only_missed_rules(scenario, &run)
            && other_seeds_exercise_rules(scenario, seed, &run)?;
        if !is_missed_by_chance {
            return Ok(investigate(scenario, seed, traces, run, failure));
        }
    }

    // The run has passed. If requested, check that the same seed gives the same trace again.
    if repeat == RepeatPolicy::All
        && let Some(difference) = rerun::find_difference(scenario, seed, &run, None)?
    {
        let failure = Failure::not_reproducible();
        return Ok(failed_run(scenario, seed, traces, run, &failure, Some(difference)));
    }
    Ok(passed_run(scenario, seed, run, traces))
}

/// Repeats a failed run, to check that it is reproducible and to inspect the step that failed.
fn investigate(
    scenario: &Scenario,
    seed: u64,
    traces: &TracePolicy,
    run: Run,
    failure: Failure,
) -> JudgedRun {
    // Stuck code would get stuck again, and every stuck run costs a thread.
    if failure.kind == CauseKind::Stuck || early_end::is_breach(&run.ending) {
        return failed_run(scenario, seed, traces, run, &failure, None);
    }

    let failure = stranded::explain(&run.records, failure);
    let inspection = Inspection::for_failure(&run, &failure);
    let Ok(difference) = rerun::find_difference(scenario, seed, &run, inspection.as_ref()) else {
        // The failure stands even without a second run.
        return failed_run(scenario, seed, traces, run, &failure, None);
    };
    let fields = match inspection.and_then(Inspection::finish) {
        Some(step) if difference.is_none() => Some(field_changes::render(&step)),
        _ => None,
    };
    failed_run(scenario, seed, traces, run, &Failure { fields, ..failure }, difference)
}

/// Whether the runs with the next seeds exercise every rule that this one missed. Even correct code
/// can skip a situation by chance, so the scenario as a whole must exercise its rules, not each
/// run.
///
/// Decision: the other seeds follow from this one. Rejected: the seeds that the user selected,
/// because the verdict on a seed would then depend on the command.
fn other_seeds_exercise_rules(
    scenario: &Scenario,
    seed: u64,
    first_run: &Run,
) -> Result<bool, GuardError> {
    // A shrunk run omits faults that only its own seed has.
    if !scenario.seeded || !thread_plan::current().is_default() {
        return Ok(false);
    }
    let mut missed_rules: Vec<&str> =
        scenario.rules.iter().copied().filter(|id| !judge::is_exercised(first_run, id)).collect();
    let mut result = Ok(false);
    for offset in 1..SEEDS {
        match run(scenario, seed.wrapping_add(offset)) {
            Ok(other_run) => missed_rules.retain(|id| !judge::is_exercised(&other_run, id)),
            Err(GuardError::Stuck(_)) => {}
            // The machine or the kit failed, and this run might have exercised the rules.
            Err(error) => result = Err(error),
        }
        if missed_rules.is_empty() {
            return Ok(true);
        }
    }
    result
}

/// Returns the result of an attempt that produced no run to judge.
fn no_run(scenario: &Scenario, seed: u64, error: GuardError) -> JudgedRun {
    let report = report::render_no_run(scenario, seed, &error);
    let (kind, message) = match error {
        GuardError::KitPanic(message) => (CauseKind::Kit, message),
        GuardError::Stuck(stuck) => (CauseKind::Stuck, stuck.message()),
        GuardError::NoProgress(reason) => (CauseKind::NotJudged, reason),
        GuardError::NotStarted => (CauseKind::NotJudged, "The run was not started".to_owned()),
    };
    let key = failure_key::from_message(&message);
    JudgedRun::without_trace(None, kind, FailureText { sentence: message, key, report })
}

/// Returns the result of a run that passed, and writes its trace if required.
fn passed_run(scenario: &Scenario, seed: u64, run: Run, traces: &TracePolicy) -> JudgedRun {
    // The student was asked to cause this violation, so its trace is worth keeping.
    let report = match &run.ending {
        Ending::Wanted(violation) => violation.to_string(),
        _ => String::new(),
    };

    let written = match traces {
        TracePolicy::Failing(directory) if report.is_empty() => {
            // Remove the stale trace from an earlier failure. Usually there is none.
            let _ = std::fs::remove_file(trace_path(directory, scenario, seed));
            None
        }
        _ => write_trace(traces, scenario, seed, &run, None),
    };

    match written.transpose() {
        Ok(trace) => JudgedRun {
            verdict: RunVerdict::Pass,
            run: Some(run),
            cause: None,
            key: None,
            report,
            trace,
        },
        Err(error) => {
            // The run passed, but its trace was requested and is missing.
            let key = "its trace could not be written".to_owned();
            let text = FailureText { sentence: error.to_string(), key, report: error.to_string() };
            JudgedRun::without_trace(Some(run), CauseKind::Trace, text)
        }
    }
}

/// Judges a run that has already finished. `command` is the command that reproduces it.
pub(crate) fn judge_finished_run(
    scenario: &Scenario,
    run: Run,
    command: &str,
    traces: &TracePolicy,
) -> JudgedRun {
    match judge::failure(scenario, &run) {
        Some(failure) => {
            let judge = || failed_run(scenario, 0, traces, run, &failure, None);
            thread_plan::with_plan(&Plan::default(), Some(command), judge)
        }
        None => passed_run(scenario, 0, run, traces),
    }
}

/// Returns the result of a run that failed, with its report, and writes its trace if required.
/// `difference` says where a second run with the same seed diverged, if it did.
fn failed_run(
    scenario: &Scenario,
    seed: u64,
    traces: &TracePolicy,
    run: Run,
    failure: &Failure,
    difference: Option<String>,
) -> JudgedRun {
    let write_result = write_trace(traces, scenario, seed, &run, Some(failure));
    let verdict = if difference.is_some() { RunVerdict::NotReproducible } else { RunVerdict::Fail };

    let command = thread_plan::command();
    let failed = FailedRun {
        scenario,
        seed,
        run: &run,
        difference: difference.as_deref(),
        command: command.as_deref(),
        trace: write_result.as_ref(),
    };
    let report = report::render(&failed, failure);

    // A false acknowledgement is data loss, whichever check has failed.
    let Failure { kind, mut loses_data, .. } = *failure;
    let mut key = failure_key::from_failure(failure);
    if !loses_data && false_acknowledgement::is_in(&run.records) {
        loses_data = true;
        key = FALSE_ACKNOWLEDGEMENT.to_owned();
    }

    let rule = failure.rule.map(str::to_owned);
    let cause = Some(Cause { kind, rule, sentence: failure.message().to_owned(), loses_data });
    let trace = write_result.and_then(Result::ok);
    JudgedRun { verdict, cause, key: Some(key), report, trace, run: Some(run) }
}

/// Returns the path of the run's trace in this directory. The trace of a shrunk run does not
/// overwrite the original one.
fn trace_path(directory: &Path, scenario: &Scenario, seed: u64) -> PathBuf {
    let suffix = if thread_plan::current().is_default() { "" } else { "-shrunk" };
    directory.join(format!("{}-{seed}{suffix}.jsonl", scenario.name))
}

/// Writes the run's trace if required, and returns its path.
fn write_trace(
    traces: &TracePolicy,
    scenario: &Scenario,
    seed: u64,
    run: &Run,
    failure: Option<&Failure>,
) -> Option<anyhow::Result<PathBuf>> {
    if run.records.is_empty() && failure.is_none() {
        // A scenario without servers, such as one that measures memory, produces no records to
        // judge.
        return None;
    }
    let path = match traces {
        TracePolicy::None => return None,
        TracePolicy::Failing(directory) | TracePolicy::All(directory) => {
            trace_path(directory, scenario, seed)
        }
        TracePolicy::File(path) => path.clone(),
    };
    if let Err(error) = trace_file::write(&path, run, failure) {
        return Some(Err(anyhow!(
            "Cannot write the trace to {}: {error}. Choose another directory with \
             RAFTLAB_TRACE_DIR or --trace-dir.",
            path.display()
        )));
    }
    Some(Ok(path))
}
