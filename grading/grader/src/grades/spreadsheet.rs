//! Writes `grades.csv` in a form that spreadsheets open correctly.
//!
//! - Excel recognizes UTF-8 only by a byte order mark.
//! - In locales with decimal commas, Excel expects semicolons between cells. The delimiter is
//!   inferred from the class list.
//! - Excel turns `00417` into 417, a long number into 2.02E+16, and the group `1-12` into a date.
//!   Cells written as `="00417"` stay unchanged. `class.csv` may contain the same form.

use crate::dates::MONTHS;
use crate::grades::gradebook::{Gradebook, Member, Row};
use crate::grades::record::{Points, format_points, labs};
use labs::error::CliError;
use std::collections::BTreeSet;

/// The maximum number of digits that Excel shows in full.
const MAX_DIGITS: usize = 11;

/// A personal data column: its header and a field accessor.
type Column = (&'static str, fn(&Member) -> &String);

/// Returns the grades as CSV, with one line per student and columns for each lab, the total, and
/// the points that are not graded.
///
/// # Errors
/// Never fails in practice, because it writes to memory.
pub(crate) fn csv(gradebook: &Gradebook) -> Result<Vec<u8>, CliError> {
    let labs = labs(gradebook.rows.iter().map(|row| &row.student));
    let columns: [Column; 4] = [
        ("name", |member| &member.name),
        ("email", |member| &member.email),
        ("section", |member| &member.section),
        ("group", |member| &member.group),
    ];
    let is_used =
        |(_, field): &Column| gradebook.rows.iter().any(|row| !field(&row.member).is_empty());
    let columns: Vec<_> = columns.into_iter().filter(is_used).collect();
    let uses_decimal_comma = gradebook.rubric.semicolons;
    let mut table = csv::WriterBuilder::new()
        .delimiter(if uses_decimal_comma { b';' } else { b',' })
        .from_writer(Vec::new());
    let number = |points| {
        let number = format_points(points);
        if uses_decimal_comma { number.replace('.', ",") } else { number }
    };
    let write_error =
        |error: csv::Error| CliError::failed(format!("cannot write grades.csv: {error}"));
    let has_budget = gradebook.rubric.late_days.is_some()
        || gradebook.rows.iter().any(|row| row.late_days.is_some());
    let balance_title = has_budget.then_some("late days left");
    let header =
        ["id"].into_iter().chain(columns.iter().map(|(name, _)| *name)).chain(labs.iter().copied());
    table
        .write_record(header.chain(["total", "not graded"]).chain(balance_title).chain(["note"]))
        .map_err(write_error)?;
    for row in &gradebook.rows {
        let total = row.points("");
        let identity = [text_cell(&row.member.id)]
            .into_iter()
            .chain(columns.iter().map(|(_, field)| text_cell(field(&row.member))));
        // The cell stays empty until there is a result. A zero would be misleading.
        let points_cell = |points: Points| {
            if points.is_ungraded() { String::new() } else { number(points.points) }
        };
        let points = labs.iter().map(|lab| match row.member.standing.is_excused(lab) {
            true => "excused".to_owned(),
            false => points_cell(row.points(lab)),
        });
        let days = balance_title.map(|_| {
            row.late_days.as_ref().map_or_else(String::new, |days| days.remaining.to_string())
        });
        let cells = identity
            .chain(points)
            .chain([points_cell(total), number(total.ungraded)])
            .chain(days)
            .chain([note(row)]);
        table.write_record(cells).map_err(write_error)?;
    }
    let table = table.into_inner().map_err(CliError::failed)?;
    Ok([&b"\xef\xbb\xbf"[..], &table].concat())
}

/// Returns a note that explains score caps and late penalties, and why the grade may change.
fn note(row: &Row) -> String {
    let mut remarks = row.caveats.clone();
    remarks.extend(row.member.standing.excuse());
    remarks.extend(row.member.submission.is_none().then(|| "no submission".to_owned()));
    remarks.extend(row.student.score_messages(&BTreeSet::new()).into_iter().chain(row.lateness()));
    remarks
        .extend(row.flag_messages().iter().map(|message| format!("Needs a decision on {message}")));
    remarks.join(" ")
}

/// Formats text so that spreadsheets display it unchanged.
fn text_cell(text: &str) -> String {
    if would_be_converted(text) { format!("=\"{text}\"") } else { escape_formula(text) }
}

/// Prevents spreadsheets from interpreting text as a formula.
pub(crate) fn escape_formula(text: &str) -> String {
    let starts_formula = text.starts_with(['=', '+', '-', '@', '\t', '\r']);
    if starts_formula { format!("'{text}") } else { text.to_owned() }
}

/// Returns whether a spreadsheet would convert this text to a number or a date.
fn would_be_converted(text: &str) -> bool {
    let is_digits = text.bytes().all(|byte| byte.is_ascii_digit());
    if is_digits {
        return text.len() > MAX_DIGITS || (text.starts_with('0') && text.len() > 1);
    }
    let starts_with_digit = text.starts_with(|ch: char| ch.is_ascii_digit());
    let is_number = text.chars().all(|ch| ch.is_ascii_digit() || " .,:/-+eE%".contains(ch));
    let word: String =
        text.chars().filter(|ch| ch.is_alphabetic()).collect::<String>().to_lowercase();
    let is_month =
        word.len() > 2 && MONTHS.iter().any(|[english_name, _]| english_name.starts_with(&word));
    let is_date = text.chars().all(|ch| ch.is_ascii_alphanumeric() || " .,/-".contains(ch))
        && text.contains(|ch: char| ch.is_ascii_digit());
    (starts_with_digit && is_number) || (is_month && is_date)
}
