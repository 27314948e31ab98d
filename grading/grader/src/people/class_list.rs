//! `class.csv`: the class list.
//!
//! The parser's errors and notes continue a sentence that starts with the file's name, which
//! [`ClassList::load`] adds. They therefore start with `, line 7: `, with `: ` or with a space.

use super::columns::{self, Columns, Field};
use super::extensions::DeadlineColumns;
use super::roles::Role;
use super::{Extension, Rubric, Standing, cells, roles, standing, teams};
use crate::naming::fuzzy_key;
use anyhow::{Context, anyhow, bail};
use csv::{ReaderBuilder, StringRecord};
use std::collections::BTreeSet;
use std::path::Path;

/// A person in the class list.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Person {
    /// The person's course ID: the `id` column, falling back to their login, email address or name.
    pub id: String,
    /// The person's name; empty if the list does not give one.
    pub name: String,
    /// The person's email address; empty if the list does not give one.
    pub email: String,
    /// The person's section; empty if none.
    pub section: String,
    /// The URL of the person's repository; empty if the list does not give one.
    pub repository: String,
    /// The team that the person submits with. Empty if there is none, or if it is unclear which of
    /// several groups is the team.
    pub group: String,
    /// The person's extension for every lab, in days.
    pub extra_days: f64,
    /// Extensions for single labs, in hours, or until a date.
    pub extensions: Vec<Extension>,
    /// The person's own number of late days for the term, instead of the course's.
    pub late_days: Option<u64>,
    /// The person's other IDs and logins.
    pub other_ids: Vec<String>,
    /// Whether the person has left or is excused, and their teams for single labs.
    pub standing: Standing,
}

impl Person {
    /// Returns the ID and, if known, the name, for messages to instructors.
    pub(crate) fn display_name(&self) -> String {
        let Person { id, name, .. } = self;
        if name.is_empty() || name == id { id.clone() } else { format!("{id} ({name})") }
    }
}

/// The class list.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClassList {
    /// The students, in file order.
    pub people: Vec<Person>,
    /// Notes about ambiguous or ignored entries.
    pub notes: Vec<String>,
    /// What each column about deadlines is read as, or that it is not used.
    pub deadline_notes: Vec<String>,
    /// Whether the course has specified which groups are teams.
    pub teams_known: bool,
    /// Whether cells are separated by semicolons, as in locales with decimal commas.
    pub semicolons: bool,
}

/// Possible delimiters. All of them are tried, because cells may contain commas, too.
const DELIMITERS: [u8; 4] = [b',', b';', b'\t', b'|'];
/// Maximum number of rows above the header row.
const MAX_ROWS_ABOVE_TITLES: usize = 30;
/// Rows in Canvas exports that are not students.
const NON_STUDENT_ROWS: [&str; 3] = ["pointspossible", "studenttest", "teststudent"];
/// The titles of the column with the repositories, least ambiguous first. The first is GitHub
/// Classroom's.
const REPOSITORY_TITLES: [&str; 9] = [
    "studentrepositoryurl",
    "repositoryurl",
    "repourl",
    "cloneurl",
    "giturl",
    "repository",
    "repo",
    "git",
    "url",
];
/// Labels of summary rows below a table.
const SUMMARY_LABELS: [&str; 4] = ["total", "sum", "average", "count"];

impl ClassList {
    /// Reads the file, with the teams, the time zone and the late days of this rubric.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or parsed. The message names the file and line,
    /// and says what to do.
    pub fn load(path: &Path, rubric: &Rubric) -> anyhow::Result<ClassList> {
        let (text, name) = super::read(path)?;
        let result = ClassList::parse_with_lines(&text, Some(rubric));
        let (mut roster, _) = result.map_err(|error| anyhow!("{name}{error:#}"))?;
        for note in &mut roster.notes {
            *note = format!("{name}{note}");
        }
        for note in &mut roster.deadline_notes {
            *note = format!("{name}: {note}");
        }
        Ok(roster)
    }

    /// Reads the people in the file, without their deadlines.
    pub(crate) fn load_people(path: &Path) -> anyhow::Result<Vec<Person>> {
        let (text, name) = super::read(path)?;
        let result = ClassList::parse_with_lines(&text, None);
        let (roster, _) = result.map_err(|error| anyhow!("{name}{error:#}"))?;
        Ok(roster.people)
    }

    /// Parses the text of the file.
    ///
    /// # Errors
    /// See [`ClassList::load`]. The message is meant to be appended to the file name.
    pub fn parse(text: &str) -> anyhow::Result<ClassList> {
        ClassList::parse_with_lines(text, Some(&Rubric::default())).map(|(roster, _)| roster)
    }

    /// Like [`ClassList::parse`], but also returns each person's line number. Without a rubric,
    /// deadlines are not read.
    pub(crate) fn parse_with_lines(
        text: &str,
        rubric: Option<&Rubric>,
    ) -> anyhow::Result<(ClassList, Vec<u64>)> {
        let table = Table::read(text)?;
        let deadlines =
            rubric.map(|rubric| DeadlineColumns::find(&table.titles, &table.rows, rubric));
        let deadlines = deadlines.transpose().with_context(|| format!(", line {}", table.line))?;

        let teams = rubric.and_then(|rubric| rubric.teams.as_deref());
        let semicolons = table.delimiter == b';';
        let mut roster =
            ClassList { semicolons, teams_known: teams.is_some(), ..ClassList::default() };
        let lines = roster.add_students(&table, deadlines.as_ref())?;
        let team_notes = teams::assign(&mut roster.people, table.columns.has_group_lists(), teams);

        for note in &table.columns.notes {
            roster.notes.push(format!(", line {}: {note}", table.line));
        }
        roster.notes.extend(table.role_notes());
        for note in team_notes.into_iter().chain(teams::similar_names_note(&roster.people)) {
            roster.notes.push(format!(": {note}"));
        }
        roster.deadline_notes = deadlines.map(|columns| columns.notes).unwrap_or_default();
        Ok((roster, lines))
    }

    /// Adds each student of a table once, and returns their line numbers.
    fn add_students(
        &mut self,
        table: &Table,
        deadlines: Option<&DeadlineColumns>,
    ) -> anyhow::Result<Vec<u64>> {
        let mut lines = Vec::new();
        for row in table.rows.iter().filter(|row| !table.is_staff(row)) {
            let line = line_of(row);
            let with_line_number = |error| anyhow!(", line {line}: {error:#}");
            let Some(mut person) = table.person(row).map_err(with_line_number)? else { continue };
            person.standing.has_left = standing::has_left(&table.titles, row);
            if let Some(columns) = deadlines {
                columns.apply(row, &mut person).map_err(with_line_number)?;
            }

            let id = person.id.to_lowercase();
            match self.people.iter().position(|other| other.id.to_lowercase() == id) {
                Some(index) if self.people[index] == person => {}
                Some(index) => bail!(
                    ", line {line}: {} also appears on line {} with different data. Delete one of \
                     the lines",
                    person.id,
                    lines[index]
                ),
                None => {
                    lines.push(line);
                    self.people.push(person);
                }
            }
        }

        if self.people.is_empty() {
            bail!(" contains no students. Add a line for each student below the header row");
        }
        Ok(lines)
    }
}

/// The rows below the header row.
pub(super) struct Table {
    delimiter: u8,
    columns: Columns,
    repository_column: Option<usize>,
    /// The line number of the header row.
    line: u64,
    pub(super) titles: StringRecord,
    pub(super) rows: Vec<StringRecord>,
}

impl Table {
    fn is_staff(&self, row: &StringRecord) -> bool {
        roles::classify(&self.columns.first_cell(Field::Role, row)) == Role::Staff
    }

    /// Returns notes about staff and unknown roles.
    fn role_notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        match self.rows.iter().filter(|row| self.is_staff(row)).count() {
            0 => {}
            1 => notes.push(": skipped 1 person with a staff role".to_owned()),
            count => notes.push(format!(": skipped {count} people with a staff role")),
        }

        let roles = self.rows.iter().map(|row| self.columns.first_cell(Field::Role, row));
        for role in BTreeSet::from_iter(roles.filter(|role| roles::classify(role) == Role::Unknown))
        {
            notes.push(format!(
                ": unknown role `{role}`; people with this role count as students. If they are \
                 staff, delete their lines"
            ));
        }
        notes
    }

    /// Returns the person in a row; `None` if the row is empty or a summary below the table.
    pub(super) fn person(&self, row: &StringRecord) -> anyhow::Result<Option<Person>> {
        let person = parse_person(&self.columns, row, self.rows.last() == Some(row))?;
        let url = self.repository_column.and_then(|column| row.get(column)).unwrap_or_default();
        Ok(person.map(|person| Person { repository: cells::clean(url), ..person }))
    }

    pub(super) fn read(text: &str) -> anyhow::Result<Table> {
        // The CSV parser counts lines by their last character, and would otherwise be off by one.
        let text = &text.replace("\r\n", "\n").replace('\r', "\n");
        // Excel reads and writes a `sep=;` line that specifies the delimiter.
        let first_line = text.lines().next().unwrap_or_default().trim();
        let declared_delimiter =
            first_line.strip_prefix("sep=").and_then(|rest| rest.bytes().next());
        let delimiters = match declared_delimiter {
            Some(delimiter) => vec![delimiter],
            None => DELIMITERS.to_vec(),
        };

        // The delimiter that yields the most known columns wins.
        let mut best: Option<Table> = None;
        let mut first_error = None;
        for delimiter in delimiters {
            match Table::split(text, delimiter) {
                Ok(Some(table)) => {
                    if best.as_ref().is_none_or(|best| table.columns.count() > best.columns.count())
                    {
                        best = Some(table);
                    }
                }
                Ok(None) => {}
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }

        match (best, first_error) {
            // Ignore an error from one delimiter if another delimiter produces a table with several
            // known columns.
            (Some(table), None) => Ok(table),
            (Some(table), Some(_)) if table.columns.count() > 1 => Ok(table),
            (_, Some(reason)) => Err(reason),
            (None, None) => {
                bail!(
                    " has no column names. Start it with a line such as \
                     `id,name,email,section,group,extra days`"
                )
            }
        }
    }

    fn split(text: &str, delimiter: u8) -> anyhow::Result<Option<Table>> {
        let mut reader = ReaderBuilder::new()
            .delimiter(delimiter)
            .flexible(true)
            .has_headers(false)
            .from_reader(text.as_bytes());
        let mut rows = reader
            .records()
            .collect::<Result<Vec<_>, _>>()
            .map_err(|error| anyhow!(": {error}"))?;

        // The header is the first row with two known column names, or else the first row with one.
        let top = &rows[..rows.len().min(MAX_ROWS_ABOVE_TITLES)];
        let header_index = top
            .iter()
            .position(|row| count_known_columns(row) > 1)
            .or_else(|| top.iter().position(|row| count_known_columns(row) > 0));
        let Some(index) = header_index else { return Ok(None) };
        let line = line_of(&rows[index]);
        let columns = columns::read(&rows[index]).with_context(|| format!(", line {line}"))?;
        let titles = rows[index].clone();
        rows.drain(..=index);

        if let Some(row) = rows.iter().find(|row| has_unclosed_quote(row, delimiter)) {
            let line = line_of(row);
            bail!(
                ", line {line}: missing closing quote. Delete the opening quote or add the closing \
                 one"
            );
        }

        let repository_column = REPOSITORY_TITLES
            .iter()
            .find_map(|title| titles.iter().position(|cell| fuzzy_key(cell) == *title));
        Ok(Some(Table { delimiter, columns, repository_column, line, titles, rows }))
    }
}

fn line_of(row: &StringRecord) -> u64 {
    row.position().map_or(0, csv::Position::line)
}

/// A quoted cell may contain line breaks. If it also contains delimiters after a line break, the
/// closing quote is missing.
fn has_unclosed_quote(row: &StringRecord, delimiter: u8) -> bool {
    let mut continued_cells = row.iter().filter_map(|cell| cell.split_once('\n'));
    continued_cells.any(|(_, rest)| rest.contains(char::from(delimiter)))
}

/// Returns how many known titles a row has, or 0 if none of them identifies people.
fn count_known_columns(row: &StringRecord) -> usize {
    match columns::read(row) {
        Ok(columns) if columns.identifies_people() => columns.count(),
        Ok(_) => 0,
        // The row is taken for the header, so that its error is reported.
        Err(_) => usize::MAX,
    }
}

/// Joins the columns that contain parts of a person's name.
fn full_name(columns: &Columns, row: &StringRecord) -> String {
    let name = columns.first_cell(Field::Name, row);
    let last = columns.first_cell(Field::Last, row);
    if name.is_empty() {
        format!("{} {last}", columns.first_cell(Field::First, row)).trim().to_owned()
    } else if !last.is_empty() && !name.contains(' ') {
        format!("{name} {last}")
    } else {
        name
    }
}

/// Reads the person in a row; `None` if it names nobody, or is a summary or a placeholder.
fn parse_person(
    columns: &Columns,
    row: &StringRecord,
    is_last: bool,
) -> anyhow::Result<Option<Person>> {
    let mut ids = Vec::new();
    let mut literal_ids = Vec::new();
    for cell in columns.cells(Field::Id, row).chain(columns.cells(Field::Login, row)) {
        let id = cells::parse_id(&cell)?;
        if id.is_empty() {
            continue;
        }
        // `1.001` may be a login rather than a number with a thousands separator.
        if id != cell && cell.contains('.') {
            literal_ids.push(cell);
        }
        ids.push(id);
    }

    let name = full_name(columns, row);
    let email = columns.first_cell(Field::Email, row);
    let login = email.split('@').next().unwrap_or_default();
    let id = match ids.first() {
        Some(id) => id.clone(),
        None if !login.is_empty() => login.to_owned(),
        None => name.clone(),
    };
    if fuzzy_key(&id).is_empty() {
        return Ok(None);
    }

    let label = if name.is_empty() { &id } else { &name };
    let is_summary = email.is_empty()
        && (is_last || name.is_empty())
        && SUMMARY_LABELS.contains(&fuzzy_key(label).as_str());
    if is_summary || NON_STUDENT_ROWS.contains(&fuzzy_key(&name).as_str()) {
        return Ok(None);
    }

    let other_ids = ids.into_iter().skip(1).chain(literal_ids).collect();
    Ok(Some(Person {
        id,
        name,
        email,
        section: columns.first_cell(Field::Section, row),
        group: columns.first_cell(Field::Group, row),
        other_ids,
        ..Person::default()
    }))
}
