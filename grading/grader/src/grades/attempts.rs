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
        // The folder may already exist. Any other failure is reported by the write below.
        let _ = std::fs::create_dir(&folder);
        self.write_json(&path, &attempts)
    }
}

/// An attempt from before the newest one, with its results in one part.
#[derive(Clone, Copy)]
struct EarlierAttempt<'a> {
    submitted: &'a SubmissionTime,
    result: &'a PartResult,
}

/// One way to grade a part.
struct Candidate<'a> {
    /// `None` for the newest attempt.
    earlier: Option<EarlierAttempt<'a>>,
    days_late: u64,
    points: Points,
}

impl Candidate<'_> {
    /// Returns the points after the late penalty, if `free_days` of the delay are forgiven. Tests
    /// that are not graded count as passed here, so that a fault of the machine never decides
    /// against an attempt. If the attempt is chosen, those tests still await a decision.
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

    // Add the attempts from before the newest one that were graded with the same seeds.
    for Attempt { submitted, results } in attempts.iter().rev() {
        let Some(result) = results.parts.get(part) else { continue };
        if submitted.time >= last.time || result.conditions.seeds != newest.conditions.seeds {
            continue;
        }

        // Score the attempt together with the other parts, because its ceiling depends on them.
        let mut candidate_student = student.clone();
        candidate_student.parts.insert(part.to_owned(), result.clone());
        candidate_student.set_ceilings(rubric.data_loss);
        let days_late = days_late(&rubric.time_zone(), *due, submitted.time);
        candidates.push(Candidate {
            earlier: Some(EarlierAttempt { submitted, result }),
            days_late,
            points: candidate_student.points(part),
        });
    }
    candidates
}

/// Like [`candidates`], but work from after the last day earns nothing and uses no late days.
fn scored_candidates<'a>(
    part: &str,
    member: &Member,
    student: &Student,
    attempts: &'a BTreeMap<String, Vec<Attempt>>,
    rubric: &Rubric,
) -> Vec<Candidate<'a>> {
    let own_attempts = member.submission_for(part).and_then(|id| attempts.get(id));
    let own_attempts = own_attempts.map(Vec::as_slice).unwrap_or_default();

    let mut candidates = candidates(part, member, student, own_attempts, rubric);
    for candidate in &mut candidates {
        let time = candidate.earlier.map(|earlier| earlier.submitted.time);
        if !is_accepted(member, part, time, rubric) {
            candidate.days_late = 0;
            candidate.points = Points::default();
        }
    }
    candidates
}

/// The ways to grade one part.
struct PartCandidates<'a> {
    part: &'a String,
    candidates: Vec<Candidate<'a>>,
}

/// The parts that share a deadline.
type Lab<'a> = Vec<PartCandidates<'a>>;

/// The candidates that have been chosen for some labs.
#[derive(Clone, Default)]
struct Plan {
    /// The points of each lab.
    values: Vec<f64>,
    /// The index of the candidate for each part.
    chosen: BTreeMap<String, usize>,
}

impl Plan {
    fn total(&self) -> f64 {
        self.values.iter().sum()
    }

    /// Compares two plans by their totals. If those are equal, the plan with more points in the
    /// first lab in which they differ is better.
    fn is_better_than(&self, other: &Plan) -> bool {
        if (self.total() - other.total()).abs() > EPSILON {
            return self.total() > other.total();
        }
        for (own, others) in self.values.iter().zip(&other.values) {
            if (own - others).abs() > EPSILON {
                return own > others;
            }
        }
        false
    }

    /// Returns this plan extended by one lab, in which no part is more than `limit` days late and
    /// `free_days` of the budget are spent. Returns `None` if a part has no such candidate.
    fn add_lab(&self, lab: &Lab<'_>, limit: u64, free_days: u64, rubric: &Rubric) -> Option<Plan> {
        let mut plan = self.clone();
        let mut sum = 0.0;
        for PartCandidates { part, candidates } in lab {
            let value = |index: usize| candidates[index].value(free_days, rubric);
            let mut allowed = Vec::from_iter(0..candidates.len());
            allowed.retain(|&index| candidates[index].days_late <= limit);

            // Of the candidates that earn the most, the least late one counts.
            let best_value = allowed.iter().copied().map(value).reduce(f64::max)?;
            allowed.retain(|&index| value(index) > best_value - EPSILON);
            let least_late =
                allowed.into_iter().min_by_key(|&index| candidates[index].days_late)?;
            plan.chosen.insert((*part).clone(), least_late);
            sum += best_value;
        }
        plan.values.push(sum);
        Some(plan)
    }
}

/// Returns the plan with the highest total for a budget of late days.
fn best_plan(labs: &[Lab<'_>], budget: u64, rubric: &Rubric) -> Plan {
    // Add one lab at a time, trying each delay that one of its candidates has. Only the best plan
    // for each number of remaining late days is carried forward.
    let mut plans = BTreeMap::from([(budget, Plan::default())]);
    for lab in labs {
        let candidates = lab.iter().flat_map(|part| &part.candidates);
        let limits: BTreeSet<u64> = candidates.map(|candidate| candidate.days_late).collect();
        let previous_plans = std::mem::take(&mut plans);
        for (days_left, plan) in previous_plans {
            for limit in &limits {
                let free_days = rubric.usable_late_days(days_left).min(*limit);
                let Some(next) = plan.add_lab(lab, *limit, free_days, rubric) else { continue };
                let remaining = days_left - free_days;
                if plans.get(&remaining).is_none_or(|existing| next.is_better_than(existing)) {
                    plans.insert(remaining, next);
                }
            }
        }
    }

    // Of equally good plans, the one that leaves the most days wins.
    let plans = plans.into_values().rev();
    let best = plans.reduce(|best, next| if next.is_better_than(&best) { next } else { best });
    best.unwrap_or_default()
}

/// Replaces the newest results and their times wherever an earlier attempt counts. `attempts` are
/// those of all submissions, by ID.
pub(super) fn choose(
    member: &mut Member,
    student: &mut Student,
    attempts: &BTreeMap<String, Vec<Attempt>>,
    rubric: &Rubric,
) {
    let parts: BTreeSet<String> = member.late.keys().chain(member.timing.keys()).cloned().collect();

    // List the candidates for each part, grouped by deadline.
    let mut labs = Vec::new();
    for group in group_by_deadline(parts.iter(), member, rubric) {
        let mut lab = Lab::new();
        for part in group {
            let candidates = scored_candidates(part, member, student, attempts, rubric);
            lab.push(PartCandidates { part, candidates });
        }
        labs.push(lab);
    }

    // Apply the best combination of them.
    let chosen = best_plan(&labs, member.budget(rubric).unwrap_or(0), rubric).chosen;
    for PartCandidates { part, candidates } in labs.iter().flatten() {
        if let Some(EarlierAttempt { submitted, result }) = candidates[chosen[*part]].earlier {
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
