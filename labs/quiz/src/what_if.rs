//! "What if your code had this change?": asks for the first failure that the change causes. The
//! answer comes from running the changed code.

use crate::maker::QuestionGenerator;
use crate::played::{Failures, ReplayedRun};
use crate::question::{Choice, Question, change_location, describe_change, format_diff};
use labs::error::CliError;
use std::collections::BTreeMap;

/// The minimum number of choices.
const MIN_CHOICES: usize = 3;
/// The maximum number of choices.
const MAX_CHOICES: usize = 4;
/// The number of runs in which only rule violations are considered. After that, failed test
/// expectations are also accepted.
const RULE_RUNS: usize = 5;

impl QuestionGenerator {
    /// Asks about the consequence of a change.
    ///
    /// # Errors
    /// Returns an error if a program cannot be started, or the code passes none of its tests.
    pub fn what_if(&mut self) -> Result<Option<Question>, CliError> {
        self.find_in_runs(|generator, replayed, runs_examined| {
            let failures =
                if runs_examined < RULE_RUNS { Failures::RulesOnly } else { Failures::All };
            generator.consequence_question(replayed, failures)
        })
    }

    /// Creates a question about this run if different changes cause different failures.
    fn consequence_question(
        &mut self,
        replayed: &ReplayedRun,
        failures: Failures,
    ) -> Result<Option<Question>, CliError> {
        let run = &replayed.run;
        let consequences = replayed.consequences(failures);

        // Find one change for each distinct report. Reports that differ only in their numbers
        // would be the same choice.
        let mut examples: BTreeMap<String, usize> = consequences
            .iter()
            .map(|(number, report)| (report.without_details(), *number))
            .collect();
        if examples.len() < MIN_CHOICES {
            return Ok(None);
        }

        // Draw the answer first, and then find a change that always causes it. Most changes do not
        // affect a given test, so drawing a change would make "nothing" the usual answer.
        let target = self.rng.choice(examples.keys()).cloned().unwrap_or_default();
        let matching = consequences.iter().filter(|(_, report)| report.without_details() == target);
        let mut selected = None;
        for number in self.unused_changes(matching.map(|(number, _)| *number)) {
            if self.always_reports(run, number, &target)? {
                selected = Some(number);
                break;
            }
        }
        let Some(correct) = selected else { return Ok(None) };

        // Take the wrong answers from the other reports, and insert the correct one among them.
        examples.remove(&target);
        let mut choice_changes: Vec<usize> = examples.into_values().collect();
        self.rng.shuffle(&mut choice_changes);
        choice_changes.truncate(MAX_CHOICES - 1);
        let correct_index = self.rng.usize(..=choice_changes.len());
        choice_changes.insert(correct_index, correct);
        let mut choices = Vec::new();
        for number in choice_changes {
            let mut why = String::new();
            if number != correct {
                let other = describe_change(self.change(number), &self.program.sources);
                why = format!("is the result of a different change: {other}.");
            }
            choices.push(Choice { text: consequences[&number].to_string(), why });
        }

        let change = self.change(correct).clone();
        self.used_functions.push(change.function.clone());
        self.used_changes.insert(correct);
        Ok(Some(Question {
            test: run.test.name.clone(),
            seed: run.seed,
            before: format_diff(&change, &self.program.sources),
            text: format!(
                "Suppose that your code has this change, and you run {}: {} What does the test \
                 report, apart from the exact numbers?",
                run.test.name, run.test.sentence
            ),
            choices,
            right: correct_index,
            is_about_own_code: true,
            lines: vec![change_location(&change)],
            source: run.test.source.clone(),
            ..Question::default()
        }))
    }
}
