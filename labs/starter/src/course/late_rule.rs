//! What late work costs, and until when it is accepted.

use anyhow::Context;
use jiff::civil::Date;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// The last day on which late work earns points. It ends at the deadline's time of day.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
#[non_exhaustive]
pub enum LastDay {
    /// This many days after a student's own deadline.
    After(u64),
    /// This date, for all parts. A student's own later deadline still applies.
    On(Date),
}

impl fmt::Display for LastDay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LastDay::After(1) => write!(f, "1 day after the deadline"),
            LastDay::After(days) => write!(f, "{days} days after the deadline"),
            LastDay::On(date) => write!(f, "{date}, at the deadline's time of day"),
        }
    }
}

/// The penalty for each day or partial day after the deadline: `10% a day`,
/// `10% a day, at least 50%` or `not accepted`.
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
    /// Late work earns nothing.
    pub const NOT_ACCEPTED: LateRule = LateRule { percent_per_day: 100.0, min_percent: 0.0 };

    /// Returns the points after the penalty for this many days.
    pub fn apply_days(&self, points: f64, max_points: f64, days: u64) -> f64 {
        let min_points = points.min(max_points * self.min_percent / 100.0);
        (points - max_points * days as f64 * self.percent_per_day / 100.0).max(min_points)
    }
}

impl FromStr for LateRule {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<LateRule> {
        if text.trim().eq_ignore_ascii_case("not accepted") {
            return Ok(LateRule::NOT_ACCEPTED);
        }
        parse_penalty(&text.to_lowercase()).with_context(|| {
            format!(
                "invalid late rule `{text}`; expected `10% a day`, `10% a day, at least 50%` or \
                 `not accepted`"
            )
        })
    }
}

/// Parses `10% a day` or `10% a day, at least 50%`, in lower case.
fn parse_penalty(text: &str) -> Option<LateRule> {
    let (penalty, minimum) = text.split_once(',').unwrap_or((text, "at least 0%"));
    let units = ["a day", "per day", "/day", "/ day"];
    let per_day = units.iter().find_map(|unit| penalty.trim().strip_suffix(unit))?;
    Some(LateRule {
        percent_per_day: parse_percent(per_day)?,
        min_percent: parse_percent(minimum.trim().strip_prefix("at least")?)?,
    })
}

/// Parses a percentage from `0%` to `100%`.
pub(super) fn parse_percent(text: &str) -> Option<f64> {
    let number = text.trim().strip_suffix('%')?.trim().parse::<f64>().ok();
    number.filter(|number| (0.0..=100.0).contains(number))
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
