//! Reads dates and times as people and course platforms write them.
//!
//! Invariant: every word of the text is used. A text with a word that is unknown, or with two
//! possible meanings, is refused.

use jiff::Timestamp;
use jiff::civil::{Date, DateTime, Time};
use jiff::tz::{Offset, TimeZone};
use std::fmt;

/// The months in English, and then in German, French, Spanish, Portuguese and Dutch. The first
/// three letters are enough, unless two months share them.
pub const MONTHS: [&[&str]; 12] = [
    &["january", "januar", "janvier", "enero", "janeiro", "januari"],
    &["february", "februar", "fevrier", "febrero", "fevereiro", "februari"],
    &["march", "marz", "mars", "marzo", "marco", "maart", "mrt", "mrz"],
    &["april", "avril", "abril"],
    &["may", "mai", "mayo", "maio", "mei"],
    &["june", "juni", "juin", "junio", "junho"],
    &["july", "juli", "juillet", "julio", "julho"],
    &["august", "aout", "agosto", "augustus"],
    &["september", "septembre", "septiembre", "setembro"],
    &["october", "oktober", "octobre", "octubre", "outubro"],
    &["november", "novembre", "noviembre", "novembro"],
    &["december", "dezember", "decembre", "diciembre", "dezembro"],
];
const WEEKDAYS: [&[&str]; 7] = [
    &["monday", "montag", "lundi", "lunes", "segunda-feira", "maandag"],
    &["tuesday", "dienstag", "mardi", "martes", "terca-feira", "dinsdag"],
    &["wednesday", "mittwoch", "mercredi", "miercoles", "quarta-feira", "woensdag"],
    &["thursday", "donnerstag", "jeudi", "jueves", "quinta-feira", "donderdag"],
    &["friday", "freitag", "vendredi", "viernes", "sexta-feira", "vrijdag"],
    &["saturday", "samstag", "samedi", "sabado", "zaterdag"],
    &["sunday", "sonntag", "dimanche", "domingo", "zondag"],
];
/// Words that only connect the others.
const FILLER_WORDS: [&str; 5] = ["at", "um", "uhr", "de", "om"];

/// A date, with or without a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParsedDate {
    /// The text has no time of day.
    Day(Date),
    /// The text names no zone, so the course's applies.
    Local(Timestamp),
    /// The text names a zone or an offset.
    Exact(Timestamp),
}

/// Why a text is not a date.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DateError {
    /// It has no known format.
    Invalid,
    /// It contains this word, which has no meaning in a date.
    UnknownWord(String),
    /// Either number could be the month.
    AmbiguousOrder,
    /// Its weekday, offset or zone does not match the rest.
    Contradiction,
}

impl fmt::Display for DateError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DateError::Invalid => write!(f, "this is not a date"),
            DateError::UnknownWord(word) => {
                write!(
                    f,
                    "`{word}` is not a month, an offset, or the name of a zone such as \
                     Europe/Berlin"
                )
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
    /// The order of day and month in a numeric date that does not show it.
    order: Option<Order>,
    /// A date that is written as three numbers.
    date: Option<Date>,
    /// The day and the year next to the name of a month.
    numbers: Vec<i16>,
    /// An index into [`MONTHS`].
    month: Option<usize>,
    /// An index into [`WEEKDAYS`].
    weekday: Option<usize>,
    /// The time of day as written, without `am` or `pm`.
    clock: Option<&'a str>,
    is_afternoon: Option<bool>,
    offset: Option<Offset>,
    zone: Option<TimeZone>,
    /// For example `CEST`. Several zones share such names, so it must be the course's.
    abbreviation: Option<&'a str>,
}

/// Sets a field. A text that gives the same field twice is invalid.
fn set<T>(field: &mut Option<T>, value: T) -> Result<(), DateError> {
    if field.is_some() {
        return Err(DateError::Invalid);
    }
    *field = Some(value);
    Ok(())
}

/// Returns the index of the only month or weekday that starts with `word`, of at least 3 letters.
fn position(names: &[&[&str]], word: &str) -> Option<usize> {
    let fits = |names: &&[&str]| word.len() >= 3 && names.iter().any(|name| name.starts_with(word));
    names.iter().position(fits).filter(|first| !names[first + 1..].iter().any(fits))
}

/// The order of the first two numbers in a date such as `10/3/2026`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// 10 March.
    DayFirst,
    /// October 3.
    MonthFirst,
}

impl fmt::Display for Order {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Order::DayFirst => "day first",
            Order::MonthFirst => "month first",
        })
    }
}

impl Order {
    /// Returns the order that some of a table's dates show, unless others contradict it.
    pub fn shown_by<'a>(cells: impl Iterator<Item = &'a str>) -> Option<Order> {
        // Look only at dates with slashes or hyphens. With dots, the day always comes first.
        let words = cells.flat_map(|cell| {
            cell.split(|character: char| !matches!(character, '0'..='9' | '/' | '-'))
        });
        let mut orders = words.filter_map(|word| match date_numbers(word)? {
            [13..=31, 1..=12, 1000..=9999] => Some(Order::DayFirst),
            [1..=12, 13..=31, 1000..=9999] => Some(Order::MonthFirst),
            _ => None,
        });
        let first = orders.next()?;
        if orders.all(|order| order == first) { Some(first) } else { None }
    }
}

/// Splits a date into its three numbers.
fn date_numbers(word: &str) -> Option<[i16; 3]> {
    let texts: [&str; 3] = Vec::from_iter(word.split(['-', '.', '/'])).try_into().ok()?;
    let [first, second, last] = texts.map(|text| text.parse::<i16>().ok());
    let mut last = last?;

    // Expand a year that a spreadsheet has saved as two digits, at the end. A date with hyphens is
    // left alone, because its year could also be first.
    if texts[0].len() <= 2 && texts[2].len() == 2 && !word.contains('-') && last >= 20 {
        last += 2000;
    }
    Some([first?, second?, last])
}

/// Parses `2026-10-01`, `1.10.2026`, or `10/31/2026` if its order is clear.
fn numeric_date(word: &str, order: Option<Order>) -> Result<Date, DateError> {
    let [first, second, last] = date_numbers(word).ok_or(DateError::Invalid)?;
    if (1000..=9999).contains(&first) {
        return date(first, second, last);
    }
    if last < 1000 {
        return Err(DateError::Invalid);
    }

    // The year is last. Use the given order only if the date itself does not show one.
    let order = if word.contains('.') || first > 12 || first == second {
        Order::DayFirst
    } else if second > 12 {
        Order::MonthFirst
    } else {
        order.ok_or(DateError::AmbiguousOrder)?
    };
    match order {
        Order::DayFirst => date(last, second, first),
        Order::MonthFirst => date(last, first, second),
    }
}

fn date(year: i16, month: i16, day: i16) -> Result<Date, DateError> {
    let (Ok(month), Ok(day)) = (i8::try_from(month), i8::try_from(day)) else {
        return Err(DateError::Invalid);
    };
    Date::new(year, month, day).map_err(|_| DateError::Invalid)
}

/// Parses `+02:00`, `-0700` or `+2`.
fn offset(word: &str) -> Option<Offset> {
    let (sign, digits) = word.split_at_checked(1)?;
    let (hours, minutes) = match digits.split_once(':') {
        Some(hours_and_minutes) => hours_and_minutes,
        // Without a colon, the first two digits are the hours.
        None => digits.split_at_checked(2).unwrap_or((digits, "")),
    };
    let hours: u8 = hours.parse().ok()?;
    let minutes: u8 = match minutes.len() {
        0 => 0,
        2 => minutes.parse().ok()?,
        // `+130` would otherwise be 13 hours.
        _ => return None,
    };
    if minutes >= 60 {
        return None;
    }
    let seconds = 3_600 * i32::from(hours) + 60 * i32::from(minutes);
    Offset::from_seconds(if sign == "-" { -seconds } else { seconds }).ok()
}

impl<'a> Fields<'a> {
    /// Adds a word to the field that its form suggests.
    fn add(&mut self, word: &'a str) -> Result<(), DateError> {
        let lower = word.trim_end_matches('.').to_lowercase();
        if !word.starts_with(|ch: char| ch.is_ascii_digit()) {
            self.add_name(word, &lower)
        } else if word.contains(':') {
            self.add_clock(word)
        } else {
            self.add_number(&lower)
        }
    }

    /// Adds a time of day, and whatever is attached to it, as in `2026-10-01T23:59Z` or `11:59pm`.
    fn add_clock(&mut self, word: &'a str) -> Result<(), DateError> {
        if let Some((day, time)) = word.split_once(['T', 't'])
            && !day.contains(':')
        {
            self.add(day)?;
            return self.add(time);
        }

        let end = word.find(|ch: char| !matches!(ch, '0'..='9' | ':' | '.')).unwrap_or(word.len());
        let (clock, suffix) = word.split_at(end);
        set(&mut self.clock, clock)?;
        if suffix.is_empty() { Ok(()) } else { self.add(suffix) }
    }

    /// Adds a day, a year or a whole numeric date.
    fn add_number(&mut self, lower: &str) -> Result<(), DateError> {
        let ordinal = ["st", "nd", "rd", "th"].iter().find_map(|suffix| lower.strip_suffix(suffix));
        match ordinal.unwrap_or(lower).parse() {
            Ok(number) => {
                self.numbers.push(number);
                Ok(())
            }
            Err(_) => set(&mut self.date, numeric_date(lower, self.order)?),
        }
    }

    /// Adds a word that does not start with a digit, such as a month, a zone or an offset.
    fn add_name(&mut self, word: &'a str, lower: &str) -> Result<(), DateError> {
        let unknown_word_error = || DateError::UnknownWord(word.to_owned());
        let offset_text =
            ["utc", "gmt"].iter().find_map(|name| lower.strip_prefix(name)).unwrap_or(lower);
        match lower.replace('.', "").as_str() {
            "z" | "utc" | "gmt" => set(&mut self.offset, Offset::UTC),
            _ if offset_text.starts_with(['+', '-']) => {
                set(&mut self.offset, offset(offset_text).ok_or_else(unknown_word_error)?)
            }
            _ if word.contains('/') => {
                set(&mut self.zone, TimeZone::get(word).map_err(|_| unknown_word_error())?)
            }
            // Before the date and the time, `am` is German for "on".
            "am" if self.clock.is_none() && self.date.is_none() && self.numbers.is_empty() => {
                Ok(())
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

    /// Returns the numeric date, or the one given by a month and two numbers. Checks the weekday.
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

    /// Parses a time of day, which is on the 12-hour clock if the text has `am` or `pm`.
    fn time(&self, clock: &str) -> Option<Time> {
        let (hour, rest) = clock.split_once(':')?;
        let hour = match (hour.parse::<u8>().ok()?, self.is_afternoon) {
            (hour, None) => hour,
            (hour @ 1..=12, Some(false)) => hour % 12,
            (hour @ 1..=12, Some(true)) => hour % 12 + 12,
            _ => return None,
        };
        format!("{hour:02}:{rest}").parse().ok()
    }
}

/// Reads a date. `course_zone` is the zone of a time that names none.
pub fn parse(text: &str, course_zone: &TimeZone) -> Result<ParsedDate, DateError> {
    parse_cell(text, course_zone, None)
}

/// Restores the punctuation of a time in a file name, which can have no colon or slash:
/// `1 Oct 2026 926 PM`, `1_10_2026 21h26`, `2026-10-01-21-26-00` or `20261001T2126`.
pub fn from_file_name(text: &str) -> String {
    let text = deunicode::deunicode(text).replace(". m.", ".m.").replace('_', "-");
    let is_separator = |ch: char| !ch.is_ascii_digit();
    let (body, suffix) = text.split_at(text.trim_end_matches(is_separator).len());
    for format in ["%Y%m%d%H%M", "%Y%m%d%H%M%S"] {
        let numbers = Vec::from_iter(body.split(['-', '.', ' ', 'T']));
        if numbers[0].len() >= 4
            && numbers.iter().all(|number| number.len() % 2 == 0)
            && let Ok(time) = DateTime::strptime(format, numbers.concat())
            && (2000..2100).contains(&time.year())
        {
            return format!("{time}{suffix}");
        }
    }

    // Otherwise the last two digits are the minutes.
    match body.split_at_checked(body.len().saturating_sub(2)) {
        Some((rest, minutes)) if !text.contains(':') => {
            format!("{}:{minutes}{suffix}", rest.trim_end_matches([' ', '.', '-', 'h']))
        }
        _ => text,
    }
}

/// Reads a date in a table, whose other dates may show the order of day and month.
pub fn parse_cell(
    text: &str,
    course_zone: &TimeZone,
    order: Option<Order>,
) -> Result<ParsedDate, DateError> {
    let text = deunicode::deunicode(text);
    let mut fields = Fields { order, ..Fields::default() };
    let words = text.split(|ch: char| ch.is_whitespace() || ",()[]".contains(ch));
    for word in words.filter(|word| !word.is_empty()) {
        fields.add(word)?;
    }

    let date = fields.date()?;
    let has_zone =
        fields.offset.is_some() || fields.zone.is_some() || fields.abbreviation.is_some();
    let Some(clock) = fields.clock else {
        return if has_zone || fields.is_afternoon.is_some() {
            Err(DateError::Invalid)
        } else {
            Ok(ParsedDate::Day(date))
        };
    };

    // Interpret the time with its offset, or else in its zone, or else in the course's.
    let local = date.to_datetime(fields.time(clock).ok_or(DateError::Invalid)?);
    let zone = fields.zone.as_ref().unwrap_or(course_zone);
    let written_zone = match fields.offset {
        Some(offset) => TimeZone::fixed(offset),
        None => zone.clone(),
    };
    let candidates = written_zone.to_ambiguous_timestamp(local);
    let mut time = candidates.compatible().map_err(|_| DateError::Invalid)?;

    // An abbreviation must be the zone's own at that time. When the clocks go back, it tells the
    // two times apart.
    if let Some(word) = fields.abbreviation {
        let later = candidates.later().map_err(|_| DateError::Invalid)?;
        time = [time, later]
            .into_iter()
            .find(|time| zone.to_offset_info(*time).abbreviation().eq_ignore_ascii_case(word))
            .ok_or_else(|| DateError::UnknownWord(word.to_owned()))?;
    }

    // So must an offset next to a named zone.
    if fields.zone.is_some() && fields.offset.is_some_and(|offset| offset != zone.to_offset(time)) {
        return Err(DateError::Contradiction);
    }
    Ok(if has_zone { ParsedDate::Exact(time) } else { ParsedDate::Local(time) })
}
