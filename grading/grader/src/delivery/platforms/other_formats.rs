//! The simpler export formats: PrairieLearn, Autolab, Classroom 50 and CodeGrade.

use super::{MAX_OUTPUT_CHARS, corrections, policy_lines};
use crate::delivery::text::{sanitize, truncate};
use crate::grades::gradebook::Row;
use crate::grades::record::{Points, Status, TestResult, format_points, labs};
use jiff::Timestamp;
use labs::error::CliError;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The placeholder that students see instead of a hidden test's name.
const HIDDEN_TEST_NAME: &str = "a hidden test";

/// Returns what a student is allowed to see about a test: its name, and why it did not pass.
fn visible_details(result: &TestResult, hidden: &BTreeSet<String>) -> (String, String) {
    if hidden.contains(&result.test) {
        return (HIDDEN_TEST_NAME.to_owned(), String::new());
    }
    let reason = result.report.as_ref().or(result.reason.as_ref()).map_or("", String::as_str);
    (result.test.clone(), truncate(reason, MAX_OUTPUT_CHARS))
}

/// Returns `results.json`. A submission with `gradable: false` neither gains nor loses points and
/// does not use up an attempt (see PrairieLearn's page on external grading).
pub(super) fn prairielearn(row: &Row, hidden: &BTreeSet<String>) -> Value {
    let Points { points: total, ungraded, max } = row.total();
    if ungraded > 0.0 || max == 0.0 {
        let first = row.student.results().find(|result| result.status == Status::NotGraded);
        return prairielearn_ungraded(
            &first.map(|result| visible_details(result, hidden).1).unwrap_or_default(),
        );
    }
    let tests = row.student.results().map(|result| {
        let (name, output) = visible_details(result, hidden);
        let points = result.score();
        json!({ "name": name, "points": points, "max_points": result.worth, "output": output })
    });
    let tests = tests.chain(corrections(row, hidden).into_iter().map(|correction| {
        json!({ "name": correction.name, "points": correction.points, "max_points": 0.0 })
    }));
    let score = (total / max).clamp(0.0, 1.0);
    let mut output =
        json!({ "gradable": true, "score": score, "tests": tests.collect::<Vec<_>>() });
    if let remarks @ [_, ..] =
        &[row.student.score_messages(hidden), policy_lines(row, hidden)].concat()[..]
    {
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
    let last_line = match scores.is_empty() {
        true => autolab_ungraded(row.student.parts.keys()),
        false => format!("{}\n", json!({ "scores": scores })),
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
    for result in row.student.results().filter(|result| result.status != Status::Passed) {
        let (name, reason) = visible_details(result, hidden);
        let status_label = if result.status == Status::Failed { "failed" } else { "not graded" };
        out.push_str(&format!("{name}: {status_label}\n"));
        for line in reason.lines() {
            out.push_str(&format!("  {line}\n"));
        }
    }
    let remarks = [row.student.score_messages(hidden), policy_lines(row, hidden)].concat();
    for message in &remarks {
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
    for scope in labs([&row.student]).into_iter().chain([""]) {
        let mut parts_in_scope: Vec<&mut Points> = parts
            .iter_mut()
            .rev()
            .filter(|(part, _)| part.starts_with(scope))
            .map(|(_, points)| points)
            .collect();
        let mut rest =
            row.points(scope).points - parts_in_scope.iter().map(|part| part.points).sum::<f64>();
        parts_in_scope.sort_by_key(|part| part.ungraded > 0.0);
        for part in &mut parts_in_scope {
            let share = rest.clamp(-part.points.max(0.0), (part.max - part.points).max(0.0));
            (part.points, rest) = (part.points + share, rest - share);
        }
        for part in parts_in_scope.into_iter().take(1) {
            part.points += rest;
        }
    }
    let graded = parts.into_iter().filter(|(_, part)| part.ungraded == 0.0);
    graded.map(|(name, part)| (name, (part.points * 100.0).round() / 100.0)).collect()
}

/// Returns `result.json`, with points as whole numbers. The runner identifies the submission with
/// environment variables.
pub(super) fn classroom50(
    row: &Row,
    hidden: &BTreeSet<String>,
    env_var: impl Fn(&str) -> Option<String>,
) -> Result<Value, CliError> {
    let total = fully_graded_total(row)?;
    let to_whole_points = |points: f64| {
        let is_whole = points.fract() == 0.0 && points >= 0.0;
        is_whole.then_some(points as u64).ok_or_else(|| {
            CliError::usage(format!(
                "Classroom 50 only accepts whole points, but this result has {}. Change the points \
                 in rubric.toml",
                format_points(points)
            ))
        })
    };
    // Ceilings, penalties and adjustments can produce fractions that are not in the rubric.
    let score = total.points.floor().max(0.0);
    if score != total.points {
        note!(
            "Classroom 50 accepts only whole points from zero up, so {} is written as {score}",
            format_points(total.points)
        );
    }

    // Scores cannot be negative, so whatever lowers the total comes off the last passed tests.
    let mut tests = Vec::new();
    let mut left_in_total = score;
    for (name, part) in &row.student.parts {
        let mut left_in_part = row.student.points(name).points.ceil();
        for result in &part.results {
            let earned = result.score().max(0.0);
            let share = earned.min(left_in_part).min(left_in_total);
            (left_in_part, left_in_total) = (left_in_part - share, left_in_total - share);
            let note =
                if share < earned { " (lowered by a deduction, cap or penalty)" } else { "" };
            tests.push(json!({
                "test-name": visible_details(result, hidden).0 + note,
                "passed": result.status == Status::Passed,
                "max-score": to_whole_points(result.worth)?,
                "score": to_whole_points(share)?,
            }));
        }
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
        "tests": tests,
    }))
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
         written: {} Regrade it with `cargo grade rerun {}`",
        ungraded.test,
        row.member.id,
        sanitize(ungraded.reason.as_deref().unwrap_or_default()),
        row.member.id
    )))
}
