//! Staff decisions on submissions that were held for review.
//!
//! A submission is *held* if the grader cannot safely give it points, for example because a file is
//! unreadable or the code could tamper with the tests. Its tests are then *not graded* until staff
//! run `cargo grade settle`.
//!
//! A decision applies only to the files that were reviewed. If a student submits different files, a
//! new review is required.

use crate::grades::record::{PartResult, Status, Student};
use crate::grades::store::{Store, hash};
use clap::ValueEnum;
use labs::error::CliError;
use labs::files::Files;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The file in the grades folder that stores the decisions.
pub(crate) const FILE: &str = "settled.json";

/// What staff can decide with `cargo grade settle`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Verdict {
    /// Run the held tests, or count code that matches the released solution.
    Grade,
    /// Award zero points for the held tests, or for code that matches the released solution.
    Zero,
    /// Keep the points that a change would lower.
    Keep,
    /// Accept a change that lowers the points.
    Lower,
}

/// A decision about one submission.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Decision {
    /// The ID of the submission.
    pub submission: String,
    /// The part; `None` for all parts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part: Option<String>,
    /// The hash of the files that were reviewed.
    pub files: String,
    /// The notes on the reviewed files, used to identify a submission that has no readable files.
    #[serde(default)]
    pub notes: Vec<String>,
    /// The tests that were not graded. If a later fault affects others, staff are asked again. Kits
    /// up to 0.5.0 did not record them, and their decisions apply to all tests.
    #[serde(default)]
    pub tests: Option<BTreeSet<String>>,
    /// The decision.
    pub verdict: Verdict,
    /// The reason, which is shown to the student.
    #[serde(rename = "why", default)]
    pub reason: String,
}

impl Decision {
    /// Creates a decision about the ungraded tests in these results, without a reason.
    pub(crate) fn new(id: &str, part: &str, result: &PartResult, verdict: Verdict) -> Decision {
        Decision {
            submission: id.to_owned(),
            part: Some(part.to_owned()),
            files: result.files.clone(),
            notes: result.notes.clone(),
            tests: Some(result.ungraded_tests().cloned().collect()),
            verdict,
            reason: String::new(),
        }
    }
}

/// All decisions for a class, oldest first.
#[derive(Clone, Debug, Default)]
pub struct Decisions(Vec<Decision>);

impl Decisions {
    /// Reads the decisions of a class.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read.
    pub fn load(store: &Store) -> Result<Decisions, CliError> {
        Ok(Decisions(store.read_json(FILE)?.unwrap_or_default()))
    }

    /// Merges the decisions from several grades folders into `destination`, whose own come last, and
    /// so take precedence.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read or written.
    pub fn merge(sources: &[Store], destination: &Store) -> Result<(), CliError> {
        let Decisions(own) = Decisions::load(destination)?;
        let mut decisions = Vec::new();
        for folder in sources {
            let Decisions(mut new) = Decisions::load(folder)?;
            new.retain(|decision| !own.contains(decision));
            decisions.extend(new);
        }
        decisions.extend(own);
        if decisions.is_empty() {
            Ok(())
        } else {
            destination.write_json(&destination.path.join(FILE), &decisions)
        }
    }

    /// Returns the latest decision about exactly these files. Notes are compared only if there are
    /// no files, because their wording can change between versions.
    fn latest_for(
        &self,
        submission: &str,
        part: &str,
        files: &str,
        notes: &[String],
    ) -> Option<&Decision> {
        let is_empty = files.is_empty() || files == hash(&Files::new());
        self.0.iter().rev().find(|decision| {
            decision.submission == submission
                && decision.part.as_deref().is_none_or(|decided_part| decided_part == part)
                && decision.files == files
                && (!is_empty || decision.notes == notes)
        })
    }

    /// Returns whether staff have approved exactly these files for a part.
    pub fn is_approved(&self, submission: &str, part: &str, files: &str, notes: &[String]) -> bool {
        self.latest_for(submission, part, files, notes)
            .is_some_and(|decision| decision.verdict == Verdict::Grade)
    }

    /// Applies `zero` decisions by marking ungraded tests as failed.
    pub(crate) fn apply(&self, student: &mut Student) {
        for (name, part) in &mut student.parts {
            let PartResult { files, notes, results, .. } = part;
            let Some(decision) = self.latest_for(&student.id, name, files, notes) else { continue };
            if decision.verdict != Verdict::Zero {
                continue;
            }

            for result in results.iter_mut().filter(|result| result.status == Status::NotGraded) {
                if decision.tests.as_ref().is_some_and(|tests| !tests.contains(&result.test)) {
                    continue;
                }
                // If staff gave no reason, show the reason why the test was held.
                let reason = if decision.reason.is_empty() {
                    result.reason.as_deref().unwrap_or_default()
                } else {
                    &decision.reason
                };
                result.reason =
                    Some(format!("An instructor reviewed this and awarded no points: {reason}"));
                result.status = Status::Failed;
                // The class's page shows one reason for each cause, and this one is private.
                result.cause = None;
            }
        }
    }

    /// Appends new decisions to those already stored.
    ///
    /// # Errors
    /// Returns an error if they cannot be written.
    pub(crate) fn add(
        store: &Store,
        new: impl IntoIterator<Item = Decision>,
    ) -> Result<(), CliError> {
        let mut decisions = Decisions::load(store)?;
        for decision in new {
            decisions.push(decision);
        }
        store.write_json(&store.path.join(FILE), &decisions.0)
    }

    pub(super) fn push(&mut self, mut decision: Decision) {
        // The tests that an earlier decision has covered no longer appear as ungraded.
        let Decision { submission, part, files, notes, tests, .. } = &mut decision;
        if let (Some(part), Some(tests)) = (part, tests)
            && let Some(earlier) = self.latest_for(submission, part, files, notes)
            && earlier.verdict == Verdict::Zero
        {
            tests.extend(earlier.tests.iter().flatten().cloned());
        }
        self.0.push(decision);
    }
}
