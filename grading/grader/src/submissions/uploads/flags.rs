//! Reasons why the wrong version of a submission may count, or the right one with the wrong
//! time.
//!
//! A flag never changes points. Staff decide, with `cargo grade choose`.

use super::submission::{SubmissionTime, TimeSource};
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::{Offset, TimeZone};
use serde::{Deserialize, Serialize};

const TIME_FORMAT: &str = "%Y-%m-%d %H:%M UTC";

/// Something about a submission that staff should decide.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Flag {
    /// What was found, in one or two sentences.
    pub message: String,
    /// What may be wrong.
    pub concern: Concern,
    /// The commits that staff may choose instead, each with the time that would count.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub commits: Vec<SubmissionTime>,
    /// The commit that was graded as the newest version, if it may be among those.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub newest_commit: Option<String>,
    /// The command of the run that raised the flag, without `--out`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<String>,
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
    /// Points depend on the date of this commit, which is before a fetch that lacked it.
    Backdated(String),
    /// An upload without a student may be this student's.
    Owner,
    /// The student's repository could not be cloned or updated.
    Clone {
        /// The command that failed.
        command: String,
    },
    /// Two sources contradict each other about the time.
    Lateness {
        /// The time that does not count; `None` if it is only known to be after the deadline.
        other: Option<Timestamp>,
    },
    /// The platform contradicts a late penalty.
    Penalty {
        /// The student's deadline on the platform, if that is known.
        due: Option<Timestamp>,
    },
    /// The part has two sources for the student, or another one than was recorded.
    Sources,
    /// An earlier upload may be the last one before the deadline, but a time is missing.
    Untimed,
    /// The work counts for students who were not in its team when it was imported.
    Team,
    /// More lines of work were merged than are graded for this part.
    Lines(String),
    /// Another source of times would make a teammate's upload the last one.
    Order,
}

impl Flag {
    /// Creates a flag that offers no commits.
    pub fn new(message: String, concern: Concern) -> Flag {
        Flag { message, concern, commits: Vec::new(), newest_commit: None, run: None }
    }

    /// Whether the student may have work that the grader has not seen.
    pub(crate) fn is_about_missing_work(&self) -> bool {
        matches!(self.concern, Concern::Owner | Concern::Clone { .. })
    }

    /// Returns the time that another source gives, if that is what the flag is about.
    pub(crate) fn alternative_time(&self) -> Option<Timestamp> {
        match self.concern {
            Concern::Lateness { other } => other,
            _ => None,
        }
    }

    pub(crate) fn offering(mut self, commit: &str, time: Timestamp, source: TimeSource) -> Flag {
        self.commits.push(SubmissionTime { time, source, commit: Some(commit.to_owned()) });
        self
    }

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

    /// Says that `source` contradicts a `listed` time.
    pub(crate) fn other_time(listed: Timestamp, other: Timestamp, source: &str) -> Flag {
        let message = format!(
            "The list of times says {}. {source} says {}.",
            format_time(listed),
            format_time(other)
        );
        Flag::new(message, Concern::Lateness { other: Some(other) })
    }

    /// Says that a list has given this time to other files before.
    pub(crate) fn reused_time(listed: Timestamp) -> Flag {
        Flag::maybe_later(&format!(
            "The list of times says {}, as it did for other files, so it may be out of date.",
            format_time(listed)
        ))
    }

    /// Says that no list has given an upload a time.
    pub(crate) fn missing_time() -> Flag {
        Flag::maybe_later("The list of times has no time for this upload, so it counts as on time.")
    }

    /// Says that a platform gives a student their own deadline.
    pub(crate) fn extension(platform: &str, due: Timestamp) -> Flag {
        let message = format!(
            "{platform} has an extension until {}, which the class list lacks.",
            format_time(due)
        );
        Flag::new(message, Concern::Penalty { due: Some(due) })
    }

    /// Reads an extension that was read in the `old` zone in the `new` one.
    pub(crate) fn change_zone(&mut self, old: &TimeZone, new: &TimeZone) {
        if let Concern::Penalty { due: Some(due) } = &mut self.concern
            && let Ok(moved) = old.to_datetime(*due).to_zoned_datetime(new.clone())
        {
            self.message =
                self.message.replace(&format_time(*due), &format_time(moved.timestamp()));
            *due = moved.timestamp();
        }
    }

    /// Says that a platform calls an upload late, which matters only if its listed time is not.
    pub(crate) fn marked_late(platform: &str) -> Flag {
        Flag::maybe_later(&format!(
            "{platform} marks the upload as late, but the list of times does not."
        ))
    }

    pub(crate) fn maybe_on_time(message: String) -> Flag {
        Flag::new(message, Concern::Penalty { due: None })
    }

    pub(crate) fn maybe_later(message: &str) -> Flag {
        Flag::new(message.to_owned(), Concern::Lateness { other: None })
    }

    pub(crate) fn version(message: String) -> Flag {
        Flag::new(message, Concern::Version)
    }

    pub(crate) fn time(message: String, claimed: Option<Timestamp>, recorded: Timestamp) -> Flag {
        Flag::new(message, Concern::Time { claimed, recorded })
    }
}

pub(crate) fn format_time(time: Timestamp) -> String {
    time.strftime(TIME_FORMAT).to_string()
}
