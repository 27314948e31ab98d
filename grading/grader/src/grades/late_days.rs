//! Calculates late penalties: the term's free late days are spent first, and then the course's late
//! rule applies.
//!
//! - Free days are spent in the order of the course's deadlines, in whole days. Students do not
//!   have to request them.
//! - Parts with the same deadline are submitted together as one lab, so they share the late days
//!   they use.
//! - A part whose recorded work is [kept](super::keep) also keeps the late days that it has used.
//! - Work from after the course's last day earns nothing, and uses no late days. The same goes for
//!   [forfeited](Row::forfeited) work.

use crate::grades::member::Member;
use crate::grades::record::{Points, lab};
pub use crate::grades::row::LateDays;
use crate::grades::row::Row;
use crate::people::{Rubric, is_before_last_day};
use jiff::Timestamp;
use std::collections::BTreeMap;

/// Groups parts by the course's deadline, in the order in which they get late days.
pub(super) fn group_by_deadline<'a>(
    parts: impl Iterator<Item = &'a String>,
    member: &Member,
    rubric: &Rubric,
) -> Vec<Vec<&'a String>> {
    let mut by_deadline: BTreeMap<Timestamp, Vec<&String>> = BTreeMap::new();
    let mut by_lab: BTreeMap<&str, Vec<&String>> = BTreeMap::new();
    for part in parts {
        match member.course_deadline(part, rubric) {
            Some(deadline) => by_deadline.entry(deadline).or_default().push(part),
            None => by_lab.entry(lab(part)).or_default().push(part),
        }
    }

    // Parts with an unknown deadline come last, grouped by lab.
    by_deadline.into_values().chain(by_lab.into_values()).collect()
}

/// Calculates a student's late days; `None` if the student has no late-day budget.
pub(crate) fn balance(row: &Row) -> Option<LateDays> {
    let Row { member, rubric, .. } = row;
    let total = member.budget(rubric)?;
    let mut balance = LateDays { total, remaining: total, used: BTreeMap::new() };
    let deadlines = group_by_deadline(member.late.keys(), member, rubric);

    // Set aside the days of kept parts, so that no earlier deadline takes them.
    let mut reserves = Vec::new();
    for parts in &deadlines {
        let kept = parts.iter().filter(|part| row.kept.contains_key(**part));
        let days = kept.map(|part| row.entries[*part].used_late_days.min(needed_days(row, part)));
        let reserve = days.max().unwrap_or(0).min(rubric.usable_late_days(balance.remaining));
        balance.remaining -= reserve;
        reserves.push(reserve);
    }

    // Spend the days, one deadline after another. Its parts share them, so the deadline costs as
    // many days as its latest part uses.
    for (parts, reserve) in deadlines.into_iter().zip(reserves) {
        balance.remaining += reserve;
        let usable = rubric.usable_late_days(balance.remaining);
        let mut most_used = 0;
        for part in parts {
            let used = needed_days(row, part).min(usable);
            balance.used.insert(part.clone(), used);
            most_used = most_used.max(used);
        }
        balance.remaining -= most_used;
    }
    Some(balance)
}

/// Returns the number of late days that would cover a part's delay.
fn needed_days(row: &Row, part: &str) -> u64 {
    if earns_points(row, part) { row.member.days_late(part, &row.rubric) } else { 0 }
}

fn earns_points(row: &Row, part: &str) -> bool {
    !row.forfeited.contains(part) && is_accepted(&row.member, part, None, &row.rubric)
}

/// Returns whether a student's work on a part can earn points if it was handed in at `time`, which
/// defaults to the time in the member's timing.
pub(crate) fn is_accepted(
    member: &Member,
    part: &str,
    time: Option<Timestamp>,
    rubric: &Rubric,
) -> bool {
    let Some(timing) = member.timing.get(part) else { return true };
    let time = time.or(timing.submitted.as_ref().map(|submitted| submitted.time));
    time.is_none_or(|time| {
        is_before_last_day(rubric, timing.deadline + rubric.grace, timing.due, time)
    })
}

/// Returns how many days late a student has been, summed over the deadlines.
pub(crate) fn total(member: &Member, rubric: &Rubric) -> u64 {
    let deadlines = group_by_deadline(member.late.keys(), member, rubric);
    deadlines
        .iter()
        .filter_map(|parts| parts.iter().map(|part| member.days_late(part, rubric)).max())
        .sum()
}

/// Returns the late penalty for each part.
pub(crate) fn penalties(row: &Row) -> BTreeMap<String, f64> {
    let Row { member, student, rubric, .. } = row;
    let mut penalties = BTreeMap::new();
    for part in member.late.keys() {
        let days = member.days_late(part, rubric);
        let Points { points, max, .. } = student.points(part);
        if !earns_points(row, part) {
            penalties.insert(part.clone(), points);
        } else if let Some(rule) = rubric.late {
            let penalized_days = days - row.used_late_days(part);
            penalties.insert(part.clone(), points - rule.apply_days(points, max, penalized_days));
        }
    }
    penalties
}
