//! Selects the gradebook column for each lab or part.
//!
//! A gradebook exported from Canvas or Moodle has a column for each assignment, titled by the
//! instructor. A title can be exactly a part's name (`Lab 2`), or merely mention it (`Lab 2:
//! Raft`). A column that already contains grades is overwritten only if its name is exact.

use crate::grades::record::lab;
use anyhow::bail;
use labs::suggest;
use std::collections::BTreeMap;

/// The pseudo-part name that refers to the overall total.
pub(super) const TOTAL: &str = "total";

/// A column, and the lab or part whose points go in it.
pub(super) struct ColumnAssignment {
    pub(super) column: usize,
    pub(super) part: String,
}

/// What Moodle writes before an assignment's name.
const PREFIXES: [&str; 2] = ["assignment:", "aufgabe:"];
/// What Moodle writes in parentheses after a column with points. Canvas writes a number.
const SUFFIXES: [&str; 2] = ["real", "punkte"];
const PART_LETTERS: [&str; 4] = ["a", "b", "c", "d"];
/// What can stand between two numbers or letters in a title.
const CONNECTING_WORDS: [&str; 6] = ["", "and", "lab", "part", "parts", "to"];

/// A column that can receive points.
pub(super) struct Column {
    pub(super) index: usize,
    pub(super) title: String,
    /// Whether any student has a grade in it.
    pub(super) is_filled: bool,
}

impl Column {
    /// Returns the title in lower case, without what the platform appends to it.
    fn bare_title(&self) -> String {
        let title = self.title.trim().to_lowercase();
        if let Some((before, suffix)) =
            title.strip_suffix(')').and_then(|rest| rest.rsplit_once('('))
            && (suffix.parse::<u64>().is_ok() || SUFFIXES.contains(&suffix))
        {
            return before.to_owned();
        }
        title
    }

    /// Returns whether this is the column's name, with or without what the platform adds to it.
    fn is_named(&self, name: &str) -> bool {
        let bare = &self.bare_title()[..];
        let without_prefix = PREFIXES.iter().find_map(|prefix| bare.strip_prefix(prefix));
        let name = without_blanks(name);
        [&self.title, bare, without_prefix.unwrap_or(bare)].map(without_blanks).contains(&name)
    }

    /// Explains why the column is not selected for a part although its name is similar.
    fn refusal(&self, part: &str) -> String {
        format!(
            "`{}` already contains grades, and its name is only similar. To replace them with the \
             {part} points, add {}",
            self.title,
            self.option(part)
        )
    }

    /// Returns the option that selects this column for a part, quoted for the shell.
    fn option(&self, part: &str) -> String {
        format!("--column '{part}={}'", self.title.replace('\'', "'\\''"))
    }

    /// Assigns the column, which was looked up by `name`, and adds a note if that is a guess.
    fn assign(&self, part: &str, name: &str, notes: &mut Vec<String>) -> ColumnAssignment {
        if !self.is_named(name) {
            notes.push(format!(
                "`{}` was chosen for {part} only because its name is similar, so please check. \
                 --column '{part}=NAME' selects another column.",
                self.title
            ));
        }
        ColumnAssignment { column: self.index, part: part.to_owned() }
    }
}

fn without_blanks(text: &str) -> String {
    text.to_lowercase().replace([' ', '-', '_'], "")
}

/// Matches columns to labs and parts, either by title or according to `requested`, the instructor's
/// list of `PART=COLUMN` pairs. A filled column is selected only by its exact name. Adds a note
/// about each one that is skipped for that reason, and about each guess.
///
/// # Errors
/// Returns an error if the column or part is unknown or ambiguous. The message lists the
/// candidates.
pub(super) fn choose(
    columns: &[Column],
    graded_parts: &[String],
    requested: &[String],
    notes: &mut Vec<String>,
) -> anyhow::Result<Vec<ColumnAssignment>> {
    if requested.is_empty() {
        return match_titles(columns, graded_parts, notes);
    }

    let mut assignments: Vec<ColumnAssignment> = Vec::new();
    for pair in requested {
        let Some((part, title)) = pair.split_once('=') else {
            bail!(
                "invalid column `{pair}`; expected PART=COLUMN, for example --column 'lab2=Lab 2'"
            );
        };
        let part = part.trim();
        let known_parts = [graded_parts, &[TOTAL.to_owned()]].concat();
        if !known_parts.iter().any(|name| name == part) {
            bail!(suggest::unknown_prefix(part, &known_parts));
        }

        let column = find_requested(columns, part, title.trim())?;
        if assignments.iter().any(|assignment| assignment.column == column.index) {
            bail!("`{}` is selected twice. Remove one --column", column.title);
        }
        assignments.push(column.assign(part, title.trim(), notes));
    }
    Ok(assignments)
}

/// Assigns each graded lab or part the column whose title mentions it, preferring an exact name.
fn match_titles(
    columns: &[Column],
    graded_parts: &[String],
    notes: &mut Vec<String>,
) -> anyhow::Result<Vec<ColumnAssignment>> {
    let mut assignments = Vec::new();
    let mut refusals = Vec::new();
    let mut columns_by_part: BTreeMap<&str, Vec<&Column>> = BTreeMap::new();
    for column in columns {
        match find_mention(&column.bare_title(), graded_parts) {
            Some(Mention::Clear(part)) => columns_by_part.entry(part).or_default().push(column),
            Some(Mention::LabOrPartA(lab)) => refusals.push(format!(
                "`{}` may mean {lab} or {lab}a. To fill it, select it with --column",
                column.title
            )),
            Some(Mention::Qualified(part)) => refusals.push(format!(
                "`{}` may mean more or less than {part}. To fill it, select it with --column",
                column.title
            )),
            None => {}
        }
    }

    for (part, mut matches) in columns_by_part {
        if matches.iter().any(|column| column.is_named(part)) {
            matches.retain(|column| column.is_named(part));
        }

        match matches[..] {
            [] => {}
            [column] if column.is_filled && !column.is_named(part) => {
                refusals.push(column.refusal(part));
            }
            [column] => assignments.push(column.assign(part, part, notes)),
            [first, second, ..] => bail!(
                "both `{}` and `{}` match {part}. Select one with {}",
                first.title,
                second.title,
                second.option(part)
            ),
        }
    }

    if !assignments.is_empty() {
        notes.extend(refusals.iter().map(|refusal| format!("{refusal}.")));
        let is_filled = |name: &str| assignments.iter().any(|chosen| chosen.part == name);
        let mut others = graded_parts.to_vec();
        others.retain(|name| {
            !has_parts(name, graded_parts) && !is_filled(name) && !is_filled(lab(name))
        });
        if !others.is_empty() {
            notes.push(format!("No column was chosen for {}.", others.join(", ")));
        }
        return Ok(assignments);
    }
    let part = graded_parts.first().map_or(TOTAL, String::as_str);
    let error = format!(
        "no column matches {}. Select one, for example with --column '{part}=NAME'. The file \
         contains {}",
        graded_parts.join(", "),
        list(columns)
    );
    bail!([vec![error], refusals].concat().join(". "))
}

/// Finds the column that `--column` names for a part.
fn find_requested<'a>(
    columns: &'a [Column],
    part: &str,
    title: &str,
) -> anyhow::Result<&'a Column> {
    // Try the exact title, then the name without the platform's additions, then any substring.
    let mut matches = Vec::from_iter(columns.iter().filter(|column| column.title == title));
    if matches.is_empty() {
        matches.extend(columns.iter().filter(|column| column.is_named(title)));
    }
    if matches.is_empty() {
        let title = title.to_lowercase();
        matches.extend(columns.iter().filter(|other| other.title.to_lowercase().contains(&title)));
    }

    match matches[..] {
        [column] if column.is_filled && !column.is_named(title) => bail!(column.refusal(part)),
        [column] => Ok(column),
        [] => bail!("unknown column `{title}`; the file contains {}", list(columns)),
        _ => bail!(
            "several columns match `{title}`. Specify one of these full titles: {}",
            list(columns)
        ),
    }
}

fn list(columns: &[Column]) -> String {
    if columns.is_empty() {
        return "no grade columns".to_owned();
    }
    Vec::from_iter(columns.iter().map(|column| format!("`{}`", column.title))).join(", ")
}

/// The lab or part that a title mentions.
enum Mention<'a> {
    Clear(&'a str),
    /// In `Lab 3 - A replicated service`, the letter may be an article or a part of this lab.
    LabOrPartA(&'a str),
    /// Another number or letter follows, as in `Lab 2, part B` and `Lab 2A+2B`.
    Qualified(&'a str),
}

/// Finds the first of these labs and parts in a title in lower case. `lab 2 basics` mentions
/// `lab2`, but `lab 2b` and `lab 2-b` mention one of its parts.
fn find_mention<'a>(title: &str, graded_parts: &'a [String]) -> Option<Mention<'a>> {
    for name in graded_parts {
        let Some(rest) = text_after(title, name) else { continue };
        let is_article = rest.split_once(" a ").is_some_and(|(before, after)| {
            !before.contains(char::is_alphanumeric) && after.starts_with(char::is_alphanumeric)
        });

        // A letter directly after a lab continues the name of a part, which comes later in the list.
        let next_word = words(rest.trim_start_matches(is_blank)).next().unwrap_or_default();
        if has_parts(name, graded_parts) && PART_LETTERS.contains(&next_word) {
            if is_article {
                return Some(Mention::LabOrPartA(name));
            }
            continue;
        }

        if !is_article && changes_scope(name, rest, graded_parts) {
            return Some(Mention::Qualified(name));
        }
        return Some(Mention::Clear(name));
    }
    None
}

/// Returns whether the `rest` of a title, after a lab or part, makes it mean other points.
fn changes_scope(name: &str, rest: &str, graded_parts: &[String]) -> bool {
    let labels = words(rest).filter(|word| !CONNECTING_WORDS.contains(word));
    let mut parts = Vec::new();
    for label in labels.take_while(|word| is_number_of_part(word)) {
        if PART_LETTERS.contains(&label) {
            parts.push(format!("{}{label}", lab(name)));
        } else if label.len() > 1 {
            parts.push(format!("lab{}", label.trim_start_matches("lab")));
        } else if let Some((gap, after)) = rest.split_once(label)
            && parts.is_empty()
        {
            // A digit continues the name in `Lab 2.5` and `Lab 2 and 3`, but not in `Lab 2 (5%)`.
            let after = after.trim_start_matches(|ch: char| ch.is_ascii_digit() || ch == '.');
            let has_unit =
                ["%", "pt", "point", "mark"].iter().any(|unit| after.trim().starts_with(unit))
                    || after
                        .strip_prefix('-')
                        .is_some_and(|word| word.starts_with(char::is_alphabetic));
            return [".", "-", "/"].contains(&gap)
                || gap.contains(|ch: char| ch.is_alphabetic() || "+&".contains(ch))
                || !has_unit;
        }
    }

    // `Lab 2 (parts A-D)` includes everything that has been graded of this lab, and nothing else.
    let (Some(first), Some(last)) = (parts.first(), parts.last()) else { return false };
    let mut own =
        graded_parts.iter().filter(|part| part.starts_with(name) && !has_parts(part, graded_parts));
    let is_range = rest.contains(['-', '–']) || words(rest).any(|word| word == "to");
    let is_named = |part| parts.contains(part) || (is_range && first < part && part < last);
    parts.iter().any(|part| !part.starts_with(name)) || !own.all(is_named)
}

fn has_parts(name: &str, graded_parts: &[String]) -> bool {
    graded_parts.iter().any(|part| part != name && lab(part) == name)
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|ch: char| !ch.is_alphanumeric())
}

/// Returns whether a word looks like `3`, `b`, `2b` or `lab3`.
fn is_number_of_part(word: &str) -> bool {
    let word = word.strip_prefix("lab").unwrap_or(word);
    let letter = word.strip_prefix(|ch: char| ch.is_ascii_digit()).unwrap_or(word);
    letter.is_empty() || PART_LETTERS.contains(&letter)
}

/// Returns what follows a name in a title, if the name occurs there as whole words.
fn text_after<'a>(title: &'a str, name: &str) -> Option<&'a str> {
    for (start, _) in title.char_indices() {
        if !title[..start].ends_with(char::is_alphanumeric)
            && let Some(rest) = strip_name(&title[start..], name)
            && !rest.starts_with(char::is_alphanumeric)
        {
            return Some(rest);
        }
    }
    None
}

/// Removes a name from the start of `text`, ignoring blanks between its characters.
fn strip_name<'a>(mut text: &'a str, name: &str) -> Option<&'a str> {
    for expected in name.chars() {
        text = text.trim_start_matches(is_blank).strip_prefix(expected)?;
    }
    Some(text)
}

fn is_blank(ch: char) -> bool {
    " -_.".contains(ch)
}
