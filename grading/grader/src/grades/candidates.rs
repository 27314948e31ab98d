//! Collects the versions of a submission, from its uploads, its commits and earlier runs, and
//! stores the results of those that may count. The caller runs the tests.

use crate::grades::attempts::Attempt;
use crate::grades::earlier::{Deadlines, grade_versions_and_own_work};
use crate::grades::member::{Member, PEOPLE_FILE};
use crate::grades::record::{PartResult, Student};
use crate::grades::store::{Store, hash};
use crate::hand_ins::Batch;
use crate::intake::{
    self, Commit, Concern, ExtractedFiles, Flag, History, Submission, SubmissionTime, TimeSource,
    Timeline,
};
use crate::people::Rubric;
use labs::error::CliError;
use labs::files::Files;
use labs::student_files::StudentFiles;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

/// Where the files of a version come from.
pub enum Source<'a> {
    /// An earlier run has stored them with this result.
    Stored(&'a PartResult),
    /// They were read from a commit or an upload.
    Read(Box<ExtractedFiles>),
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
    commits: Vec<Commit>,
    uploads: Vec<Submission>,
    /// The attempts of earlier runs.
    stored: Vec<Attempt>,
}

impl Versions {
    fn timeline(&self) -> Timeline {
        let stored = self.stored.iter().map(|attempt| attempt.submitted.clone());
        let uploads = stored.chain(self.uploads.iter().filter_map(Submission::submitted));
        Timeline { commits: self.commits.clone(), uploads: uploads.collect() }
    }

    fn upload_at(&self, version: &SubmissionTime) -> Option<&Submission> {
        self.uploads.iter().rfind(|upload| upload.submitted().as_ref() == Some(version))
    }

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
        // Keep the flags about files, which are also notes, and the doubts about the time that matter.
        let asked =
            Vec::from_iter(self.members.iter().flat_map(|own| own.flags.values().flatten()));
        let mut flags = submission.flags.clone();
        flags.retain(|flag| match flag.concern {
            Concern::Lateness { .. } => asked.contains(&flag),
            _ => first_result(&newest).is_some_and(|result| result.notes.contains(&flag.message)),
        });
        newest.flags = flags;
        let mut attempts = self.store.attempts(&submission.id)?;
        let graded = self.grade_earlier(submission, &mut newest, &attempts, test)?;

        for attempt in attempts
            .iter_mut()
            .filter(|attempt| submission.is_listed || !is_later_upload(attempt, &newest))
        {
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
        newest: &mut Attempt,
        stored: &[Attempt],
        test: Tester<'_>,
    ) -> Result<Vec<Attempt>, CliError> {
        let mut versions = self.read_commits(submission)?;
        versions.stored = stored.to_vec();
        versions
            .stored
            .retain(|old| is_earlier(old, newest) && self.may_return(old, submission, newest));
        versions.uploads = earlier_uploads(submission, self.student_files);
        let mut cached: Vec<Student> =
            stored.iter().chain([&*newest]).map(|attempt| attempt.results.clone()).collect();
        let Some(fetches) = self.store.fetches(submission)? else {
            return self.select(&versions, newest, &mut cached, test);
        };
        self.store.save_fetches(&submission.id, &fetches)?;

        // A run that did not know these fetches may have believed a commit's date.
        let mut backdated =
            Vec::from_iter(versions.commits.iter().map(|commit| commit.version.clone()));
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

        for commit in &mut versions.commits {
            fetches.correct(&mut commit.version);
        }
        attempts.extend(self.select(&versions, newest, &mut cached, test)?);
        Ok(attempts)
    }

    /// Returns whether a version that only an earlier run has seen is still a candidate.
    fn may_return(&self, old: &Attempt, submission: &Submission, newest: &Attempt) -> bool {
        if old.submitted.source.is_repository() {
            return submission.commit.is_none();
        }
        // In another lab's download, a namesake or another team may have had this ID.
        let counts_for = |member: &Member, attempt: &Attempt| {
            let mut parts = attempt.results.parts.keys();
            parts.any(|part| member.submission_for(part) == Some(&submission.id))
        };
        let is_own = self.members.iter().any(|own| counts_for(own, old) && counts_for(own, newest));
        let is_in_doubt =
            old.flags.iter().any(|flag| matches!(flag.concern, Concern::Lateness { .. }));
        is_own && !is_in_doubt && !submission.is_listed && !submission.is_students_choice()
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
            Ok(Some((history, commits))) => {
                Ok(Versions { history: Some(history), commits, ..Versions::default() })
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
        newest: &mut Attempt,
        cached: &mut Vec<Student>,
        test: Tester<'_>,
    ) -> Result<Vec<Attempt>, CliError> {
        let timeline = versions.timeline();
        let key = |version: &SubmissionTime| (version.time, version.commit.clone());
        let mut guesses = BTreeMap::new();
        let grade = |version: &SubmissionTime, parts: &[String]| -> Result<_, CliError> {
            let Some(source) = self.source(versions, version) else { return Ok(None) };
            if let Source::Read(files) = &source {
                guesses.insert(key(version), files.flags.clone());
            }
            let results = test(source, parts, cached)?;
            cached.push(results.clone());
            Ok(Some(results))
        };
        // Every cutoff asks about the same versions.
        let copies = RefCell::new(BTreeMap::new());
        let is_copy = |part: &str, version: &SubmissionTime| {
            self.released.iter().any(|released| released == part)
                && *copies.borrow_mut().entry((part.to_owned(), key(version))).or_insert_with(
                    || {
                        let files = self.files(versions, newest, version);
                        files.is_some_and(|files| (self.is_solution)(part, &files))
                    },
                )
        };
        let mut attempts = grade_versions_and_own_work(
            self.rubric,
            self.members,
            newest,
            &timeline,
            is_copy,
            grade,
        )?;

        let mut flags = Vec::new();
        for part in newest.results.parts.keys() {
            if let Some(due) = Deadlines::new(self.rubric, self.members, &newest.results.id, part) {
                let skipped = &|version: &SubmissionTime| is_copy(part, version);
                flags.extend(due.check_lines(part, &timeline, newest.submitted.time, skipped));
            }
        }
        newest.flags.retain(|flag| !matches!(flag.concern, Concern::Lines(_)));
        newest.flags.extend(flags);

        for Attempt { submitted, flags, .. } in &mut attempts {
            let stored = versions.stored_at(submitted).map(|old| &old.flags);
            *flags = guesses.get(&key(submitted)).or(stored).cloned().unwrap_or_default();
        }
        Ok(attempts)
    }

    /// Finds the files of an earlier version, in its commit or else in a stored attempt.
    fn source<'v>(&self, versions: &'v Versions, version: &SubmissionTime) -> Option<Source<'v>> {
        if let Some(upload) = versions.upload_at(version) {
            let files = intake::extract_with_sources(upload, self.student_files);
            return Some(Source::Read(Box::new(files)));
        }
        let stored = versions.stored_at(version).and_then(first_result);

        // Read the commit again, because git or an older kit may have missed files. After a force
        // push it may be gone, so then try only if tests were not graded.
        let is_in_history = versions.commits.iter().any(|commit| commit.version == *version);
        if (is_in_history || stored.is_none_or(PartResult::has_ungraded_tests))
            && let (Some(history), Some(commit)) = (&versions.history, &version.commit)
            && let Some(files) = history.graded_files(commit, self.student_files)
        {
            return Some(Source::Read(Box::new(files)));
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
        if let Some(upload) = versions.upload_at(version) {
            return Some(intake::extract(upload, self.student_files).files);
        }
        versions.history.as_ref()?.lab_files(version.commit.as_ref()?, self.student_files).ok()
    }
}

/// Returns the uploads that may count instead of the newest.
pub(crate) fn earlier_uploads(submission: &Submission, list: &StudentFiles) -> Vec<Submission> {
    let Some(newest) = submission.submitted().filter(|_| !submission.is_students_choice()) else {
        return Vec::new();
    };
    let mut uploads = submission.earlier.clone();
    uploads.retain(|upload| upload.submitted().is_some_and(|old| competes(&old, &newest)));
    // A report that is uploaded by itself does not replace the code.
    uploads.retain(|upload| !intake::extract(upload, list).files.is_empty());
    uploads
}

/// Flags the submissions whose listed time an earlier run has seen with other files.
pub(crate) fn flag_reused_times(batch: &mut Batch, store: &Store) -> Result<(), CliError> {
    let members: Vec<Member> = store.read_json(PEOPLE_FILE)?.unwrap_or_default();
    let mut is_stale = false;
    for submission in batch.submissions.iter_mut().filter(|submission| !submission.is_listed) {
        let Some(listed) = submission.submitted().filter(|time| time.source == TimeSource::List)
        else {
            continue;
        };
        // The students' earlier work may have had other IDs.
        let mut ids = BTreeSet::from([&submission.id]);
        for student in &batch.matches.people {
            if student.submission.as_ref() == Some(&submission.id) {
                let records = members.iter().filter(|member| member.id == student.person.id);
                ids.extend(records.flat_map(Member::submissions));
            }
        }
        let mut attempts = Vec::new();
        for id in ids {
            attempts.extend(store.attempts(id)?.into_iter().filter(|old| old.submitted == listed));
        }

        // The files that had this time first are not in doubt. Later ones are stored with the flag.
        let flag = Flag::reused_time(listed.time);
        let is_original = |old: &Attempt| {
            first_result(old).map(|result| &result.files) == batch.hashes.get(&submission.id)
                && !old.flags.contains(&flag)
        };
        if !attempts.is_empty() && !attempts.iter().any(is_original) {
            submission.flags.push(flag);
            is_stale = true;
        }
    }

    for submission in &mut batch.submissions {
        if is_stale && submission.submitted_at.is_none() && submission.flags.is_empty() {
            let message = "The list of times lacks this upload, and may be out of date.";
            submission.flags.push(Flag::maybe_later(message));
        }
    }
    Ok(())
}

/// Returns whether a version is earlier than the newest. A commit's date, which students can set,
/// does not compete with a time from another source.
fn competes(old: &SubmissionTime, newest: &SubmissionTime) -> bool {
    old.time < newest.time && (newest.source.is_repository() || !old.source.is_repository())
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
    // If staff change the list of times but not the files, they correct the stored time.
    let sources = [stored.submitted.source, newest.submitted.source];
    let is_corrected = sources.contains(&TimeSource::List) && has_same_files(stored, newest);
    competes(&stored.submitted, &newest.submitted) && stored.missing_at.is_none() && !is_corrected
}

/// Returns whether a stored attempt comes from a newer download than the one being graded.
fn is_later_upload(stored: &Attempt, newest: &Attempt) -> bool {
    stored.submitted.time > newest.submitted.time
        && !stored.submitted.source.is_repository()
        && !has_same_files(stored, newest)
}
