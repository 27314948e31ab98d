//! Parses `rubric.toml`. Errors give the line number and a suggested fix.

use super::Rubric;
use super::rubric::{distribute_points, scale_deductions};
use crate::dates::{self, DateError, ParsedDate};
use crate::grades::record::lab;
use crate::naming::fuzzy_key;
use anyhow::anyhow;
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use labs::suggest;
use scenario::line::Listed;
use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;
use toml_edit::{Document, Item, Table};

/// The names of all settings.
const SETTINGS: [&str; 12] = [
    "zone",
    "deadline",
    "grace",
    "late",
    "late-days",
    "teams",
    "data-loss",
    "seeds",
    "apart",
    "hidden",
    "points",
    "limits",
];
/// The names of all limits.
const LIMITS: [&str; 3] = ["seconds", "minutes", "megabytes"];

/// An error, with its position in the text.
struct SettingError(Option<Range<usize>>, String);

type ParseResult<T> = Result<T, SettingError>;

impl Rubric {
    /// Reads the file. `known_tests` are the course's tests, in course order.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or parsed. The message names the file and line,
    /// and says what to write instead.
    pub fn load(path: &Path, known_tests: &[Listed]) -> anyhow::Result<Rubric> {
        let (text, name) = super::read(path)?;
        let mut rubric =
            Rubric::parse(&text, known_tests).map_err(|error| anyhow!("{name}, {error:#}"))?;
        for note in &mut rubric.notes {
            *note = format!("{name}, {note}");
        }
        Ok(rubric)
    }

    /// Parses the text of the file.
    ///
    /// # Errors
    /// See [`Rubric::load`]. The message starts with the line number.
    pub fn parse(text: &str, known_tests: &[Listed]) -> anyhow::Result<Rubric> {
        read(text, known_tests)
    }
}

fn read(text: &str, tests: &[Listed]) -> anyhow::Result<Rubric> {
    let with_line_number = |SettingError(span, reason)| {
        let before = span.and_then(|span| text.get(..span.start)).unwrap_or_default();
        anyhow!("line {}: {reason}", 1 + before.matches('\n').count())
    };
    // Text copied from a web page or chat may contain non-breaking spaces, which TOML rejects.
    let text = &text.replace('\u{a0}', " ");
    let document = Document::parse(text.as_str()).map_err(|error| {
        let cause = error.message().lines().collect::<Vec<_>>().join(", ");
        let message = format!("invalid TOML ({cause}). Write settings in the form `seeds = 100`");
        with_line_number(SettingError(error.span(), message))
    })?;
    let mut rubric = Rubric::default();
    let names = Names::new(tests);
    // The time zone applies to all deadlines, wherever it is in the file.
    if let Some(item) = document.get("zone") {
        rubric.zone = Some(parse_zone(item).map_err(with_line_number)?);
    }
    for (key, item) in document.as_table() {
        read_setting(&mut rubric, key, item, document.as_table(), &names)
            .map_err(with_line_number)?;
    }
    Ok(rubric)
}

fn read_setting(
    rubric: &mut Rubric,
    key: &str,
    item: &Item,
    table: &Table,
    names: &Names<'_>,
) -> ParseResult<()> {
    match key {
        "zone" => {}
        "deadline" => read_deadlines(rubric, item, names)?,
        "grace" => rubric.grace = parse_grace(item)?,
        "late" => {
            let text = item.as_str().ok_or_else(|| {
                invalid_value(item, "expected a string, for example `late = \"10% a day\"`")
            })?;
            rubric.late =
                Some(text.parse().map_err(|error| invalid_value(item, &format!("{error:#}")))?);
        }
        "late-days" => rubric.late_days = Some(parse_count(item, "late-days", 4)?),
        "teams" => {
            let teams = item.as_str().map(str::trim).filter(|teams| !teams.is_empty());
            let expected = "expected a string, for example `teams = \"Team\"`";
            rubric.teams = Some(teams.ok_or_else(|| invalid_value(item, expected))?.to_owned());
        }
        "data-loss" => rubric.data_loss = Some(parse_percentage(item)?),
        "seeds" => rubric.seeds = Some(parse_count(item, "seeds", 100)?),
        "apart" => {
            let expected = "expected `true` or `false`, without quotes";
            rubric.apart = item.as_bool().ok_or_else(|| invalid_value(item, expected))?;
        }
        "hidden" => read_hidden(rubric, item, names)?,
        "points" => read_points(rubric, item, names)?,
        "limits" => read_limits(rubric, item)?,
        _ => {
            let span = table.key(key).and_then(toml_edit::Key::span).or_else(|| item.span());
            // A test or part at the top level means that `[points]` is missing.
            if names.tests(key, None).is_ok() {
                let message = format!("`{key}` must be in a table: write `[points]` above it");
                return Err(SettingError(span, message));
            }
            return Err(unknown_name("setting", key, &SETTINGS.map(str::to_owned), span));
        }
    }
    Ok(())
}

/// Reads one deadline for all parts, or the `[deadline]` table.
fn read_deadlines(rubric: &mut Rubric, item: &Item, names: &Names<'_>) -> ParseResult<()> {
    let Some(table) = item.as_table_like() else {
        let deadline = parse_deadline(item, rubric)?;
        rubric.deadlines.extend(names.parts.iter().map(|part| (part.clone(), deadline)));
        return Ok(());
    };
    // A part's own deadline takes precedence over its lab's.
    let mut entries: Vec<_> = table.iter().collect();
    entries.sort_by_key(|(name, _)| names.is_part(name));
    for (name, item) in entries {
        let parts: Vec<&String> =
            names.parts.iter().filter(|part| matches_part_or_lab(part, name)).collect();
        if parts.is_empty() {
            return Err(unknown_name("part", name, &names.parts, item.span()));
        }
        let deadline = parse_deadline(item, rubric)?;
        rubric.deadlines.extend(parts.into_iter().map(|part| (part.clone(), deadline)));
    }
    Ok(())
}

fn read_hidden(rubric: &mut Rubric, item: &Item, names: &Names<'_>) -> ParseResult<()> {
    let list_error = || invalid_value(item, "expected a list, for example `hidden = [\"lab2d\"]`");
    for value in item.as_array().ok_or_else(list_error)? {
        let tests = names.tests(value.as_str().ok_or_else(list_error)?, value.span())?;
        rubric.hidden.extend(tests.iter().map(|test| test.name.clone()));
    }
    Ok(())
}

fn read_limits(rubric: &mut Rubric, item: &Item) -> ParseResult<()> {
    let expected = "expected a table: write `[limits]` above lines such as `seconds = 60`";
    for (key, item) in item.as_table_like().ok_or_else(|| invalid_value(item, expected))?.iter() {
        let (limit, example) = match key {
            "seconds" => (&mut rubric.seconds, 60),
            "minutes" => (&mut rubric.minutes, 30),
            "megabytes" => (&mut rubric.megabytes, 2048),
            _ => return Err(unknown_name("limit", key, &LIMITS.map(str::to_owned), item.span())),
        };
        *limit = Some(parse_count(item, key, example)?);
    }
    Ok(())
}

/// Reads the `[points]` table. Tests take precedence over parts, and parts over labs, regardless of
/// their order.
fn read_points(rubric: &mut Rubric, item: &Item, names: &Names<'_>) -> ParseResult<()> {
    let expected = "expected a table: write `[points]` above lines such as `lab2b = 40`";
    let table = item.as_table_like().ok_or_else(|| invalid_value(item, expected))?;
    let mut parts = Vec::new();
    for (name, item) in table.iter() {
        let parse_string = || item.as_str()?.trim().parse().ok();
        let number = item
            .as_float()
            .or_else(|| item.as_integer().map(|number| number as f64))
            .or_else(parse_string);
        let points = number.filter(|points| (0.0..=100_000.0).contains(points));
        let points = points.ok_or_else(|| {
            invalid_value(item, &format!("expected a number of points, for example `{name} = 10`"))
        })?;
        let tests = names.tests(name, item.span())?;
        if names.parts.iter().any(|part| matches_part_or_lab(part, name)) {
            parts.push((name, points, tests, item.span()));
        } else {
            rubric.points.insert(scenario::current_name(name).to_owned(), points);
        }
    }
    parts.sort_by_key(|(name, ..)| !names.is_part(name));
    for (part, points, tests, span) in parts {
        let (explicit, others): (Vec<&Listed>, Vec<&Listed>) =
            tests.into_iter().partition(|test| rubric.points.contains_key(&test.name));
        let assigned: f64 = explicit.iter().map(|test| rubric.points_for(test)).sum();
        // Shares of a part are hundredths, whose sum is not exact.
        let assigned = (assigned * 100.0).round() / 100.0;
        if assigned > points || (others.is_empty() && assigned < points) {
            let message = format!(
                "{part} is worth {points} points, but its tests add up to {assigned}. Change one \
                 of them"
            );
            return Err(SettingError(span, message));
        }
        rubric.deductions.extend(scale_deductions(points - assigned, &others));
        rubric.points.extend(distribute_points(points - assigned, &others));
    }
    Ok(())
}

/// The names of tests and parts.
struct Names<'a> {
    tests: &'a [Listed],
    parts: Vec<String>,
}

impl<'a> Names<'a> {
    fn new(tests: &'a [Listed]) -> Names<'a> {
        let parts: BTreeSet<&str> = tests.iter().map(|test| test.part.as_str()).collect();
        Names { tests, parts: parts.into_iter().map(str::to_owned).collect() }
    }

    fn is_part(&self, name: &str) -> bool {
        self.parts.contains(&fuzzy_key(name))
    }

    /// Returns all tests of a lab or a part, or the test with this name.
    fn tests(&self, name: &str, span: Option<Range<usize>>) -> ParseResult<Vec<&'a Listed>> {
        let matches: Vec<&Listed> = self
            .tests
            .iter()
            .filter(|test| {
                matches_part_or_lab(&test.part, name) || test.name == scenario::current_name(name)
            })
            .collect();
        if matches.is_empty() {
            let names =
                self.parts.iter().cloned().chain(self.tests.iter().map(|test| test.name.clone()));
            return Err(unknown_name("part or test", name, &names.collect::<Vec<_>>(), span));
        }
        Ok(matches)
    }
}

/// Whether a name such as `lab2` or `Lab 2B` stands for this part or for its lab.
fn matches_part_or_lab(part: &str, name: &str) -> bool {
    [part, lab(part)].contains(&fuzzy_key(name).as_str())
}

fn invalid_value(item: &Item, reason: &str) -> SettingError {
    SettingError(item.span(), reason.to_owned())
}

fn unknown_name(
    kind: &str,
    name: &str,
    known_names: &[String],
    span: Option<Range<usize>>,
) -> SettingError {
    const MAX_LISTED: usize = 11;
    let suggestions = suggest::nearest(name, known_names);
    let hint = match (suggestions.is_empty(), known_names.len() > MAX_LISTED) {
        (false, _) => format!("did you mean {}?", suggestions.join(" or ")),
        (true, false) => format!("expected one of {}", known_names.join(", ")),
        (true, true) => "`cargo labs list` shows all names".to_owned(),
    };
    SettingError(span, format!("unknown {kind} `{name}`; {hint}"))
}

fn parse_count(item: &Item, setting: &str, example: u64) -> ParseResult<u64> {
    let parse_string = || item.as_str()?.trim().parse().ok();
    let number = item
        .as_integer()
        .or_else(parse_string)
        .and_then(|number| u64::try_from(number).ok())
        .filter(|number| *number > 0);
    let expected =
        format!("expected a whole number of at least 1, for example `{setting} = {example}`");
    number.ok_or_else(|| invalid_value(item, &expected))
}

/// Parses a percentage, for example `50%`.
fn parse_percentage(item: &Item) -> ParseResult<f64> {
    let percent =
        item.as_str().and_then(|text| text.trim().strip_suffix('%')?.trim().parse::<f64>().ok());
    let percent = percent.filter(|percent| (0.0..=100.0).contains(percent));
    let expected = "expected a percentage from 0% to 100%, for example `data-loss = \"50%\"`, or \
                    `\"100%\"` for no limit";
    percent.map(|percent| percent / 100.0).ok_or_else(|| invalid_value(item, expected))
}

/// Parses the name of a time zone.
fn parse_zone(item: &Item) -> ParseResult<String> {
    let name = item.as_str().map(str::trim).unwrap_or_default();
    let zone = TimeZone::get(name).map_err(|_| {
        invalid_value(item, "unknown time zone; expected a name such as `zone = \"Europe/Berlin\"`")
    })?;
    Ok(zone.iana_name().unwrap_or(name).to_owned())
}

/// Parses a deadline in its own time zone, falling back to the course's. If neither is set, the
/// result is machine-dependent and a note is added.
fn parse_deadline(item: &Item, rubric: &mut Rubric) -> ParseResult<Timestamp> {
    let zone = rubric.time_zone();
    let text =
        item.as_str().map(str::to_owned).or_else(|| item.as_datetime().map(ToString::to_string));
    let expected = "expected the date and time of a deadline, for example `2026-10-01T23:59:00`";
    let text =
        text.filter(|text| text.contains(':')).ok_or_else(|| invalid_value(item, expected))?;
    match dates::parse(&text, &zone) {
        Ok(ParsedDate::Exact(time)) => Ok(time),
        Ok(ParsedDate::Local(time)) => {
            if rubric.zone.is_none() && rubric.notes.is_empty() {
                let name = zone.iana_name().unwrap_or("Europe/Berlin");
                rubric.notes.push(format!(
                    "a deadline has no time zone, so this machine interprets it as {time}. Other \
                     machines may interpret it differently, so add `zone = \"{name}\"` at the top \
                     of the file"
                ));
            }
            Ok(time)
        }
        // A date without a time could mean the start or the end of the day.
        Ok(ParsedDate::Day(_)) | Err(DateError::Invalid) => Err(invalid_value(item, expected)),
        Err(cause) => Err(invalid_value(item, &format!("{expected}: {cause}"))),
    }
}

fn parse_grace(item: &Item) -> ParseResult<SignedDuration> {
    let grace = item.as_str().and_then(|text| text.trim().to_lowercase().parse().ok());
    let grace = grace.filter(|grace| {
        (SignedDuration::ZERO..=SignedDuration::from_hours(24 * 7)).contains(grace)
    });
    grace.ok_or_else(|| {
        invalid_value(item, "expected minutes or hours, for example `grace = \"15 minutes\"`")
    })
}
