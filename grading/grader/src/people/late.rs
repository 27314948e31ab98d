//! Deadlines, extra days, and the penalty for late submissions.
//!
//! Days are calendar days in the course's time zone.

use anyhow::Context;
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp, ToSpan};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// How late a submission is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lateness {
    /// The delay; `None` if the platform only marks the submission as late.
    pub delay: Option<SignedDuration>,
}

/// Returns the same local time some days later, even if the clocks change in between.
pub(crate) fn add_days(zone: &TimeZone, time: Timestamp, days: f64) -> Timestamp {
    let rest = SignedDuration::from_secs((days.fract() * 86_400.0) as i64);
    let local = time.to_zoned_datetime(zone.clone()).checked_add((days.trunc() as i64).days());
    local.and_then(|local| local.timestamp().checked_add(rest)).unwrap_or(Timestamp::MAX)
}

/// Returns the number of days that have begun between a deadline and a later time.
pub(crate) fn days_late(zone: &TimeZone, deadline: Timestamp, time: Timestamp) -> u64 {
    /// A commit can claim any date.
    const MAX_DAYS: i64 = 100_000;
    // Delays are stored in whole seconds.
    let time = Timestamp::from_second(time.as_second()).unwrap_or(time);
    // A change of the clocks moves the end of a day by less than a day.
    let min_days = (time.duration_since(deadline).as_secs() / 86_400 - 1).clamp(0, MAX_DAYS);
    let days = (min_days..MAX_DAYS).find(|days| time <= add_days(zone, deadline, *days as f64));
    days.unwrap_or(MAX_DAYS) as u64
}

/// Formats a time in the course's zone. Seconds are shown if there are any.
pub(crate) fn format_time(zone: &TimeZone, time: Timestamp) -> String {
    let local = time.to_zoned_datetime(zone.clone());
    local
        .strftime(if local.second() == 0 { "%Y-%m-%d %H:%M %:z" } else { "%Y-%m-%d %H:%M:%S %:z" })
        .to_string()
}

impl fmt::Display for Lateness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(delay) = self.delay else {
            return write!(f, "late; the platform does not report by how much");
        };
        let pluralize = |number: i64, unit: &str| {
            format!("{number} {unit}{}", if number == 1 { "" } else { "s" })
        };
        let minutes = delay.as_secs() / 60;
        match (minutes / 1440, minutes / 60 % 24, minutes % 60) {
            (0, 0, 0) => write!(f, "less than a minute late"),
            (0, 0, minutes) => write!(f, "{} late", pluralize(minutes, "minute")),
            (0, hours, _) => write!(f, "{} late", pluralize(hours, "hour")),
            (days, 0, _) => write!(f, "{} late", pluralize(days, "day")),
            (days, hours, _) => {
                write!(f, "{} and {} late", pluralize(days, "day"), pluralize(hours, "hour"))
            }
        }
    }
}

/// The penalty for each day or partial day after the deadline: `10% a day` or
/// `10% a day, at least 50%`.
///
/// This is Canvas's late policy: the percentage refers to the possible points, and the penalty
/// never reduces a grade below the minimum percentage.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct LateRule {
    /// The penalty for each day or partial day, as a percentage of the possible points.
    pub percent_per_day: f64,
    /// The minimum grade after the penalty, as a percentage of the possible points.
    pub min_percent: f64,
}

impl LateRule {
    /// Returns the points after the penalty for this many days.
    pub fn apply_days(&self, points: f64, max_points: f64, days: u64) -> f64 {
        let min_points = points.min(max_points * self.min_percent / 100.0);
        (points - max_points * days as f64 * self.percent_per_day / 100.0).max(min_points)
    }
}

impl FromStr for LateRule {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<LateRule> {
        let parse_percent = |text: &str| {
            let number = text.trim().strip_suffix('%')?.trim().parse::<f64>().ok()?;
            (0.0..=100.0).contains(&number).then_some(number)
        };
        let parse = || {
            let lower = text.to_lowercase();
            let (percent_per_day, min_percent) =
                lower.split_once(',').unwrap_or((&lower, "at least 0%"));
            let percent_per_day = ["a day", "per day", "/day", "/ day"]
                .iter()
                .find_map(|unit| percent_per_day.trim().strip_suffix(unit))?;
            Some(LateRule {
                percent_per_day: parse_percent(percent_per_day)?,
                min_percent: parse_percent(min_percent.trim().strip_prefix("at least")?)?,
            })
        };
        parse().with_context(|| {
            format!("invalid late rule `{text}`; expected `10% a day` or `10% a day, at least 50%`")
        })
    }
}

impl TryFrom<String> for LateRule {
    type Error = anyhow::Error;

    fn try_from(text: String) -> anyhow::Result<LateRule> {
        text.parse()
    }
}

impl From<LateRule> for String {
    fn from(rule: LateRule) -> String {
        match rule.min_percent {
            0.0 => format!("{}% a day", rule.percent_per_day),
            min_percent => format!("{}% a day, at least {min_percent}%", rule.percent_per_day),
        }
    }
}
