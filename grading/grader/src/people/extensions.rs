//! The columns of a class list that concern deadlines: extensions, and a student's own budget of
//! late days.
//!
//! Invariant: a column that looks like one of these is either read or named as unused.

use super::cells::{clean, parse_days};
use super::late::add_days;
use super::{Person, Rubric, standing};
use crate::dates::{self, ParsedDate};
use crate::grades::record::lab;
use crate::naming::fuzzy_key;
use anyhow::{Context, bail};
use csv::StringRecord;
use jiff::Timestamp;
use jiff::civil::Date;
use jiff::tz::TimeZone;

/// More time for one student.
#[derive(Clone, Debug, PartialEq)]
pub struct Extension {
    /// The lab or part; empty for all of them.
    pub scope: String,
    /// How much.
    pub length: Length,
}

/// The length of an extension.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Length {
    /// Calendar days.
    Days(f64),
    /// Hours.
    Hours(f64),
    /// Until this time.
    Until(Timestamp),
    /// Until the deadline's time of day on this date.
    UntilDay(Date),
}

/// What a column holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Meaning {
    /// An extension in days.
    Days,
    /// An extension in hours.
    Hours,
    /// An extended deadline.
    Date,
    /// The student's own number of late days.
    Budget,
    /// Late days in addition to the course's.
    ExtraBudget,
}

/// What a word in a title means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Word {
    Extension,
    Extra,
    Deadline,
    Day,
    Hour,
    Late,
    Budget,
    /// A word that may occur in a title, but says nothing by itself.
    Filler,
}

/// A column that is read.
struct Column {
    index: usize,
    title: String,
    scope: String,
    meaning: Meaning,
}

/// The columns about deadlines.
pub(super) struct DeadlineColumns {
    titles: StringRecord,
    columns: Vec<Column>,
    zone: TimeZone,
    order: Option<dates::Order>,
    course_budget: u64,
    /// What each column is read as, or that it is not read.
    pub(super) notes: Vec<String>,
}

/// The beginnings of words that show that a column concerns deadlines.
const KEYWORD_PREFIXES: [&str; 14] = [
    "bonus",
    "until",
    "exten",
    "extra",
    "deadline",
    "due",
    "late",
    "grace",
    "slip",
    "postpon",
    "accommodat",
    "frist",
    "verlanger",
    "excuse",
];
/// The words that a title may consist of, by their meaning.
const VOCABULARY: [(Word, &[&str]); 8] = [
    (
        Word::Extension,
        &["extensions", "extension", "extended", "extend", "fristverlangerung", "verlangerung"],
    ),
    (Word::Extra, &["extra", "additional", "bonus"]),
    (Word::Deadline, &["deadline", "due", "frist"]),
    (Word::Day, &["days", "day", "tage"]),
    (Word::Hour, &["hours", "hour", "hrs", "stunden"]),
    (Word::Late, &["late", "grace"]),
    (Word::Budget, &["budget", "slip", "free", "allowed", "allowance"]),
    (
        Word::Filler,
        &[
            "individual",
            "until",
            "total",
            "date",
            "personal",
            "granted",
            "number",
            "time",
            "own",
            "new",
            "for",
            "the",
            "of",
            "in",
            "to",
        ],
    ),
];

/// A title that consists only of known words and the name of a lab.
struct Title {
    /// The lab or part that it names; empty if none.
    scope: String,
    words: Vec<Word>,
}

impl Title {
    /// Parses a title without spaces and punctuation; `None` if it has an unknown word.
    fn parse(key: &str) -> Option<Title> {
        const MAX_TITLE_BYTES: usize = 80;
        if key.len() > MAX_TITLE_BYTES {
            return None;
        }
        let Some((before, rest)) = key.split_once("lab") else {
            return Some(Title { scope: String::new(), words: split_words(key)? });
        };

        // A letter after the lab's number names a part, unless it begins the next word.
        let mut after = rest.trim_start_matches(|ch: char| ch.is_ascii_digit());
        if split_words(after).is_none() && after.starts_with(|ch: char| ch.is_ascii_lowercase()) {
            after = &after[1..];
        }
        let scope = format!("lab{}", &rest[..rest.len() - after.len()]);
        Some(Title { scope, words: [split_words(before)?, split_words(after)?].concat() })
    }

    fn has(&self, word: Word) -> bool {
        self.words.contains(&word)
    }
}

/// Splits a text without spaces into words of the [`VOCABULARY`]; `None` if that is impossible.
fn split_words(text: &str) -> Option<Vec<Word>> {
    if text.is_empty() {
        return Some(Vec::new());
    }
    for (word, spellings) in VOCABULARY {
        for spelling in spellings {
            if let Some(rest) = text.strip_prefix(spelling)
                && let Some(mut words) = split_words(rest)
            {
                words.insert(0, word);
                return Some(words);
            }
        }
    }
    None
}

/// What a column's title says about its cells.
struct Interpretation {
    /// The lab or part; empty for all of them.
    scope: String,
    meaning: Meaning,
}

/// Returns the lab that a title names, and what the column holds. `has_budget` is whether the
/// course gives students late days.
fn interpret(title: &str, has_budget: bool) -> Option<Interpretation> {
    let key = fuzzy_key(title);
    let title = Title::parse(&key)?;
    if title.scope == "lab" {
        // The lab's number is missing.
        return None;
    }

    // Only `late days` without a lab is a budget. `days late` and `lab2 late days` may just as well
    // say how late a student was.
    let is_for_term = title.scope.is_empty();
    let is_late_days =
        is_for_term && title.words.windows(2).any(|pair| pair == [Word::Late, Word::Day]);
    let is_extension = title.has(Word::Extension);
    let is_budget = is_for_term
        && !is_extension
        && title.has(Word::Day)
        && (title.has(Word::Budget) || (is_late_days && has_budget));

    // Without a unit or the word `extension`, `extra` may be extra credit, and `date` anything.
    let is_more_time = is_extension || title.has(Word::Extra);
    let is_date = title.has(Word::Deadline)
        || (is_extension && (key.contains("date") || key.contains("until")));

    let meaning = if is_budget && title.has(Word::Extra) {
        Meaning::ExtraBudget
    } else if is_budget {
        Meaning::Budget
    } else if is_more_time && title.has(Word::Hour) {
        Meaning::Hours
    } else if is_more_time && title.has(Word::Day) {
        Meaning::Days
    } else if is_date && !title.has(Word::Late) {
        Meaning::Date
    } else if is_extension || is_late_days {
        // In a course without a budget, a student's `late days` are an extension.
        Meaning::Days
    } else {
        return None;
    };
    Some(Interpretation { scope: title.scope, meaning })
}

/// Returns whether this module or [`standing`] reads a column with this title.
pub(super) fn is_about_deadlines(title: &str) -> bool {
    interpret(title, false).is_some() || standing::is_read(title)
}

/// Returns whether a title that is not read may still be meant as an extension.
fn looks_relevant(title: &str) -> bool {
    // `Lab 2 date` may be one, but neither `Lab 2 total` nor `date of birth`.
    let key = fuzzy_key(title);
    if let Some(Title { words, .. }) = Title::parse(&key)
        && (words.iter().any(|word| *word != Word::Filler) || key.contains("date"))
    {
        return true;
    }

    let title = deunicode::deunicode(title).to_lowercase();
    let mut words = title.split(|ch: char| !ch.is_ascii_alphabetic());
    words.any(|word| {
        KEYWORD_PREFIXES.iter().any(|hint| word.starts_with(hint)) && !word.starts_with("latest")
    })
}

impl DeadlineColumns {
    /// Finds the columns. Their cells must be readable: a dropped extension would cost a student
    /// points.
    pub(super) fn find(
        titles: &StringRecord,
        rows: &[StringRecord],
        rubric: &Rubric,
    ) -> anyhow::Result<DeadlineColumns> {
        let mut columns: Vec<Column> = Vec::new();
        let mut notes = Vec::new();
        for (index, title) in titles.iter().map(clean).enumerate() {
            let Some(Interpretation { scope, meaning }) =
                interpret(&title, rubric.late_days.is_some())
            else {
                if looks_relevant(&title) && !standing::is_read(&title) {
                    notes.push(format!(
                        "the column `{title}` is not used. For extensions, name it `extra days`, \
                         `lab2 extension (hours)` or `lab2 deadline`, and enter numbers or dates"
                    ));
                }
                continue;
            };

            let duplicate =
                columns.iter().find(|other| other.scope == scope && other.meaning == meaning);
            if let Some(Column { title: other, .. }) = duplicate {
                bail!(
                    "the columns `{other}` and `{title}` have the same meaning. Rename or delete \
                     one"
                );
            }
            let column = Column { index, title, scope, meaning };
            notes.push(column.describe(rubric));
            columns.push(column);
        }

        // Infer from all cells whether dates have the day or the month first.
        let cells =
            rows.iter().flat_map(|row| columns.iter().filter_map(|column| row.get(column.index)));
        let order = dates::Order::shown_by(cells);

        Ok(DeadlineColumns {
            titles: titles.clone(),
            columns,
            zone: rubric.time_zone(),
            order,
            course_budget: rubric.late_days.unwrap_or(0),
            notes,
        })
    }

    /// Gives a person the extensions, the budget, the excuses and the teams in their row.
    pub(super) fn apply(&self, row: &StringRecord, person: &mut Person) -> anyhow::Result<()> {
        for column in &self.columns {
            if let Err(error) = self.read(column, row, person) {
                bail!(
                    "{error:#}. If the column `{}` is not about deadlines, rename it",
                    column.title
                );
            }
        }
        person.standing.read(&self.titles, row)
    }

    fn read(&self, column: &Column, row: &StringRecord, person: &mut Person) -> anyhow::Result<()> {
        let cell = clean(row.get(column.index).unwrap_or_default());
        if is_empty(&cell) {
            return Ok(());
        }

        // A budget replaces the number of late days, and an extra budget adds to it.
        if let Meaning::Budget | Meaning::ExtraBudget = column.meaning {
            let days = parse_days(&cell).ok().filter(|days| days.fract() == 0.0);
            let days = days.with_context(|| {
                format!("invalid number of late days `{cell}`; expected a whole number")
            })?;
            let base = if column.meaning == Meaning::Budget {
                0
            } else {
                person.late_days.unwrap_or(self.course_budget)
            };
            person.late_days = Some(base + days as u64);
            return Ok(());
        }

        match self.length(column.meaning, &cell)? {
            Length::Days(days) if column.scope.is_empty() => {
                person.extra_days = person.extra_days.max(days)
            }
            length => person.extensions.push(Extension { scope: column.scope.clone(), length }),
        }
        Ok(())
    }

    /// Reads a cell. Its own unit takes precedence over the column's.
    fn length(&self, meaning: Meaning, cell: &str) -> anyhow::Result<Length> {
        const MAX_HOURS: f64 = 366.0 * 24.0;
        let lower = deunicode::deunicode(cell).to_lowercase();
        let is_number = !lower.ends_with(char::is_alphabetic);

        // Try hours, if the cell or the column says so.
        let mut hours_text =
            ["hours", "hour", "hrs", "h"].iter().find_map(|unit| lower.strip_suffix(unit));
        if meaning == Meaning::Hours && is_number {
            hours_text = Some(&lower);
        }
        if let Some(text) = hours_text
            && let Ok(hours) = text.trim().replace(',', ".").parse::<f64>()
            && (0.0..=MAX_HOURS).contains(&hours)
        {
            return Ok(Length::Hours(hours));
        }

        // Try days, and then a date. If both fail, report the error that fits the column.
        match (parse_days(cell), dates::parse_cell(cell, &self.zone, self.order)) {
            (Ok(days), _) if meaning == Meaning::Days || !is_number => Ok(Length::Days(days)),
            (_, Ok(ParsedDate::Day(date))) => Ok(Length::UntilDay(date)),
            (_, Ok(ParsedDate::Local(time) | ParsedDate::Exact(time))) => Ok(Length::Until(time)),
            (_, Err(_)) if meaning == Meaning::Hours => {
                bail!("invalid number of hours `{cell}`; expected a number such as 36")
            }
            (Err(error), Err(_)) if meaning == Meaning::Days && !cell.contains(['/', ':']) => {
                Err(error)
            }
            (_, Err(cause)) => {
                bail!("invalid date `{cell}`: {cause}. Write it as 2026-10-06 23:59")
            }
        }
    }
}

pub(super) fn is_empty(cell: &str) -> bool {
    ["", "-", "--", "n/a", "na", "nan", "none"]
        .contains(&deunicode::deunicode(cell).to_lowercase().as_str())
}

impl Column {
    fn describe(&self, rubric: &Rubric) -> String {
        let Column { title, scope, .. } = self;
        let labs = if scope.is_empty() { "every lab" } else { scope };
        let description = match self.meaning {
            Meaning::Days => format!("an extension for {labs}, in days"),
            Meaning::Hours => format!("an extension for {labs}, in hours"),
            Meaning::Date => format!("an extended deadline for {labs}"),
            Meaning::Budget => "each student's own number of late days for the term".to_owned(),
            Meaning::ExtraBudget => "late days in addition to the course's".to_owned(),
        };
        let has_deadline =
            scope.is_empty() || rubric.deadlines.keys().any(|part| covers(scope, part));
        let unused_note =
            if has_deadline { "" } else { ", but is not used: the rubric has no deadline for it" };
        format!("the column `{title}` is read as {description}{unused_note}")
    }
}

/// Returns whether a scope includes a part: if it is empty, the part itself, or the part's lab.
pub(super) fn covers(scope: &str, part: &str) -> bool {
    scope.is_empty() || scope == part || scope == lab(part)
}

impl Person {
    /// Returns when a part is due for this person, without the grace period. Of several extensions,
    /// the longest counts.
    pub fn deadline(&self, part: &str, deadline: Timestamp, zone: &TimeZone) -> Timestamp {
        let end = |length| match length {
            Length::Days(days) => add_days(zone, deadline, days),
            Length::Hours(hours) => deadline + jiff::SignedDuration::from_secs_f64(hours * 3_600.0),
            Length::Until(time) => time,
            Length::UntilDay(date) => {
                let local = date.to_datetime(zone.to_datetime(deadline).time());
                local.to_zoned_datetime(zone.clone()).map_or(deadline, |end| end.timestamp())
            }
        };
        let extensions = self.extensions.iter().filter(|extension| covers(&extension.scope, part));
        extensions
            .map(|extension| extension.length)
            .chain([Length::Days(self.extra_days)])
            .map(end)
            .fold(deadline, Ord::max)
    }
}
