//! A course's grading rules, as the course file and `rubric.toml` state them.
//!
//! ```toml
//! zone = "Europe/Berlin"                      # time zone of times that do not specify one
//! deadline = 2026-10-01T23:59:00              # or one for each lab or part, in a table [deadline]
//! grace = "15 minutes"                        # added to every deadline
//! late = "10% a day, at least 50%"            # without it, late submissions are marked but not penalized
//! late-days = 4                               # free late days for each student per term
//! late-days-per-deadline = 2                  # how many of them one deadline can use
//! last-day = "5 days"                         # or a date; later work earns nothing
//! teams = "Team"                              # for students in several groups: the team name prefix
//! seeds = 100                                 # runs of each test
//! apart = true                                # judge all labs outside the students' processes, as --final does
//! data-loss = "50%"                           # maximum for a part whose tests show that acknowledged data can be lost
//! hidden = ["lab2d", "lab2b_05_figure8"]      # labs, parts and tests whose results students do not see
//! dropped = []                                # tests that do not count
//!
//! [points]
//! lab2b = 40                                  # a lab or a part: distributed over its tests in proportion to the default points
//! lab2b_05_figure8 = 5                        # a test; with 0, it deducts nothing
//!
//! [limits]
//! seconds = 60                                # time without a result, after which a test is not graded
//! minutes = 30                                # time for all tests of a submission; the remaining ones are not graded
//! megabytes = 2048                            # memory
//! ```

use super::{LastDay, LateRule};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use labs::points::{DEDUCTION, Scoring, TestResult};
use scenario::current_name;
use scenario::line::Listed;
use serde::{Deserialize, Deserializer, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Reads points by test, under the current names. Tests may have been renamed since a rubric was
/// stored.
fn current_points<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<String, f64>, D::Error> {
    let points = BTreeMap::<String, f64>::deserialize(deserializer)?;
    Ok(points.iter().map(|(name, points)| (current_name(name).to_owned(), *points)).collect())
}

fn current_names<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeSet<String>, D::Error> {
    Ok(Vec::<String>::deserialize(deserializer)?
        .iter()
        .map(|name| current_name(name).to_owned())
        .collect())
}

/// A course's grading rules. Unspecified settings keep their defaults.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rubric {
    /// The course's name, for the titles of pages.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The course's parts, which the grader fills in. Empty if they are unknown.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<String>,
    /// The points for each test, by name. Points set for whole parts have already been distributed
    /// over their tests.
    #[serde(deserialize_with = "current_points")]
    pub points: BTreeMap<String, f64>,
    /// What the tests without points deduct, in the labs and parts that the rubric rescales. A test
    /// whose own points are set has no entry, and deducts nothing.
    #[serde(deserialize_with = "current_points", skip_serializing_if = "BTreeMap::is_empty")]
    pub deductions: BTreeMap<String, f64>,
    /// The number of runs per test.
    pub seeds: Option<u64>,
    /// Whether all labs are judged outside the students' processes, even with public seeds.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub apart: bool,
    /// The tests whose results students do not see.
    #[serde(deserialize_with = "current_names")]
    pub hidden: BTreeSet<String>,
    /// The secret tests, which the grader fills in. They are also hidden until they are published.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub secret: BTreeSet<String>,
    /// The tests that do not count. They have no points, cap no part, and are not shown.
    #[serde(deserialize_with = "current_names", skip_serializing_if = "BTreeSet::is_empty")]
    pub dropped: BTreeSet<String>,
    /// How many seconds a program may run without producing a result.
    pub seconds: Option<u64>,
    /// The time limit for all tests of a submission, in minutes.
    pub minutes: Option<u64>,
    /// The memory limit in megabytes.
    pub megabytes: Option<u64>,
    /// The cap on a part's score, as a fraction of its points, if its tests show that acknowledged
    /// data can be lost.
    pub data_loss: Option<f64>,
    /// The deadlines, by part.
    pub deadlines: BTreeMap<String, Timestamp>,
    /// The time after each deadline during which a submission is still on time.
    #[serde(skip_serializing_if = "SignedDuration::is_zero")]
    pub grace: SignedDuration,
    /// The penalty for late submissions, if any.
    pub late: Option<LateRule>,
    /// The number of free late days per term; `None` if the course has no such budget.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub late_days: Option<u64>,
    /// The most free late days that one deadline can use.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub late_days_per_deadline: Option<u64>,
    /// The last day on which late work earns points.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_day: Option<LastDay>,
    /// The team name prefix, for students who are in several groups.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub teams: Option<String>,
    /// The course's time zone, for example `Europe/Berlin`; `None` for this machine's time zone.
    pub zone: Option<String>,
    /// Whether the course's spreadsheets use semicolon delimiters and decimal commas. This is
    /// inferred from the class list.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub semicolons: bool,
    /// Whether a deadline was read in this machine's time zone, because the course has none.
    #[serde(skip)]
    pub has_local_deadline: bool,
    /// Notes about settings that are ambiguous or have no effect.
    #[serde(skip)]
    pub notes: Vec<String>,
}

impl Rubric {
    /// Returns the course's time zone, which defines its day boundaries and is used to interpret
    /// the platforms' local times.
    pub fn time_zone(&self) -> TimeZone {
        self.zone
            .as_ref()
            .and_then(|name| TimeZone::get(name).ok())
            .unwrap_or_else(TimeZone::system)
    }

    /// Returns a test's point value.
    pub fn points_for(&self, test: &Listed) -> f64 {
        self.points.get(&test.name).copied().unwrap_or(f64::from(test.points))
    }

    /// Describes what a test without points can cost under these rules, for a table of tests.
    pub fn describe_zero(&self, test: &str, scoring: Scoring) -> String {
        let deduction = if scoring == Scoring::Original {
            0.0
        } else if self.points.contains_key(test) {
            self.deductions.get(test).copied().unwrap_or(0.0)
        } else {
            DEDUCTION
        };
        labs::points::describe_zero(deduction, self.data_loss != Some(1.0))
    }

    /// Replaces a result's default points and deduction with the course's.
    pub fn apply(&self, result: &mut TestResult) {
        result.set_points(&self.points, &self.deductions);
    }

    /// Returns how many of a student's remaining late days one deadline can use.
    pub fn usable_late_days(&self, remaining: u64) -> u64 {
        remaining.min(self.late_days_per_deadline.unwrap_or(u64::MAX))
    }

    /// Returns the settings that students are told about and that differ from those in `other`.
    pub fn differences(&self, other: &Rubric) -> Vec<&'static str> {
        let settings = [
            ("points", self.points != other.points),
            ("dropped", self.dropped != other.dropped),
            ("data-loss", self.data_loss != other.data_loss),
            ("seeds", self.seeds != other.seeds),
            ("deadline", self.deadlines != other.deadlines),
            ("grace", self.grace != other.grace),
            ("late", self.late != other.late),
            ("late-days", self.late_days != other.late_days),
            ("late-days-per-deadline", self.late_days_per_deadline != other.late_days_per_deadline),
            ("last-day", self.last_day != other.last_day),
        ];
        settings.into_iter().filter(|(_, differs)| *differs).map(|(name, _)| name).collect()
    }
}

/// Returns the deductions of the tests without points, if these tests share `points`. Deductions
/// scale with the other tests' points, so that they keep their weight.
pub(super) fn scale_deductions(points: f64, tests: &[&Listed]) -> Vec<(String, f64)> {
    let total: u32 = tests.iter().map(|test| test.points).sum();
    let scale = if total == 0 { 1.0 } else { points / f64::from(total) };
    let deduction = (DEDUCTION * scale * 100.0).round() / 100.0;
    let without_points = tests.iter().filter(|test| test.points == 0);
    without_points.map(|test| (test.name.clone(), deduction)).collect()
}

/// Distributes a part's points among the tests that have no explicit value, in proportion to their
/// default points. Each share is a multiple of 0.01, and the shares add up exactly.
pub(super) fn distribute_points(points: f64, tests: &[&Listed]) -> Vec<(String, f64)> {
    let total: u32 = tests.iter().map(|test| test.points).sum();
    let hundredths = (points * 100.0).round();

    // Round the running total instead of each share, so that rounding errors do not add up.
    let mut shares = Vec::new();
    let mut default_points_so_far = 0;
    let mut hundredths_so_far = 0.0;
    for test in tests {
        default_points_so_far += test.points;
        let running_total =
            (hundredths * f64::from(default_points_so_far) / f64::from(total.max(1))).round();
        shares.push((test.name.clone(), (running_total - hundredths_so_far) / 100.0));
        hundredths_so_far = running_total;
    }
    shares
}
