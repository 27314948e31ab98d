//! Questions that ask which statement a fact depends on.

use super::candidates::Candidate;
use super::facts::Fact;
use super::{Alternative, Draft, LINE_CHOICES, Origin, StepQuiz};
use crate::changed::UNCHANGED;
use crate::question::{Question, line_choices, lines_around};

impl StepQuiz {
    /// Asks which of several statements a fact depends on. The correct one is at `position` among
    /// them.
    pub(super) fn line_question(&mut self, candidate: Candidate, position: usize) -> Option<Draft> {
        // Take the best of the facts that the candidate's deletion changes.
        let Candidate { step, version: correct } = candidate;
        let facts = self.table.facts(step, UNCHANGED)?.clone();
        let differences = self.alternatives(step, &facts, [correct]);
        let Alternative { label, value, .. } = differences.into_iter().next()?;

        // Surround its line with lines that the fact does not depend on.
        let harmless = self.harmless_deletions(candidate, &label, &facts[&label]);
        let change_of = |number: &usize| &self.version(*number).change;
        let mut versions = lines_around(correct, position, LINE_CHOICES, &harmless, change_of)?;
        let (choices, index) = line_choices(
            change_of(&correct),
            versions.iter().map(change_of),
            "leaves the result unchanged",
        );

        let mut question = self.blank_question(step, UNCHANGED, &[correct]);
        question.text = format!(
            "One result of this step of {} is \"{label}: {}\". Each of these lines starts a \
             statement. Which statement, if deleted as a whole, would change that result?",
            self.table.steps[step].server, facts[&label].value
        );
        question.after = format!("  Without it, the result is \"{label}: {value}\".\n");
        versions.push(correct);
        Some(Draft { question: Question { choices, right: index, ..question }, versions, label })
    }

    /// Returns the deletions that leave this fact unchanged, best wrong choice first.
    fn harmless_deletions(
        &mut self,
        Candidate { step, version }: Candidate,
        label: &str,
        fact: &Fact,
    ) -> Vec<usize> {
        let mut deletions = Vec::new();
        for number in 1..=self.versions.len() {
            if self.version(number).origin == Origin::Deletion
                && let Some(facts) = self.table.facts(step, number)
                && facts.get(label) == Some(fact)
            {
                deletions.push(number);
            }
        }
        self.rng.shuffle(&mut deletions);

        // The best ones also matter in this step, or are at least in the same function.
        let function = &self.version(version).change.function;
        deletions.sort_by_key(|number| {
            let has_no_effect = !self.table.differs(step, *number);
            let is_in_other_function = self.version(*number).change.function != *function;
            (has_no_effect, is_in_other_function)
        });
        deletions
    }
}
