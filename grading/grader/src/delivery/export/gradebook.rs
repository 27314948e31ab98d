//! Fills in a gradebook exported from Canvas or Moodle so that it can be reimported.
//!
//! The platform behaviour described here comes from the documentation and source code (Canvas's
//! `gradebook_importer.rb` and Moodle's `grade/import/csv`):
//!
//! - Canvas creates a new assignment for every unknown column, and Moodle rejects files with
//!   unknown columns or people, so the rows and columns of the exported file are preserved.
//! - An empty cell deletes a grade on both platforms, so cells without new points keep their
//!   contents.
//! - Moodle distinguishes `Alice@…` from `alice@…`, so addresses are preserved as exported.
//! - Canvas ignores a column whose title contains words such as `Final Score`, even if it is an
//!   assignment.
//! - Moodle rejects the whole file if a grade is above 100, unless the site allows it.
//! - Canvas writes `EX` for excused students and `N/A` for students who were not given the
//!   assignment. It also adds non-student rows below the header.

use super::columns::{self, Column, ColumnAssignment, TOTAL};
use super::matching::{Matches, match_people};
use super::table::Table;
use crate::grades::gradebook::{Gradebook, Row};
use crate::grades::record::{format_points, lab};
use crate::people::{ClassList, Index, Person};
use crate::text::sanitize;
use labs::error::CliError;
use std::collections::{BTreeMap, BTreeSet};

/// The platform that exported a gradebook.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Platform {
    /// Exported with "Gradebook, Export".
    Canvas,
    /// Exported with "Grades, Export, Plain text file".
    Moodle,
}

impl Platform {
    fn name(self) -> &'static str {
        match self {
            Platform::Canvas => "Canvas",
            Platform::Moodle => "Moodle",
        }
    }

    /// Returns whether the platform imports points from a column with this title.
    fn accepts_points(self, title: &str) -> bool {
        match self {
            Platform::Canvas => !CANVAS_IGNORED_TITLES.iter().any(|other| title.contains(other)),
            Platform::Moodle => {
                !MOODLE_OTHER_FORMATS.iter().any(|end| title.to_lowercase().ends_with(end))
            }
        }
    }
}

/// Canvas ignores every column whose title contains one of these.
const CANVAS_IGNORED_TITLES: [&str; 9] = [
    "Current Score",
    "Current Points",
    "Current Grade",
    "Final Score",
    "Final Points",
    "Final Grade",
    "Override Score",
    "Override Grade",
    "Override Status",
];
/// Canvas cell values that must not be overwritten.
const CANVAS_LOCKED_CELLS: [&str; 2] = ["EX", "N/A"];
/// The title of the last column of personal data in a Canvas gradebook.
const CANVAS_LAST_PERSONAL_TITLE: &str = "Section";
/// The titles that Canvas requires.
const CANVAS_REQUIRED_TITLES: [&str; 2] = ["ID", CANVAS_LAST_PERSONAL_TITLE];
/// Suffixes of Moodle columns that contain no points. Moodle can export a grade in three formats.
const MOODLE_OTHER_FORMATS: [&str; 3] = ["(feedback)", "(percentage)", "(letter)"];
/// Moodle rejects higher grades unless its setting `unlimitedgrades` is on.
const MOODLE_MAX_GRADE: f64 = 100.0;
/// The maximum number of rows above the column titles.
const MAX_ROWS_ABOVE_TITLES: usize = 30;

/// A gradebook that has been filled in.
#[derive(Clone, Debug)]
pub struct FilledGradebook {
    /// The contents of the file.
    pub bytes: Vec<u8>,
    /// Notes about what was entered and which students were skipped.
    pub notes: Vec<String>,
}

/// Enters the points into the file. `requested` explicitly assigns columns that cannot be matched
/// by title. With `missing_is_zero`, a lab that a student has not handed in gets a zero.
///
/// # Errors
/// Returns an error if the file is not a gradebook of this platform, or if the columns are
/// ambiguous.
pub fn fill(
    bytes: &[u8],
    platform: Platform,
    gradebook: &Gradebook,
    requested: &[String],
    missing_is_zero: bool,
) -> Result<FilledGradebook, CliError> {
    let mut sheet = Sheet::read(bytes, platform)?;
    let mut notes = ignored_column_notes(&sheet.table, sheet.header_row, platform);
    let chosen = columns::choose(&sheet.columns(), &graded_parts(gradebook), requested, &mut notes);
    let assignments = chosen.map_err(|error| {
        CliError::usage([vec![error.to_string()], notes.clone()].concat().join(". "))
    })?;

    let Matches { rows_by_person, by_name, unmatched } =
        match_people(&Index::new(&sheet.people), &gradebook.rows);
    for ColumnAssignment { column, part } in &assignments {
        notes.extend(sheet.fill_column(*column, part, &rows_by_person, missing_is_zero));
    }

    let missing = (0..sheet.people.len()).filter(|person| !rows_by_person.contains_key(person));
    let missing: Vec<String> = missing.map(|person| sheet.name(person)).collect();
    notes.extend(list_note("Matched only by name, so please check", &by_name));
    notes.extend(list_note("In the gradebook, but not in the grades", &missing));
    notes.extend(list_note("In the grades, but not in the gradebook", &unmatched));
    Ok(FilledGradebook {
        bytes: sheet.table.bytes(),
        notes: notes.iter().map(|note| sanitize(note)).collect(),
    })
}

/// An exported gradebook.
struct Sheet {
    platform: Platform,
    table: Table,
    header_row: usize,
    people: Vec<Person>,
    /// The row of each person.
    rows: Vec<Option<usize>>,
}

impl Sheet {
    fn read(bytes: &[u8], platform: Platform) -> Result<Sheet, CliError> {
        let Some(table) = Table::read(bytes, |table| title_row(table, platform).is_some()) else {
            return Err(CliError::usage(format!(
                "not a gradebook exported from {}. Export it again as CSV, and keep the column \
                 titles",
                platform.name()
            )));
        };
        let header_row = title_row(&table, platform).unwrap_or_default();

        // Read the people as a class list. Moodle's titles are localized, so the column with the
        // addresses gets a title that the parser knows.
        let mut roster_table = table.clone();
        if platform == Platform::Moodle
            && let Some(column) = email_column(&table, header_row)
        {
            roster_table.set(header_row, column, "Email address");
        }
        let (roster, lines) =
            ClassList::parse_with_lines(roster_table.text().trim_start_matches('\u{feff}'), None)
                .map_err(|error| CliError::usage(format!("the gradebook{error:#}")))?;
        let rows = lines.iter().map(|line| table.row_of_line(*line)).collect();
        Ok(Sheet { platform, table, header_row, people: roster.people, rows })
    }

    fn name(&self, person: usize) -> String {
        let Person { id, name, .. } = &self.people[person];
        if name.is_empty() { id.clone() } else { name.clone() }
    }

    fn columns(&self) -> Vec<Column> {
        let mut columns = Vec::new();
        for (index, title) in grade_columns(&self.table, self.header_row, self.platform) {
            let mut cells = self.rows.iter().flatten().map(|row| self.table.cell(*row, index));
            columns.push(Column { index, title, is_filled: cells.any(|cell| is_grade(&cell)) });
        }
        columns
    }

    /// Enters the points for a part. Returns notes, which list every replaced or skipped cell.
    fn fill_column(
        &mut self,
        column: usize,
        part: &str,
        rows_by_person: &BTreeMap<usize, &Row>,
        missing_is_zero: bool,
    ) -> Vec<String> {
        let scope = if part == TOTAL { "" } else { part };
        let max_grade = max_accepted_grade(&self.table, column, self.platform);
        let separator = if self.table.has_decimal_commas() { "," } else { "." };
        let mut replaced = Vec::new();
        let mut too_high = Vec::new();
        let mut ungraded = Vec::new();
        let mut not_submitted = Vec::new();
        let mut excused = Vec::new();
        let mut entered_count = 0;

        // Enter each student's points, or remember why their cell stays unchanged.
        for (person, row) in rows_by_person {
            let Some(row_index) = self.rows[*person] else { continue };
            let points = row.points(scope);
            let name = self.name(*person);
            let old = self.table.cell(row_index, column);
            if CANVAS_LOCKED_CELLS.contains(&old.as_str())
                || row.member.standing.has_lower_maximum(scope)
            {
                excused.push(name);
            } else if !missing_is_zero && (row.member.submission.is_none() || points.max == 0.0) {
                not_submitted.push(name);
            } else if points.ungraded > 0.0 {
                ungraded.push(name);
            } else if points.points > max_grade {
                too_high.push(format!("{name} ({})", format_points(points.points)));
            } else {
                let new = format_points(points.points).replace('.', separator);
                if is_grade(&old) && parse_grade(&old) != parse_grade(&new) {
                    replaced.push(format!("{name} ({old} → {new})"));
                }
                self.table.set(row_index, column, &new);
                entered_count += 1;
            }
        }

        let mut notes = vec![format!(
            "`{}` now contains the {part} points for {entered_count} of {} people.",
            self.table.cell(self.header_row, column),
            self.people.len()
        )];
        notes.extend(list_note("These cells had another value, which was replaced", &replaced));
        let max = rows_by_person.values().map(|row| row.points(scope).max).fold(0.0, f64::max);
        notes.extend(maximum_note(&self.table, column, self.platform.name(), part, max));
        for (reason, names) in [
            ("Moodle rejects the whole file if a grade is above 100", too_high),
            ("Not fully graded", ungraded),
            ("No submission", not_submitted),
            ("Excused or not assigned", excused),
        ] {
            notes.extend(list_note(&format!("{reason}; these cells are unchanged"), &names));
        }
        notes
    }
}

/// Returns whether a cell contains a grade of any kind. Moodle writes `-` for none.
fn is_grade(cell: &str) -> bool {
    !["", "-"].contains(&cell.trim()) && !CANVAS_LOCKED_CELLS.contains(&cell)
}

fn parse_grade(cell: &str) -> Option<f64> {
    cell.trim().replace(',', ".").parse().ok()
}

/// Returns a note that lists these people, if there are any.
fn list_note(heading: &str, names: &[String]) -> Option<String> {
    if names.is_empty() {
        return None;
    }
    Some(format!("{heading}: {}.", names.join(", ")))
}

/// Returns the labs and parts for which at least one student has points.
fn graded_parts(gradebook: &Gradebook) -> Vec<String> {
    let parts = gradebook.rows.iter().flat_map(|row| row.student.parts.keys());
    let names: BTreeSet<&str> = parts.flat_map(|part| [part.as_str(), lab(part)]).collect();
    names.into_iter().map(str::to_owned).collect()
}

/// Finds the row with the column titles.
fn title_row(table: &Table, platform: Platform) -> Option<usize> {
    (0..table.row_count().min(MAX_ROWS_ABOVE_TITLES))
        .find(|row| is_title_row(table, *row, platform))
}

fn is_title_row(table: &Table, row: usize, platform: Platform) -> bool {
    let cells = table.row(row);
    match platform {
        Platform::Canvas => {
            CANVAS_REQUIRED_TITLES.iter().all(|title| cells.iter().any(|cell| cell == title))
        }
        // The titles are localized, but every row below them has an email address in the same
        // column.
        Platform::Moodle => {
            cells.len() > 2
                && cells.iter().all(|cell| !cell.contains('@'))
                && email_column(table, row).is_some()
        }
    }
}

/// Finds the column of email addresses below this row.
fn email_column(table: &Table, header_row: usize) -> Option<usize> {
    let first_row = (header_row + 1..table.row_count())
        .map(|row| table.row(row))
        .find(|row| row.iter().any(|cell| !cell.is_empty()))?;
    first_row.iter().position(|cell| cell.contains('@'))
}

/// Returns the grade columns and their titles.
fn grade_columns(table: &Table, header_row: usize, platform: Platform) -> Vec<(usize, String)> {
    let headers = table.row(header_row);
    let last_personal_column = match platform {
        Platform::Canvas => headers.iter().position(|title| title == CANVAS_LAST_PERSONAL_TITLE),
        // Each site chooses which personal data it exports, and in which order.
        Platform::Moodle => None,
    };
    let first_column = last_personal_column.map_or(0, |last| last + 1);

    let columns = headers.into_iter().enumerate().skip(first_column);
    columns.filter(|(_, title)| !title.is_empty() && platform.accepts_points(title)).collect()
}

/// Returns notes about assignments that Canvas ignores because of their titles.
fn ignored_column_notes(table: &Table, header_row: usize, platform: Platform) -> Vec<String> {
    if platform != Platform::Canvas {
        return Vec::new();
    }

    let mut notes = Vec::new();
    for title in table.row(header_row) {
        if is_canvas_assignment(&title)
            && let Some(word) = CANVAS_IGNORED_TITLES.iter().find(|word| title.contains(*word))
        {
            notes.push(format!(
                "Canvas ignores the column `{title}`, because its name contains `{word}`. Rename \
                 the assignment in Canvas, and export again."
            ));
        }
    }
    notes
}

/// An assignment's title ends with its ID; the titles of Canvas's own totals do not.
fn is_canvas_assignment(title: &str) -> bool {
    let Some((_, id)) = title.strip_suffix(')').and_then(|rest| rest.rsplit_once(" (")) else {
        return false;
    };
    id.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns the highest grade that the platform accepts in this column. If the column already
/// contains a grade above the default limit, the site must have lifted that limit.
fn max_accepted_grade(table: &Table, column: usize, platform: Platform) -> f64 {
    let mut grades = (0..table.row_count()).filter_map(|row| parse_grade(&table.cell(row, column)));
    let is_unlimited = grades.any(|grade| grade > MOODLE_MAX_GRADE);
    if platform == Platform::Moodle && !is_unlimited { MOODLE_MAX_GRADE } else { f64::INFINITY }
}

/// Returns a note if the column's maximum points on the platform differ from `max`, the part's.
fn maximum_note(
    table: &Table,
    column: usize,
    platform: &str,
    part: &str,
    max: f64,
) -> Option<String> {
    let row = (0..table.row_count().min(MAX_ROWS_ABOVE_TITLES))
        .find(|row| table.cell(*row, 0).trim() == "Points Possible")?;
    let cell = table.cell(row, column);
    let column_max = parse_grade(&cell)?;
    // Points are shown with two decimals, so a smaller difference is a rounding error.
    if (column_max - max).abs() > 0.005 {
        return Some(format!(
            "This column is worth {cell} points in {platform}, but {part} is worth {}. Change the \
             maximum in {platform}.",
            format_points(max)
        ));
    }
    None
}
