//! `notes.json`: how the runs interpreted names, columns, teams, files and times.
//!
//! Invariant: a run's notes are kept until every part of every submission that it read has been
//! read again. A later run may grade other parts, or a download with only some of the students.

use crate::grades::gradebook::Row;
use crate::grades::store::Store;
use labs::error::CliError;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

const FILE: &str = "notes.json";

/// The notes of one run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RunNotes {
    /// The notes, in the order in which the run made them.
    pub notes: Vec<String>,
    /// For each part, the submissions that no later run has read.
    submissions: BTreeMap<String, BTreeSet<String>>,
}

impl RunNotes {
    /// Creates the notes of a run that has read these parts of these submissions.
    pub fn new(notes: Vec<String>, parts: &[String], ids: &BTreeSet<String>) -> RunNotes {
        let submissions = parts.iter().map(|part| (part.clone(), ids.clone())).collect();
        RunNotes { notes, submissions }
    }

    /// Reads the notes of all runs, the latest first.
    pub(crate) fn load(store: &Store) -> Result<Vec<RunNotes>, CliError> {
        Ok(store.read_json(FILE)?.unwrap_or_default())
    }

    /// Stores these notes as the latest, and deletes those that they supersede.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or written.
    pub fn save(self, store: &Store) -> Result<(), CliError> {
        let mut runs = RunNotes::load(store)?;
        for run in &mut runs {
            for (part, read_again) in &self.submissions {
                if let Some(ids) = run.submissions.get_mut(part) {
                    ids.retain(|id| !read_again.contains(id));
                }
            }
            run.submissions.retain(|_, ids| !ids.is_empty());
        }
        runs.retain(|run| !run.submissions.is_empty());
        runs.insert(0, self);
        store.write_json(&store.path.join(FILE), &runs)
    }

    /// Adds the notes of one grades folder to those of another.
    pub(crate) fn copy(from: &Store, to: &Store) -> Result<(), CliError> {
        for run in RunNotes::load(from)?.into_iter().rev() {
            run.save(to)?;
        }
        Ok(())
    }

    /// Returns the parts to which the notes still apply.
    pub(crate) fn parts(&self) -> Vec<&str> {
        self.submissions.keys().map(String::as_str).collect()
    }

    /// Returns whether a student's grade is still based on this run.
    pub(crate) fn applies_to(&self, row: &Row) -> bool {
        let mut parts = self.submissions.iter();
        parts.any(|(part, ids)| row.member.submission_for(part).is_some_and(|id| ids.contains(id)))
    }
}
