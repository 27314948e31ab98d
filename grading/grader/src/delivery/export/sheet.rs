//! Reads a gradebook exported from Canvas or Moodle, and knows what the platform imports.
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

use super::columns::Column;
use super::table::Table;
use crate::people::{ClassList, Person};
use anyhow::{anyhow, bail};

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

/// An exported gradebook.
pub(super) struct Sheet {
    platform: Platform,
    pub(super) table: Table,
    header_row: usize,
    pub(super) people: Vec<Person>,
    /// The row of each person.
    pub(super) rows: Vec<usize>,
}

impl Sheet {
    pub(super) fn read(bytes: &[u8], platform: Platform) -> anyhow::Result<Sheet> {
        let Some(table) = Table::read(bytes, |table| title_row(table, platform).is_some()) else {
            bail!(
                "not a gradebook exported from {}. Export it again as CSV, and keep the column \
                 titles",
                platform.name()
            );
        };
        let header_row = title_row(&table, platform).unwrap_or_default();

        let text = as_class_list(&table, header_row, platform)?;
        let (roster, lines) = ClassList::parse_with_lines(&text, None)
            .map_err(|error| anyhow!("the gradebook{error:#}"))?;
        let rows = lines.iter().map(|line| *line as usize - 1).collect();
        Ok(Sheet { platform, table, header_row, people: roster.people, rows })
    }

    pub(super) fn name(&self, person: usize) -> String {
        let Person { id, name, .. } = &self.people[person];
        if name.is_empty() { id.clone() } else { name.clone() }
    }

    pub(super) fn title(&self, column: usize) -> String {
        self.table.cell(self.header_row, column)
    }

    /// Returns the columns that can receive points.
    pub(super) fn columns(&self) -> Vec<Column> {
        let titles = self.table.row(self.header_row);
        let last_personal_column = match self.platform {
            Platform::Canvas => titles.iter().position(|title| title == CANVAS_LAST_PERSONAL_TITLE),
            // Each site chooses which personal data it exports, and in which order.
            Platform::Moodle => None,
        };
        let first_column = last_personal_column.map_or(0, |last| last + 1);

        let mut columns = Vec::new();
        for (index, title) in titles.into_iter().enumerate().skip(first_column) {
            if !title.is_empty() && self.platform.accepts_points(&title) {
                let is_filled = self.rows.iter().any(|row| is_grade(&self.table.cell(*row, index)));
                columns.push(Column { index, title, is_filled });
            }
        }
        columns
    }

    /// Returns the decimal separator of this column, or else of the other grades. A section such
    /// as `1.2` is not a number.
    pub(super) fn decimal_separator(&self, column: usize) -> &'static str {
        let all = Vec::from_iter(self.columns().iter().map(|column| column.index));
        let own = self.table.decimal_separator(&[column]);
        own.or_else(|| self.table.decimal_separator(&all)).unwrap_or(".")
    }

    /// Returns the highest grade that the platform accepts in this column. If the column already
    /// contains a grade above the default limit, the site must have lifted that limit.
    pub(super) fn max_accepted_grade(&self, column: usize) -> f64 {
        let mut grades =
            self.rows.iter().filter_map(|row| parse_grade(&self.table.cell(*row, column)));
        let is_unlimited = grades.any(|grade| grade > MOODLE_MAX_GRADE);
        if self.platform == Platform::Moodle && !is_unlimited {
            MOODLE_MAX_GRADE
        } else {
            f64::INFINITY
        }
    }

    /// Returns the points that a column is worth. Only Canvas exports them.
    pub(super) fn points_possible(&self, column: usize) -> Option<f64> {
        let mut rows = 0..self.table.row_count();
        let row = rows.find(|row| self.table.cell(*row, 0).trim() == "Points Possible")?;
        parse_grade(&self.table.cell(row, column))
    }

    /// Returns notes about assignments that Canvas ignores because of their titles.
    pub(super) fn ignored_column_notes(&self) -> Vec<String> {
        if self.platform != Platform::Canvas {
            return Vec::new();
        }

        let mut notes = Vec::new();
        for title in self.table.row(self.header_row) {
            if is_canvas_assignment(&title)
                && let Some(word) = CANVAS_IGNORED_TITLES.iter().find(|word| title.contains(*word))
            {
                notes.push(format!(
                    "Canvas ignores the column `{title}`, because its name contains `{word}`. \
                     Rename the assignment in Canvas, and export again."
                ));
            }
        }
        notes
    }
}

/// Returns whether a cell says that the student is excused, or was not given the assignment.
pub(super) fn is_locked(cell: &str) -> bool {
    CANVAS_LOCKED_CELLS.iter().any(|locked| locked.eq_ignore_ascii_case(cell.trim()))
}

/// Returns whether a cell contains a grade of any kind. Moodle writes `-` for none.
pub(super) fn is_grade(cell: &str) -> bool {
    !["", "-"].contains(&cell.trim()) && !is_locked(cell)
}

pub(super) fn parse_grade(cell: &str) -> Option<f64> {
    cell.trim().replace(',', ".").parse().ok()
}

/// Returns the table as a class list with exactly one line for each row, so that both parsers agree
/// on where a person is.
fn as_class_list(table: &Table, header_row: usize, platform: Platform) -> anyhow::Result<String> {
    let mut rows = Vec::from_iter((0..table.row_count()).map(|row| table.row(row)));
    rows[..header_row].fill(vec![String::new()]);
    // Moodle's titles are localized, so the addresses get a title that the parser knows.
    if platform == Platform::Moodle
        && let Some(column) = email_column(table, header_row)
    {
        rows[header_row][column] = "Email address".to_owned();
    }

    let mut writer = csv::WriterBuilder::new().flexible(true).from_writer(Vec::new());
    for row in rows {
        writer.write_record(row.iter().map(|cell| cell.replace(['\r', '\n'], " ")))?;
    }
    Ok(String::from_utf8(writer.into_inner()?)?)
}

/// Finds the row with the column titles.
fn title_row(table: &Table, platform: Platform) -> Option<usize> {
    (0..table.row_count().min(MAX_ROWS_ABOVE_TITLES)).find(|row| {
        let cells = table.row(*row);
        match platform {
            Platform::Canvas => {
                CANVAS_REQUIRED_TITLES.iter().all(|title| cells.iter().any(|cell| cell == title))
            }
            // The titles are localized, but one of them has email addresses below it.
            Platform::Moodle => {
                cells.iter().filter(|cell| !cell.is_empty()).count() > 2
                    && !cells.iter().any(|cell| is_address(cell))
                    && email_column(table, *row).is_some()
            }
        }
    })
}

/// Finds the column of email addresses below this row. User names can look like addresses too, so
/// a title that mentions mail takes precedence.
fn email_column(table: &Table, header_row: usize) -> Option<usize> {
    let titles = table.row(header_row);
    let columns = (0..titles.len()).filter(|column| {
        (header_row + 1..table.row_count()).any(|row| is_address(&table.cell(row, *column)))
    });
    columns.min_by_key(|column| !titles[*column].to_lowercase().contains("mail"))
}

fn is_address(cell: &str) -> bool {
    cell.contains('@') && !cell.trim().contains(' ')
}

/// An assignment's title ends with its ID; the titles of Canvas's own totals do not.
fn is_canvas_assignment(title: &str) -> bool {
    let Some((_, id)) = title.strip_suffix(')').and_then(|rest| rest.rsplit_once(" (")) else {
        return false;
    };
    id.bytes().all(|byte| byte.is_ascii_digit())
}
