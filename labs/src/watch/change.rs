//! Compares test results with the previous ones, and describes the differences.

use crate::layout::paragraph;
use crate::progress::list;
use std::collections::BTreeMap;

/// The result of a test.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TestResult {
    /// All seeds passed.
    Passed,
    /// A seed failed. Holds the cause, if known.
    Failed(Option<String>),
    /// The test called a function that is not implemented yet.
    NotWritten,
}

/// Test results by name.
pub type TestResults = BTreeMap<String, TestResult>;

/// The tests whose results have changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// Tests that pass now and did not before.
    pub passing: Vec<String>,
    /// Tests that fail now and passed before.
    pub failing: Vec<String>,
    /// Tests that still fail, but for a different reason.
    pub other_cause: Vec<String>,
    /// Tests that no longer hit a stub, but fail at a later point.
    pub progressed: Vec<String>,
}

impl Changes {
    /// Compares two sets of results. A test with no earlier result counts as previously failing.
    pub fn between(before: &TestResults, now: &TestResults) -> Changes {
        use TestResult::{Failed, NotWritten, Passed};
        let mut changes = Changes::default();
        for (name, result) in now {
            let changed = match (before.get(name).unwrap_or(&NotWritten), result) {
                (Passed, Passed) => continue,
                (_, Passed) => &mut changes.passing,
                (Passed, _) => &mut changes.failing,
                (Failed(Some(old_cause)), Failed(Some(new_cause))) if old_cause != new_cause => {
                    &mut changes.other_cause
                }
                (NotWritten, Failed(_)) if before.contains_key(name) => &mut changes.progressed,
                _ => continue,
            };
            changed.push(name.clone());
        }
        changes
    }

    /// Describes the changes, one sentence per line, or says that nothing changed.
    pub fn describe(&self) -> String {
        let kinds = [
            (&self.failing, "now fails", "now fail"),
            (&self.passing, "now passes", "now pass"),
            (&self.other_cause, "fails for a different reason", "fail for a different reason"),
            (&self.progressed, "gets further, but still fails", "get further, but still fail"),
        ];
        let mut lines = Vec::new();
        for (names, singular, plural) in kinds {
            if !names.is_empty() {
                let verb = if names.len() == 1 { singular } else { plural };
                let listed = list(names.iter().map(String::as_str));
                lines.push(format!("{} {verb}: {listed}", names.len()));
            }
        }
        if lines.is_empty() {
            lines.push("No change: the same tests pass and fail as before.".to_owned());
        }
        lines.iter().map(|line| format!("{}\n", paragraph(line, "", ""))).collect()
    }
}
