//! The results of grading, as stored in one file per student and in `grades.json`.
//!
//! Other programs may read these formats: existing fields keep their names and meanings, and new
//! fields may be added. Readers should ignore unknown fields.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The format version. It is incremented only if a reader of the previous version would
/// misinterpret the data.
pub const FORMAT_VERSION: u32 = 1;

/// The conditions under which a part was graded. They are the same for the whole class, so grades
/// are comparable.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GradingConditions {
    /// The kit version: a hash of everything that affects a run, except student code.
    pub kit: String,
    /// The sandbox for students' code: `full`, `contained` or `none`.
    pub sandbox: String,
    /// The seeds used for the runs.
    pub seeds: Seeds,
    /// The last Raft part whose solution had been released. Tests that failed with the student's
    /// own Raft were retried with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub solved: Option<String>,
    /// A hash of what else can change a result: the compiler, the memory limit and the released
    /// solution's code.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub setup: String,
}

impl GradingConditions {
    /// Returns the first difference that makes two students' grades incomparable.
    pub(crate) fn difference(&self, other: &GradingConditions) -> Option<&'static str> {
        let differences = [
            (self.kit != other.kit, "kits"),
            (self.seeds != other.seeds, "seeds"),
            (self.sandbox != other.sandbox, "sandboxes"),
            (self.solved != other.solved, "released solutions (--solved)"),
        ];
        differences.into_iter().find(|(differs, _)| *differs).map(|(_, description)| description)
    }
}

/// The seeds used to run each test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seeds {
    /// The first seed.
    pub first: u64,
    /// The number of consecutive seeds.
    pub count: u64,
    /// Whether the seeds are secret until the grades are published.
    #[serde(default)]
    pub secret: bool,
}

/// A course test and its point value.
#[derive(Clone, Debug, PartialEq)]
pub struct Test {
    /// The name, for example `lab2b_05_figure8`.
    pub name: String,
    /// The part of the course, for example `lab2b`.
    pub part: String,
    /// The points for passing.
    pub points: f64,
    /// What the test checks.
    pub description: String,
}

/// The results of a student's submissions.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Student {
    /// The ID that identifies the submission in commands.
    pub id: String,
    /// The graded parts, by name.
    pub parts: BTreeMap<String, PartResult>,
}

/// The results of one part.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PartResult {
    /// The conditions under which it was graded.
    #[serde(rename = "terms")]
    pub conditions: GradingConditions,
    /// The hash of the graded files, which are stored under this name.
    pub files: String,
    /// Notes about the submission for the student and the instructor.
    #[serde(default)]
    pub notes: Vec<String>,
    /// One result per test, in course order.
    pub results: Vec<TestResult>,
    /// The cap on this part's score, if a bug triggered one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ceiling: Option<Ceiling>,
}

/// The score cap for a part whose code can lose acknowledged data.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Ceiling {
    /// The maximum number of points.
    pub points: f64,
    /// The first test that revealed the bug.
    pub test: String,
}

/// Reads the name of a test, which may have been renamed since it was stored.
fn current_name<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    Ok(scenario::current_name(&String::deserialize(deserializer)?).to_owned())
}

/// The result of one test.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TestResult {
    /// The name of the test.
    #[serde(deserialize_with = "current_name")]
    pub test: String,
    /// The points for passing.
    pub worth: f64,
    /// The outcome used for the grade.
    pub status: Status,
    /// The failing seed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seed: Option<u64>,
    /// Why the test did not pass, in one sentence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// An identifier for the cause. It is the same for all failures with that cause, across all
    /// students.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
    /// The failure report that the student's own kit would print. `grades.json` omits it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub report: Option<String>,
    /// Whether the test passed only after the student's Raft was replaced by the reference's.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub on_reference: bool,
    /// Whether the failure reveals a bug that can make servers lose acknowledged data.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub loses_data: bool,
    /// How long the runs took on this machine. It is never stored, because it differs between runs.
    #[serde(skip)]
    pub duration: Duration,
}

/// The outcome of a test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Status {
    /// The test passed with every seed.
    Passed,
    /// The student's code failed the test.
    Failed,
    /// The outcome is unknown: the kit or the machine is at fault, a platform limit was reached, or
    /// the submission needs review.
    NotGraded,
}

impl TestResult {
    /// Creates the result of a test that passed.
    pub fn passed(test: &Test) -> TestResult {
        TestResult {
            test: test.name.clone(),
            worth: test.points,
            status: Status::Passed,
            seed: None,
            reason: None,
            cause: None,
            report: None,
            on_reference: false,
            loses_data: false,
            duration: Duration::ZERO,
        }
    }

    /// Returns the command that reproduces the failure on a student's machine. Raft tests run as
    /// they were graded, with one process per server.
    pub fn replay_command(&self) -> Option<String> {
        let seed = self.seed.filter(|_| self.status == Status::Failed)?;
        let option = if ["lab2", "lab4"].iter().any(|lab| self.test.starts_with(lab)) {
            " --apart"
        } else {
            ""
        };
        Some(format!("cargo labs replay {} {seed}{option}", self.test))
    }

    /// Creates the result of a test that did not pass, with the reason.
    pub fn not_passed(test: &Test, status: Status, reason: &str) -> TestResult {
        TestResult { status, reason: Some(reason.to_owned()), ..TestResult::passed(test) }
    }
}

/// Returns the lab to which a part belongs: `lab2` for `lab2b`.
pub fn lab(part: &str) -> &str {
    part.trim_end_matches(|last: char| last.is_ascii_lowercase())
}

/// Returns whether a part is selected by these `--part` options. Without any, all parts are.
pub(crate) fn is_selected(part: &str, prefixes: &[String]) -> bool {
    prefixes.is_empty() || prefixes.iter().any(|prefix| part.starts_with(prefix))
}

/// The points for a lab or part.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Points {
    /// The points earned from passed tests.
    pub points: f64,
    /// The points for ungraded tests, which need review.
    #[serde(rename = "open")]
    pub ungraded: f64,
    /// The maximum possible points.
    #[serde(rename = "most")]
    pub max: f64,
}

impl std::iter::Sum for Points {
    fn sum<I: Iterator<Item = Points>>(points: I) -> Points {
        points.fold(Points::default(), |left, right| Points {
            points: left.points + right.points,
            ungraded: left.ungraded + right.ungraded,
            max: left.max + right.max,
        })
    }
}

impl PartResult {
    pub(crate) fn has_ungraded_tests(&self) -> bool {
        self.results.iter().any(|result| result.status == Status::NotGraded)
    }

    /// Returns this part's score, based on its test results and its ceiling.
    pub fn points(&self) -> Points {
        let points = self.results.iter().map(|result| Points {
            points: if result.status == Status::Passed { result.worth } else { 0.0 },
            ungraded: if result.status == Status::NotGraded { result.worth } else { 0.0 },
            max: result.worth,
        });
        let total: Points = points.sum();
        let Some(Ceiling { points: ceiling, .. }) = self.ceiling else { return total };
        let points = total.points.min(ceiling);
        Points { points, ungraded: total.ungraded.min(ceiling - points), ..total }
    }
}

impl Student {
    /// Returns the score for this lab or part, based on its test results and ceilings. An empty
    /// name stands for the total.
    pub fn points(&self, lab_or_part: &str) -> Points {
        let parts = self.parts.iter().filter(|(part, _)| part.starts_with(lab_or_part));
        parts.map(|(_, part)| part.points()).sum()
    }

    /// Returns all results in course order.
    pub fn results(&self) -> impl Iterator<Item = &TestResult> {
        self.parts.values().flat_map(|part| &part.results)
    }

    /// Returns the first failed test that is worth points, or else the first test that is not
    /// graded.
    pub fn first_problem(&self) -> Option<&TestResult> {
        let first_with =
            |status| self.results().find(|result| result.worth > 0.0 && result.status == status);
        first_with(Status::Failed).or_else(|| first_with(Status::NotGraded))
    }
}

/// Returns the labs for which at least one student has a result.
pub fn labs<'a>(students: impl IntoIterator<Item = &'a Student>) -> Vec<&'a str> {
    let parts = students.into_iter().flat_map(|student| student.parts.keys());
    parts.map(|part| lab(part)).collect::<BTreeSet<_>>().into_iter().collect()
}

/// Formats points without trailing zeros.
pub fn format_points(points: f64) -> String {
    let rounded = format!("{points:.2}");
    let trimmed = rounded.trim_end_matches('0').trim_end_matches('.');
    if trimmed == "-0" { "0".to_owned() } else { trimmed.to_owned() }
}
