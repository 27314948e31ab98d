//! The model's arithmetic: tries every combination of candidates.

use super::term::{Code, DAY, Penalty, Rules, TESTS, Time, WORTH};
use std::cmp::Reverse;

/// A lab's file, and when it counts as handed in.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Version {
    pub(super) time: Time,
    pub(super) code: Code,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Outcome {
    /// Each lab's points, in hundredths.
    points: [i64; 3],
    days_left: i64,
}

impl Outcome {
    /// Returns the total, in hundredths of a point.
    pub(super) fn total(&self) -> i64 {
        self.points.iter().sum()
    }

    pub(super) fn rank(&self) -> impl Ord + use<> {
        (self.total(), self.days_left)
    }

    pub(super) fn lowers_a_part_of(&self, old: &Outcome) -> bool {
        self.points.iter().zip(&old.points).any(|(new, old)| new < old)
    }

    /// Returns the outcome if this version counts for the next lab.
    fn with(mut self, rules: &Rules, lab: usize, due: Time, version: &Version) -> Outcome {
        let days_late = ((version.time - due).max(0) + DAY - 1) / DAY;
        if rules.last_day.is_some_and(|last| days_late > last) {
            return self;
        }
        let limit = rules.late_days_per_deadline.unwrap_or(i64::MAX);
        let free_days = days_late.min(self.days_left).min(limit);
        let passes = match version.code {
            Code::Stub => 0,
            Code::Own { passes, .. } => passes,
            Code::Solution => TESTS,
        };
        let earned = i64::from(passes * WORTH[lab]) * 100;
        // Percentages refer to the part's maximum.
        let percent = i64::from(TESTS * WORTH[lab]);
        self.points[lab] = match rules.penalty {
            _ if days_late == free_days => earned,
            Penalty::NotAccepted => 0,
            Penalty::Percent { per_day, floor } => {
                let penalty = per_day * (days_late - free_days) * percent;
                (earned - penalty).max(earned.min(floor * percent))
            }
        };
        self.days_left -= free_days;
        self
    }
}

/// Returns all outcomes with the highest total, the one that saves most late days first.
pub(super) fn best(rules: &Rules, due: &[Time], candidates: &[Vec<Version>; 3]) -> Vec<Outcome> {
    let mut outcomes = vec![Outcome { points: [0; 3], days_left: rules.late_days.unwrap_or(0) }];
    for (lab, due) in due.iter().enumerate() {
        // The outcomes so far remain, as those in which no version of this lab counts.
        for outcome in outcomes.clone() {
            let versions = candidates[lab].iter();
            outcomes.extend(versions.map(|version| outcome.with(rules, lab, *due, version)));
        }
        outcomes.sort();
        outcomes.dedup();
    }
    outcomes.sort_by_key(|outcome| Reverse(outcome.rank()));
    let highest = outcomes[0].total();
    outcomes.retain(|outcome| outcome.total() == highest);
    outcomes
}
