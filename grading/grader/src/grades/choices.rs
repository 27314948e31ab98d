//! Staff decisions on which commit counts for a part, and when it was handed in.
//!
//! The grader *flags* a submission if the wrong version or time may count, for example after a
//! rebase. With `cargo grade choose`, staff then either pick a commit or dismiss the flags. These
//! choices are stored in the grades folder, and applied whenever grades are calculated.

use crate::grades::attempts::Attempt;
use crate::grades::member::Member;
use crate::grades::record::Student;
use crate::grades::store::Store;
use crate::grades::versions::Version;
use crate::submissions::{Concern, Flag, SubmissionTime};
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
    /// The usual rules apply, but one version has another time.
    Time {
        /// The hash of its lab files.
        files: String,
        /// The time that counts for it.
        submitted: SubmissionTime,
        /// The flags that staff have dismissed.
        dismissed: Vec<Flag>,
    },
}

/// Returns the key for the choices about a student's missing work. No submission has such an ID.
pub(super) fn student_key(member: &Member) -> String {
    format!("student/{}", member.id)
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

impl From<&ChosenVersion> for Version {
    fn from(ChosenVersion { files, notes, .. }: &ChosenVersion) -> Version {
        Version { files: files.clone(), notes: notes.clone(), ..Version::default() }
    }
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
        let mut choices = Choices::load(store)?;
        choices.set(submission, part, choice);
        choices.save(store)
    }

    pub(super) fn set(&mut self, submission: &str, part: &str, choice: Choice) {
        self.0.entry(submission.to_owned()).or_default().insert(part.to_owned(), choice);
    }

    pub(crate) fn save(&self, store: &Store) -> Result<(), CliError> {
        store.write_json(&store.path.join(FILE), &self.0)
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

    /// Moves the choice for a part to a submission's new ID. Returns whether there was one.
    pub(super) fn rename(&mut self, part: &str, old: &str, new: &str) -> bool {
        let Some(choice) = self.0.get_mut(old).and_then(|parts| parts.remove(part)) else {
            return false;
        };
        self.set(new, part, choice);
        true
    }

    pub(crate) fn get(&self, submission: &str, part: &str) -> Option<&Choice> {
        self.0.get(submission)?.get(part)
    }

    /// Returns the version that staff have chosen for a part, if any.
    pub fn version(&self, submission: &str, part: &str) -> Option<&ChosenVersion> {
        match self.get(submission, part)? {
            Choice::Version(version) => Some(version),
            _ => None,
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
            Some(Choice::Dismissed(flags) | Choice::Time { dismissed: flags, .. }) => flags,
            _ => &[],
        }
    }

    /// Removes the flags that have been decided.
    pub(crate) fn remove_decided(&self, member: &mut Member) {
        let key = student_key(member);
        for (part, mut flags) in std::mem::take(&mut member.flags) {
            let id = member.submission_for(&part).unwrap_or(&key);
            // What a flag offers does not identify it, and kit 0.6.0 did not store that.
            for old in self.dismissed(id, &part).iter().chain(self.dismissed(&key, &part)) {
                // Kit 0.7.0 stored doubts about the order as doubts about the version.
                let is_same = |flag: &Flag| {
                    flag.message == old.message
                        && (flag.concern == old.concern || flag.concern == Concern::Order)
                };
                flags.retain(|flag| !is_same(flag));
            }
            if let Some(Choice::Time { submitted, .. }) = self.get(id, &part) {
                flags.retain(|flag| {
                    flag.concern != Concern::Lateness { other: Some(submitted.time) }
                });
            }
            if self.version(id, &part).is_none() {
                member.flags.insert(part, flags);
            }
        }
    }

    /// Gives attempts their chosen times. No attempt competes with a chosen version.
    pub(super) fn apply_to_attempts(&self, id: &str, attempts: &mut Vec<Attempt>) {
        let mut moved = Vec::new();
        for Attempt { results, .. } in attempts.iter_mut() {
            results.parts.retain(|part, result| match self.get(id, part) {
                Some(Choice::Time { files, submitted, .. }) if *files == result.files => {
                    let parts = [(part.clone(), result.clone())].into();
                    moved.push(Attempt::new(submitted.clone(), Student { id: id.into(), parts }));
                    false
                }
                choice => !matches!(choice, Some(Choice::Version(_))),
            });
        }
        attempts.extend(moved);
    }

    /// Gives the chosen versions their times, and removes the flags that have been decided.
    pub(super) fn apply(&self, member: &mut Member, student: &Student) {
        self.remove_decided(member);
        for (part, result) in &student.parts {
            match member.submission_for(part).and_then(|id| self.get(id, part)) {
                Some(
                    Choice::Version(ChosenVersion { files, submitted, .. })
                    | Choice::Time { files, submitted, .. },
                ) if *files == result.files => {
                    member.flags.entry(part.clone()).or_default().retain(|flag| {
                        !matches!(
                            flag.concern,
                            Concern::Lateness { .. }
                                | Concern::Time { .. }
                                | Concern::Penalty { .. }
                        )
                    });
                    if let Some(mut timing) = member.timing.get(part).cloned() {
                        timing.submitted = Some(submitted.clone());
                        member.set_timing(part, timing);
                    }
                }
                // For example after a merge of results from machines that did not know the choice.
                Some(Choice::Version(version)) => {
                    let commit = version.submitted.commit.as_deref().unwrap_or_default();
                    let message = format!(
                        "Commit {commit:.8} was chosen, but other files were graded. Choose it \
                         again."
                    );
                    let mut flag = Flag::new(message, Concern::Version);
                    flag.commits.push(version.submitted.clone());
                    member.flags.insert(part.clone(), vec![flag]);
                }
                _ => {}
            }
        }
    }
}
