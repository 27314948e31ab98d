//! `results.json` in Gradescope's format.
//!
//! The rules are in Gradescope's "Autograder Specifications": a test without a score is only
//! displayed; a test with less than its maximum score counts as failed unless stated otherwise; a
//! top-level `score` replaces the sum of the tests; top-level text is markup unless `output_format`
//! says otherwise; and "if test cases are hidden, students will not be able to see their total
//! score".
//!
//! An ungraded test has no score, and an additional hidden test hides the total, which would
//! otherwise look like a final grade. The instructor sees the hidden test, which says what to do.
//! Entering a zero or omitting the test would cost students points through no fault of their own.

use super::{NOT_GRADED_MESSAGE, corrections, output, remarks};
use crate::grades::gradebook::Row;
use crate::grades::record::{Status, TestResult, format_points};
use crate::text::sanitize;

use serde::Serialize;
use std::collections::BTreeSet;

/// A larger difference between the total and the sum of the tests is not due to rounding.
const MAX_ROUNDING_ERROR: f64 = 0.001;

/// The contents of the file. Fields without a value are omitted.
#[derive(Debug, Serialize)]
pub(crate) struct Results {
    output: String,
    output_format: &'static str,
    test_output_format: &'static str,
    test_name_format: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    execution_time: Option<u64>,
    /// The total, if the course's tests alone do not add up to it.
    #[serde(skip_serializing_if = "Option::is_none")]
    score: Option<f64>,
    tests: Vec<Case>,
}

/// A test.
#[derive(Debug, Default, Serialize)]
struct Case {
    name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    score: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_score: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<&'static str>,
    output: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    visibility: Option<&'static str>,
}

/// Returns the results for this row. Students do not see the `hidden` tests. `seconds` is the
/// grading time, if known.
pub(crate) fn results(row: &Row, hidden: &BTreeSet<String>, seconds: Option<u64>) -> Results {
    let mut tests: Vec<Case> =
        row.student.results().map(|result| case(row, result, hidden)).collect();
    let mut lines = Vec::new();

    // Hide the total while points are pending.
    let ungraded = row.total().ungraded;
    if ungraded > 0.0 {
        lines.push(format!(
            "{} points are still pending because some tests could not be graded; see each test for \
             the reason. Your total is hidden until they are graded. Submit again, or ask your \
             instructor.",
            format_points(ungraded)
        ));
        tests.push(incomplete_marker(&format!("{} points are pending.", format_points(ungraded))));
    }
    lines.extend(remarks(row, hidden));

    // State the total if the tests do not add up to it, and list what makes the difference.
    let total = row.total().points;
    let sum: f64 = tests.iter().filter_map(|test| test.score).sum();
    let needs_total = row.student.is_limited() || (total - sum).abs() > MAX_ROUNDING_ERROR;
    let score = if needs_total { Some(total) } else { None };
    for correction in corrections(row, hidden) {
        tests.push(Case {
            name: correction.name,
            score: Some(correction.points),
            max_score: Some(0.0),
            visibility: if correction.is_hidden { Some("hidden") } else { None },
            ..Case::default()
        });
    }
    Results { score, ..build_results(&lines.join("\n"), seconds, tests) }
}

/// Returns the results to report when nothing could be graded.
pub(crate) fn error_results(reason: &str) -> Results {
    build_results(NOT_GRADED_MESSAGE, None, vec![incomplete_marker(reason)])
}

/// Creates the instructor-only test that hides the total.
fn incomplete_marker(reason: &str) -> Case {
    Case {
        name: "Not fully graded".to_owned(),
        status: Some("failed"),
        output: sanitize(&format!(
            "{reason} Students do not see this test, but it hides their total. Grade the \
             submission again here, or with `cargo grade run` on a faster machine."
        )),
        visibility: Some("hidden"),
        ..Case::default()
    }
}

fn build_results(output: &str, seconds: Option<u64>, tests: Vec<Case>) -> Results {
    Results {
        output: sanitize(output),
        output_format: "text",
        test_output_format: "text",
        test_name_format: "text",
        execution_time: seconds,
        score: None,
        tests,
    }
}

fn case(row: &Row, result: &TestResult, hidden: &BTreeSet<String>) -> Case {
    let visibility = if hidden.contains(&result.test) { Some("hidden") } else { None };
    let reason = result.reason.as_deref().unwrap_or_default();
    let case_with_score = |status| Case {
        name: result.test.clone(),
        score: Some(result.score()),
        max_score: Some(result.worth),
        status: Some(status),
        output: output(row, result),
        visibility,
    };
    match result.status {
        Status::Passed => case_with_score("passed"),
        Status::Failed => case_with_score("failed"),
        Status::NotGraded => Case {
            name: format!("{} (not graded)", result.test),
            output: sanitize(&format!(
                "{} points are pending. {reason}",
                format_points(result.worth + result.deduction)
            )),
            visibility,
            ..Case::default()
        },
    }
}
