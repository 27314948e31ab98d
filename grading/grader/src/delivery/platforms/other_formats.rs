//! The simpler export formats: PrairieLearn, Autolab, Classroom 50 and CodeGrade.
//!
//! These platforms cannot hide a test, so the hidden tests share one line. It reveals only what the
//! score does.

use super::{Correction, corrections, output, remarks, round};
use crate::grades::gradebook::Row;
use crate::grades::record::{Points, Status, TestResult, format_points, labs};
use crate::text::sanitize;
use jiff::Timestamp;
use labs::error::CliError;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The name of the line that stands for all hidden tests.
const HIDDEN_TESTS: &str = "Hidden tests";

/// Returns the results that a student may see.
fn visible<'a>(row: &'a Row, hidden: &BTreeSet<String>) -> Vec<&'a TestResult> {
    row.student.results().filter(|result| !hidden.contains(&result.test)).collect()
}

/// Returns the other results.
fn concealed<'a>(row: &'a Row, hidden: &BTreeSet<String>) -> Vec<&'a TestResult> {
    row.student.results().filter(|result| hidden.contains(&result.test)).collect()
}

/// Returns `results.json`. A submission with `gradable: false` neither gains nor loses points and
/// does not use up an attempt (see PrairieLearn's page on external grading).
pub(super) fn prairielearn(row: &Row, hidden: &BTreeSet<String>) -> Value {
    let Points { points: total, ungraded, max } = row.total();
    if ungraded > 0.0 || max == 0.0 {
        let first = visible(row, hidden).into_iter().find(|test| test.status == Status::NotGraded);
        return prairielearn_ungraded(&first.map(|test| output(row, test)).unwrap_or_default());
    }

    let mut tests = Vec::new();
    for result in visible(row, hidden) {
        tests.push(json!({
            "name": result.test,
            "points": result.score(),
            "max_points": result.worth,
            "output": output(row, result),
        }));
    }
    let others = concealed(row, hidden);
    if !others.is_empty() {
        let points = round(others.iter().map(|result| result.score()).sum());
        let max = round(others.iter().map(|result| result.worth).sum());
        tests.push(json!({ "name": HIDDEN_TESTS, "points": points, "max_points": max }));
    }
    for Correction { name, points, .. } in corrections(row, hidden) {
        tests.push(json!({ "name": name, "points": points, "max_points": 0.0 }));
    }

    let score = (total / max).clamp(0.0, 1.0);
    let mut output = json!({ "gradable": true, "score": score, "tests": tests });
    let remarks = remarks(row, hidden);
    if !remarks.is_empty() {
        output["message"] = json!(remarks.join("\n"));
    }
    output
}

/// Returns `results.json` for a submission that is not fully graded.
pub(crate) fn prairielearn_ungraded(reason: &str) -> Value {
    let message = "Some tests could not be graded. Submit again, or ask your instructor.";
    json!({ "gradable": false, "format_errors": [message], "message": message, "output": sanitize(reason) })
}

/// Returns the autograder output: text for the student, followed by a final line with each
/// problem's points. Problems omitted from that line remain ungraded. The line contains no text
/// other than names, because Autolab rewrites any word in it that precedes a colon.
pub(super) fn autolab(row: &Row, hidden: &BTreeSet<String>) -> String {
    let scores = scores_by_part(row);
    let last_line = if scores.is_empty() {
        autolab_ungraded(row.student.parts.keys())
    } else {
        format!("{}\n", json!({ "scores": scores }))
    };
    feedback(row, hidden) + &last_line
}

/// Returns the final line that leaves these parts without a score. Given no scores at all, Autolab
/// would enter zeros.
pub(crate) fn autolab_ungraded<'a>(parts: impl Iterator<Item = &'a String>) -> String {
    let scores: BTreeMap<&String, Value> = parts.map(|part| (part, Value::Null)).collect();
    format!("{}\n", json!({ "scores": scores }))
}

/// Returns the tests that did not pass and the remarks on the points, as text for the student.
pub(crate) fn feedback(row: &Row, hidden: &BTreeSet<String>) -> String {
    let mut out = String::new();
    for result in visible(row, hidden).into_iter().filter(|result| result.status != Status::Passed)
    {
        let status_label = if result.status == Status::Failed { "failed" } else { "not graded" };
        out.push_str(&format!("{}: {status_label}\n", result.test));
        for line in output(row, result).lines() {
            out.push_str(&format!("  {line}\n"));
        }
    }
    if !concealed(row, hidden).is_empty() {
        out.push_str("Hidden tests count too, but their results are not shown.\n");
    }
    for message in remarks(row, hidden) {
        out.push_str(&format!("{message}\n"));
    }
    out
}

/// Returns the points of each part that is fully graded. Autolab has no place for an adjustment to
/// a lab or the total, so that is spread over the parts, from the last one backwards, as far as
/// their ranges allow.
fn scores_by_part(row: &Row) -> BTreeMap<&String, f64> {
    let mut parts: BTreeMap<&String, Points> =
        row.student.parts.keys().map(|part| (part, row.points(part))).collect();

    // Make the parts add up to each lab's points, and then to the total.
    for lab in labs([&row.student]) {
        let mut lab_parts = Vec::new();
        for (part, points) in parts.iter_mut().rev() {
            if part.starts_with(lab) {
                lab_parts.push(points);
            }
        }
        spread_difference(row.points(lab).points, lab_parts);
    }
    spread_difference(row.total().points, parts.values_mut().rev().collect());

    let graded = parts.into_iter().filter(|(_, part)| part.ungraded == 0.0);
    graded.map(|(name, part)| (name, round(part.points))).collect()
}

/// Changes the points of these parts, in order, until they add up to `total`.
fn spread_difference(total: f64, mut parts: Vec<&mut Points>) {
    let mut rest = total - parts.iter().map(|part| part.points).sum::<f64>();

    // Start with the fully graded parts, because only those are exported. Each takes as much as it
    // can without leaving the range from zero to its maximum.
    parts.sort_by_key(|part| part.ungraded > 0.0);
    for part in &mut parts {
        let change = rest.clamp(-part.points.max(0.0), (part.max - part.points).max(0.0));
        part.points += change;
        rest -= change;
    }

    // The first part takes whatever is left.
    if let Some(part) = parts.first_mut() {
        part.points += rest;
    }
}

/// Converts points for Classroom 50, which accepts neither fractions nor negative numbers.
fn to_whole_points(points: f64) -> Result<u64, CliError> {
    // Rescaled points can miss a whole number by a rounding error.
    let points = round(points);
    if points.fract() == 0.0 && points >= 0.0 {
        return Ok(points as u64);
    }
    Err(CliError::usage(format!(
        "Classroom 50 only accepts whole points, but this result has {}. Change the points in \
         rubric.toml",
        format_points(points)
    )))
}

/// Returns `result.json`, with points as whole numbers. The runner identifies the submission with
/// environment variables.
pub(super) fn classroom50(
    row: &Row,
    hidden: &BTreeSet<String>,
    env_var: impl Fn(&str) -> Option<String>,
) -> Result<Value, CliError> {
    let total = fully_graded_total(row)?;

    // Round down. Ceilings, penalties and adjustments can produce fractions that are not in the
    // rubric.
    let score = total.points.min(round(total.max)).floor().max(0.0);
    if score != total.points {
        note!(
            "Classroom 50 accepts only whole points from zero to the maximum, so {} is written as \
             {score}",
            format_points(total.points)
        );
    }

    let value_of = |name: &str| env_var(name).unwrap_or_default();
    Ok(json!({
        "schema": "classroom50/result/v1",
        "classroom": value_of("CLASSROOM"),
        "assignment": value_of("ASSIGNMENT"),
        "assignment_type": value_of("ASSIGNMENT_TYPE"),
        "owner": value_of("OWNER"),
        "submission": value_of("SUBMISSION_TAG"),
        "commit": value_of("COMMIT_URL"),
        "release": value_of("RELEASE_URL"),
        "review": value_of("REVIEW_URL"),
        "datetime": Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string(),
        "score": to_whole_points(score)?,
        "max-score": to_whole_points(total.max)?,
        "tests": classroom50_tests(row, hidden, score)?,
    }))
}

/// Returns lines that add up to the `score`. Scores cannot be negative, so whatever lowers the total
/// comes off the last passed tests.
fn classroom50_tests(
    row: &Row,
    hidden: &BTreeSet<String>,
    score: f64,
) -> Result<Vec<Value>, CliError> {
    let line = |name: &str, is_passed: bool, points: f64, max: f64| -> Result<Value, CliError> {
        Ok(json!({
            "test-name": name,
            "passed": is_passed,
            "max-score": to_whole_points(max)?,
            "score": to_whole_points(points)?,
        }))
    };

    let mut tests = Vec::new();
    let mut hidden_points = 0.0;
    let mut left_in_total = score;
    for (name, part) in &row.student.parts {
        let mut left_in_part = round(row.student.points(name).points).ceil();
        for result in &part.results {
            let earned = round(result.score()).max(0.0);
            let awarded = earned.min(left_in_part).min(left_in_total);
            left_in_part -= awarded;
            left_in_total -= awarded;
            if hidden.contains(&result.test) {
                hidden_points += awarded;
                continue;
            }
            let note =
                if awarded < earned { " (lowered by a deduction, cap or penalty)" } else { "" };
            let name = format!("{}{note}", result.test);
            tests.push(line(&name, result.status == Status::Passed, awarded, result.worth)?);
        }
    }

    let others = concealed(row, hidden);
    if !others.is_empty() {
        let max = round(others.iter().map(|result| result.worth).sum());
        tests.push(line(HIDDEN_TESTS, hidden_points == max, hidden_points, max)?);
    }
    if left_in_total > 0.0 {
        tests.push(line("Adjustments", true, left_in_total, left_in_total)?);
    }
    Ok(tests)
}

/// Returns the line that CodeGrade reads from file descriptor 3 of a Custom Test.
pub(super) fn codegrade(row: &Row) -> Result<String, CliError> {
    let total = fully_graded_total(row)?;
    let points = format!("{}/{}", format_points(total.points.max(0.0)), format_points(total.max));
    Ok(format!("{}\n", json!({ "tag": "points", "points": points })))
}

/// Returns the total, if every test is graded.
fn fully_graded_total(row: &Row) -> Result<Points, CliError> {
    let total = row.total();
    let Some(ungraded) =
        row.student.results().find(|result| result.status == Status::NotGraded && result.counts())
    else {
        return Ok(total);
    };
    Err(CliError::failed(format!(
        "{} for {} could not be graded, and this platform would count it as failed, so nothing was \
         written. To see why, run `cargo grade show {} {0}`",
        ungraded.test,
        row.member.id,
        scenario::shell_word(&row.member.id)
    )))
}
