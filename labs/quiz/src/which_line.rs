//! "Deleting which of these statements causes this failure?": the student has to know the code or
//! look it up.

use crate::maker::QuestionGenerator;
use crate::played::{Consequence, Failures, ReplayedRun, Run};
use crate::question::{Question, change_location, deletions, line_choices, lines_around};
use labs::error::CliError;

/// The number of lines to choose from.
const CHOICES: usize = 4;

impl QuestionGenerator {
    /// Asks which statement prevents a failure.
    ///
    /// # Errors
    /// Returns an error if a program cannot be started, or the code passes none of its tests.
    pub fn which_line(&mut self) -> Result<Option<Question>, CliError> {
        let position = self.rng.usize(..CHOICES);
        self.find_in_runs(|generator, replayed, _| generator.line_question(replayed, position))
    }

    /// Whether the test gives this report, or none, with any of these changes and any seed.
    fn may_report(&self, run: &Run, changes: &[usize], report: &str) -> Result<bool, CliError> {
        for number in changes {
            let reports = self.reports(run, *number)?;
            if reports.iter().any(|actual| actual.as_ref().is_none_or(|actual| actual == report)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Creates a question about this run, in which the correct line is the choice at `position`.
    fn line_question(
        &mut self,
        replayed: &ReplayedRun,
        position: usize,
    ) -> Result<Option<Question>, CliError> {
        let run = &replayed.run;

        // Consider only the changes that delete a statement. Their numbers count from 1.
        let mut reports = replayed.consequences(Failures::All);
        let deletion_indexes = deletions(&self.program.changes, &self.program.sources);
        reports.retain(|number, _| deletion_indexes.contains(&(number - 1)));
        let failing_changes =
            reports.keys().copied().filter(|number| *reports[number] != Consequence::Pass);

        for correct in self.unused_changes(failing_changes) {
            let report = reports[&correct].without_details();

            // The wrong lines are deletions with other reports. Prefer those in the same file and
            // function, because a line far from the others could be guessed from its number.
            let mut others: Vec<usize> = reports.keys().copied().collect();
            others.retain(|number| reports[number].without_details() != report);
            self.rng.shuffle(&mut others);
            let change = self.change(correct).clone();
            others.sort_by_key(|other| {
                (
                    self.change(*other).path != change.path,
                    self.change(*other).function != change.function,
                )
            });
            let selected =
                lines_around(correct, position, CHOICES, &others, |number| self.change(*number));
            let Some(distractors) = selected else { continue };

            // Check with more seeds that exactly one choice is correct.
            if !self.always_reports(run, correct, &report)?
                || self.may_report(run, &distractors, &report)?
            {
                continue;
            }

            self.used_changes.insert(correct);
            self.used_functions.push(change.function.clone());
            let distractors = distractors.iter().map(|number| self.change(*number));
            let (choices, index) = line_choices(&change, distractors, "does not cause this report");
            return Ok(Some(Question {
                test: run.test.name.clone(),
                seed: run.seed,
                text: format!(
                    "Consider the test {}: {} Each of these lines starts a statement. Deleting one \
                     of them as a whole makes the test fail with a report like this: \"{}\" Which \
                     one?",
                    run.test.name, run.test.sentence, reports[&correct]
                ),
                choices,
                right: index,
                is_about_own_code: true,
                lines: vec![change_location(&change)],
                source: run.test.source.clone(),
                ..Question::default()
            }));
        }
        Ok(None)
    }
}
