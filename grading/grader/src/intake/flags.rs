//! Finds reasons why the wrong version of a submission may count, or the right one with the wrong
//! time.
//!
//! A flag never changes points. Staff decide, with `cargo grade choose`.

use super::git::RepositoryError;
use super::names::display_name;
use super::repository::{Change, Repository};
use super::{Submission, lfs};
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use labs::student_files::{OWN_CORE, PYTHON_CORE, StudentFiles};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Maximum number of branches to examine.
const MAX_BRANCHES: usize = 50;
const TIME_FORMAT: &str = "%Y-%m-%d %H:%M UTC";

/// Something about a submission that staff should decide.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Flag {
    /// What was found, in one or two sentences.
    pub message: String,
    /// What may be wrong.
    pub concern: Concern,
}

/// What a flag casts doubt on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Concern {
    /// The student may have meant other files.
    Version,
    /// Work may be older than its commit.
    Time {
        /// When it may have been done; `None` if there is no evidence.
        claimed: Option<Timestamp>,
        /// The time that counts.
        recorded: Timestamp,
    },
    /// The newest code of this part is the released solution. Only a dry run and the grades of kit
    /// 0.4.0 have this flag.
    Solution(String),
    /// A version earns nothing because it matches the released solution.
    Match,
    /// A change would lower the points, so the earlier work still counts.
    Lower,
    /// The newest work is held for review, so the earlier work still counts.
    Held,
}

impl Flag {
    /// Whether earlier commits may exist that cannot be read.
    pub(crate) fn is_about_missing_history(&self) -> bool {
        matches!(self.concern, Concern::Time { claimed: None, .. })
    }

    /// Rewrites each UTC time in the message with `format`, for display in the course's zone.
    /// Stored messages use UTC, so that a dismissed flag stays the same if that zone changes.
    pub(crate) fn format_times(&mut self, format: impl Fn(Timestamp) -> String) {
        let mut message = String::new();
        // Split after each " UTC", so that a time can only be at the end of a piece.
        for piece in self.message.split_inclusive(" UTC") {
            let start = piece.len().saturating_sub("2026-10-01 23:59 UTC".len());
            let (before, end) = piece.split_at_checked(start).unwrap_or((piece, ""));
            match DateTime::strptime(TIME_FORMAT, end)
                .and_then(|time| Offset::UTC.to_timestamp(time))
            {
                Ok(time) => message += &format!("{before}{}", format(time)),
                Err(_) => message += piece,
            }
        }
        self.message = message;
    }

    pub(super) fn version(message: String) -> Flag {
        Flag { message, concern: Concern::Version }
    }

    fn time(message: String, claimed: Option<Timestamp>, recorded: Timestamp) -> Flag {
        Flag { message, concern: Concern::Time { claimed, recorded } }
    }
}

fn format_time(time: Timestamp) -> String {
    time.strftime(TIME_FORMAT).to_string()
}

/// Returns the flags for a repository's history. Those about times matter only if they span a
/// deadline.
pub(super) fn in_history(
    repository: &Repository,
    submission: &Submission,
    student_files: &StudentFiles,
) -> Vec<Flag> {
    let newest = match repository.last_commit_time() {
        Ok(time) => time,
        // Reading the commit's files reports this.
        Err(RepositoryError::Defect(_)) => return Vec::new(),
        Err(error) => return vec![Flag::version(cannot_read("the last commit's date", &error))],
    };
    let mut flags = Vec::new();
    if let Some(start) = repository.shallow_commits().map(|boundary| boundary.time).max() {
        let message = format!(
            "The clone is shallow: its history starts on {}. Run `git fetch --unshallow` in it, \
             and grade again.",
            format_time(start)
        );
        flags.push(Flag::time(message, None, start));
    }

    // The workspace may be in any folder of the repository.
    let lab_files = student_files.files().into_iter().chain([OWN_CORE, PYTHON_CORE]);
    let pathspecs: Vec<String> = lab_files.map(|path| format!("*{path}")).collect();

    // Flag earlier commits that cannot be read, because one of them may have been on time.
    let changes = repository.changes(&repository.commit, &pathspecs);
    let gap = match &changes {
        Ok(_) => find_missing_files(repository, &pathspecs, submission, student_files),
        Err(error) => Some(describe_history_error(error)),
    };
    if let Some(message) = gap {
        flags.push(Flag::time(message, None, newest));
    }

    // Flag the commits that were rewritten, whose work may be older than their dates.
    let changes = changes.unwrap_or_default();
    for Change { commit, authored, committed, .. } in
        changes.iter().filter(|change| change.authored < change.committed)
    {
        let message = format!(
            "Commit {commit:.8} was rebased or amended on {}. Its author date, which students can \
             set, is {}.",
            format_time(*committed),
            format_time(*authored)
        );
        flags.push(Flag::time(message, Some(*authored), *committed));
    }

    flags.extend(on_other_branches(repository, &pathspecs, &changes));
    flags
}

/// Returns why the lab files of earlier commits cannot be read, or `None` if they can.
fn find_missing_files(
    repository: &Repository,
    pathspecs: &[String],
    submission: &Submission,
    student_files: &StudentFiles,
) -> Option<String> {
    match repository.check_complete().and_then(|()| repository.lfs_objects(pathspecs)) {
        Ok(ids) if lfs::find_files(&ids, submission, student_files).len() == ids.len() => None,
        Ok(_) => Some(
            "The clone lacks Git LFS objects: the files of earlier commits cannot be read. Run \
             `git lfs fetch --all` in it, and grade again."
                .to_owned(),
        ),
        Err(error) => Some(describe_history_error(&error)),
    }
}

fn describe_history_error(error: &RepositoryError) -> String {
    match error {
        RepositoryError::Defect(_) => {
            "The clone is partial or damaged: the files of earlier commits cannot be read. Clone \
             it again without --filter, and grade again."
                .to_owned()
        }
        RepositoryError::Failure(_) => cannot_read("the earlier commits", error),
    }
}

fn cannot_read(what: &str, error: &RepositoryError) -> String {
    format!("Cannot read {what}: {error}. Fix this, and grade again.")
}

/// Returns the flags for the branches with work that is not in the `graded` history.
fn on_other_branches(
    repository: &Repository,
    pathspecs: &[String],
    graded: &[Change],
) -> Vec<Flag> {
    let mut flags = Vec::new();
    // Key the branches by their last commit, so that `main` and `origin/main` are examined once.
    let tips: BTreeMap<&String, &String> =
        repository.branches.iter().map(|(name, tip)| (tip, name)).collect();
    for (tip, branch) in
        tips.into_iter().filter(|(tip, _)| **tip != repository.commit).take(MAX_BRANCHES)
    {
        match repository.changes(&format!("{}..{tip}", repository.commit), pathspecs) {
            Ok(unmerged) => flags.extend(on_branch(branch, &unmerged, graded)),
            // Such a branch cannot be graded either.
            Err(RepositoryError::Defect(_)) => {}
            Err(error) => {
                let what = format!("the branch {}", display_name(branch));
                flags.push(Flag::version(cannot_read(&what, &error)));
            }
        }
    }
    flags
}

/// Returns a flag for a branch with work that is not in the `graded` history.
fn on_branch(branch: &str, unmerged: &[Change], graded: &[Change]) -> Option<Flag> {
    // Find the branch's newest work. A root commit is only a starter that the student has fetched.
    let last = unmerged.iter().find(|change| !change.is_root)?;
    let has_same_files = |other: &&Change| {
        !other.is_root && other.paths.iter().any(|path| last.paths.contains(path))
    };
    let work = format!("commit {:.8} of {}", last.commit, format_time(last.committed));
    let branch = display_name(branch);

    // A later graded commit to the same files may be this work, squashed.
    let later_times = graded.iter().filter(has_same_files).map(|other| other.committed);
    Some(match later_times.filter(|time| *time > last.committed).min() {
        Some(recorded) => {
            let message = format!(
                "The branch {branch} has earlier work, which may have been squashed later: {work}."
            );
            Flag::time(message, Some(last.committed), recorded)
        }
        None => Flag::version(format!(
            "The branch {branch} has newer work that was not graded: {work}."
        )),
    })
}
