//! Deadlines, extra days, and how late a submission is.
//!
//! Days are calendar days in the course's time zone.

use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp, ToSpan};
use starter::course::{LastDay, Rubric};
use std::fmt;

const SECONDS_PER_DAY: i64 = 86_400;

/// How late a submission is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lateness {
    /// The delay; `None` if the platform only marks the submission as late.
    pub delay: Option<SignedDuration>,
}

/// Returns the same local time some days later, even if the clocks change in between.
pub(crate) fn add_days(zone: &TimeZone, time: Timestamp, days: f64) -> Timestamp {
    let rest = SignedDuration::from_secs((days.fract() * SECONDS_PER_DAY as f64) as i64);
    let local = time.to_zoned_datetime(zone.clone()).checked_add((days.trunc() as i64).days());
    local.and_then(|local| local.timestamp().checked_add(rest)).unwrap_or(Timestamp::MAX)
}

/// Returns the number of days that have begun between a deadline and a later time.
pub(crate) fn days_late(zone: &TimeZone, deadline: Timestamp, time: Timestamp) -> u64 {
    /// Bounds the result, because a commit can claim any date.
    const MAX_DAYS: i64 = 100_000;
    // Drop fractions of a second, because delays are stored in whole seconds.
    let time = Timestamp::from_second(time.as_second()).unwrap_or(time);

    // Search for the first day that does not end before `time`. Start one day below the number of
    // 24-hour periods, because a change of the clocks moves the end of a day by less than a day.
    let min_days =
        (time.duration_since(deadline).as_secs() / SECONDS_PER_DAY - 1).clamp(0, MAX_DAYS);
    let days = (min_days..MAX_DAYS).find(|days| time <= add_days(zone, deadline, *days as f64));
    days.unwrap_or(MAX_DAYS) as u64
}

/// Returns whether work from this time is accepted. `course_due` and `own_due` are the course's and
/// the student's deadline, both with the grace period.
pub(crate) fn is_before_last_day(
    rubric: &Rubric,
    course_due: Timestamp,
    own_due: Timestamp,
    time: Timestamp,
) -> bool {
    let zone = rubric.time_zone();
    let own_days = days_late(&zone, own_due, time);
    match rubric.last_day {
        Some(LastDay::After(days)) => own_days <= days,
        Some(LastDay::On(date)) => {
            // Count from the deadline without its grace period, which may reach into the next day.
            let deadline = course_due.checked_sub(rubric.grace).unwrap_or(course_due);
            let allowed_days = (date - zone.to_datetime(deadline).date()).get_days();
            own_days == 0
                || days_late(&zone, course_due, time) <= u64::try_from(allowed_days).unwrap_or(0)
        }
        _ => true,
    }
}

/// Formats a time in the course's zone, as the starter does. Seconds are shown if there are any.
pub(crate) fn format_time(zone: &TimeZone, time: Timestamp) -> String {
    let local = time.to_zoned_datetime(zone.clone());
    local
        .strftime(if local.second() == 0 { "%Y-%m-%d %H:%M %Z" } else { "%Y-%m-%d %H:%M:%S %Z" })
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
        match (minutes / 60 / 24, minutes / 60 % 24, minutes % 60) {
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
