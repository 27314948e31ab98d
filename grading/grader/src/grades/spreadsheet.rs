//! Writes `grades.csv` in a form that spreadsheets open correctly.
//!
//! - Excel recognizes UTF-8 only by a byte order mark.
//! - In locales with decimal commas, Excel expects semicolons between cells. The delimiter is inferred from the class
//!   list.
//! - Excel turns `00417` into 417, a long number into 2.02E+16, and the group `1-12` into a date. Cells written as
//!   `="00417"` stay unchanged. `class.csv` may contain the same form.

use crate::dates::MONTHS;
use crate::grades::gradebook::{Gradebook, Member, Row};
use crate::grades::record::{Points, format_points, labs};
use labs::error::CliError;
use std::collections::BTreeSet;

/// The maximum number of digits that Excel shows in full.
const MAX_DIGITS: usize = 11;

/// A personal data column: its header and a field accessor.
type Column = (&'static str, fn(&Member) -> &String);

/// Returns the grades as CSV, with one line per student and columns for each lab, the total, and the points that are
/// not graded.
///
/// # Errors
/// Never fails in practice, because it writes to memory.
pub(crate) fn csv(book: &Gradebook) -> Result<Vec<u8>, CliError> {
    let labs = labs(book.rows.iter().map(|row| &row.student));
    let columns: [Column; 4] = [
        ("name", |member| &member.name),
        ("email", |member| &member.email),
        ("section", |member| &member.section),
        ("group", |member| &member.group),
    ];
    let is_used = |(_, of): &Column| book.rows.iter().any(|row| !of(&row.member).is_empty());
    let columns: Vec<_> = columns.into_iter().filter(is_used).collect();
    let has_commas = book.rubric.semicolons;
    let mut table =
        csv::WriterBuilder::new().delimiter(if has_commas { b';' } else { b',' }).from_writer(Vec::new());
    let number = |points| {
        let number = format_points(points);
        if has_commas { number.replace('.', ",") } else { number }
    };
    let fault = |why: csv::Error| CliError::failed(format!("cannot write grades.csv: {why}"));
    let has_budget = book.rubric.late_days.is_some() || book.rows.iter().any(|row| row.late_days.is_some());
    let account = has_budget.then_some("late days left");
    let header = ["id"].into_iter().chain(columns.iter().map(|(name, _)| *name)).chain(labs.iter().copied());
    table
        .write_record(header.chain(["total", "not graded"]).chain(account).chain(["note"]))
        .map_err(fault)?;
    for row in &book.rows {
        let all = row.points("");
        let who = [text_cell(&row.member.id)]
            .into_iter()
            .chain(columns.iter().map(|(_, of)| text_cell(of(&row.member))));
        // The cell stays empty until there is a result. A zero would be misleading.
        let known = |of: Points| if of.is_ungraded() { String::new() } else { number(of.points) };
        let points = labs.iter().map(|lab| known(row.points(lab)));
        let days =
            account.map(|_| row.late_days.as_ref().map_or_else(String::new, |days| days.left.to_string()));
        let cells = who.chain(points).chain([known(all), number(all.open)]).chain(days).chain([note(row)]);
        table.write_record(cells).map_err(fault)?;
    }
    let table = table.into_inner().map_err(|why| CliError::failed(why.to_string()))?;
    Ok([&b"\xef\xbb\xbf"[..], &table].concat())
}

/// Returns a note explaining any score caps and late penalties.
fn note(row: &Row) -> String {
    if row.member.submission.is_none() {
        return "no submission".to_owned();
    }
    let all = row.student.ceiling_messages(&BTreeSet::new()).into_iter().chain(row.lateness());
    all.collect::<Vec<_>>().join(" ")
}

/// Formats text so that spreadsheets display it unchanged.
fn text_cell(text: &str) -> String {
    if would_be_converted(text) { format!("=\"{text}\"") } else { escape_formula(text) }
}

/// Prevents spreadsheets from interpreting text as a formula.
pub(crate) fn escape_formula(text: &str) -> String {
    let begins_formula = text.starts_with(['=', '+', '-', '@', '\t', '\r']);
    if begins_formula { format!("'{text}") } else { text.to_owned() }
}

/// Returns whether a spreadsheet would convert this text to a number or a date.
fn would_be_converted(text: &str) -> bool {
    let is_digits = text.bytes().all(|byte| byte.is_ascii_digit());
    if is_digits {
        return text.len() > MAX_DIGITS || (text.starts_with('0') && text.len() > 1);
    }
    let begins_with_digit = text.starts_with(|letter: char| letter.is_ascii_digit());
    let is_number = text.chars().all(|letter| letter.is_ascii_digit() || " .,:/-+eE%".contains(letter));
    let word: String =
        text.chars().filter(|letter| letter.is_alphabetic()).collect::<String>().to_lowercase();
    let is_month = word.len() > 2 && MONTHS.iter().any(|[english, _]| english.starts_with(&word));
    let is_date = text.chars().all(|letter| letter.is_ascii_alphanumeric() || " .,/-".contains(letter))
        && text.contains(|letter: char| letter.is_ascii_digit());
    (begins_with_digit && is_number) || (is_month && is_date)
}
