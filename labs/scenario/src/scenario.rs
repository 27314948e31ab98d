//! The definition of a scenario, and the result of a run.

use crate::running::thread_errors::StuckThread;
use labrpc_sim::{Abort, FaultLog, Turn};
use tracecheck::{End, Judge, Overall, Verdicts, Violation, Witness};
use tracecheck_schema::{Header, Record};

/// A scenario in the catalogue: its purpose, its points, and how to run it once.
#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    /// The test's name, prefixed with its part: `lab2a_01_first_leader`.
    pub name: &'static str,
    /// The part of the lab: `lab2a`.
    pub part: &'static str,
    /// The purpose of the scenario, as one sentence for students.
    pub sentence: &'static str,
    /// The section of the paper or the handout that requires this behaviour, for example `§5.2`.
    pub source: &'static str,
    /// Points, out of 100 for the lab.
    pub points: u32,
    /// The rules that the scenario must exercise. A run fails if neither it nor one of the next
    /// nine seeds triggers them.
    pub rules: &'static [&'static str],
    /// Whether the run depends on the seed. A script that specifies every step runs only with
    /// seed 0.
    pub seeded: bool,
    /// Runs the scenario once in virtual time. Called on a new thread each time.
    pub run: fn(seed: u64) -> Run,
}

/// The result of one run.
#[derive(Clone, Debug)]
pub struct Run {
    /// The first line of the trace.
    pub header: Header,
    /// All records, in the order they were recorded.
    pub records: Vec<Record>,
    /// How the run ended.
    pub ending: Ending,
    /// The judge's verdict on every rule.
    pub verdicts: Verdicts,
    /// Virtual time in nanoseconds.
    pub virtual_ns: u64,
    /// Number of remote calls.
    pub rpcs: u64,
    /// Total size of those calls in bytes, excluding stamps.
    pub bytes: u64,
    /// The faults, the losses and the active clients.
    pub fault_log: FaultLog,
}

/// How a run ended.
#[derive(Clone, Debug)]
pub enum Ending {
    /// The scenario completed its last step, and all its expectations were met.
    Completed,
    /// A rule was violated, and the run was stopped there.
    Violation(Violation),
    /// The student's code violated a rule, which is what the scenario asked for. The run passes.
    Wanted(Violation),
    /// An expectation of the scenario itself was not met.
    Expectation(Expectation),
    /// The simulation was aborted.
    Aborted(Abort),
    /// The run's thread is stuck.
    Stuck(StuckThread),
    /// The separate process running a server's code failed.
    ProcessLost {
        /// The node and the virtual time.
        turn: Option<Turn>,
        /// What went wrong, as a phrase that completes the sentence "s1's process …".
        how: &'static str,
    },
}

/// An unmet expectation that a scenario checks in addition to the rules.
#[derive(Clone, Debug)]
pub struct Expectation {
    /// What happened instead, as one sentence.
    pub sentence: String,
    /// The source of the expectation, for example `§5.2`.
    pub source: String,
    /// What should have happened, as one sentence.
    pub expected: String,
    /// The records that prove it. May be empty.
    pub witnesses: Vec<Witness>,
    /// The line of the scenario's script that contains the expectation, if any.
    pub line: Option<Box<str>>,
    /// Whether this bug can cause servers to lose or corrupt acknowledged data.
    pub loses_data: bool,
}

/// Creates an unmet expectation.
pub fn unmet(
    source: &str,
    message: impl Into<String>,
    expected: impl Into<String>,
    witnesses: Vec<Witness>,
) -> Expectation {
    let sentence = message.into();
    let expected = expected.into();
    Expectation {
        sentence,
        source: source.to_owned(),
        expected,
        witnesses,
        line: None,
        loses_data: false,
    }
}

impl Expectation {
    /// Marks the failure as one that can lose or corrupt acknowledged data.
    #[must_use]
    pub fn losing_data(self) -> Expectation {
        Expectation { loses_data: true, ..self }
    }
}

impl Run {
    /// Returns whether the run completed, and every rule held or had nothing to check. An unknown
    /// verdict is not a pass.
    pub fn has_passed(&self) -> bool {
        matches!(self.ending, Ending::Completed) && self.verdicts.overall() == Overall::Pass
    }

    /// Makes a violation that was found only after the last record the ending of the run, so that a
    /// test can treat it like any other.
    #[must_use]
    pub fn with_late_violation(mut self) -> Run {
        if matches!(self.ending, Ending::Completed)
            && let Some(violation) = self.verdicts.failed().next()
        {
            self.ending = Ending::Violation(violation.clone());
        }
        self
    }

    /// Returns the run that decides a table: the first one that has not passed, or else the last.
    ///
    /// # Panics
    /// Panics if there are no runs.
    pub fn first_failure(runs: impl IntoIterator<Item = Run>) -> Run {
        let mut last_run = None;
        for run in runs {
            if !run.has_passed() {
                return run;
            }
            last_run = Some(run);
        }
        last_run.expect("a table has at least one row")
    }

    /// Creates a run from its records. The judge reads them up to the first rule violation, and the
    /// rest are dropped. If no rule is violated, `ending` is used as the run's ending.
    pub fn from_records(header: Header, mut records: Vec<Record>, mut ending: Ending) -> Run {
        let mut judge = Judge::new(&header);
        for (index, record) in records.iter().enumerate() {
            if let Some(violation) = judge.observe(record) {
                records.truncate(index + 1);
                ending = Ending::Violation(violation);
                break;
            }
        }

        let end = if matches!(ending, Ending::Completed) { End::Complete } else { End::Stopped };
        let virtual_ns = records.last().map_or(0, |record| record.t_ns);
        let verdicts = judge.finish(end);
        let fault_log = FaultLog::default();
        Run { header, records, ending, verdicts, virtual_ns, rpcs: 0, bytes: 0, fault_log }
    }
}
