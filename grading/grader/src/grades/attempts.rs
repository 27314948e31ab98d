//! Chooses, for each part, which of a student's attempts counts: the newest, or one from before a
//! deadline.
//!
//! Invariant: the choice gives the highest total. Handing in earlier, an extension or one more
//! attempt therefore never lowers it.
//!
//! Decision: late days go where they gain the most over the whole term. Rejected: spending them on
//! the first lab that gains anything, because a small fix to an old lab would then use up the days
//! that the next lab needs.

use crate::grades::late_days::{group_by_deadline, is_accepted};
use crate::grades::member::{Member, Timing};
use crate::grades::record::{PartResult, Points, Student};
use crate::grades::store::Store;
use crate::intake::SubmissionTime;
use crate::people::{Rubric, days_late};
use labs::error::CliError;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Differences below this are rounding errors.
const EPSILON: f64 = 1e-6;

/// A version of a submission whose time is known, with its results in the parts for which it may
/// count.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Attempt {
    /// When it was handed in.
    pub submitted: SubmissionTime,
    /// The results.
    pub results: Student,
}

impl Store {
    /// Reads the attempts of a submission.
    ///
    /// # Errors
    /// Returns an error if the file is damaged.
    pub fn attempts(&self, id: &str) -> Result<Vec<Attempt>, CliError> {
        Ok(self.read_json(&format!("attempts/{id}.json"))?.unwrap_or_default())
    }

    /// Reads the results of all versions of a submission.
    pub(crate) fn versions(&self, id: &str) -> Result<Vec<Student>, CliError> {
        let earlier = self.attempts(id)?.into_iter().map(|attempt| attempt.results);
        Ok(self.student(id)?.into_iter().chain(earlier).collect())
    }

    /// Writes the attempts of a submission.
    ///
    /// # Errors
    /// Returns an error if they cannot be written.
    pub fn save_attempts(&self, id: &str, attempts: &[Attempt]) -> Result<(), CliError> {
        let folder = self.path.join("attempts");
        let path = folder.join(format!("{id}.json"));
        if attempts.is_empty() && !path.exists() {
            return Ok(());
        }
        // If this fails, so does the next step, with a message.
        let _ = std::fs::create_dir(&folder);
        self.write_json(&path, &attempts)
    }
}

/// One way to grade a part.
struct Candidate<'a> {
    /// `None` for the newest attempt.
    earlier: Option<(&'a SubmissionTime, &'a PartResult)>,
    days_late: u64,
    points: Points,
}

impl Candidate<'_> {
    /// Returns the points after the penalty. Tests that are not graded count as passed here, so
    /// that a fault of the machine never decides against an attempt. They stay open if it is
    /// chosen.
    fn value(&self, free_days: u64, rubric: &Rubric) -> f64 {
        let Points { points, ungraded, max } = self.points;
        let days = self.days_late.saturating_sub(free_days);
        rubric.late.map_or(points + ungraded, |rule| rule.apply_days(points + ungraded, max, days))
    }
}

/// Returns the candidates for a part: the newest first.
fn candidates<'a>(
    part: &str,
    member: &Member,
    student: &Student,
    attempts: &'a [Attempt],
    rubric: &Rubric,
) -> Vec<Candidate<'a>> {
    let mut candidates = vec![Candidate {
        earlier: None,
        days_late: member.days_late(part, rubric),
        points: student.points(part),
    }];
    let (Some(newest), Some(Timing { due, submitted: Some(last), .. })) =
        (student.parts.get(part), member.timing.get(part))
    else {
        return candidates;
    };
    for Attempt { submitted, results } in
        attempts.iter().rev().filter(|attempt| attempt.submitted.time < last.time)
    {
        let Some(result) = results
            .parts
            .get(part)
            .filter(|result| result.conditions.seeds == newest.conditions.seeds)
        else {
            continue;
        };
        // A ceiling depends on the other parts.
        let mut candidate_student = student.clone();
        candidate_student.parts.insert(part.to_owned(), result.clone());
        candidate_student.set_ceilings(rubric.data_loss);
        let days_late = days_late(&rubric.time_zone(), *due, submitted.time);
        candidates.push(Candidate {
            earlier: Some((submitted, result)),
            days_late,
            points: candidate_student.points(part),
        });
    }
    candidates
}

/// The candidates that have been chosen for some labs.
#[derive(Clone, Default)]
struct Plan {
    /// The points of each lab.
    values: Vec<f64>,
    /// The index of the candidate for each part.
    chosen: BTreeMap<String, usize>,
}

impl Plan {
    /// If the totals are equal, earlier labs keep their points.
    fn is_better_than(&self, other: &Plan) -> bool {
        let total_of = |plan: &Plan| plan.values.iter().sum::<f64>();
        let values = self.values.iter().copied().zip(other.values.iter().copied());
        let mut pairs = [(total_of(self), total_of(other))].into_iter().chain(values);
        pairs
            .find(|(left, right)| (left - right).abs() > EPSILON)
            .is_some_and(|(left, right)| left > right)
    }

    /// Adds a lab in which no part is more than `limit` days late. Returns `None` if a part has no
    /// such candidate.
    fn add_lab(
        &self,
        lab: &[(&String, Vec<Candidate<'_>>)],
        limit: u64,
        free_days: u64,
        rubric: &Rubric,
    ) -> Option<Plan> {
        let mut plan = self.clone();
        let mut sum = 0.0;
        for (part, candidates) in lab {
            let value_of = |candidate: &Candidate<'_>| candidate.value(free_days, rubric);
            let allowed_candidates = || {
                candidates.iter().enumerate().filter(|(_, candidate)| candidate.days_late <= limit)
            };
            let best_value =
                allowed_candidates().map(|(_, candidate)| value_of(candidate)).reduce(f64::max)?;
            let ties = allowed_candidates()
                .filter(|(_, candidate)| value_of(candidate) > best_value - EPSILON);
            plan.chosen
                .insert((*part).clone(), ties.min_by_key(|(_, candidate)| candidate.days_late)?.0);
            sum += best_value;
        }
        plan.values.push(sum);
        Some(plan)
    }
}

/// Replaces the newest results and their times wherever an earlier attempt counts. `attempts` are
/// those of all submissions, by ID.
pub(super) fn choose(
    member: &mut Member,
    student: &mut Student,
    attempts: &BTreeMap<String, Vec<Attempt>>,
    rubric: &Rubric,
) {
    let candidates_for = |part: &String| {
        let own_attempts = member
            .submission_for(part)
            .and_then(|id| attempts.get(id))
            .map_or(&[][..], Vec::as_slice);
        let mut candidates = candidates(part, member, student, own_attempts, rubric);
        for candidate in &mut candidates {
            let time = candidate.earlier.map(|(submitted, _)| submitted.time);
            if !is_accepted(member, part, time, rubric) {
                candidate.days_late = 0;
                candidate.points = Points::default();
            }
        }
        candidates
    };
    let parts: BTreeSet<String> = member.late.keys().chain(member.timing.keys()).cloned().collect();
    let labs: Vec<Vec<_>> = group_by_deadline(parts.iter(), member, rubric)
        .into_iter()
        .map(|lab| lab.into_iter().map(|part| (part, candidates_for(part))).collect())
        .collect();
    // The best plan for each number of late days that are left.
    let mut plans = BTreeMap::from([(member.budget(rubric).unwrap_or(0), Plan::default())]);
    for lab in &labs {
        let limits: BTreeSet<u64> = lab
            .iter()
            .flat_map(|(_, candidates)| candidates)
            .map(|candidate| candidate.days_late)
            .collect();
        for (days_left, plan) in std::mem::take(&mut plans) {
            for limit in &limits {
                let free_days = rubric.usable_late_days(days_left).min(*limit);
                let Some(next) = plan.add_lab(lab, *limit, free_days, rubric) else { continue };
                if plans
                    .get(&(days_left - free_days))
                    .is_none_or(|existing| next.is_better_than(existing))
                {
                    plans.insert(days_left - free_days, next);
                }
            }
        }
    }
    let best = plans
        .into_values()
        .rev()
        .reduce(|best, next| if next.is_better_than(&best) { next } else { best });
    let chosen = best.unwrap_or_default().chosen;
    for (part, candidates) in labs.iter().flatten() {
        if let Some((submitted, result)) = candidates[chosen[*part]].earlier {
            let is_earlier_attempt = student.parts[*part].files != result.files;
            let timing = Timing {
                submitted: Some(submitted.clone()),
                is_earlier_attempt,
                ..member.timing[*part].clone()
            };
            student.parts.insert((*part).clone(), result.clone());
            member.set_timing(part, timing);
        }
    }
}
