//! Staff decisions on which commit counts for a part, and when it was handed in.
//!
//! The grader *flags* a submission if the wrong version or time may count, for example after a
//! rebase. With `cargo grade choose`, staff then either pick a commit or dismiss the flags. These
//! choices are stored in the grades folder, and applied whenever grades are calculated.

use crate::grades::member::{Member, Timing};
use crate::grades::record::Student;
use crate::grades::store::Store;
use crate::intake::{Concern, Flag, SubmissionTime};
use labs::error::CliError;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The file in the grades folder that stores the choices.
pub(crate) const FILE: &str = "choices.json";

/// A decision about one part of a submission.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Choice {
    /// This version counts, whatever is handed in later.
    Version(ChosenVersion),
    /// The usual rules apply, in spite of these flags.
    Dismissed(Vec<Flag>),
}

/// A commit that staff have chosen. Its files are stored, so it outlives a force push.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ChosenVersion {
    /// The commit, and the time that counts for it.
    pub submitted: SubmissionTime,
    /// The hash of its lab files.
    pub files: String,
    /// The notes on those files.
    pub notes: Vec<String>,
}

/// All choices for a class, by submission and part.
#[derive(Clone, Debug, Default)]
pub struct Choices(BTreeMap<String, BTreeMap<String, Choice>>);

impl Choices {
    /// Reads the choices of a class.
    ///
    /// # Errors
    /// Returns an error if the file is damaged.
    pub fn load(store: &Store) -> Result<Choices, CliError> {
        Ok(Choices(store.read_json(FILE)?.unwrap_or_default()))
    }

    /// Stores a choice, in place of any earlier one.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or written.
    pub fn add(
        store: &Store,
        submission: &str,
        part: &str,
        choice: Choice,
    ) -> Result<(), CliError> {
        let Choices(mut choices) = Choices::load(store)?;
        choices.entry(submission.to_owned()).or_default().insert(part.to_owned(), choice);
        store.write_json(&store.path.join(FILE), &choices)
    }

    /// Adds the choices of one grades folder to another, whose own choices take precedence.
    pub(crate) fn copy(source: &Store, destination: &Store) -> Result<(), CliError> {
        let known = Choices::load(destination)?;
        for (submission, parts) in Choices::load(source)?.0 {
            for (part, choice) in parts {
                if known.get(&submission, &part).is_none() {
                    Choices::add(destination, &submission, &part, choice)?;
                }
            }
        }
        Ok(())
    }

    pub(crate) fn get(&self, submission: &str, part: &str) -> Option<&Choice> {
        self.0.get(submission)?.get(part)
    }

    /// Returns the version that staff have chosen for a part, if any.
    pub fn version(&self, submission: &str, part: &str) -> Option<&ChosenVersion> {
        match self.get(submission, part)? {
            Choice::Version(version) => Some(version),
            Choice::Dismissed(_) => None,
        }
    }

    /// Returns whether staff have dismissed a part's solution flag, as they could in kit 0.4.0.
    pub(super) fn accepts_solution(&self, submission: &str, part: &str) -> bool {
        let mut flags = self.dismissed(submission, part).iter();
        flags.any(|flag| matches!(flag.concern, Concern::Solution(_)))
    }

    /// Returns the flags of a part that staff have dismissed.
    pub(crate) fn dismissed(&self, submission: &str, part: &str) -> &[Flag] {
        match self.get(submission, part) {
            Some(Choice::Dismissed(flags)) => flags,
            _ => &[],
        }
    }

    /// Gives the chosen versions their times, and removes the flags that have been decided.
    pub(super) fn apply(&self, member: &mut Member, student: &Student) {
        for (part, result) in &student.parts {
            match member.submission_for(part).and_then(|id| self.get(id, part)) {
                None => {}
                Some(Choice::Dismissed(dismissed)) => {
                    member
                        .flags
                        .entry(part.clone())
                        .or_default()
                        .retain(|flag| !dismissed.contains(flag));
                }
                Some(Choice::Version(version)) if version.files == result.files => {
                    member.flags.remove(part);
                    if let Some(timing) = member.timing.get(part).cloned() {
                        member.set_timing(
                            part,
                            Timing { submitted: Some(version.submitted.clone()), ..timing },
                        );
                    }
                }
                // For example after a merge of results from machines that did not know the choice.
                Some(Choice::Version(version)) => {
                    let commit = version.submitted.commit.as_deref().unwrap_or_default();
                    let message = format!(
                        "Commit {commit:.8} was chosen, but other files were graded. Choose it \
                         again."
                    );
                    member.flags.insert(part.clone(), vec![Flag::new(message, Concern::Version)]);
                }
            }
        }
    }
}
