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

/// The columns of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Columns {
    /// The recognized columns: the kind of data, the rank of the name, and the index. The least
    /// ambiguous names come first.
    recognized: Vec<(Field, usize, usize)>,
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
        self.recognized.iter().any(|(field, ..)| identifying_fields.contains(field))
    }

    /// Returns whether the group column's header implies several groups per cell.
    pub(super) fn has_group_lists(&self) -> bool {
        const FIRST_PLURAL_RANK: usize = 5;
        self.recognized
            .iter()
            .any(|(field, rank, _)| *field == Field::Group && *rank >= FIRST_PLURAL_RANK)
    }

    /// Returns the non-empty cells of a row with this kind of data.
    pub(super) fn cells<'a>(
        &'a self,
        field: Field,
        row: &'a StringRecord,
    ) -> impl Iterator<Item = String> + 'a {
        let columns = self.recognized.iter().filter(move |(kind, ..)| *kind == field);
        columns
            .filter_map(|(_, _, column)| row.get(*column).map(clean))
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
    let mut columns = Columns::default();
    let mut unknown_titles = Vec::new();
    for (column, cell) in row.iter().enumerate() {
        let word = fuzzy_key(cell);
        let find = |(field, words): &(Field, &[&str])| {
            Some((*field, words.iter().position(|spelling| *spelling == word)?))
        };
        match SPELLINGS.iter().find_map(find) {
            Some((field, rank)) => columns.recognized.push((field, rank, column)),
            None if is_about_deadlines(cell) => columns.other_count += 1,
            None if word.len() > 3 => unknown_titles.push(cell),
            None => {}
        }
    }
    columns.recognized.sort_by_key(|(_, rank, column)| (*rank, *column));
    for (index, (field, rank, column)) in columns.recognized.iter().enumerate() {
        // A person can have several IDs and logins, any of which may identify a submission. All
        // other columns must be unique.
        let is_repeatable = matches!(field, Field::Id | Field::Login);
        let other = columns.recognized[..index]
            .iter()
            .find(|(kind, other, _)| kind == field && (!is_repeatable || other == rank));
        if let Some((_, _, other)) = other {
            let [first, second] =
                [other, column].map(|column| clean(row.get(*column).unwrap_or_default()));
            let problem = if first == second {
                format!("there are two columns named `{first}`")
            } else {
                format!("the columns `{first}` and `{second}` have the same meaning")
            };
            bail!("{problem}. Rename or delete one");
        }
    }
    for cell in unknown_titles {
        let missing = SPELLINGS
            .iter()
            .filter(|(field, _)| columns.recognized.iter().all(|(kind, ..)| kind != field));
        let names: Vec<String> = missing.map(|(_, words)| words[0].to_owned()).collect();
        if let Some(suggestion) = suggest::nearest(&fuzzy_key(cell), &names).first() {
            let suggestion = if suggestion == "extradays" { "extra days" } else { suggestion };
            columns.notes.push(format!(
                "ignoring the unknown column `{}`; did you mean `{suggestion}`?",
                clean(cell)
            ));
        }
    }
    Ok(columns)
}
