//! A student's grade, and the record of the work that it is based on. `term` calculates it.
//!
//! A *part* is a graded section of a lab, such as `lab2a`. For each part, the
//! [ledger](super::ledger) has an `Entry` with the work that has counted so far. If a later run
//! would lower the points, that recorded work is *kept*: it still counts until staff decide.

use crate::grades::member::{Member, Timing};
use crate::grades::record::{PartResult, Seeds, Student};
use crate::people::{Adjustment, Rubric};
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A student's grade.
#[derive(Clone, Debug, Default)]
pub struct Row {
    /// The student.
    pub member: Member,
    /// The results of the student's submission, scored according to the rubric.
    pub student: Student,
    /// Manual adjustments.
    pub adjustments: Vec<Adjustment>,
    /// The late penalty for each part.
    pub late: BTreeMap<String, f64>,
    /// The student's late days, if the course has a late-day budget.
    pub late_days: Option<LateDays>,
    /// The late parts that earn nothing and use no late days, because that gives the best total.
    pub forfeited: BTreeSet<String>,
    /// Why this grade is incomplete or stale.
    pub caveats: Vec<String>,
    /// The parts for which work that was graded earlier still counts.
    pub kept: BTreeMap<String, Kept>,
    /// The parts whose points come from work that may be newer than the released solution.
    pub after_release: Vec<String>,
    /// The student's entries in the ledger.
    pub entries: Entries,
    /// The rules by which the grade was calculated.
    pub rubric: Rubric,
}

impl Row {
    /// Returns the number of free late days that a part uses.
    pub(super) fn used_late_days(&self, part: &str) -> u64 {
        self.late_days.as_ref().and_then(|days| days.used.get(part)).copied().unwrap_or(0)
    }
}

/// A student's late-day balance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LateDays {
    /// The number of late days per term.
    #[serde(rename = "all")]
    pub total: u64,
    /// The remaining late days.
    #[serde(rename = "left")]
    pub remaining: u64,
    /// The late days used by each part. Parts with the same deadline share them.
    pub used: BTreeMap<String, u64>,
}

/// A part for which the recorded work counts, although the usual rules select something else.
#[derive(Clone, Copy, Debug)]
pub struct Kept {
    /// The seeds of the part's last run.
    pub seeds: Seeds,
    /// Whether the recorded work must be graded again to be comparable.
    pub is_stale: bool,
}

/// The work that counts for one part of a student's grade.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Entry {
    /// The ID of the submission.
    pub submission: String,
    /// The results without the rubric's points. Their `files` identify the version.
    pub result: PartResult,
    /// When a run first counted this version.
    pub(super) first_seen: Timestamp,
    /// When a run first counted this version or an earlier one that passed the same tests.
    pub(super) unchanged_since: Timestamp,
    /// When the part was due and handed in; `None` if that is not recorded.
    pub(super) timing: Option<Timing>,
    /// Whether the work was late. This matters only for work without a `timing`.
    pub(super) is_late: bool,
    /// How many seconds late it was, if that is known.
    pub(super) delay: Option<i64>,
    /// The student's own late-day budget at the time, if the class list set one.
    pub(super) own_late_days: Option<u64>,
    /// The free late days that the part has used. No other part takes them at the cost of points.
    #[serde(default)]
    pub(super) used_late_days: u64,
    /// Whether the part was [forfeited](Row::forfeited).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_forfeited: bool,
    /// The course's rules at the time, to tell a changed rule from a withdrawn extension.
    pub(super) deadline: Option<Timestamp>,
    pub(super) grace: SignedDuration,
    /// Whether staff have decided that nothing with fewer points replaces this.
    pub(super) is_confirmed: bool,
}

impl Entry {
    /// Returns whether a result is for the same version, or passes the same tests.
    pub(super) fn has_same_files_or_outcomes(&self, result: &PartResult) -> bool {
        let old = self.result.results.iter().map(|test| test.status);
        self.result.files == result.files || old.eq(result.results.iter().map(|test| test.status))
    }
}

/// The entries of a student, by part.
pub type Entries = BTreeMap<String, Entry>;
