//! "Deleting which of these statements causes this failure?": the student has to know the code or look it up.

use crate::maker::QuestionMaker;
use crate::played::{ReplayedRun, Run, is_pass, without_details};
use crate::question::{Question, change_location, deletions, line_choices, lines_around};
use labs::error::CliError;

/// The number of lines to choose from.
const CHOICES: usize = 4;

impl QuestionMaker {
    /// Asks which statement prevents a failure.
    ///
    /// # Errors
    /// Returns an error if a program cannot be started, or the code passes none of its tests.
    pub fn which_line(&mut self) -> Result<Option<Question>, CliError> {
        let position = self.rng.usize(..CHOICES);
        self.find_in_runs(|this, played, _| this.line_question(played, position))
    }

    /// Whether the test gives this report, or none, with any of these changes and any seed.
    fn may_report(&self, run: &Run, changes: &[usize], report: &str) -> Result<bool, CliError> {
        for number in changes {
            if self.reports(run, *number)?.iter().any(|one| one.as_ref().is_none_or(|one| one == report)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn line_question(&mut self, played: &ReplayedRun, position: usize) -> Result<Option<Question>, CliError> {
        let (run, mut reports) = (&played.run, played.consequences(false));
        let deletions = deletions(&self.changed.changes, &self.changed.sources);
        reports.retain(|number, _| deletions.contains(&(number - 1)));
        let failing = reports.iter().filter(|(_, report)| !is_pass(report)).map(|(number, _)| *number);
        for right in self.unused_changes(failing) {
            let report = without_details(reports[&right]);
            let mut others: Vec<usize> = reports.keys().copied().collect();
            others.retain(|number| without_details(reports[number]) != report);
            // A line that is far from the others could be guessed from its number.
            self.rng.shuffle(&mut others);
            let change = self.change(right).clone();
            others.sort_by_key(|one| {
                (self.change(*one).path != change.path, self.change(*one).function != change.function)
            });
            let selected = lines_around(right, position, CHOICES, &others, |number| self.change(*number));
            let Some(wrong) = selected else { continue };
            if !self.always_reports(run, right, &report)? || self.may_report(run, &wrong, &report)? {
                continue;
            }
            self.used_changes.insert(right);
            self.used_functions.push(change.function.clone());
            let wrong = wrong.iter().map(|number| self.change(*number));
            let (choices, place) = line_choices(&change, wrong, "does not cause this report");
            return Ok(Some(Question {
                test: run.test.name.clone(),
                seed: run.seed,
                text: format!(
                    "Consider the test {}: {} Each of these lines starts a statement. Deleting one of them as a whole \
                     makes the test fail with a report like this: \"{}\" Which one?",
                    run.test.name, run.test.sentence, reports[&right]
                ),
                choices,
                right: place,
                is_about_own_code: true,
                lines: vec![change_location(&change)],
                source: run.test.source.clone(),
                ..Question::default()
            }));
        }
        Ok(None)
    }
}
