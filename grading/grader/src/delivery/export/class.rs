//! Exports a whole class for CI systems, as JUnit XML and as Markdown.
//!
//! In JUnit, an ungraded test is reported as `skipped`, which counts as neither passed nor failed.

use crate::grades::gradebook::{Gradebook, Row};
use crate::grades::record::{Status, TestResult, format_points, labs};
use crate::text::{escape_markdown, sanitize};
use labs::error::CliError;
use quick_junit::{NonSuccessKind, Report, TestCase, TestCaseStatus, TestSuite};

/// Returns the class as JUnit XML, with one suite per student.
///
/// # Errors
/// Returns an error if the XML cannot be written.
pub fn junit(gradebook: &Gradebook) -> Result<String, CliError> {
    let mut report = Report::new("grades");
    for row in &gradebook.rows {
        let mut suite = TestSuite::new(sanitize(&row.member.id));
        suite.add_test_cases(row.student.results().map(|result| test_case(row, result)));
        suite.add_properties(row.caveats.iter().map(|caveat| ("caveat", caveat.as_str())));
        report.add_test_suite(suite);
    }
    let xml = report
        .to_string()
        .map_err(|error| CliError::failed(format!("cannot write the results as XML: {error}")))?;
    // XML forbids these two characters, but the library removes only control characters.
    Ok(xml.replace(['\u{fffe}', '\u{ffff}'], "\u{fffd}"))
}

fn test_case(row: &Row, result: &TestResult) -> TestCase {
    let reason = sanitize(result.reason.as_deref().unwrap_or_default());
    let mut status = match result.status {
        Status::Passed => TestCaseStatus::success(),
        Status::Failed => TestCaseStatus::non_success(NonSuccessKind::Failure),
        Status::NotGraded => TestCaseStatus::skipped(),
    };
    if result.status != Status::Passed {
        status.set_message(reason.clone());
        status.set_description(sanitize(result.report.as_deref().unwrap_or(&reason)));
    }
    let mut case = TestCase::new(result.test.clone(), status);
    case.set_classname(sanitize(&row.member.id));
    case
}

/// Returns the class as a Markdown table.
pub fn markdown_table(gradebook: &Gradebook) -> String {
    let labs = labs(gradebook.rows.iter().map(|row| &row.student));
    let mut out = format!(
        "| student | {} | first problem |\n|---|{}---|\n",
        Vec::from_iter(labs.iter().map(|lab| gradebook.lab_title(lab))).join(" | "),
        "---:|".repeat(labs.len())
    );
    for row in &gradebook.rows {
        let name = escape_markdown(&row.member.display_name());
        let points: Vec<String> = labs.iter().map(|lab| points_cell(row, lab)).collect();
        out.push_str(&format!("| {name} | {} | {} |\n", points.join(" | "), problem_cell(row)));
    }

    if gradebook.rows.iter().any(Row::needs_review) {
        out.push_str("\n?: some tests could not be graded and need review.\n");
    }
    for note in [gradebook.caveat_notes(), gradebook.flag_summary()].concat() {
        out.push_str(&format!("\n{}\n", escape_markdown(&note)));
    }
    out
}

fn points_cell(row: &Row, lab: &str) -> String {
    if row.member.standing.is_excused(lab) {
        return "excused".to_owned();
    }
    if row.is_doubtful_zero(lab) {
        return "?".to_owned();
    }
    let points = row.points(lab);
    format!("{} of {}", points.format_short(), format_points(points.max))
}

/// Describes the first test that did not pass, in one line.
fn problem_cell(row: &Row) -> String {
    const MAX_REASON_CHARS: usize = 200;
    if let Some(absence) = row.member.absence() {
        return absence.to_owned();
    }
    let Some(result) = row.student.first_problem() else { return String::new() };

    let reason = result.reason.as_deref().unwrap_or_default();
    let first_line = reason.lines().next().unwrap_or_default();
    let truncated: String = first_line.chars().take(MAX_REASON_CHARS).collect();
    format!("{}: {}", escape_markdown(&result.test), escape_markdown(&truncated))
}
