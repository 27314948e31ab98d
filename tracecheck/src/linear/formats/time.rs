//! The times in third-party histories.

use super::edn::Edn;
use std::time::UNIX_EPOCH;

const BILLION: i128 = 1_000_000_000;

/// A time in billionths of Jepsen's unit, the nanosecond. That keeps the order of fractions, which
/// files with other units have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Time(i128);

impl Time {
    /// Parses a number, or a date such as `2024-03-01T10:00:00.5+02:00`.
    pub(super) fn of(value: &Edn) -> Option<Time> {
        match value {
            Edn::Tagged(_, value) => Time::of(value),
            Edn::Word(text) | Edn::Text(text) => {
                Time::of_number(text).or_else(|| Time::of_date(text))
            }
            _ => None,
        }
    }

    pub(super) fn as_ns(self) -> Option<u64> {
        u64::try_from(self.0 / BILLION).ok()
    }

    fn of_number(text: &str) -> Option<Time> {
        // Parse plain digits exactly: nanoseconds since 1970 do not fit into an `f64`.
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        if whole.parse::<i128>().is_ok() && fraction.bytes().all(|byte| byte.is_ascii_digit()) {
            return format!("{whole}{fraction:0<9.9}").parse().ok().map(Time);
        }
        let number = text.parse::<f64>().ok().filter(|number| number.is_finite())?;
        let whole = (number.trunc() as i128).checked_mul(BILLION)?;
        whole.checked_add((number.fract() * 1e9).round() as i128).map(Time)
    }

    /// A date without a zone is in UTC.
    pub(super) fn of_date(text: &str) -> Option<Time> {
        // `humantime` reads only UTC, so split off the offset.
        let zone_start = text.rfind(['+', '-']).filter(|index| *index > "2024-03-01".len());
        let (local, zone) = text.split_at(zone_start.unwrap_or(text.len()));
        let hhmm: i16 = format!("{:0<5}", zone.replace(':', "")).parse().ok()?;
        let offset_minutes = i128::from(hhmm / 100 * 60 + hhmm % 100);

        let mut local = local.trim_end_matches([' ', 'Z']).replace(',', ".");
        // Java omits the seconds if they are 0.
        if local.len() == "2024-03-01T10:00".len() {
            local += ":00";
        }
        let local = humantime::parse_rfc3339_weak(&local).ok()?;
        let local_ns = i128::try_from(local.duration_since(UNIX_EPOCH).ok()?.as_nanos()).ok()?;
        Some(Time((local_ns - offset_minutes * 60 * BILLION) * BILLION))
    }
}
