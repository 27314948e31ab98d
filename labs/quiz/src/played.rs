//! A run, and how each change affects it.

use crate::changed::ChangeId;
use crate::fork::{Fork, Outcome};
use crate::run::Trace;
use labs::step::Script;
use labs::targets::Binary;
use scenario::line::{CauseKind, Listed, RunLine, RunVerdict};
use std::collections::BTreeMap;
use std::path::PathBuf;
use tracecheck::schema::Record;

/// A passing run that questions can be based on.
#[derive(Clone)]
pub(crate) struct Run {
    pub(crate) binary: Binary,
    pub(crate) test: Listed,
    pub(crate) seed: u64,
    /// The same run as a script, if the run can be converted.
    pub(crate) script: Option<ScriptFile>,
    pub(crate) trace: Trace,
}

/// A script, and the file to which it has been written.
#[derive(Clone)]
pub(crate) struct ScriptFile {
    pub(crate) script: Script,
    pub(crate) path: PathBuf,
}

/// The possible outcomes at a fork, each with the changes that lead to it.
pub(crate) type Outcomes = BTreeMap<Outcome, Vec<ChangeId>>;

/// A fork, and what the changes make the server do there.
pub(crate) struct ForkOutcomes {
    pub(crate) fork: Fork,
    pub(crate) outcomes: Outcomes,
}

/// Identifies a fork among those of all runs.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ForkId {
    test: String,
    seed: u64,
    /// The index of the first record that differs.
    position: usize,
}

/// A run that was also replayed with each of its changes.
pub(crate) struct ReplayedRun {
    pub(crate) run: Run,
    pub(crate) records: Vec<Record>,
    /// The forks at which some change makes a server behave differently.
    pub(crate) forks: Vec<ForkOutcomes>,
    /// The changes whose runs finished, with their effects.
    pub(crate) effects: BTreeMap<ChangeId, ChangeEffect>,
}

/// The effect of a change on a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ChangeEffect {
    /// The step in which a server behaves differently, and what it does there, if the difference
    /// belongs to one step.
    pub(crate) fork: Option<(Fork, Outcome)>,
    /// The result of [`consequence`] for [`Failures::RulesOnly`].
    pub(crate) rule_consequence: Option<String>,
    /// The result of [`consequence`] for [`Failures::All`].
    pub(crate) consequence: Option<String>,
}

/// The failures that count as the consequence of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failures {
    /// Rule violations and panics.
    RulesOnly,
    /// Also the failures of test-specific expectations.
    All,
}

impl ReplayedRun {
    /// Returns the consequence of each change that has one.
    pub(crate) fn consequences(&self, failures: Failures) -> BTreeMap<ChangeId, &str> {
        let mut reports = BTreeMap::new();
        for (change, effect) in &self.effects {
            let report = match failures {
                Failures::RulesOnly => &effect.rule_consequence,
                Failures::All => &effect.consequence,
            };
            if let Some(report) = report {
                reports.insert(*change, report.as_str());
            }
        }
        reports
    }

    /// Whether the test still passes with this change.
    pub(crate) fn passes(&self, change: ChangeId) -> bool {
        self.effects
            .get(&change)
            .and_then(|effect| effect.consequence.as_deref())
            .is_some_and(is_pass)
    }

    pub(crate) fn fork_id(&self, fork: Fork) -> ForkId {
        ForkId { test: self.run.test.name.clone(), seed: self.run.seed, position: fork.position }
    }
}

/// The consequence of a change that no test detects.
const PASS: &str = "Nothing: the test passes.";

/// Whether this consequence means that the test passes.
pub(crate) fn is_pass(consequence: &str) -> bool {
    consequence == PASS
}

/// Returns a report without the numbers that depend on the seed. Reports of rule violations contain
/// none.
pub(crate) fn without_details(report: &str) -> String {
    if report.contains(" is broken: ") {
        return report.to_owned();
    }
    report.replace(|character: char| character.is_ascii_digit(), "")
}

/// Describes the result of a run in one sentence. Returns `None` if the result says little about
/// the code.
pub(crate) fn consequence(line: &RunLine, failures: Failures) -> Option<String> {
    if line.verdict == RunVerdict::Pass {
        return Some(PASS.to_owned());
    }
    let cause = line.cause.as_ref()?;
    match (cause.kind, cause.rule.as_deref().and_then(tracecheck::rule)) {
        (CauseKind::Rule, Some(rule)) => Some(format!("{} is broken: {}", rule.id, rule.sentence)),
        (CauseKind::Expectation, _) if failures == Failures::All => Some(cause.sentence.clone()),
        (CauseKind::Panic, _) => Some("The code panics.".to_owned()),
        _ => None,
    }
}
