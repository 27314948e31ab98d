//! Parses a file of settings, and its single values. Errors give the line and a suggested fix.

use super::dates::{self, DateError, ParsedDate};
use super::late_rule::parse_percent;
use super::{LastDay, Rubric};
use anyhow::anyhow;
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use labs::suggest;
use std::ops::Range;
use toml_edit::{Document, Item};

/// The largest value in `[points]`.
const MAX_POINTS: f64 = 100_000.0;
/// The longest grace period: a week.
const MAX_GRACE: SignedDuration = SignedDuration::from_hours(24 * 7);

/// A byte range in the text, if it is known.
pub(super) type Span = Option<Range<usize>>;

/// An error, with its position in the text.
pub(super) struct SettingError {
    pub(super) span: Span,
    pub(super) message: String,
}

pub(super) type ParseResult<T> = Result<T, SettingError>;

impl SettingError {
    /// Returns the message, after the number of its line in `text`.
    pub(super) fn in_text(self, text: &str) -> anyhow::Error {
        let before = self.span.and_then(|span| text.get(..span.start)).unwrap_or_default();
        anyhow!("line {}: {}", 1 + before.matches('\n').count(), self.message)
    }
}

pub(super) fn parse_document(text: &str) -> anyhow::Result<Document<String>> {
    // Text copied from a web page or chat may contain non-breaking spaces, which TOML rejects.
    let text = text.replace('\u{a0}', " ").replace("\r\n", "\n").replace('\r', "\n");
    Document::parse(text.clone()).map_err(|error| {
        let cause = error.message().lines().collect::<Vec<_>>().join(", ");
        let message = format!(
            "invalid TOML ({cause}). Write each setting and each table once, in the form `seeds = \
             100` or `late = \"10% a day\"`"
        );
        SettingError { span: error.span(), message }.in_text(&text)
    })
}

/// Parses a string that is not empty.
pub(super) fn parse_text(item: &Item, setting: &str, example: &str) -> ParseResult<String> {
    let text = item.as_str().map(str::trim).filter(|text| !text.is_empty());
    let expected = format!("expected a string, for example `{setting} = \"{example}\"`");
    text.map(str::to_owned).ok_or_else(|| invalid_value(item, &expected))
}

pub(super) fn parse_bool(item: &Item) -> ParseResult<bool> {
    item.as_bool().ok_or_else(|| invalid_value(item, "expected `true` or `false`, without quotes"))
}

/// Parses a list of strings, each with its position.
pub(super) fn parse_list<'a>(
    item: &'a Item,
    setting: &str,
    example: &str,
) -> ParseResult<Vec<(&'a str, Span)>> {
    let expected = format!("expected a list, for example `{setting} = [\"{example}\"]`");
    let mut names = Vec::new();
    for value in item.as_array().ok_or_else(|| invalid_value(item, &expected))? {
        names.push((value.as_str().ok_or_else(|| invalid_value(item, &expected))?, value.span()));
    }
    Ok(names)
}

pub(super) fn parse_points(item: &Item, name: &str) -> ParseResult<f64> {
    if item.is_datetime() {
        let message =
            format!("`{name}` is below `[points]`, but has a date. Move it to `[deadline]`");
        return Err(invalid_value(item, &message));
    }
    let number = item
        .as_float()
        .or_else(|| item.as_integer().map(|number| number as f64))
        .or_else(|| item.as_str()?.trim().parse().ok());
    number.filter(|points| (0.0..=MAX_POINTS).contains(points)).ok_or_else(|| {
        invalid_value(item, &format!("expected a number of points, for example `{name} = 10`"))
    })
}

/// Parses `"3 days"` or a date.
pub(super) fn parse_last_day(item: &Item) -> ParseResult<LastDay> {
    let text = date_text(item).unwrap_or_default().to_lowercase();
    let number = text.trim().trim_end_matches('s').strip_suffix("day");
    if let Some(days) = number.and_then(|number| number.trim().parse().ok()) {
        return Ok(LastDay::After(days));
    }
    match dates::parse(&text, &TimeZone::UTC) {
        Ok(ParsedDate::Day(date)) => Ok(LastDay::On(date)),
        _ => Err(invalid_value(
            item,
            "expected days after the deadline, or a date without a time, for example `last-day = \
             \"3 days\"` or `last-day = 2026-12-18`",
        )),
    }
}

/// Returns the text of a date, which may be in quotes.
fn date_text(item: &Item) -> Option<String> {
    item.as_str().map(str::to_owned).or_else(|| item.as_datetime().map(ToString::to_string))
}

pub(super) fn invalid_value(item: &Item, reason: &str) -> SettingError {
    SettingError { span: item.span(), message: reason.to_owned() }
}

pub(super) fn unknown_name(
    kind: &str,
    name: &str,
    known_names: &[String],
    span: Span,
) -> SettingError {
    const MAX_LISTED: usize = 25;
    let suggestions = suggest::nearest(name, known_names);
    let hint = if !suggestions.is_empty() {
        format!("did you mean {}?", suggestions.join(" or "))
    } else if known_names.len() <= MAX_LISTED {
        format!("expected one of {}", known_names.join(", "))
    } else {
        "the handouts in labs/book/src list all tests".to_owned()
    };
    SettingError { span, message: format!("unknown {kind} `{name}`; {hint}") }
}

pub(super) fn parse_count(item: &Item, setting: &str, example: u64) -> ParseResult<u64> {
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

/// Parses a percentage, and returns it as a fraction: 0.5 for `50%`.
pub(super) fn parse_percentage(item: &Item) -> ParseResult<f64> {
    let percent = item.as_str().and_then(parse_percent);
    let expected = "expected a percentage from 0% to 100%, for example `data-loss = \"50%\"`, or \
                    `\"100%\"` for no limit";
    percent.map(|percent| percent / 100.0).ok_or_else(|| invalid_value(item, expected))
}

/// Parses the name of a time zone.
pub(super) fn parse_zone(item: &Item) -> ParseResult<String> {
    let name = item.as_str().map(str::trim).unwrap_or_default();
    let zone = TimeZone::get(name).map_err(|_| {
        invalid_value(item, "unknown time zone; expected a name such as `zone = \"Europe/Berlin\"`")
    })?;
    Ok(zone.iana_name().unwrap_or(name).to_owned())
}

/// Parses a deadline in its own time zone, falling back to the course's. If neither is set, the
/// result is machine-dependent and a note is added.
pub(super) fn parse_deadline(item: &Item, rubric: &mut Rubric) -> ParseResult<Timestamp> {
    let zone = rubric.time_zone();
    let text = date_text(item);
    let expected = "expected the date and time of a deadline, for example `2026-10-01T23:59:00`";
    let text =
        text.filter(|text| text.contains(':')).ok_or_else(|| invalid_value(item, expected))?;
    match dates::parse(&text, &zone) {
        Ok(ParsedDate::Exact(time)) => Ok(time),
        Ok(ParsedDate::Local(time)) => {
            if rubric.zone.is_none() && !rubric.has_local_deadline {
                rubric.has_local_deadline = true;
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

pub(super) fn parse_grace(item: &Item) -> ParseResult<SignedDuration> {
    let grace = item.as_str().and_then(|text| text.trim().to_lowercase().parse().ok());
    let grace = grace.filter(|grace| (SignedDuration::ZERO..=MAX_GRACE).contains(grace));
    grace.ok_or_else(|| {
        invalid_value(item, "expected minutes or hours, for example `grace = \"15 minutes\"`")
    })
}
