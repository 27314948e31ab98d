//! "What if your code had this change?": asks for the first failure that the change causes. The answer comes from
//! running the changed code.

use crate::maker::QuestionMaker;
use crate::played::ReplayedRun;
use crate::question::{Choice, Question, change_location, describe_change, format_diff};
use labs::error::CliError;
use std::collections::BTreeMap;

/// The maximum number of choices.
const MAX_CHOICES: usize = 4;
/// The number of runs in which only rule violations are considered. After that, failed test expectations are also
/// accepted.
const RULE_RUNS: usize = 5;

impl QuestionMaker {
    /// Asks about the consequence of a change.
    ///
    /// # Errors
    /// Returns an error if a program cannot be started, or the code passes none of its tests.
    pub fn what_if(&mut self) -> Result<Option<Question>, CliError> {
        self.find_in_runs(|this, played, number| this.consequence_question(played, number < RULE_RUNS))
    }

    /// Creates a question about this run if different changes cause different failures. With `rules`, considers only
    /// rule violations, not test-specific expectations.
    fn consequence_question(
        &mut self,
        played: &ReplayedRun,
        rules: bool,
    ) -> Result<Option<Question>, CliError> {
        let run = &played.run;
        let mut consequences: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        for (number, consequence) in played.consequences(rules) {
            consequences.entry(consequence.to_owned()).or_default().push(number);
        }
        if consequences.len() < 3 {
            return Ok(None);
        }
        let mut all: Vec<(String, Vec<usize>)> = consequences.into_iter().collect();
        self.rng.shuffle(&mut all);
        all.truncate(MAX_CHOICES);
        // Show each change only once.
        let new = |numbers: &Vec<usize>| -> Vec<usize> {
            numbers.iter().copied().filter(|number| !self.used_changes.contains(number)).collect()
        };
        let new: Vec<(usize, Vec<usize>)> = all
            .iter()
            .map(|(_, numbers)| new(numbers))
            .enumerate()
            .filter(|(_, new)| !new.is_empty())
            .collect();
        let Some((right, new)) = self.rng.choice(new) else { return Ok(None) };
        let Some(number) = self.rng.choice(new) else { return Ok(None) };
        if !self.is_repeatable(played, &[number])? {
            return Ok(None);
        }
        let choice = |(text, numbers): &(String, Vec<usize>)| {
            let other = describe_change(self.change(numbers[0]), &self.changed.sources);
            Choice { text: text.clone(), why: format!("is the result of a different change: {other}.") }
        };
        let choices = all.iter().map(choice).collect();
        let change = self.change(number).clone();
        self.used_functions.push(change.function.clone());
        self.used_changes.insert(number);
        Ok(Some(Question {
            test: run.test.name.clone(),
            seed: run.seed,
            before: format_diff(&change, &self.changed.sources),
            text: format!(
                "What if your code had this change? Consider the following test: {} What is the first thing \
                 that goes wrong, if anything?",
                run.test.sentence
            ),
            choices,
            right,
            after: String::new(),
            is_about_own_code: false,
            lines: vec![change_location(&change)],
            source: run.test.source.clone(),
            moment: None,
        }))
    }
}
