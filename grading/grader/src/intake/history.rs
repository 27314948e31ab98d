//! The earlier versions of a submission that is a git repository, or an archive with one.

use super::archived_git::ArchivedGit;
use super::repository::Repository;
use super::{
    ExtractedFiles, Platform, Submission, SubmissionTime, TimeSource, choose, flags, unpack,
};
use labs::files::Files;
use labs::student_files::StudentFiles;

/// The commits of a submission.
pub struct History {
    repository: Repository,
    /// The objects that were copied out of an archive.
    _copy: Option<ArchivedGit>,
}

impl History {
    /// Returns the history of a submission whose time is a commit's date. A platform's time cannot
    /// be forged, so commits do not compete with it.
    pub fn for_submission(
        submission: &Submission,
        student_files: &StudentFiles,
    ) -> Option<History> {
        submission.submitted().filter(|submitted| submitted.source == TimeSource::Commit)?;
        History::open(submission, student_files)
    }

    /// Returns the history of a submission, wherever its time comes from.
    pub fn open(submission: &Submission, student_files: &StudentFiles) -> Option<History> {
        History::on_disk(submission).or_else(|| History::find_nested(submission, student_files))
    }

    fn on_disk(submission: &Submission) -> Option<History> {
        Some(History { repository: Repository::at(submission.folder()?)?, _copy: None })
    }

    /// Finds a commit by its branch or by the start of its ID.
    pub fn resolve(&self, name: &str) -> Option<SubmissionTime> {
        self.repository.resolve(name)
    }

    /// Returns the history of a repository inside a submission, if its last commit has the files
    /// that are graded.
    fn find_nested(submission: &Submission, student_files: &StudentFiles) -> Option<History> {
        let mut collector = unpack::collector(student_files);
        collector.git = Some(ArchivedGit::default());
        for piece in &submission.pieces {
            unpack::read_piece(&mut collector, piece);
        }
        let copy = collector.git.take()?;
        let history =
            History { repository: Repository::open(copy.finish()?).ok()?, _copy: Some(copy) };
        let committed_files = history.files(&history.repository.commit, student_files)?.files;
        (committed_files == super::extract(submission, student_files).files).then_some(history)
    }

    /// Returns the commits of the branch itself, and then all its ancestors. Either may have the
    /// version that a student had at some time: the second also contains merged branches, but those
    /// may be the instructor's.
    pub fn lines(&self) -> [Vec<SubmissionTime>; 2] {
        [true, false].map(|first_parent| self.repository.commits(first_parent))
    }

    /// Returns the student files of a commit; `None` if it has none, or cannot be read.
    pub fn files(&self, commit: &str, student_files: &StudentFiles) -> Option<ExtractedFiles> {
        let mut collector = unpack::collector(student_files);
        collector.kit_sources = Some(Files::new());
        self.repository.read(commit, &mut collector).ok()?;
        Some(choose::choose(collector, student_files)).filter(|files| files.review_reason.is_none())
    }
}

impl Submission {
    /// Extracts the student files, and sets the submission's flags.
    pub fn inspect(&mut self, student_files: &StudentFiles) -> ExtractedFiles {
        let extracted = super::extract(self, student_files);
        self.flags.clone_from(&extracted.flags);
        if let Some(history) =
            History::on_disk(self).or_else(|| History::for_submission(self, student_files))
        {
            self.flags.extend(flags::in_history(&history.repository, student_files));
        }
        extracted
    }

    /// Gives a submission without a time the date of the last commit of a repository inside it.
    pub fn find_time_inside(&mut self, student_files: &StudentFiles) {
        // Canvas says whether a submission is late.
        if self.submitted_at.is_none()
            && self.platform != Platform::Canvas
            && let Some(time) = History::find_nested(self, student_files)
                .and_then(|history| history.repository.last_commit_time())
        {
            self.set_time(time, TimeSource::Commit);
        }
    }
}
