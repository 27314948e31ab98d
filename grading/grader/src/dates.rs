//! Reads dates and times as people and course platforms write them.
//!
//! Invariant: every word of the text is used. A text with a word that is unknown, or with two possible meanings, is
//! refused.

use jiff::Timestamp;
use jiff::civil::{Date, Time};
use jiff::tz::{Offset, TimeZone};
use std::fmt;

/// The months in English and German. The first three letters are enough.
pub(crate) const MONTHS: [[&str; 2]; 12] = [
    ["january", "januar"],
    ["february", "februar"],
    ["march", "marz"],
    ["april", "april"],
    ["may", "mai"],
    ["june", "juni"],
    ["july", "juli"],
    ["august", "august"],
    ["september", "september"],
    ["october", "oktober"],
    ["november", "november"],
    ["december", "dezember"],
];
const WEEKDAYS: [[&str; 2]; 7] = [
    ["monday", "montag"],
    ["tuesday", "dienstag"],
    ["wednesday", "mittwoch"],
    ["thursday", "donnerstag"],
    ["friday", "freitag"],
    ["saturday", "samstag"],
    ["sunday", "sonntag"],
];
/// Words that only connect the others.
const FILLER_WORDS: [&str; 3] = ["at", "um", "uhr"];

/// A date, with or without a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ParsedDate {
    Day(Date),
    /// The text names no zone, so the course's applies.
    Local(Timestamp),
    Exact(Timestamp),
}

/// Why a text is not a date.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum DateError {
    Invalid,
    UnknownWord(String),
    AmbiguousOrder,
    Contradiction,
}

impl fmt::Display for DateError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DateError::Invalid => write!(f, "this is not a date"),
            DateError::UnknownWord(word) => {
                write!(f, "`{word}` is not a month, an offset, or the name of a zone such as Europe/Berlin")
            }
            DateError::AmbiguousOrder => write!(f, "it is unclear which number is the month"),
            DateError::Contradiction => {
                write!(f, "its weekday, offset or zone does not match the rest")
            }
        }
    }
}

/// The words of a text, by their meaning.
#[derive(Default)]
struct Fields<'a> {
    date: Option<Date>,
    /// The day and the year next to the name of a month.
    numbers: Vec<i16>,
    month: Option<usize>,
    weekday: Option<usize>,
    clock: Option<&'a str>,
    is_afternoon: Option<bool>,
    offset: Option<Offset>,
    zone: Option<TimeZone>,
    /// For example `CEST`. Several zones share such names, so it must be the course's.
    abbreviation: Option<&'a str>,
}

fn set<T>(field: &mut Option<T>, value: T) -> Result<(), DateError> {
    field.replace(value).map_or(Ok(()), |_| Err(DateError::Invalid))
}

fn position(names: &[[&str; 2]], word: &str) -> Option<usize> {
    names.iter().position(|names| word.len() >= 3 && names.iter().any(|name| name.starts_with(word)))
}

/// Parses `2026-10-01`, `1.10.2026`, or `10/31/2026` if its order is clear.
fn numeric_date(word: &str) -> Result<Date, DateError> {
    let numbers: Option<Vec<i16>> = word.split(['-', '.', '/']).map(|number| number.parse().ok()).collect();
    let [year, month, day] = match numbers.as_deref() {
        Some(&[year @ 1000..=9999, month, day]) => [year, month, day],
        Some(&[day, month, year @ 1000..=9999]) if word.contains('.') || day > 12 || day == month => {
            [year, month, day]
        }
        Some(&[month, day @ 13..=31, year @ 1000..=9999]) => [year, month, day],
        Some(&[_, _, 1000..=9999]) => return Err(DateError::AmbiguousOrder),
        _ => return Err(DateError::Invalid),
    };
    date(year, month, day)
}

fn date(year: i16, month: i16, day: i16) -> Result<Date, DateError> {
    let try_build = || Date::new(year, month.try_into().ok()?, day.try_into().ok()?).ok();
    try_build().ok_or(DateError::Invalid)
}

/// Parses `+02:00`, `-0700` or `+2`.
fn offset(word: &str) -> Option<Offset> {
    let (sign, digits) = word.split_at_checked(1)?;
    let (hours, minutes) =
        digits.split_once(':').or_else(|| digits.split_at_checked(2)).unwrap_or((digits, ""));
    let minutes =
        if minutes.is_empty() { 0 } else { minutes.parse::<u8>().ok().filter(|minutes| *minutes < 60)? };
    let seconds = 3_600 * i32::from(hours.parse::<u8>().ok()?) + 60 * i32::from(minutes);
    Offset::from_seconds(if sign == "-" { -seconds } else { seconds }).ok()
}

impl<'a> Fields<'a> {
    fn add(&mut self, word: &'a str) -> Result<(), DateError> {
        let lower = word.trim_end_matches('.').to_lowercase();
        let starts_with_digit = word.starts_with(|ch: char| ch.is_ascii_digit());
        let unknown_word_error = || DateError::UnknownWord(word.to_owned());
        if starts_with_digit
            && let Some((day, time)) = word.split_once(['T', 't']).filter(|_| word.contains(':'))
        {
            return self.add(day).and_then(|()| self.add(time));
        }
        if starts_with_digit && word.contains(':') {
            let end = word.find(|ch: char| !matches!(ch, '0'..='9' | ':' | '.')).unwrap_or(word.len());
            set(&mut self.clock, &word[..end])?;
            return if end == word.len() { Ok(()) } else { self.add(&word[end..]) };
        }
        if starts_with_digit {
            let ordinal = ["st", "nd", "rd", "th"].iter().find_map(|suffix| lower.strip_suffix(suffix));
            return match ordinal.unwrap_or(&lower).parse() {
                Ok(number) => {
                    self.numbers.push(number);
                    Ok(())
                }
                Err(_) => set(&mut self.date, numeric_date(&lower)?),
            };
        }
        let offset_text = ["utc", "gmt"].iter().find_map(|name| lower.strip_prefix(name)).unwrap_or(&lower);
        match lower.replace('.', "").as_str() {
            "z" | "utc" | "gmt" => set(&mut self.offset, Offset::UTC),
            _ if offset_text.starts_with(['+', '-']) => {
                set(&mut self.offset, offset(offset_text).ok_or_else(unknown_word_error)?)
            }
            _ if word.contains('/') => {
                set(&mut self.zone, TimeZone::get(word).map_err(|_| unknown_word_error())?)
            }
            meridiem @ ("am" | "pm") => set(&mut self.is_afternoon, meridiem == "pm"),
            name if FILLER_WORDS.contains(&name) => Ok(()),
            name => match (position(&MONTHS, name), position(&WEEKDAYS, name)) {
                (Some(month), _) => set(&mut self.month, month),
                (_, Some(weekday)) => set(&mut self.weekday, weekday),
                _ => set(&mut self.abbreviation, word).map_err(|_| unknown_word_error()),
            },
        }
    }

    fn date(&self) -> Result<Date, DateError> {
        let date = match (self.date, self.month, &self.numbers[..]) {
            (Some(date), None, []) => date,
            (None, Some(month), &[day, year @ 1000..=9999] | &[year @ 1000..=9999, day]) => {
                date(year, month as i16 + 1, day)?
            }
            _ => return Err(self.unknown_abbreviation().unwrap_or(DateError::Invalid)),
        };
        let weekday = date.weekday().to_monday_zero_offset() as usize;
        if self.weekday.is_none_or(|expected| expected == weekday) {
            Ok(date)
        } else {
            Err(DateError::Contradiction)
        }
    }

    fn unknown_abbreviation(&self) -> Option<DateError> {
        self.abbreviation.map(|word| DateError::UnknownWord(word.to_owned()))
    }

    fn time(&self, clock: &str) -> Option<Time> {
        let (hour, rest) = clock.split_once(':')?;
        let hour = match (hour.parse::<u8>().ok()?, self.is_afternoon) {
            (hour, None) => hour,
            (hour @ 1..=12, Some(is_afternoon)) => hour % 12 + 12 * u8::from(is_afternoon),
            _ => return None,
        };
        format!("{hour:02}:{rest}").parse().ok()
    }
}

/// Reads a date. `course_zone` is the zone of a time that names none.
pub(crate) fn parse(text: &str, course_zone: &TimeZone) -> Result<ParsedDate, DateError> {
    let text = deunicode::deunicode(text);
    let mut fields = Fields::default();
    let words = text.split(|ch: char| ch.is_whitespace() || ",()[]".contains(ch));
    words.filter(|word| !word.is_empty()).try_for_each(|word| fields.add(word))?;
    let date = fields.date()?;
    let has_zone = fields.offset.is_some() || fields.zone.is_some() || fields.abbreviation.is_some();
    let Some(clock) = fields.clock else {
        return if has_zone || fields.is_afternoon.is_some() {
            Err(DateError::Invalid)
        } else {
            Ok(ParsedDate::Day(date))
        };
    };
    let local = date.to_datetime(fields.time(clock).ok_or(DateError::Invalid)?);
    let zone = fields.zone.as_ref().unwrap_or(course_zone);
    let zoned = local.to_zoned_datetime(fields.offset.map_or_else(|| zone.clone(), TimeZone::fixed));
    let time = zoned.map_err(|_| DateError::Invalid)?.timestamp();
    let time_in_zone = time.to_zoned_datetime(zone.clone());
    if fields
        .abbreviation
        .is_some_and(|word| !time_in_zone.strftime("%Z").to_string().eq_ignore_ascii_case(word))
    {
        return Err(fields.unknown_abbreviation().unwrap_or(DateError::Invalid));
    }
    if fields.zone.is_some() && fields.offset.is_some_and(|offset| offset != time_in_zone.offset()) {
        return Err(DateError::Contradiction);
    }
    Ok(if has_zone { ParsedDate::Exact(time) } else { ParsedDate::Local(time) })
}
