//! A submission: who handed it in, when, and where its bytes are.

use super::flags::Flag;
use super::input::Input;
use crate::submissions::platforms::{Identity, Number, Platform};
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A submission that has not been read yet.
#[derive(Clone, Serialize, Deserialize)]
pub struct Submission {
    /// A short ID such as `alice`. It is unique within the class, and safe to use as a file name on
    /// any system and as a shell word.
    pub id: String,
    /// The path. Inside an archive: the path of the archive, followed by the path within it.
    #[serde(skip)]
    pub path: PathBuf,
    /// The submitters. There are several if the platform lists the members of a group.
    pub submitters: Vec<Identity>,
    /// The time of submission, if the platform reports it. For a repository: the time of the last
    /// commit, according to the student's clock.
    pub submitted_at: Option<Timestamp>,
    /// Where that time comes from.
    pub(crate) time_source: TimeSource,
    /// The time as the platform wrote it, if that has no zone.
    #[serde(skip)]
    pub(crate) local_time: Option<DateTime>,
    /// Why the time in its name cannot be read, unless staff have given one.
    pub(crate) time_error: Option<String>,
    /// Whether the platform's file name marks it as late.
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
    pub(crate) platform_name: String,
    /// The files and folders, in submission order where known.
    #[serde(skip)]
    pub(crate) pieces: Vec<Piece>,
    /// The revision that was handed in, if this is a repository; `None` for its last commit.
    pub commit: Option<String>,
    /// The other uploads of the same student or team, oldest first.
    #[serde(skip)]
    pub earlier: Vec<Submission>,
    /// Whether it is from the table of submissions, which has all uploads that may count.
    pub is_listed: bool,
    /// Whether staff have entered its time in that table, so that nothing casts doubt on it.
    pub has_entered_time: bool,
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
    /// The last fetch that lacked a commit, although the commit is dated before it.
    Fetch,
}

impl TimeSource {
    /// Returns whether the time is that of a commit, which may have been pushed later.
    pub(crate) fn is_repository(self) -> bool {
        matches!(self, TimeSource::Commit | TimeSource::Fetch)
    }
}

impl std::fmt::Display for TimeSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            TimeSource::Platform => "platform's time",
            TimeSource::List => "list of times",
            TimeSource::Commit => "commit date",
            TimeSource::Fetch => "last fetch without the commit",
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

/// A file or folder in a submission. Most submissions have just one.
#[derive(Clone)]
pub(crate) struct Piece {
    /// The path in the submission; empty if the folder or archive is the whole submission.
    pub(crate) name: String,
    pub(crate) location: Location,
    /// The name of the class's entry that it came from, if there is one.
    pub(crate) upload: Option<String>,
}

/// The location of a piece.
#[derive(Clone)]
pub(crate) enum Location {
    /// A file or folder on disk.
    Disk(PathBuf),
    /// An entry in the class's zip archive, identified by index.
    Zipped(Arc<zip::ZipArchive<Input>>, usize),
    /// A byte range in the class's tar archive.
    Stored(Input),
}

impl Submission {
    /// Returns the path of a submission that can be a repository.
    pub(crate) fn folder(&self) -> Option<&Path> {
        match &self.pieces[..] {
            [Piece { location: Location::Disk(path), .. }] if self.platform.uses_commits() => {
                Some(path)
            }
            _ => None,
        }
    }

    /// Returns whether the platform would have marked this if it were late.
    pub(crate) fn is_marked_on_time(&self) -> bool {
        self.platform.info().marks_late && !self.marked_late
    }

    /// Returns when this was handed in, if that is known.
    pub fn submitted(&self) -> Option<SubmissionTime> {
        Some(SubmissionTime { time: self.submitted_at?, source: self.time_source, commit: None })
    }

    /// Returns whether the times, or else the platform's numbers, show that this came first.
    pub(crate) fn is_known_earlier(&self, other: &Submission) -> bool {
        let has_same_numbering =
            self.platform.info().numbers_all_files || self.submitters == other.submitters;
        // A stale list must not reorder one student's uploads.
        let time_of = |upload: &Submission| match upload.latest_claim() {
            Some(claim) if self.id == other.id => Some(claim.time),
            _ => upload.submitted_at,
        };
        match (time_of(self), time_of(other)) {
            (Some(time), Some(other_time)) if time != other_time => time < other_time,
            // The participants of each assignment get new, higher numbers.
            _ if self.participant().is_some() && self.id == other.id => {
                self.participant() < other.participant()
            }
            _ => has_same_numbering && (1..other.number).contains(&self.number),
        }
    }

    /// Returns the submitter's number, if it is valid for only one assignment.
    pub(crate) fn participant(&self) -> Option<u64> {
        let has_participants = self.platform.info().number == Some(Number::Participant);
        self.submitter_number().filter(|_| has_participants)?.parse().ok()
    }

    /// Returns the number by which the platform identifies the only submitter.
    pub(crate) fn submitter_number(&self) -> Option<&str> {
        let [identity] = &self.submitters[..] else { return None };
        self.platform.info().number?;
        identity.identifiers.get(1).map(String::as_str)
    }

    /// Returns the archive path at which the platform expects this student's feedback page; `None`
    /// if the platform does not accept feedback pages.
    pub fn feedback_path(&self) -> Option<String> {
        (self.platform.info().feedback.as_ref()?.path)(&self.platform_name)
    }

    /// Returns the latest time that any source gives. Staff may yet decide for it, so the earlier
    /// uploads are selected with that.
    pub(crate) fn latest_claim(&self) -> Option<SubmissionTime> {
        let mut latest = self.submitted()?;
        for time in self.flags.iter().filter_map(Flag::alternative_time) {
            latest.time = latest.time.max(time);
        }
        Some(latest)
    }

    /// Returns what the platform calls the submitters.
    pub(crate) fn submitter_names(&self) -> String {
        let names = self.submitters.iter().map(|identity| identity.identifiers.join(" / "));
        Vec::from_iter(names).join(" + ")
    }

    /// Returns each upload by itself, oldest first.
    pub(crate) fn into_uploads(mut self) -> Vec<Submission> {
        let mut uploads = std::mem::take(&mut self.earlier);
        for upload in &mut uploads {
            upload.id.clone_from(&self.id);
        }
        uploads.push(self);
        uploads
    }

    /// Replaces the time.
    pub fn set_time(&mut self, time: Timestamp, source: TimeSource) {
        self.submitted_at = Some(time);
        self.time_source = source;
        self.local_time = None;
        if !source.is_repository() {
            self.time_error = None;
        }
    }

    /// Replaces the time with a list's. `local` is the time as it was written, if that has no zone.
    pub(crate) fn set_listed_time(&mut self, time: Timestamp, local: Option<DateTime>) {
        self.set_time(time, TimeSource::List);
        self.local_time = local;
    }

    /// Reinterprets the submission time in this time zone. Blackboard and Brightspace report local
    /// times without a zone, and those are initially interpreted in this machine's time zone.
    ///
    /// Returns whether the submission has such a timestamp.
    pub fn set_zone(&mut self, zone: &TimeZone) -> bool {
        for upload in &mut self.earlier {
            upload.set_zone(zone);
        }
        let Some(local) = self.local_time else { return false };
        self.submitted_at = local.to_zoned_datetime(zone.clone()).ok().map(|time| time.timestamp());
        self.submitted_at.is_some()
    }
}
