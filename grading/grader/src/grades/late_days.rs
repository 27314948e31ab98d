//! Calculates late penalties: the term's free late days are spent first, and then the course's late rule applies.
//!
//! - Free days are spent in deadline order, in whole days. Students do not have to request them, and grading a later
//!   lab never changes an earlier grade.
//! - Parts with the same deadline are submitted together as one lab, so they share the late days they use.

use crate::grades::record::{Points, Student, lab};
use crate::people::{Lateness, Rubric};
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Seconds per day.
const SECONDS_PER_DAY: i64 = 86_400;

/// A student's late-day balance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LateDays {
    /// The number of late days per term.
    pub all: u64,
    /// The remaining late days.
    pub left: u64,
    /// The late days used by each part. Parts with the same deadline share them.
    pub used: BTreeMap<String, u64>,
}

/// The parts that a student submitted late.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LateParts<'a> {
    /// The delay in seconds, if known.
    pub(crate) delays: &'a BTreeMap<String, Option<i64>>,
    /// The deadlines.
    pub(crate) due: &'a BTreeMap<String, Timestamp>,
}

/// Calculates a student's late days; `None` if the course has no late-day budget.
pub(crate) fn balance(late: LateParts<'_>, rubric: &Rubric) -> Option<LateDays> {
    let all = rubric.late_days?;
    let mut account = LateDays { all, left: all, used: BTreeMap::new() };
    // Parts with an unknown deadline come last, grouped by lab.
    type Due<'a> = (bool, Option<Timestamp>, &'a str);
    let mut by_deadline: BTreeMap<Due<'_>, Vec<(&String, u64)>> = BTreeMap::new();
    for (part, by) in late.delays {
        let due = late.due.get(part).or_else(|| rubric.deadlines.get(part)).copied();
        let days = by.map_or(0, days_rounded_up);
        let lab = if due.is_none() { lab(part) } else { "" };
        by_deadline.entry((due.is_none(), due, lab)).or_default().push((part, days));
    }
    for parts in by_deadline.into_values() {
        let wanted = parts.iter().map(|(_, days)| *days).max().unwrap_or(0);
        let used = wanted.min(account.left);
        account.left -= used;
        account.used.extend(parts.into_iter().map(|(part, days)| (part.clone(), days.min(used))));
    }
    Some(account)
}

/// Rounds up to whole days.
fn days_rounded_up(seconds: i64) -> u64 {
    u64::try_from((seconds + SECONDS_PER_DAY - 1) / SECONDS_PER_DAY).unwrap_or(0)
}

/// Returns the late penalty for each part.
pub(crate) fn penalties(late: LateParts<'_>, student: &Student, rubric: &Rubric) -> BTreeMap<String, f64> {
    let Some(rule) = rubric.late else { return BTreeMap::new() };
    let free = balance(late, rubric).unwrap_or_default().used;
    let cost = |(part, by): (&String, &Option<i64>)| {
        let free = free.get(part).map_or(0, |days| *days as i64 * SECONDS_PER_DAY);
        let by = by.map(|by| SignedDuration::from_secs((by - free).max(0)));
        let Points { points, most, .. } = student.points(part);
        (part.clone(), points - rule.apply(points, most, Lateness { by }))
    };
    late.delays.iter().map(cost).collect()
}
