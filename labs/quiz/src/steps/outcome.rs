//! Questions that ask for two facts about the outcome of a step.
//!
//! Decision: the choices are all four combinations of two values for each of two facts. Rejected:
//! one choice for each version, because the correct choice is then the one that has the most in
//! common with the others.

use super::candidates::Candidate;
use super::facts::Facts;
use super::{Alternative, Draft, Kind, Origin, StepQuiz, Version, without_numbers};
use crate::changed::UNCHANGED;
use crate::question::{Choice, Question, change_location, describe_change};

/// Half of a choice: a value for one fact.
struct Claim<'a> {
    text: String,
    /// Where the value comes from, if it is wrong.
    error: Option<&'a Alternative>,
}

impl StepQuiz {
    /// Asks what the unchanged code does. `kind` is [`Kind::OwnCode`] or [`Kind::Raft`].
    pub(super) fn unchanged_question(&mut self, kind: Kind, candidate: Candidate) -> Option<Draft> {
        let Candidate { step, version } = candidate;
        let facts = self.table.facts(step, UNCHANGED)?.clone();
        let is_reference = self.version(version).origin == Origin::Reference;
        let is_suitable = |alternative: &Alternative| {
            let depends_on_design = facts[&alternative.label].depends_on_design;
            if kind == Kind::Raft { !depends_on_design } else { depends_on_design || is_reference }
        };

        // The first fact is one that this version changes.
        let mut differences = self.alternatives(step, &facts, [version]);
        differences.retain(is_suitable);
        if differences.is_empty() {
            return None;
        }

        // The second may come from any version, but preferably from the reference solution too.
        let mut others = self.alternatives(step, &facts, self.differing_versions(step));
        others.retain(is_suitable);
        let pair = if is_reference
            && let Some(pair) = independent_pair(&facts, &differences, &differences)
        {
            pair
        } else {
            independent_pair(&facts, &differences, &others)?
        };
        Some(self.outcome_question(kind, step, UNCHANGED, &facts, pair))
    }

    /// Asks what the code does after the candidate's deletion. That changes neither fact, one of
    /// them, or both. Otherwise the abnormal value would always be correct.
    pub(super) fn what_if_question(
        &mut self,
        Candidate { step, version }: Candidate,
        is_fact_changed: [bool; 2],
    ) -> Option<Draft> {
        let before = self.table.facts(step, UNCHANGED)?.clone();
        let after = self.table.facts(step, version)?.clone();

        // If the deletion changes a fact, the wrong value is that of the unchanged code.
        let mut changed = self.alternatives(step, &before, [version]);
        if changed.is_empty() {
            return None;
        }
        for wrong in &mut changed {
            wrong.value = before[&wrong.label].value.clone();
            wrong.version = UNCHANGED;
        }

        // If it does not, the wrong value comes from another deletion.
        let mut deletions = self.differing_versions(step);
        deletions.retain(|number| self.version(*number).origin == Origin::Deletion);
        let mut unchanged = self.alternatives(step, &before, deletions);
        unchanged.retain(|wrong| after.get(&wrong.label) == before.get(&wrong.label));

        let first = if is_fact_changed[0] { &changed } else { &unchanged };
        let second = if is_fact_changed[1] { &changed } else { &unchanged };
        let pair = independent_pair(&before, first, second)?;
        Some(self.outcome_question(Kind::WhatIf, step, version, &after, pair))
    }

    /// Asks for two facts about the outcome with version `correct`.
    fn outcome_question(
        &mut self,
        kind: Kind,
        step: usize,
        correct: usize,
        facts: &Facts,
        mut pair: [Alternative; 2],
    ) -> Draft {
        let label = pair[0].label.clone();
        self.rng.shuffle(&mut pair);
        let choices = self.choices(facts, &pair);

        let premise = match self.changed_version(correct) {
            Some(Version { change, .. }) => {
                let location = change_location(change);
                format!("Suppose that the whole statement that starts at {location} is deleted. ")
            }
            None => String::new(),
        };
        let server = &self.table.steps[step].server;
        let mut versions = vec![correct, pair[0].version, pair[1].version];
        versions.retain(|version| *version != UNCHANGED);
        let question = Question {
            text: format!("{premise}Which of these is true at the end of this step of {server}?"),
            right: choices.iter().position(|choice| choice.why.is_empty()).unwrap_or_default(),
            choices,
            is_about_own_code: kind != Kind::Raft,
            ..self.blank_question(step, correct, &versions)
        };
        Draft { question, versions, label }
    }

    /// Combines each value of the first fact with each value of the second.
    fn choices(&mut self, facts: &Facts, pair: &[Alternative; 2]) -> Vec<Choice> {
        let first_claims = self.claims(facts, &pair[0]);
        let second_claims = self.claims(facts, &pair[1]);
        let mut choices = Vec::new();
        for first in &first_claims {
            for second in &second_claims {
                let errors = first.error.into_iter().chain(second.error);
                let reasons: Vec<String> = errors.map(|error| self.explain(error)).collect();
                let text = format!("{}; {}", first.text, second.text);
                choices.push(Choice { text, why: reasons.join(" It ") });
            }
        }
        choices
    }

    /// Returns the correct and the wrong value of a fact, in random order.
    fn claims<'a>(&mut self, facts: &Facts, wrong: &'a Alternative) -> [Claim<'a>; 2] {
        let label = &wrong.label;
        let mut claims = [
            Claim { text: format!("{label}: {}", facts[label].value), error: None },
            Claim { text: format!("{label}: {}", wrong.value), error: Some(wrong) },
        ];
        self.rng.shuffle(&mut claims);
        claims
    }

    /// Says where a wrong value comes from, as the rest of a sentence about a choice.
    fn explain(&self, Alternative { label, version, .. }: &Alternative) -> String {
        let origin = match self.changed_version(*version) {
            None => "the unchanged code".to_owned(),
            Some(Version { change, origin: Origin::Reference }) => {
                format!("the reference solution's version of {}", change.function)
            }
            Some(Version { change, .. }) => {
                format!("this change: {}", describe_change(change, &self.sources))
            }
        };
        let article = if label.starts_with('`') { "" } else { "the " };
        format!("is wrong about {article}{label}; that value results from {origin}.")
    }
}

/// Returns the first pair with one value from each list whose facts are about different topics and
/// do not imply each other.
fn independent_pair(
    facts: &Facts,
    left_candidates: &[Alternative],
    right_candidates: &[Alternative],
) -> Option<[Alternative; 2]> {
    for left in left_candidates {
        for right in right_candidates {
            if facts[&left.label].group != facts[&right.label].group
                && without_numbers(&left.label) != without_numbers(&right.label)
            {
                return Some([left.clone(), right.clone()]);
            }
        }
    }
    None
}
