//! Writes `grades.csv` and `parts.csv` in a form that spreadsheets open correctly.
//!
//! - Excel recognizes UTF-8 only by a byte order mark.
//! - In locales with decimal commas, Excel expects semicolons between cells. The delimiter is
//!   inferred from the class list.
//! - Excel turns `00417` into 417, a long number into 2.02E+16, and the group `1-12` into a date.
//!   Cells written as `="00417"` stay unchanged. `class.csv` may contain the same form.

use crate::grades::gradebook::{Gradebook, Member, Row};
use crate::grades::maxima::Maxima;
use crate::grades::record::{format_points, labs};
use crate::text::{escape_formula, would_be_converted};
use labs::error::CliError;
use std::collections::BTreeSet;

const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// A column with personal data.
#[derive(Clone, Copy)]
struct Column {
    title: &'static str,
    field: fn(&Member) -> &String,
}

const PERSONAL_COLUMNS: [Column; 4] = [
    Column { title: "name", field: |member| &member.name },
    Column { title: "email", field: |member| &member.email },
    Column { title: "section", field: |member| &member.section },
    Column { title: "group", field: |member| &member.group },
];

/// Returns the grades as CSV, with one line per student and columns for each lab, the total, and
/// the points that are not graded.
///
/// # Errors
/// Never fails in practice, because it writes to memory.
pub(crate) fn csv(gradebook: &Gradebook) -> Result<Vec<u8>, CliError> {
    let layout = Layout::new(gradebook);
    let mut records = vec![layout.header()];
    records.extend(gradebook.rows.iter().map(|row| layout.cells(row)));

    layout.encode(records)
}

/// Like [`csv()`], but with a column for each part, and with each student's maximum. The parts and
/// the other adjustments add up to the total.
pub(crate) fn parts_csv(gradebook: &Gradebook) -> Result<Vec<u8>, CliError> {
    let layout = Layout::new(gradebook);
    let mut titles = layout.personal_titles();
    titles.extend(layout.maxima.parts());
    titles.extend(["other adjustments", "total", "maximum", "not graded", "note"]);

    let mut records = vec![titles.into_iter().map(str::to_owned).collect()];
    records.extend(gradebook.rows.iter().map(|row| layout.part_cells(row)));
    layout.encode(records)
}

/// The columns and the number format of a class's file.
struct Layout<'a> {
    /// The personal data that at least one student has.
    personal: Vec<Column>,
    labs: Vec<&'a str>,
    maxima: Maxima,
    has_late_days: bool,
    uses_decimal_comma: bool,
}

impl<'a> Layout<'a> {
    fn new(gradebook: &'a Gradebook) -> Layout<'a> {
        let Gradebook { rows, rubric, .. } = gradebook;
        let mut personal = PERSONAL_COLUMNS.to_vec();
        personal
            .retain(|Column { field, .. }| rows.iter().any(|row| !field(&row.member).is_empty()));
        Layout {
            personal,
            labs: labs(rows.iter().map(|row| &row.student)),
            maxima: gradebook.maxima(),
            has_late_days: rubric.late_days.is_some()
                || rows.iter().any(|row| row.late_days.is_some()),
            uses_decimal_comma: rubric.semicolons,
        }
    }

    fn encode(&self, records: Vec<Vec<String>>) -> Result<Vec<u8>, CliError> {
        let mut writer = csv::WriterBuilder::new()
            .delimiter(if self.uses_decimal_comma { b';' } else { b',' })
            .from_writer(BYTE_ORDER_MARK.to_vec());
        for record in records {
            writer.write_record(record).map_err(CliError::failed)?;
        }
        writer.into_inner().map_err(CliError::failed)
    }

    fn personal_titles(&self) -> Vec<&str> {
        let mut titles = vec!["id"];
        titles.extend(self.personal.iter().map(|column| column.title));
        titles
    }

    fn personal_cells(&self, member: &Member) -> Vec<String> {
        let mut cells = vec![text_cell(&member.id)];
        cells.extend(self.personal.iter().map(|Column { field, .. }| text_cell(field(member))));
        cells
    }

    fn header(&self) -> Vec<String> {
        let mut titles = self.personal_titles();
        titles.extend(&self.labs);
        titles.extend(["total", "not graded"]);
        if self.has_late_days {
            titles.push("late days left");
        }
        titles.push("note");
        titles.into_iter().map(str::to_owned).collect()
    }

    /// Returns a student's cells, in the order of the header.
    fn cells(&self, row: &Row) -> Vec<String> {
        let mut cells = self.personal_cells(&row.member);
        cells.extend(self.labs.iter().map(|lab| self.grade_cell(row, lab)));
        let total = row.total();
        cells.push(self.total_cell(row));
        cells.push(self.number(total.ungraded));

        if self.has_late_days {
            cells.push(match &row.late_days {
                Some(days) => days.remaining.to_string(),
                None => String::new(),
            });
        }
        cells.push(note(row));
        cells
    }

    /// Returns a student's cells in `parts.csv`.
    fn part_cells(&self, row: &Row) -> Vec<String> {
        let mut cells = self.personal_cells(&row.member);
        cells.extend(self.maxima.parts().map(|part| self.grade_cell(row, part)));

        let shown: Vec<&str> =
            self.maxima.parts().filter(|part| !self.maxima.is_excused(row, part)).collect();
        let others = row.adjustments.iter().filter(|other| !shown.contains(&other.part.as_str()));
        let total = row.total();
        cells.extend([
            self.number(others.map(|adjustment| adjustment.points).sum()),
            self.total_cell(row),
            self.number(self.maxima.total(row).max),
            self.number(total.ungraded),
            note(row),
        ]);
        cells
    }

    fn grade_cell(&self, row: &Row, lab_or_part: &str) -> String {
        if self.maxima.is_excused(row, lab_or_part) {
            return "excused".to_owned();
        }
        self.points_cell(row, lab_or_part)
    }

    fn total_cell(&self, row: &Row) -> String {
        self.points_cell(row, "")
    }

    /// The cell stays empty until there is a result. A zero would be misleading.
    fn points_cell(&self, row: &Row, lab_or_part: &str) -> String {
        let points = row.points(lab_or_part);
        let is_unknown = points.is_ungraded() || row.is_doubtful_zero(lab_or_part);
        if is_unknown { String::new() } else { self.number(points.points) }
    }

    fn number(&self, points: f64) -> String {
        let number = format_points(points);
        if self.uses_decimal_comma { number.replace('.', ",") } else { number }
    }
}

/// Returns a note that explains score caps and late penalties, and why the grade may change.
fn note(row: &Row) -> String {
    let mut remarks = row.caveats.clone();
    remarks.extend(row.member.standing.excuse());
    if row.member.has_nothing() {
        remarks.push("no submission".to_owned());
    }
    remarks.extend(row.student.score_messages(&BTreeSet::new()));
    remarks.extend(row.lateness());
    for message in row.flag_messages() {
        remarks.push(format!("Needs a decision on {message}"));
    }
    remarks.join(" ")
}

/// Formats text so that spreadsheets display it unchanged.
fn text_cell(text: &str) -> String {
    if would_be_converted(text) { format!("=\"{text}\"") } else { escape_formula(text) }
}
