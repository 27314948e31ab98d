//! The last screen of `cargo test` when several tests fail: the report to start with.
//!
//! One bug often fails many tests, and most of them see only a distant symptom, such as a cluster
//! without a leader. Their reports would push the one that names the cause off the screen.

use crate::judged_run::JudgedRun;
use crate::line::CauseKind;
use crate::report::{append_row, append_unwrapped_row};
use crate::scenario::Scenario;
use std::cmp::Reverse;

/// The number of other reports that the summary mentions.
const MAX_OTHERS: usize = 3;

/// A failed test.
pub(crate) struct FailedTest {
    scenario: Scenario,
    seed: u64,
    /// See [`RunLine::key`](crate::line::RunLine::key).
    key: String,
    evidence: Evidence,
    pub(crate) report: String,
}

/// How close a report is to the faulty code, from closest to farthest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Evidence {
    /// It names a line of the student's code.
    Line,
    /// It names the step at which a server broke a rule or departed from a script.
    Step,
    /// It says what had not happened when the time was up.
    Symptom,
}

impl FailedTest {
    pub(crate) fn new(scenario: &Scenario, seed: u64, run: JudgedRun) -> FailedTest {
        let evidence = match run.cause.map(|cause| cause.kind) {
            Some(
                CauseKind::NotImplemented
                | CauseKind::Panic
                | CauseKind::Misused
                | CauseKind::Stuck,
            ) => Evidence::Line,
            Some(CauseKind::Rule) => Evidence::Step,
            Some(CauseKind::Expectation) if !scenario.seeded => Evidence::Step,
            _ => Evidence::Symptom,
        };
        let key = run.key.unwrap_or_default();
        FailedTest { scenario: *scenario, seed, key, evidence, report: run.report }
    }

    /// Returns the rows of the report that say what happened and what should have happened.
    fn explanation(&self) -> String {
        // After the title, the first row says what the test tried.
        let lines = self.report.lines().skip(2);
        let lines = lines.skip_while(|line| line.starts_with("  tried") || line.starts_with("   "));
        let rows = lines.take_while(|line| !line.is_empty() && !line.starts_with("  replay"));
        let mut text: String = rows.map(|row| format!("{row}\n")).collect();
        if text.is_empty() {
            append_row(&mut text, "happened", self.report.lines().next().unwrap_or_default());
        }
        text
    }
}

/// Returns the summary. It is empty unless several tests have failed.
pub(crate) fn render(failures: &[FailedTest]) -> String {
    if failures.len() < 2 {
        return String::new();
    }
    let count_like =
        |test: &FailedTest| failures.iter().filter(|other| other.key == test.key).count();
    // Later parts build on earlier ones, and a script has fewer steps than a simulated run.
    let mut tests: Vec<&FailedTest> = failures.iter().collect();
    tests.sort_by_key(|test| {
        let Scenario { part, seeded, name, .. } = test.scenario;
        (part, test.evidence, Reverse(count_like(test)), seeded, name)
    });
    let mut keys = std::collections::BTreeSet::new();
    tests.retain(|test| keys.insert(&test.key));

    let (first, others) = (tests[0], &tests[1..]);
    let name = first.scenario.name;
    let mut out = match count_like(first) {
        _ if others.is_empty() => format!("All {} failures are alike", failures.len()),
        1 => format!("{} tests failed", failures.len()),
        count => format!("{} tests failed, {count} of them alike", failures.len()),
    };
    out.push_str(&format!(". Start with {name}:\n\n{}", first.explanation()));
    append_unwrapped_row(&mut out, "replay", &format!("cargo labs replay {name} {}", first.seed));

    if !others.is_empty() {
        let mut names: Vec<&str> =
            others.iter().take(MAX_OTHERS).map(|test| test.scenario.name).collect();
        names.extend((others.len() > MAX_OTHERS).then_some("and others"));
        let text = format!("Other reports, which may have the same cause: {}.", names.join(", "));
        append_row(&mut out, "then", &text);
    }
    out + "\n"
}
