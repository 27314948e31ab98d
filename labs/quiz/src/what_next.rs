//! "What does s1 do next?": asks about the point at which the code and its changes diverge. These
//! questions are only asked in the debugger, which shows all servers and messages at that point.

use crate::fork::{Fork, Outcome, choices, describe_state, is_action};
use crate::maker::QuestionGenerator;
use crate::played::{ForkOutcomes, Outcomes, ReplayedRun};
use crate::question::{Choice, Moment, Question, change_location, describe_change};
use crate::run::Step;
use labs::error::CliError;
use std::collections::BTreeSet;
use tracecheck::schema::{Event, Node, Record};
use tracecheck::{ColumnOptions, columns, phrase};

/// The minimum number of wrong answers.
const MIN_WRONG_ANSWERS: usize = 2;
/// The maximum number of wrong answers.
const MAX_WRONG_ANSWERS: usize = 3;
/// The number of runs to search for a question on which correct programs differ, before falling
/// back to any question.
const MAX_OWN_CODE_RUNS: usize = 6;
/// The number of changes with the same outcome that are checked against all tests.
const MAX_CHECKED: usize = 3;
/// The maximum number of table rows before and after a question.
const MAX_ROWS: usize = 10;
/// The maximum number of nodes that fit in the table.
const MAX_COLUMNS: usize = 4;

/// A possible answer.
struct Answer {
    outcome: Outcome,
    /// The changes that lead to this outcome. Empty for the unchanged code.
    changes: Vec<usize>,
    /// One of these changes that passes all tests, if there is one.
    accepted_change: Option<usize>,
}

impl Answer {
    /// Returns the change to name in the explanation.
    fn change(&self) -> Option<usize> {
        self.accepted_change.or(self.changes.first().copied())
    }
}

impl QuestionGenerator {
    /// Asks what happens next. With `is_about_own_code`, prefers behaviour that differs between
    /// correct programs.
    ///
    /// # Errors
    /// Returns an error if a program cannot be started, or the code passes none of its tests.
    pub fn what_next(&mut self, is_about_own_code: bool) -> Result<Option<Question>, CliError> {
        self.find_in_runs(|generator, replayed, runs_examined| {
            generator.next_step_question(
                replayed,
                is_about_own_code && runs_examined < MAX_OWN_CODE_RUNS,
            )
        })
    }

    /// Creates a question about the first suitable fork in this run.
    fn next_step_question(
        &mut self,
        replayed: &ReplayedRun,
        is_about_own_code: bool,
    ) -> Result<Option<Question>, CliError> {
        for ForkOutcomes { fork, outcomes } in self.unused_forks(replayed) {
            if outcomes.len() < MIN_WRONG_ANSWERS {
                continue;
            }
            let distractors = self.wrong_answers(replayed, outcomes, is_about_own_code)?;
            if is_about_own_code
                && distractors.iter().all(|answer| answer.accepted_change.is_none())
            {
                continue;
            }
            let Some((question, numbers)) = self.build_question(replayed, *fork, distractors)
            else {
                continue;
            };

            // Accept the question if it is new, and a second replay confirms its answers.
            let topic =
                normalize_choices(question.choices.iter().map(|choice| choice.text.as_str()));
            if !self.used_topics.contains(&topic) && self.is_repeatable(replayed, &numbers)? {
                self.mark_used(replayed, *fork, outcomes);
                self.used_topics.insert(topic);
                return Ok(Some(question));
            }
        }
        Ok(None)
    }

    /// Returns the wrong answers, best first. With `is_about_own_code`, answers produced by
    /// programs that pass all tests come first.
    fn wrong_answers(
        &mut self,
        replayed: &ReplayedRun,
        outcomes: &Outcomes,
        is_about_own_code: bool,
    ) -> Result<Vec<Answer>, CliError> {
        let mut distractors = Vec::new();
        for (outcome, changes) in outcomes {
            let accepted_change =
                if is_about_own_code { self.find_accepted(replayed, changes)? } else { None };
            distractors.push(Answer {
                outcome: outcome.clone(),
                changes: changes.clone(),
                accepted_change,
            });
        }
        self.rng.shuffle(&mut distractors);
        distractors.sort_by_key(|answer| answer.accepted_change.is_none());
        Ok(distractors)
    }

    /// Returns one of these changes that passes all tests. Only a few are checked.
    fn find_accepted(
        &mut self,
        replayed: &ReplayedRun,
        changes: &[usize],
    ) -> Result<Option<usize>, CliError> {
        for number in changes.iter().filter(|number| replayed.passes(**number)).take(MAX_CHECKED) {
            if self.is_accepted(&replayed.run.binary, *number)? {
                return Ok(Some(*number));
            }
        }
        Ok(None)
    }

    /// Creates the question, and returns it with the changes that lead to its wrong answers.
    fn build_question(
        &mut self,
        replayed: &ReplayedRun,
        fork: Fork,
        distractors: Vec<Answer>,
    ) -> Option<(Question, Vec<usize>)> {
        let ReplayedRun { run, records, .. } = replayed;
        let actual = Answer {
            outcome: fork.outcome(&records[fork.position..]),
            changes: Vec::new(),
            accepted_change: None,
        };

        // Add wrong answers while there is room. Skip any with which two choices would read the
        // same, because both would be correct.
        let mut answers = vec![actual];
        for answer in distractors {
            answers.push(answer);
            if answers.len() > MAX_WRONG_ANSWERS + 1 || !are_distinct(&choice_texts(&answers)) {
                answers.pop();
            }
        }
        if answers.len() < MIN_WRONG_ANSWERS + 1 {
            return None;
        }
        self.rng.shuffle(&mut answers);

        let choices = choice_texts(&answers)
            .into_iter()
            .zip(&answers)
            .map(|(text, answer)| self.choice(text, answer))
            .collect();
        let numbers: Vec<usize> = answers.iter().filter_map(Answer::change).collect();
        let (before, rest) = records.split_at(fork.position);
        let question = Question {
            test: run.test.name.clone(),
            seed: run.seed,
            before: format_table(before.iter(), Rows::Last),
            text: format!(
                "{} What does {} do? Each choice lists everything that it does, except for what \
                 all choices share.",
                describe_situation(fork, before, rest)?,
                fork.step.node
            ),
            choices,
            right: answers.iter().position(|answer| answer.changes.is_empty()).unwrap_or_default(),
            after: format_table(fork.step.remaining_records(rest), Rows::First),
            is_about_own_code: answers.iter().any(|answer| answer.accepted_change.is_some()),
            lines: self.changed_lines(&answers),
            source: run.test.source.clone(),
            moment: run.script.as_ref().map(|file| Moment::at(&file.script, fork.step.t_ns)),
        };
        Some((question, numbers))
    }

    /// Returns the locations of all changes that lead to these answers, in source order.
    fn changed_lines(&self, answers: &[Answer]) -> Vec<String> {
        let numbers = answers.iter().flat_map(|answer| &answer.changes);
        let mut changes: Vec<_> = numbers.map(|number| self.change(*number)).collect();
        changes.sort_by_key(|change| (&change.path, change.mutant.line));
        let mut lines: Vec<String> = changes.into_iter().map(change_location).collect();
        lines.dedup();
        lines
    }

    /// Returns the choice for an answer. A wrong one names the change that leads to it.
    fn choice(&self, text: String, answer: &Answer) -> Choice {
        let Some(number) = answer.change() else { return Choice { text, why: String::new() } };
        let change = describe_change(self.change(number), &self.program.sources);
        let mut why = format!("is what your code would do with this change: {change}.");
        if answer.accepted_change.is_some() {
            why += " The part's tests pass with this change too, for the seeds that were tried.";
        }
        Choice { text, why }
    }
}

/// Describes the state of the server before the step, and the event that starts it. Returns `None`
/// if the trace does not record that event.
pub fn describe_situation(fork: Fork, before: &[Record], rest: &[Record]) -> Option<String> {
    let node = fork.step.node;

    // Take the state from an earlier step, because each record of a step, even the first, carries
    // the state after that step.
    let state = before
        .iter()
        .rev()
        .filter(|record| record.at.node == node && Step::from_record(record) != fork.step)
        .find_map(|record| record.state)?;

    let first_record =
        before.iter().chain(rest.first()).find(|record| Step::from_record(record) == fork.step)?;
    if !is_trigger(&first_record.event) {
        return None;
    }
    // Leave out the timers that the server sets, which would give away part of the answer.
    let description = phrase(first_record);
    let trigger = description.split(", arms ").next()?;
    Some(format!("{node} {}. Now: {trigger}.", describe_state(&state)))
}

/// Whether this event can be the first of a step.
fn is_trigger(event: &Event) -> bool {
    matches!(event, Event::Recv { .. } | Event::TimerFired { .. } | Event::CoordFail { .. })
}

/// Returns the choices without their numbers, to detect a similar question about other servers or
/// entries.
pub fn normalize_choices<'a>(choices: impl Iterator<Item = &'a str>) -> String {
    let mut choices: Vec<String> = choices
        .map(|text| text.chars().filter(|character| !character.is_ascii_digit()).collect())
        .collect();
    choices.sort();
    choices.join("\n")
}

/// Returns the texts of the answers.
fn choice_texts(answers: &[Answer]) -> Vec<String> {
    choices(&answers.iter().map(|answer| answer.outcome.clone()).collect::<Vec<_>>())
}

/// Whether no two of these choices can describe the same actions, in any order.
pub fn are_distinct(texts: &[String]) -> bool {
    for (index, text) in texts.iter().enumerate() {
        if texts[index + 1..].iter().any(|other| may_be_equal(text, other)) {
            return false;
        }
    }
    true
}

fn may_be_equal(left: &str, right: &str) -> bool {
    let mut left: BTreeSet<&str> = left.split("; ").collect();
    let mut right: BTreeSet<&str> = right.split("; ").collect();
    // An ellipsis can stand for any other actions.
    match (left.remove("…"), right.remove("…")) {
        (false, false) => left == right,
        (true, false) => left.is_subset(&right),
        (false, true) => right.is_subset(&left),
        (true, true) => true,
    }
}

/// Which records a table shows if there are too many.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rows {
    First,
    Last,
}

/// Formats the first or last few of these records as a table with one column per node, up to a
/// maximum number of nodes.
pub(crate) fn format_table<'a>(records: impl Iterator<Item = &'a Record>, shown: Rows) -> String {
    let mut rows: Vec<&Record> = records.filter(|record| is_action(&record.event)).collect();
    if shown == Rows::Last {
        rows.reverse();
    }

    // Give the columns to the nodes that occur first, and drop the records of all others.
    let mut nodes: Vec<Node> = Vec::new();
    for record in &rows {
        if !nodes.contains(&record.at.node) && nodes.len() < MAX_COLUMNS {
            nodes.push(record.at.node);
        }
    }
    rows.retain(|record| nodes.contains(&record.at.node));

    rows.truncate(MAX_ROWS);
    if shown == Rows::Last {
        rows.reverse();
    }
    if rows.is_empty() {
        "  (nothing)\n".to_owned()
    } else {
        columns(&rows, &ColumnOptions::default())
    }
}
