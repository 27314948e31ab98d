//! Totals over runs, and the failures among them.

use scenario::line::{CauseKind, RunLine, RunVerdict};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Totals over runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Totals {
    /// The number of runs.
    pub runs: u64,
    /// The number of runs that did not pass.
    pub failed: u64,
    /// The number of records in the traces.
    pub events: u64,
    /// The virtual time in nanoseconds.
    pub virtual_ns: u64,
    /// The number of RPCs.
    pub rpcs: u64,
    /// The total size of those RPCs in bytes, excluding stamps.
    pub bytes: u64,
    /// How often each rule was exercised and held. Rules that were never triggered are omitted.
    pub rules: BTreeMap<String, u64>,
}

impl Totals {
    /// Returns the totals of a single run.
    pub fn from_run(run: &RunLine) -> Totals {
        Totals {
            runs: 1,
            failed: if run.verdict == RunVerdict::Pass { 0 } else { 1 },
            events: run.events,
            virtual_ns: run.virtual_ns,
            rpcs: run.rpcs,
            bytes: run.bytes,
            rules: run.rules.clone(),
        }
    }

    /// Adds `other` to these totals.
    pub fn add(&mut self, other: &Totals) {
        self.runs += other.runs;
        self.failed += other.failed;
        self.events += other.events;
        self.virtual_ns += other.virtual_ns;
        self.rpcs += other.rpcs;
        self.bytes += other.bytes;
        for (rule, met) in &other.rules {
            *self.rules.entry(rule.clone()).or_default() += met;
        }
    }
}

/// How long the runs took.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeSpent {
    /// The elapsed time in milliseconds.
    pub wall_ms: u64,
    /// The CPU time in milliseconds; `None` if the system does not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu_ms: Option<u64>,
}

impl Default for TimeSpent {
    fn default() -> TimeSpent {
        TimeSpent { wall_ms: 0, cpu_ms: Some(0) }
    }
}

impl TimeSpent {
    /// Adds more time. The CPU time becomes unknown if either value is unknown.
    pub fn add(&mut self, other: TimeSpent) {
        self.wall_ms += other.wall_ms;
        self.cpu_ms = self.cpu_ms.zip(other.cpu_ms).map(|(left, right)| left + right);
    }
}

/// The run with the fewest events among those that failed for the same reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SmallestRun {
    /// The number of events.
    pub events: u64,
    /// The seed of the run.
    pub seed: u64,
}

/// Runs of one scenario that failed for the same reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failures {
    /// The name of the scenario.
    pub scenario: String,
    /// The cause that the runs share, as in [`RunLine::key`]: a rule, the location of a panic, or a
    /// sentence without its numbers.
    pub cause: String,
    /// Whether these runs could not be judged because the program crashed or the kit failed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub not_judged: bool,
    /// The run with the fewest events.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub smallest: Option<SmallestRun>,
    /// The failing seeds, in ascending order.
    pub seeds: Vec<u64>,
    /// What happened in the first run, in one sentence.
    #[serde(default)]
    pub sentence: String,
    /// The student-facing report for the first run.
    pub report: String,
    /// The path of the first run's trace, if it was written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trace: Option<String>,
}

impl Failures {
    /// Creates a failure entry for a single run.
    pub(super) fn from_run(run: &RunLine) -> Failures {
        let report = run
            .report
            .clone()
            .unwrap_or_else(|| "the report is missing. This is a bug in the kit".to_owned());
        let kind = run.cause.as_ref().map(|cause| cause.kind);
        Failures {
            scenario: run.scenario.clone(),
            cause: run
                .key
                .clone()
                .unwrap_or_else(|| "the cause is missing. This is a bug in the kit".to_owned()),
            not_judged: matches!(
                kind,
                None | Some(CauseKind::Kit | CauseKind::Trace | CauseKind::NotJudged)
            ),
            smallest: Some(SmallestRun { events: run.events, seed: run.seed }),
            seeds: vec![run.seed],
            sentence: run.cause.as_ref().map(|cause| cause.sentence.clone()).unwrap_or_default(),
            report,
            trace: run.trace.clone(),
        }
    }

    /// Creates a failure entry for a single run in which the test program crashed.
    pub(super) fn from_crash(scenario: &str, seed: u64, sentence: String) -> Failures {
        Failures {
            scenario: scenario.to_owned(),
            cause: "the test program crashed".to_owned(),
            not_judged: true,
            smallest: None,
            seeds: vec![seed],
            report: sentence.clone(),
            sentence,
            trace: None,
        }
    }

    /// Merges later failures into the entry with the same scenario and cause.
    pub(super) fn merge(entries: &mut Vec<Failures>, new: Failures) {
        let is_same =
            |entry: &&mut Failures| entry.scenario == new.scenario && entry.cause == new.cause;
        match entries.iter_mut().find(is_same) {
            Some(known) => {
                known.seeds.extend(new.seeds);
                if let Some(run) = new.smallest
                    && known.smallest.is_none_or(|smallest| run < smallest)
                {
                    known.smallest = Some(run);
                }
            }
            None => entries.push(new),
        }
    }
}
