//! Chooses, for each part, which of a student's versions counts.
//!
//! Invariant: no other combination gives a higher total, with its caps and late penalties. An
//! extension or one more version therefore never lowers the total.
//!
//! Parts cannot be chosen one by one: they compete for late days in the order of their deadlines,
//! and a cap on one part spares others in the order of the course. The search adds one part at a
//! time, and keeps the best plan for each [`Situation`] in which a plan can leave the other parts.
//! `tests/deadlines/model.rs` compares it with trying every combination.

use crate::grades::attempts::Attempt;
use crate::grades::late_days::{group_by_deadline, is_accepted};
use crate::grades::member::Timing;
use crate::grades::record::{PartResult, Points};
use crate::grades::row::Row;
use crate::people::{Rubric, days_late};
use labs::points::{Caps, ScoredPart};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// One way to grade a part.
#[derive(Clone, Copy)]
struct Candidate<'a> {
    /// `None` for the newest version.
    attempt: Option<&'a Attempt>,
    result: &'a PartResult,
    uncapped: Points,
    loses_data: bool,
    days_late: u64,
    credit: Credit,
}

/// Whether a version earns points. If it does not, it uses no late days either.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Credit {
    Counts,
    /// It was handed in after the last day.
    Refused,
    /// It is treated as if it had not been handed in, to leave its late days to later parts.
    Forfeited,
}

/// A part and the ways to grade it, the newest version first.
struct Part<'a> {
    name: &'a String,
    /// The position of its deadline among those of the course.
    deadline: usize,
    candidates: Vec<Candidate<'a>>,
}

/// The index of a part's candidate, and the late days that it uses.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Pick {
    candidate: usize,
    free_days: u64,
}

/// The choices for some of the parts.
#[derive(Clone)]
struct Plan {
    /// One for each part, in the order of the course.
    picks: Vec<Option<Pick>>,
    days: Days,
}

/// The late days that remain, before and after the current deadline.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Days {
    before: u64,
    after: u64,
}

/// Everything about a plan that affects the points which it has not counted yet.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct Situation<'a> {
    days: Days,
    caps: Caps<'a>,
    /// The picks whose cap depends on an earlier part with a later deadline.
    uncounted: BTreeMap<&'a String, Pick>,
}

/// How good a plan is. Each field breaks the ties of those before it. Points are in millionths.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// Tests that are not graded count as passed here, so that a fault of the machine never decides
    /// against a version. If it is chosen, those tests still await a decision.
    total: i64,
    certain_total: i64,
    by_deadline: Vec<i64>,
    days_left: u64,
    preferences: Reverse<Vec<Preference>>,
}

/// Of the candidates that earn the same, the least late one counts, and then the newest.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Preference {
    credit: Credit,
    days_late: u64,
    candidate: usize,
}

/// Replaces the row's newest results and their times wherever another version counts. `attempts`
/// returns those of a submission.
pub(super) fn choose<'a>(row: &mut Row, attempts: impl Fn(&str) -> Vec<&'a Attempt>) {
    let Row { member, student, rubric, .. } = &*row;
    let mut parts = Vec::new();
    for (deadline, names) in
        group_by_deadline(student.parts.keys(), member, rubric).into_iter().enumerate()
    {
        for name in names {
            let attempts = member.submission_for(name).map(|id| attempts(id)).unwrap_or_default();
            parts.push(Part { name, deadline, candidates: candidates(row, name, &attempts) });
        }
    }
    parts.sort_by_key(|part| part.name);
    let plan = best_plan(&parts, member.budget(rubric).unwrap_or(0), rubric);

    let mut chosen = row.clone();
    for (part, pick) in parts.iter().zip(plan.picks.into_iter().flatten()) {
        part.candidates[pick.candidate].apply(part.name, &mut chosen);
    }
    *row = chosen;
}

fn candidates<'a>(row: &'a Row, part: &str, attempts: &[&'a Attempt]) -> Vec<Candidate<'a>> {
    let newest = &row.student.parts[part];
    let last = row.member.timing.get(part).and_then(|timing| timing.submitted.as_ref());
    let mut candidates = vec![Candidate::new(row, part, newest, None)];
    for attempt in attempts.iter().rev() {
        let Some(result) = attempt.results.parts.get(part) else { continue };
        // Any version can replace a copy of the solution, even in a part without a deadline.
        let is_earlier = last.is_some_and(|last| attempt.submitted.time < last.time);
        if (is_earlier || newest.is_withheld())
            && result.conditions.seeds == newest.conditions.seeds
        {
            candidates.push(Candidate::new(row, part, result, Some(attempt)));
        }
    }

    for candidate in candidates.clone() {
        if candidate.days_late > 0 && candidate.credit == Credit::Counts {
            candidates.push(Candidate { credit: Credit::Forfeited, ..candidate });
        }
    }
    candidates
}

impl<'a> Candidate<'a> {
    fn new(
        row: &Row,
        part: &str,
        result: &'a PartResult,
        attempt: Option<&'a Attempt>,
    ) -> Candidate<'a> {
        let Row { member, rubric, .. } = row;
        let time = attempt.map(|attempt| attempt.submitted.time);
        let days_late = match (member.timing.get(part), time) {
            (Some(timing), Some(time)) => days_late(&rubric.time_zone(), timing.due, time),
            _ => member.days_late(part, rubric),
        };
        let credit =
            if is_accepted(member, part, time, rubric) { Credit::Counts } else { Credit::Refused };
        let uncapped = result.uncapped_points();
        Candidate { attempt, result, uncapped, loses_data: result.loses_data(), days_late, credit }
    }

    /// Returns the points after the cap and the late penalty, and adds the cap to `caps`.
    fn score(&self, name: &'a str, free_days: u64, caps: &mut Caps<'a>, rubric: &Rubric) -> Points {
        let mut score = self.uncapped;
        if self.loses_data {
            let PartResult { results, conditions, .. } = self.result;
            let ceiling = caps.add(name, results, conditions.scoring, rubric.data_loss);
            score = ScoredPart { name, results, ceiling }.points();
        }
        if self.credit != Credit::Counts {
            return Points::default();
        }

        let Some(rule) = rubric.late else { return score };
        let days = self.days_late - free_days;
        let points = rule.apply_days(score.points, score.max, days);
        let at_best = rule.apply_days(score.points + score.ungraded, score.max, days);
        Points { points, ungraded: at_best - points, max: score.max }
    }

    /// Makes this version count for a part.
    fn apply(&self, part: &str, row: &mut Row) {
        if self.credit == Credit::Forfeited {
            row.forfeited.insert(part.to_owned());
        }
        let Some(attempt) = self.attempt else { return };
        if let Some(timing) = row.member.timing.get(part).cloned() {
            let is_earlier_attempt = row.student.parts[part].files != self.result.files;
            let submitted = Some(attempt.submitted.clone());
            row.member.set_timing(part, Timing { submitted, is_earlier_attempt, ..timing });
        }
        row.student.parts.insert(part.to_owned(), self.result.clone());
    }
}

/// Returns the best plan for these parts, which are in the order of the course.
fn best_plan(parts: &[Part<'_>], budget: u64, rubric: &Rubric) -> Plan {
    // Without late days, the order of the deadlines does not matter.
    let mut order = Vec::from_iter(0..parts.len());
    if budget > 0 {
        order.sort_by_key(|&index| parts[index].deadline);
    }

    let days = Days { before: budget, after: budget };
    let mut plans = vec![Plan { picks: vec![None; parts.len()], days }];
    for group in order.chunk_by(|&left, &right| parts[left].deadline == parts[right].deadline) {
        for &index in group {
            plans = add_part(&plans, index, parts, rubric);
        }
        for plan in &mut plans {
            plan.days.before = plan.days.after;
        }
    }
    let best = plans.into_iter().max_by_key(|plan| plan.assess(parts, rubric).1);
    best.expect("every part has a candidate")
}

/// Extends each plan by each candidate of a part, and returns the best plan for each situation.
fn add_part(plans: &[Plan], index: usize, parts: &[Part<'_>], rubric: &Rubric) -> Vec<Plan> {
    let mut best: BTreeMap<Situation<'_>, (Rank, Plan)> = BTreeMap::new();
    for plan in plans {
        let usable = rubric.usable_late_days(plan.days.before);
        for (candidate, version) in parts[index].candidates.iter().enumerate() {
            let needed = if version.credit == Credit::Counts { version.days_late } else { 0 };
            let free_days = needed.min(usable);
            let mut next = plan.clone();
            next.picks[index] = Some(Pick { candidate, free_days });
            next.days.after = plan.days.after.min(plan.days.before - free_days);

            let (situation, rank) = next.assess(parts, rubric);
            if best.get(&situation).is_none_or(|(known, _)| rank > *known) {
                best.insert(situation, (rank, next));
            }
        }
    }
    best.into_values().map(|(_, plan)| plan).collect()
}

impl Plan {
    fn assess<'a>(&self, parts: &[Part<'a>], rubric: &Rubric) -> (Situation<'a>, Rank) {
        let mut situation = Situation { days: self.days, ..Situation::default() };
        let mut by_deadline = vec![0.0; parts.len()];
        let mut certain_total = 0.0;
        let mut preferences = Vec::new();
        let mut are_caps_unknown = false;

        for (part, pick) in parts.iter().zip(&self.picks) {
            let Some(pick) = pick else {
                are_caps_unknown |= part.candidates.iter().any(|version| version.loses_data);
                continue;
            };
            let version = &part.candidates[pick.candidate];
            if are_caps_unknown && version.loses_data {
                situation.uncounted.insert(part.name, *pick);
                continue;
            }

            let score = version.score(part.name, pick.free_days, &mut situation.caps, rubric);
            by_deadline[part.deadline] += score.points + score.ungraded;
            certain_total += score.points;
            let Candidate { credit, days_late, .. } = *version;
            preferences.push(Preference { credit, days_late, candidate: pick.candidate });
        }

        let rank = Rank {
            total: millionths(by_deadline.iter().sum()),
            certain_total: millionths(certain_total),
            by_deadline: by_deadline.into_iter().map(millionths).collect(),
            days_left: self.days.after,
            preferences: Reverse(preferences),
        };
        (situation, rank)
    }
}

fn millionths(points: f64) -> i64 {
    (points * 1e6).round() as i64
}
