//! Collects the versions of a submission, from its commits and from earlier runs, and stores the
//! results of those that may count. The caller runs the tests.

use crate::grades::attempts::Attempt;
use crate::grades::earlier::grade_versions_and_own_work;
use crate::grades::member::Member;
use crate::grades::record::{PartResult, Student};
use crate::grades::store::{Store, hash};
use crate::intake::{ExtractedFiles, Flag, History, Submission, SubmissionTime, TimeSource};
use crate::people::Rubric;
use labs::error::CliError;
use labs::files::Files;
use labs::student_files::StudentFiles;
use std::collections::BTreeMap;

/// Where the files of a version come from.
pub enum Source<'a> {
    /// An earlier run has stored them with this result.
    Stored(&'a PartResult),
    /// They were read from a commit.
    Commit(Box<ExtractedFiles>),
}

/// What decides which versions may count.
pub struct Candidates<'a> {
    /// The grades folder.
    pub store: &'a Store,
    /// The course's rules.
    pub rubric: &'a Rubric,
    /// The class.
    pub members: &'a [Member],
    /// The files that students write.
    pub student_files: &'a StudentFiles,
    /// The parts whose solutions are released.
    pub released: &'a [String],
    /// Returns whether these files have the solution of a part.
    pub is_solution: &'a dyn Fn(&str, &Files) -> bool,
}

/// Returns a version's results in these parts. It may reuse the results of other versions.
type Tester<'a> = &'a dyn Fn(Source<'_>, &[String], &[Student]) -> Result<Student, CliError>;

/// The known versions of one submission.
#[derive(Default)]
struct Versions {
    history: Option<History>,
    /// The branch's own commits, and those with merged branches.
    lines: [Vec<SubmissionTime>; 2],
    /// The attempts of earlier runs.
    stored: Vec<Attempt>,
}

impl Versions {
    fn stored_at(&self, version: &SubmissionTime) -> Option<&Attempt> {
        self.stored.iter().find(|attempt| attempt.submitted == *version)
    }
}

impl Candidates<'_> {
    /// Tests the versions that may count instead of the `newest`, and replaces the stored attempts
    /// at its parts.
    ///
    /// # Errors
    /// Returns an error if the kit or the machine is at fault.
    pub fn update_attempts(
        &self,
        submission: &Submission,
        newest: &Student,
        test: Tester<'_>,
    ) -> Result<(), CliError> {
        // Keep the stored attempts for a later run that has the times again.
        let Some(submitted) = submission.submitted() else { return Ok(()) };
        let mut newest = Attempt::new(submitted, newest.clone());
        // The flags about files are those that are also notes.
        let mut flags = submission.flags.clone();
        flags.retain(|flag| {
            first_result(&newest).is_some_and(|result| result.notes.contains(&flag.message))
        });
        newest.flags = flags;
        let mut attempts = self.store.attempts(&submission.id)?;
        let graded = self.grade_earlier(submission, &newest, &attempts, test)?;

        for attempt in attempts.iter_mut().filter(|attempt| !is_later_upload(attempt, &newest)) {
            attempt.results.parts.retain(|part, _| !newest.results.parts.contains_key(part));
        }
        attempts.extend(graded);
        // Store the newest version too. A later download may no longer contain it.
        attempts.push(newest);

        attempts.retain(|attempt| !attempt.results.parts.is_empty());
        attempts.sort_by_key(|attempt| attempt.submitted.time);
        self.store.save_attempts(&submission.id, &attempts)
    }

    fn grade_earlier(
        &self,
        submission: &Submission,
        newest: &Attempt,
        stored: &[Attempt],
        test: Tester<'_>,
    ) -> Result<Vec<Attempt>, CliError> {
        let mut versions = self.read_commits(submission)?;
        versions.stored = stored.iter().filter(|old| is_earlier(old, newest)).cloned().collect();
        let mut cached: Vec<Student> =
            stored.iter().chain([newest]).map(|attempt| attempt.results.clone()).collect();
        let Some(fetches) = self.store.fetches(submission)? else {
            return self.select(&versions, newest, &mut cached, test);
        };
        self.store.save_fetches(&submission.id, &fetches)?;

        // A run that did not know these fetches may have believed a commit's date.
        let mut backdated = versions.lines.concat();
        backdated.retain(|commit| fetches.missing_at(commit).is_some());
        if let Some(history) = &versions.history {
            versions
                .stored
                .retain(|old| !backdated.iter().any(|commit| self.is_commit(old, commit, history)));
        }

        // Select with the commits' own dates, to find out what depends on backdated ones.
        let mut attempts = Vec::new();
        if !backdated.is_empty() {
            attempts = self.select(&versions, newest, &mut cached, test)?;
            attempts.retain_mut(|attempt| {
                attempt.missing_at = fetches.missing_at(&attempt.submitted);
                attempt.missing_at.is_some()
            });
        }

        for commit in versions.lines.iter_mut().flatten() {
            fetches.correct(commit);
        }
        attempts.extend(self.select(&versions, newest, &mut cached, test)?);
        Ok(attempts)
    }

    /// Returns whether an attempt has a commit's date and files. One that was the newest has no ID.
    fn is_commit(&self, attempt: &Attempt, commit: &SubmissionTime, history: &History) -> bool {
        let (Some(result), Some(id)) = (first_result(attempt), &commit.commit) else {
            return false;
        };
        attempt.submitted.time == commit.time
            && history
                .lab_files(id, self.student_files)
                .is_ok_and(|files| hash(&files) == result.files)
    }

    fn read_commits(&self, submission: &Submission) -> Result<Versions, CliError> {
        match History::for_grading(submission, self.student_files) {
            Ok(Some((history, lines))) => {
                Ok(Versions { history: Some(history), lines, stored: Vec::new() })
            }
            Ok(None) => Ok(Versions::default()),
            // A lasting failure has been flagged for staff, and must not stop the whole class.
            Err(_) if submission.flags.iter().any(Flag::is_about_missing_history) => {
                Ok(Versions::default())
            }
            Err(error) => Err(CliError::failed(format!(
                "cannot read the commits of {}: {error}. Fix this, and grade again",
                submission.id
            ))),
        }
    }

    /// Tests the versions that may count, and adds their results to `cached`.
    fn select(
        &self,
        versions: &Versions,
        newest: &Attempt,
        cached: &mut Vec<Student>,
        test: Tester<'_>,
    ) -> Result<Vec<Attempt>, CliError> {
        // The stored attempts belong to both lines.
        let mut lines = versions.lines.clone();
        for line in &mut lines {
            line.extend(versions.stored.iter().map(|attempt| attempt.submitted.clone()));
        }

        let mut commit_flags = BTreeMap::new();
        let grade = |version: &SubmissionTime, parts: &[String]| -> Result<_, CliError> {
            let Some(source) = self.source(versions, version) else { return Ok(None) };
            if let Source::Commit(files) = &source {
                commit_flags.insert(version.commit.clone(), files.flags.clone());
            }
            let results = test(source, parts, cached)?;
            cached.push(results.clone());
            Ok(Some(results))
        };
        let is_copy = |part: &str, version: &SubmissionTime| {
            self.released.iter().any(|released| released == part)
                && self
                    .files(versions, newest, version)
                    .is_some_and(|files| (self.is_solution)(part, &files))
        };
        let mut attempts =
            grade_versions_and_own_work(self.rubric, self.members, newest, &lines, is_copy, grade)?;

        for Attempt { submitted, flags, .. } in &mut attempts {
            let stored = versions.stored_at(submitted).map(|old| &old.flags);
            *flags = commit_flags.get(&submitted.commit).or(stored).cloned().unwrap_or_default();
        }
        Ok(attempts)
    }

    /// Finds the files of an earlier version, in its commit or else in a stored attempt.
    fn source<'v>(&self, versions: &'v Versions, version: &SubmissionTime) -> Option<Source<'v>> {
        let stored = versions.stored_at(version).and_then(first_result);

        // Read the commit again, because git or an older kit may have missed files. After a force
        // push it may be gone, so then try only if tests were not graded.
        let is_in_history = versions.lines.iter().any(|line| line.contains(version));
        if (is_in_history || stored.is_none_or(PartResult::has_ungraded_tests))
            && let (Some(history), Some(commit)) = (&versions.history, &version.commit)
            && let Some(files) = history.graded_files(commit, self.student_files)
        {
            return Some(Source::Commit(Box::new(files)));
        }
        stored.map(Source::Stored)
    }

    /// Returns only the lab files of a version, which is much faster than [`Self::source`].
    fn files(
        &self,
        versions: &Versions,
        newest: &Attempt,
        version: &SubmissionTime,
    ) -> Option<Files> {
        let mut graded = versions.stored.iter().chain([newest]);
        if let Some(attempt) = graded.find(|attempt| attempt.submitted == *version) {
            return self.store.load_files(&first_result(attempt)?.files).ok();
        }
        versions.history.as_ref()?.lab_files(version.commit.as_ref()?, self.student_files).ok()
    }
}

/// Returns the results of an attempt's first part, which identify the attempt's files.
fn first_result(attempt: &Attempt) -> Option<&PartResult> {
    attempt.results.parts.values().next()
}

fn has_same_files(left: &Attempt, right: &Attempt) -> bool {
    first_result(left).map(|result| &result.files)
        == first_result(right).map(|result| &result.files)
}

/// Returns whether a stored attempt is an earlier version of the newest, with a time that is as
/// reliable.
fn is_earlier(stored: &Attempt, newest: &Attempt) -> bool {
    let source = newest.submitted.source;
    // A commit's date, which students can set, does not compete with a time from another source.
    let is_overruled = stored.submitted.source.is_repository() && !source.is_repository();
    // If staff list a new time for the same files, it corrects the stored one.
    let is_corrected = source == TimeSource::List && has_same_files(stored, newest);
    stored.submitted.time < newest.submitted.time
        && stored.missing_at.is_none()
        && !is_overruled
        && !is_corrected
}

/// Returns whether a stored attempt comes from a newer download than the one being graded.
fn is_later_upload(stored: &Attempt, newest: &Attempt) -> bool {
    stored.submitted.time > newest.submitted.time
        && !stored.submitted.source.is_repository()
        && !has_same_files(stored, newest)
}
