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
    Days,
    Hours,
    Date,
    Budget,
    ExtraBudget,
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
/// The words that a title may consist of, with the words by which its meaning is recognized.
const VOCABULARY: [(&str, &[&str]); 8] = [
    (
        "extension",
        &["extensions", "extension", "extended", "extend", "fristverlangerung", "verlangerung"],
    ),
    ("extra", &["extra", "additional", "bonus"]),
    ("deadline", &["deadline", "due", "frist"]),
    ("day", &["days", "day", "tage"]),
    ("hour", &["hours", "hour", "hrs", "stunden"]),
    ("late", &["late", "grace"]),
    ("budget", &["budget", "slip", "free", "allowed", "allowance"]),
    (
        "",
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

/// Splits a title without spaces and punctuation into the lab that it names and the rest.
fn split_scope(key: &str) -> (String, Vec<String>) {
    let Some((before, rest)) = key.split_once("lab") else {
        return (String::new(), vec![key.to_owned()]);
    };
    let (number, after) =
        rest.split_at(rest.find(|ch: char| !ch.is_ascii_digit()).unwrap_or(rest.len()));
    // The letter after the number names a part, unless it begins the next word.
    let suffix_len = usize::from(
        words(after).is_none() && after.starts_with(|ch: char| ch.is_ascii_lowercase()),
    );
    (
        format!("lab{number}{}", &after[..suffix_len]),
        vec![before.to_owned(), after[suffix_len..].to_owned()],
    )
}

/// Returns the kinds of the words that a text consists of.
fn words(text: &str) -> Option<Vec<&'static str>> {
    let mut spellings =
        VOCABULARY.iter().flat_map(|(kind, words)| words.iter().map(move |word| (*kind, *word)));
    if text.is_empty() {
        return Some(Vec::new());
    }
    spellings.find_map(|(kind, word)| {
        let rest = words(text.strip_prefix(word)?)?;
        Some([vec![kind], rest].concat())
    })
}

/// Returns the lab that a title names, and the kinds of its words; `None` if one is unknown.
fn split_title(key: &str) -> Option<(String, Vec<&'static str>)> {
    const MAX_TITLE_BYTES: usize = 80;
    if key.len() > MAX_TITLE_BYTES {
        return None;
    }
    let (scope, texts) = split_scope(key);
    let kinds = texts.iter().map(|text| words(text)).collect::<Option<Vec<_>>>()?;
    Some((scope, kinds.concat()))
}

/// Returns the lab that a title names, and what the column holds.
fn interpret(title: &str, has_budget: bool) -> Option<(String, Meaning)> {
    let key = fuzzy_key(title);
    let (scope, kinds) = split_title(&key)?;
    let has_kind = |kind| kinds.contains(&kind);
    // `days late` and `lab2 late days` may just as well say how late a student was.
    let is_late_days = scope.is_empty() && kinds.windows(2).any(|pair| pair == ["late", "day"]);
    let is_budget =
        scope.is_empty() && has_kind("day") && (has_kind("budget") || (is_late_days && has_budget));
    let is_more = has_kind("extension") || has_kind("extra");
    // Without a unit or the word `extension`, `extra` may be extra credit, and `date` anything.
    let is_date = has_kind("deadline")
        || (has_kind("extension") && ["date", "until"].iter().any(|word| key.contains(word)));
    let meaning = match () {
        () if scope == "lab" => return None,
        () if is_budget && !has_kind("extension") && has_kind("extra") => Meaning::ExtraBudget,
        () if is_budget && !has_kind("extension") => Meaning::Budget,
        () if is_more && has_kind("hour") => Meaning::Hours,
        () if is_more && has_kind("day") => Meaning::Days,
        () if is_date && !has_kind("late") => Meaning::Date,
        // Without a budget in the rubric, `late days` are days that are not late.
        () if has_kind("extension") || is_late_days => Meaning::Days,
        () => return None,
    };
    Some((scope, meaning))
}

pub(super) fn is_about_deadlines(title: &str) -> bool {
    interpret(title, false).is_some() || standing::is_read(title)
}

/// Returns whether a title that is not read may still be meant as an extension.
fn looks_relevant(title: &str) -> bool {
    // `Lab 2 date` may be one, but neither `Lab 2 total` nor `date of birth`.
    let key = fuzzy_key(title);
    if let Some((_, kinds)) = split_title(&key)
        && (kinds.iter().any(|kind| !kind.is_empty()) || key.contains("date"))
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
        let zone = rubric.time_zone();
        let course_budget = rubric.late_days.unwrap_or(0);
        let mut columns = DeadlineColumns {
            titles: titles.clone(),
            columns: Vec::new(),
            zone,
            order: None,
            course_budget,
            notes: Vec::new(),
        };

        for (index, title) in titles.iter().map(clean).enumerate() {
            let column = interpret(&title, rubric.late_days.is_some())
                .map(|(scope, meaning)| Column { index, title: title.clone(), scope, meaning });
            match column {
                Some(column) => {
                    let is_same = |other: &&Column| {
                        other.scope == column.scope && other.meaning == column.meaning
                    };
                    if let Some(Column { title: other, .. }) = columns.columns.iter().find(is_same)
                    {
                        bail!(
                            "the columns `{other}` and `{title}` have the same meaning. Rename or \
                             delete one"
                        );
                    }
                    columns.notes.push(column.describe(rubric));
                    columns.columns.push(column);
                }
                None if looks_relevant(&title) && !standing::is_read(&title) => columns.notes.push(format!(
                    "the column `{title}` is not used. For extensions, name it `extra days`, `lab2 \
                     extension (hours)` or `lab2 deadline`, and enter numbers or dates"
                )),
                None => {}
            }
        }

        let cells = rows
            .iter()
            .flat_map(|row| columns.columns.iter().filter_map(|column| row.get(column.index)));
        columns.order = dates::Order::shown_by(cells);
        Ok(columns)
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
        let lower = deunicode::deunicode(cell).to_lowercase();
        let hours_text =
            ["hours", "hour", "hrs", "h"].iter().find_map(|unit| lower.strip_suffix(unit));
        let is_number = !lower.ends_with(char::is_alphabetic);
        let hours = hours_text.or((meaning == Meaning::Hours && is_number).then_some(&lower));
        let hours = hours.and_then(|number| number.trim().replace(',', ".").parse().ok());
        if let Some(hours) = hours.filter(|hours| (0.0..=366.0 * 24.0).contains(hours)) {
            return Ok(Length::Hours(hours));
        }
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
