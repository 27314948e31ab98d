//! Finds submissions, and extracts the student files from them.
//!
//! A class is a folder or an archive with one folder, archive or git repository per student, named
//! according to the platform's scheme. [`find`] lists the submissions and [`extract`] reads one of
//! them. Only the files listed in `labs/student-files.toml` are extracted, from wherever they are
//! in the submission. If a submission contains a student-designed core, the open-style file list
//! applies.
//!
//! Invariants: nothing in a submission is executed, not even by git. Nothing is written to disk
//! under a name that a student chose, except the reflogs of valid branch names in a temporary
//! folder. Links are not followed, and pipes and devices are not opened. The resources per
//! submission are limited:
//!
//! | resource | maximum |
//! |---|---|
//! | source file | 1 MiB |
//! | nested archive, copied to an unnamed temporary file | 256 MiB; 1 GiB in the archive of a class |
//! | data decompressed only to skip it | 4 GiB |
//! | branches, tags and reflogs | 64 MiB |
//! | files and folders | 100,000, in 40 levels |
//! | files with the name of a student file | 500 |
//!
//! This module never assigns points. Submissions that cannot be read are held for review.

mod archived_git;
mod archives;
mod choose;
mod class_entries;
mod collect;
mod find;
mod flags;
mod folder;
mod git;
mod git_dir;
mod gradescope;
mod history;
mod input;
mod lfs;
mod names;
mod numbered;
mod platforms;
mod refs;
mod repository;
mod tar_archive;
mod unpack;
mod walk;
mod zip_archive;

pub(crate) use class_entries::CRATES_DIR;
pub use find::{ClassContents, find};
pub use flags::{Concern, Flag};
pub use git::RepositoryError;
pub use history::History;

use collect::Collector;
use input::Input;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use labs::files::Files;
use labs::student_files::StudentFiles;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A submission that has not been read yet.
#[derive(Clone)]
pub struct Submission {
    /// A short ID such as `alice`. It is unique within the class, and safe to use as a file name on
    /// any system and as a shell word.
    pub id: String,
    /// The path. Inside an archive: the path of the archive, followed by the path within it.
    pub path: PathBuf,
    /// The submitters. There are several if the platform lists the members of a group.
    pub submitters: Vec<Identity>,
    /// The time of submission, if the platform reports it. For a repository: the time of the last
    /// commit, according to the student's clock.
    pub submitted_at: Option<Timestamp>,
    /// Where that time comes from.
    time_source: TimeSource,
    /// Whether the platform's file name marks it as late. Only Canvas does this.
    pub marked_late: bool,
    /// The platform's number for the last submitted file; 0 if there is none. Later submissions
    /// have higher numbers.
    pub number: u64,
    /// Whether the identifying number could have been forged by the student as part of a file name.
    pub may_be_forged: bool,
    /// The platform the submission was downloaded from.
    pub platform: Platform,
    /// What staff should decide, once the submission has been [inspected](Submission::inspect).
    pub flags: Vec<Flag>,
    /// The platform's name for the submission, or for its last file.
    platform_name: String,
    /// The files and folders, in submission order where known.
    pieces: Vec<Piece>,
}

/// Where the time of a submission comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TimeSource {
    /// The platform's download.
    Platform,
    /// The instructor's list of times.
    List,
    /// The date of a commit, which students can set.
    Commit,
}

impl std::fmt::Display for TimeSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            TimeSource::Platform => "platform's time",
            TimeSource::List => "list of times",
            TimeSource::Commit => "commit date",
        })
    }
}

/// When a version of a student's work was handed in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubmissionTime {
    /// The time.
    pub time: Timestamp,
    /// Where it comes from.
    pub source: TimeSource,
    /// The ID of the commit, if it is an earlier one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
}

/// Everything that a platform reports about one person: names, logins, email addresses and numbers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    /// The identifiers, most specific first.
    pub identifiers: Vec<String>,
}

/// The platform whose naming scheme a submission follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Platform {
    /// Canvas: "Download submissions".
    Canvas,
    /// Moodle: "Download all submissions".
    Moodle,
    /// Gradescope: "Export submissions".
    Gradescope,
    /// Blackboard: "Assignment file download".
    Blackboard,
    /// Brightspace: "Download" in a submission folder.
    Brightspace,
    /// GitHub Classroom or Classroom 50 repositories.
    GitHub,
    /// Manually named folders or archives.
    Plain,
}

impl Platform {
    /// All platforms.
    pub(crate) const ALL: [Platform; 7] = [
        Platform::Canvas,
        Platform::Moodle,
        Platform::Gradescope,
        Platform::Blackboard,
        Platform::Brightspace,
        Platform::GitHub,
        Platform::Plain,
    ];

    /// Returns whether students submit commits instead of files.
    fn uses_commits(self) -> bool {
        matches!(self, Platform::GitHub | Platform::Plain)
    }
}

/// A file or folder in a submission. Most submissions have just one.
#[derive(Clone)]
struct Piece {
    /// The path in the submission; empty if the folder or archive is the whole submission.
    name: String,
    location: Location,
}

/// The location of a piece.
#[derive(Clone)]
enum Location {
    /// A file or folder on disk.
    Disk(PathBuf),
    /// An entry in the class's zip archive, identified by index.
    Zipped(Arc<zip::ZipArchive<Input>>, usize),
    /// A byte range in the class's tar archive.
    Stored(Input),
}

/// The student files of one submission, with notes about the rest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExtractedFiles {
    /// The files, keyed by workspace path, as UTF-8 with `\n` line endings.
    pub files: Files,
    /// The workspace paths of the missing student files. The starter's stubs are used instead.
    pub missing: Vec<String>,
    /// The workspace paths of other Rust files found next to the student files. Most belong to the
    /// kit and are never used. Any others were added by the student and have no effect.
    pub ignored: Vec<String>,
    /// Notes for the student and the instructor.
    pub notes: Vec<String>,
    /// Why the submission needs review before it can be graded: it contains no student files, or
    /// the missing ones may have been unreadable.
    pub review_reason: Option<String>,
    /// The notes that staff should decide on.
    pub flags: Vec<Flag>,
    /// The note that says which of several numbered attempts was used.
    pub attempt_note: Option<String>,
    /// All sources in the graded tree, by workspace path. [`extract`] leaves this empty.
    pub sources: Files,
}

impl ExtractedFiles {
    /// Adds a note that staff should decide on.
    fn flag(&mut self, note: String) {
        self.flags.push(Flag::version(note.clone()));
        self.notes.push(note);
    }
}

impl Submission {
    /// Creates a submission from a folder, an archive or a repository that is not part of a class.
    /// Its name becomes the ID.
    pub fn from_path(path: &Path) -> Submission {
        let file =
            path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
        let name = names::strip_archive_extension(&file);
        Submission {
            id: names::Ids::default().assign(&[name]),
            path: path.to_owned(),
            submitters: vec![Identity { identifiers: vec![name.to_owned()] }],
            submitted_at: repository::last_commit_time(path),
            time_source: TimeSource::Commit,
            marked_late: false,
            number: 0,
            may_be_forged: false,
            platform: Platform::Plain,
            flags: Vec::new(),
            platform_name: file.clone(),
            pieces: vec![Piece {
                name: if path.is_dir() { String::new() } else { file.clone() },
                location: Location::Disk(path.to_owned()),
            }],
        }
    }

    /// Returns the archive path at which the platform expects this student's feedback page; `None`
    /// if the platform does not accept feedback pages.
    pub fn feedback_path(&self) -> Option<String> {
        platforms::feedback_path(self.platform, &self.platform_name)
    }

    /// Returns the path of a submission that can be a repository.
    fn folder(&self) -> Option<&Path> {
        match &self.pieces[..] {
            [Piece { location: Location::Disk(path), .. }] if self.platform.uses_commits() => {
                Some(path)
            }
            _ => None,
        }
    }

    /// Returns when this was handed in, if that is known.
    pub fn submitted(&self) -> Option<SubmissionTime> {
        Some(SubmissionTime { time: self.submitted_at?, source: self.time_source, commit: None })
    }

    /// Replaces the time.
    pub fn set_time(&mut self, time: Timestamp, source: TimeSource) {
        self.submitted_at = Some(time);
        self.time_source = source;
    }

    /// Reinterprets the submission time in this time zone. Blackboard and Brightspace report local
    /// times without a zone, and those are initially interpreted in this machine's time zone.
    ///
    /// Returns whether the submission has such a timestamp.
    pub fn set_zone(&mut self, zone: &TimeZone) -> bool {
        let has_local_times = matches!(self.platform, Platform::Blackboard | Platform::Brightspace);
        if has_local_times && let Some(time) = self.submitted_at {
            let local = time.to_zoned_datetime(TimeZone::system()).datetime();
            self.submitted_at =
                local.to_zoned_datetime(zone.clone()).ok().map(|time| time.timestamp());
        }
        has_local_times && self.submitted_at.is_some()
    }
}

/// Extracts the student files from a submission.
pub fn extract(submission: &Submission, student_files: &StudentFiles) -> ExtractedFiles {
    Reader { submission, student_files, with_sources: false }.read()
}

/// Extracts the student files and the [other sources](ExtractedFiles::sources), of which a starter
/// has fifty times as many.
pub fn extract_with_sources(
    submission: &Submission,
    student_files: &StudentFiles,
) -> ExtractedFiles {
    Reader { submission, student_files, with_sources: true }.read()
}

/// Extracts the files of one submission.
struct Reader<'a> {
    submission: &'a Submission,
    student_files: &'a StudentFiles,
    /// Whether to fill in [`ExtractedFiles::sources`].
    with_sources: bool,
}

impl Reader<'_> {
    fn read(&self) -> ExtractedFiles {
        // If the submission contains numbered attempts, read the one that counts again by itself,
        // so that the others neither fill its gaps nor use up its limits.
        let mut collector = self.read_pieces(None);
        let attempt = collector.attempts.choose();
        let attempt_number = attempt.as_ref().map(|attempt| attempt.number);
        if attempt_number.is_some() {
            collector = self.read_pieces(attempt_number);
        }

        let checkout = self.choose_files(collector);
        let mut extracted = self.prefer_last_commit(checkout, attempt_number);
        if let Some(attempt) = attempt {
            extracted.notes.push(attempt.note.clone());
            extracted.attempt_note = Some(attempt.note);
        }
        extracted
    }

    /// If the submission is a repository, returns the files of its last commit instead of those
    /// in its folder, the `checkout`.
    fn prefer_last_commit(
        &self,
        mut checkout: ExtractedFiles,
        attempt: Option<u64>,
    ) -> ExtractedFiles {
        let Some(folder) = self.submission.folder() else { return checkout };
        match repository::collect(folder, self.collector(attempt)) {
            None => checkout,
            Some(Ok(committed)) => compare_with_checkout(self.choose_files(committed), checkout),
            Some(Err(RepositoryError::Failure(cause))) => {
                // Hold it for review. The folder may differ from the commit, and grading it could
                // cost points.
                let reason =
                    format!("Cannot read the repository: {cause}. Fix this, and grade again.");
                checkout.notes.push(reason.clone());
                ExtractedFiles { review_reason: Some(reason), ..checkout }
            }
            Some(Err(RepositoryError::Defect(error))) => {
                checkout.flag(format!(
                    "No commit could be read because {error}. The files in the folder were used \
                     instead."
                ));
                checkout
            }
        }
    }

    fn collector(&self, only_attempt: Option<u64>) -> Collector {
        let mut collector = unpack::collector(self.student_files);
        collector.only_attempt = only_attempt;
        if self.with_sources {
            collector.kit_sources = Some(Files::new());
        }
        collector
    }

    /// Collects the candidates in all files and folders of the submission.
    fn read_pieces(&self, only_attempt: Option<u64>) -> Collector {
        let mut collector = self.collector(only_attempt);
        let is_order_known = self.submission.number > 0;
        for (number, piece) in self.submission.pieces.iter().enumerate() {
            collector.piece_number = if is_order_known { number } else { 0 };
            unpack::read_piece(&mut collector, piece);
        }
        collector
    }

    fn choose_files(&self, mut collector: Collector) -> ExtractedFiles {
        lfs::replace_pointers(&mut collector, self.submission, self.student_files);
        choose::choose(collector, self.student_files)
    }
}

/// Returns the `committed` files, with a flag if the checkout has uncommitted changes.
fn compare_with_checkout(
    mut committed: ExtractedFiles,
    checkout: ExtractedFiles,
) -> ExtractedFiles {
    // A bare repository or a sparse checkout lacks files, which is not a change.
    let changed =
        checkout.files.iter().filter(|(path, bytes)| committed.files.get(*path) != Some(bytes));
    let paths: Vec<&str> = changed.map(|(path, _)| path.as_str()).collect();
    if !paths.is_empty() {
        committed.flag(format!(
            "Only the last commit is graded. These files have uncommitted changes: {}.",
            paths.join(", ")
        ));
    }
    committed.sources.extend(checkout.sources);
    committed
}
