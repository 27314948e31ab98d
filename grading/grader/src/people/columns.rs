//! Recognizes class list columns from the headers that people and platforms commonly use.

use super::cells::clean;
use super::extensions::is_about_deadlines;
use crate::naming::fuzzy_key;
use anyhow::bail;
use csv::StringRecord;
use labs::suggest;

/// The kind of data in a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Field {
    Id,
    Login,
    Email,
    Name,
    First,
    Last,
    Section,
    Group,
    Role,
    ExtraDays,
}

/// Column names without spaces and punctuation, least ambiguous first. They include the headers
/// used by Canvas, Moodle, Gradescope, Brightspace, GitHub Classroom and Classroom 50.
const SPELLINGS: [(Field, &[&str]); 10] = [
    (
        Field::Id,
        &[
            "id",
            "studentid",
            "sid",
            "idnumber",
            "idnummer",
            "studentnumber",
            "studentno",
            "sisuserid",
            "sisid",
            "orgdefinedid",
            "matriculationnumber",
            "matrikelnummer",
            "matrnr",
            "identifier",
            "userid",
        ],
    ),
    (
        Field::Login,
        &[
            "login",
            "username",
            "loginid",
            "sisloginid",
            "netid",
            "user",
            "github",
            "githubusername",
            "githublogin",
            "account",
        ],
    ),
    (Field::Email, &["email", "emailaddress", "mail", "emails", "mailaddress", "emailadresse"]),
    (Field::Name, &["name", "fullname", "student", "studentname", "displayname", "names"]),
    (Field::First, &["firstname", "givenname", "forename", "first", "vorname"]),
    (Field::Last, &["lastname", "surname", "familyname", "last", "nachname"]),
    (Field::Section, &["section", "sections", "tutorial", "recitation"]),
    (
        Field::Group,
        &["group", "groupname", "team", "teamname", "gruppe", "groups", "gruppen", "teams"],
    ),
    (Field::Role, &["role", "roles", "courserole", "rolle", "rollen"]),
    (Field::ExtraDays, &["extradays", "extraday", "extensiondays", "extension"]),
];

/// A column whose title is one of the [`SPELLINGS`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Column {
    field: Field,
    /// The position of the title among the field's spellings. A lower rank is less ambiguous.
    rank: usize,
    /// The position of the column in a row.
    index: usize,
}

/// The columns of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Columns {
    /// The recognized columns, with the least ambiguous titles first.
    recognized: Vec<Column>,
    /// The number of further columns that are recognized elsewhere.
    other_count: usize,
    /// Notes about columns whose names may contain typos.
    pub(super) notes: Vec<String>,
}

impl Columns {
    /// Returns the number of known columns.
    pub(super) fn count(&self) -> usize {
        self.recognized.len() + self.other_count
    }

    /// Returns whether the columns identify people.
    pub(super) fn identifies_people(&self) -> bool {
        let identifying_fields =
            [Field::Id, Field::Login, Field::Email, Field::Name, Field::First, Field::Last];
        self.recognized.iter().any(|column| identifying_fields.contains(&column.field))
    }

    /// Returns whether the group column's header implies several groups per cell.
    pub(super) fn has_group_lists(&self) -> bool {
        /// The rank of `groups`. The spellings from there on are plurals.
        const FIRST_PLURAL_RANK: usize = 5;
        self.recognized
            .iter()
            .any(|column| column.field == Field::Group && column.rank >= FIRST_PLURAL_RANK)
    }

    /// Returns the non-empty cells of a row with this kind of data.
    pub(super) fn cells<'a>(
        &'a self,
        field: Field,
        row: &'a StringRecord,
    ) -> impl Iterator<Item = String> + 'a {
        let columns = self.recognized.iter().filter(move |column| column.field == field);
        columns
            .filter_map(|column| row.get(column.index).map(clean))
            .filter(|cell| !cell.is_empty())
    }

    /// Returns the first non-empty cell with this kind of data, or an empty string.
    pub(super) fn first_cell(&self, field: Field, row: &StringRecord) -> String {
        self.cells(field, row).next().unwrap_or_default()
    }
}

/// Interprets a row as column names.
///
/// # Errors
/// Returns an error if two columns have the same meaning.
pub(super) fn read(row: &StringRecord) -> anyhow::Result<Columns> {
    /// Shorter titles are not checked for typos.
    const MIN_TYPO_BYTES: usize = 4;

    let mut columns = Columns::default();
    let mut unknown_titles = Vec::new();
    for (index, title) in row.iter().enumerate() {
        let key = fuzzy_key(title);
        if let Some(column) = recognize(&key, index) {
            columns.recognized.push(column);
        } else if is_about_deadlines(title) {
            columns.other_count += 1;
        } else if key.len() >= MIN_TYPO_BYTES {
            unknown_titles.push(title);
        }
    }
    columns.recognized.sort_by_key(|column| (column.rank, column.index));
    check_unique(&columns.recognized, row)?;

    for title in unknown_titles {
        columns.notes.extend(typo_note(title, &columns.recognized));
    }
    Ok(columns)
}

/// Looks up a title, without its spaces and punctuation, in the [`SPELLINGS`].
fn recognize(key: &str, index: usize) -> Option<Column> {
    for (field, spellings) in SPELLINGS {
        if let Some(rank) = spellings.iter().position(|spelling| *spelling == key) {
            return Some(Column { field, rank, index });
        }
    }
    None
}

/// Fails if two columns have the same meaning.
fn check_unique(columns: &[Column], titles: &StringRecord) -> anyhow::Result<()> {
    for (position, column) in columns.iter().enumerate() {
        // A person can have several IDs and logins, any of which may identify a submission. Only
        // their titles must differ.
        let is_repeatable = matches!(column.field, Field::Id | Field::Login);
        let duplicate = columns[..position].iter().find(|other| {
            other.field == column.field && (!is_repeatable || other.rank == column.rank)
        });
        let Some(duplicate) = duplicate else { continue };

        let first = clean(titles.get(duplicate.index).unwrap_or_default());
        let second = clean(titles.get(column.index).unwrap_or_default());
        let problem = if first == second {
            format!("there are two columns named `{first}`")
        } else {
            format!("the columns `{first}` and `{second}` have the same meaning")
        };
        bail!("{problem}. Rename or delete one");
    }
    Ok(())
}

/// Returns a note if an unknown title resembles that of a column which the table lacks.
fn typo_note(title: &str, recognized: &[Column]) -> Option<String> {
    let mut missing_titles = Vec::new();
    for (field, spellings) in SPELLINGS {
        if recognized.iter().all(|column| column.field != field) {
            missing_titles.push(spellings[0].to_owned());
        }
    }

    let suggestions = suggest::nearest(&fuzzy_key(title), &missing_titles);
    let suggestion = suggestions.first()?;
    let suggestion = if suggestion == "extradays" { "extra days" } else { suggestion };
    Some(format!("ignoring the unknown column `{}`; did you mean `{suggestion}`?", clean(title)))
}
