//! "Which of these lines is responsible?": the student has to know the code or look it up.
//!
//! Decision: the choices are line numbers and do not show the code. Rejected: choices that show the code changes,
//! because readers could pick the right one from its wording without knowing Raft.

use crate::fork::Fork;
use crate::maker::{Kind, QuestionMaker};
use crate::played::{Outcomes, ReplayedRun, Run, is_pass};
use crate::question::{Choice, Moment, Question, change_location, describe_change};
use crate::what_next::{situation, table};
use labs::error::CliError;
use std::collections::BTreeMap;

/// The number of lines to choose from.
const CHOICES: usize = 4;
/// The maximum number of phrases used to describe what a server does.
const MAX_PHRASES: usize = 3;

/// The correct line, the change to it that the explanation mentions, and the wrong lines.
type LineChoices = (String, usize, Vec<String>);

impl QuestionMaker {
    /// Asks which line is responsible for what a server does. If the trace does not show that, asks which line
    /// determines the result of a test.
    ///
    /// # Errors
    /// Returns an error if a program cannot be started, or the code passes none of its tests.
    pub fn which_line(&mut self) -> Result<Option<Question>, CliError> {
        if !self.exhausted.contains(&Kind::Next)
            && let Some(question) = self.find_in_runs(|this, played, _| this.step_line_question(played))?
        {
            return Ok(Some(question));
        }
        self.find_in_runs(|this, played, _| this.failure_line_question(played))
    }

    fn step_line_question(&mut self, played: &ReplayedRun) -> Result<Option<Question>, CliError> {
        for (fork, outcomes) in self.unused_forks(played) {
            let own = fork.outcome(&played.records[fork.position..]);
            if own.is_empty() || own.len() > MAX_PHRASES {
                continue;
            }
            let Some((right, change, wrong)) = self.select_step_lines(played, *fork, outcomes) else {
                continue;
            };
            if !self.is_repeatable(played, &[change])? {
                continue;
            }
            let (before, rest) = played.records.split_at(fork.position);
            let (node, situation) = (fork.step.node, situation(*fork, before, rest));
            if situation.contains(&own.join("; ")) {
                // The question would give away the answer.
                continue;
            }
            let text = format!(
                "{situation}Then {node} does the following: {}. Which of these lines is responsible? A small change \
                 to that line would alter what {node} does.",
                own.join("; ")
            );
            let mut question = self.build_line_question(&played.run, right, change, wrong);
            (question.text, question.before) = (text, table(before.iter(), true));
            question.moment =
                played.run.script.as_ref().map(|(script, _)| Moment::at(script, fork.step.t_ns));
            self.remember(played, *fork, outcomes);
            self.used_topics.extend(question.lines.iter().cloned());
            return Ok(Some(question));
        }
        Ok(None)
    }

    fn select_step_lines(
        &mut self,
        played: &ReplayedRun,
        fork: Fork,
        outcomes: &Outcomes,
    ) -> Option<LineChoices> {
        let mut deciding: Vec<usize> = outcomes.values().flatten().copied().collect();
        deciding.retain(|change| self.is_new(&change_location(self.change(*change))));
        let change = *self.rng.choice(&deciding)?;
        // A line that affects only a later part of this step would be a correct answer, too.
        let end = fork.end(&played.records);
        let is_without_effect = |changes: &Vec<usize>| {
            changes.iter().all(|change| played.makes_no_difference_until(*change, end))
        };
        self.select_lines(&played.numbers, change, is_without_effect)
    }

    fn failure_line_question(&mut self, played: &ReplayedRun) -> Result<Option<Question>, CliError> {
        let (run, consequences) = (&played.run, played.consequences(false));
        let wrong: Vec<usize> =
            consequences.iter().filter_map(|(number, one)| (!is_pass(one)).then_some(*number)).collect();
        let Some(change) = self.rng.choice(&wrong).copied() else { return Ok(None) };
        let consequence = consequences[&change];
        let is_without_it = |changes: &Vec<usize>| {
            changes.iter().all(|change| consequences.get(change).is_some_and(|one| *one != consequence))
        };
        let Some((right, change, others)) = self.select_lines(&played.numbers, change, is_without_it) else {
            return Ok(None);
        };
        if !self.is_new(&right) || !self.is_repeatable(played, &[change])? {
            return Ok(None);
        }
        self.used_topics.insert(right.clone());
        let mut question = self.build_line_question(run, right, change, others);
        question.text = format!(
            "Consider the following test: {} A small change to one of these lines causes this failure: \
             {consequence} Which line is it?",
            run.test.sentence
        );
        Ok(Some(question))
    }

    /// Selects the line that this change is on, plus other lines whose changes satisfy `is_wrong`.
    ///
    /// Decision: the lines all come from one function, or from two functions in the same file, two lines each.
    /// Otherwise the correct line is often far from the others and can be guessed from its number.
    fn select_lines(
        &mut self,
        played: &[usize],
        change: usize,
        is_wrong: impl Fn(&Vec<usize>) -> bool,
    ) -> Option<LineChoices> {
        let mut lines: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        let (path, function) = (self.change(change).path.clone(), self.change(change).function.clone());
        for number in played.iter().filter(|number| self.change(**number).path == path) {
            lines.entry(change_location(self.change(*number))).or_default().push(*number);
        }
        let right = change_location(self.change(change));
        let mut functions: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (line, changes) in lines.into_iter().filter(|(line, changes)| *line != right && is_wrong(changes))
        {
            functions.entry(self.change(changes[0]).function.clone()).or_default().push(line);
        }
        functions.values_mut().for_each(|lines| self.rng.shuffle(lines));
        let mut wrong = functions.remove(&function).unwrap_or_default();
        if wrong.len() < CHOICES - 1 {
            functions.retain(|_, lines| lines.len() >= CHOICES / 2);
            let others = self.rng.choice(functions.into_values())?;
            wrong.truncate(CHOICES / 2 - 1);
            wrong.extend(others.into_iter().take(CHOICES / 2));
        }
        wrong.truncate(CHOICES - 1);
        (wrong.len() == CHOICES - 1).then_some((right, change, wrong))
    }

    fn build_line_question(&self, run: &Run, right: String, change: usize, wrong: Vec<String>) -> Question {
        let mut lines: Vec<String> = wrong.into_iter().chain([right.clone()]).collect();
        // Sort by line number, so that the position of a choice reveals nothing.
        lines.sort_by_key(|line| (line.len(), line.clone()));
        let why = |line: &String| match *line == right {
            true => String::new(),
            false => "is wrong: no small change to that line has this effect.".to_owned(),
        };
        let choices = lines.iter().map(|line| Choice { text: line.clone(), why: why(line) }).collect();
        Question {
            test: run.test.name.clone(),
            seed: run.seed,
            before: String::new(),
            text: String::new(),
            choices,
            right: lines.iter().position(|line| *line == right).unwrap_or_default(),
            after: format!(
                "  An example of such a change: {}",
                describe_change(self.change(change), &self.changed.sources)
            ),
            is_about_own_code: true,
            lines: vec![right],
            source: run.test.source.clone(),
            moment: None,
        }
    }
}
