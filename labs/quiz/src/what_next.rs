//! "What does s1 do next?": asks about the point at which the code and its changes diverge. These
//! questions are only asked in the debugger, which shows all servers and messages at that point.

use crate::fork::{Fork, Outcome, choices, describe_state, is_action};
use crate::maker::QuestionGenerator;
use crate::played::{Outcomes, ReplayedRun};
use crate::question::{Choice, Moment, Question, change_location, describe_change};
use crate::run::Step;
use labs::error::CliError;
use tracecheck::schema::{Event, Node, Record};
use tracecheck::{ColumnOptions, columns, phrase};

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
        self.find_in_runs(|maker, replayed, number| {
            maker.next_step_question(replayed, is_about_own_code && number < MAX_OWN_CODE_RUNS)
        })
    }

    fn next_step_question(
        &mut self,
        replayed: &ReplayedRun,
        is_about_own_code: bool,
    ) -> Result<Option<Question>, CliError> {
        for (fork, outcomes) in self.unused_forks(replayed) {
            if outcomes.len() < 2 {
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
            let mut accepted_change = None;
            let passing_changes = changes.iter().filter(|number| replayed.passes(**number));
            for number in passing_changes.take(if is_about_own_code { MAX_CHECKED } else { 0 }) {
                if self.is_accepted(&replayed.run.binary, *number)? {
                    accepted_change = Some(*number);
                    break;
                }
            }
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
        let mut answers = vec![actual];
        for answer in distractors {
            answers.push(answer);
            // If two answers read the same, both would be correct.
            if answers.len() > MAX_WRONG_ANSWERS + 1 || !are_distinct(&choice_texts(&answers)) {
                answers.pop();
            }
        }
        if answers.len() < 3 {
            return None;
        }
        self.rng.shuffle(&mut answers);
        let choices = choice_texts(&answers)
            .into_iter()
            .zip(&answers)
            .map(|(text, answer)| self.choice(text, answer))
            .collect();
        let numbers: Vec<usize> = answers.iter().filter_map(Answer::change).collect();
        let mut changes: Vec<_> = answers
            .iter()
            .flat_map(|answer| &answer.changes)
            .map(|number| self.change(*number))
            .collect();
        changes.sort_by_key(|change| (&change.path, change.mutant.line));
        let mut lines: Vec<String> = changes.into_iter().map(change_location).collect();
        lines.dedup();
        let (before, rest) = records.split_at(fork.position);
        let question = Question {
            test: run.test.name.clone(),
            seed: run.seed,
            before: format_table(before.iter(), true),
            text: format!(
                "{} What does {} do? Each choice lists everything that it does, except for what \
                 all choices share.",
                describe_situation(fork, before, rest)?,
                fork.step.node
            ),
            choices,
            right: answers.iter().position(|answer| answer.changes.is_empty()).unwrap_or_default(),
            after: format_table(fork.step.remaining_records(rest), false),
            is_about_own_code: answers.iter().any(|answer| answer.accepted_change.is_some()),
            lines,
            source: run.test.source.clone(),
            moment: run.script.as_ref().map(|(script, _)| Moment::at(script, fork.step.t_ns)),
        };
        Some((question, numbers))
    }

    fn choice(&self, text: String, answer: &Answer) -> Choice {
        let explanation = answer.change().map(|number| {
            let change = describe_change(self.change(number), &self.program.sources);
            let tests = if answer.accepted_change.is_some() {
                " All tests pass with this change, too."
            } else {
                ""
            };
            format!("is what your code would do with this change: {change}.{tests}")
        });
        Choice { text, why: explanation.unwrap_or_default() }
    }
}

/// Describes the state of the server before the step, and the event that starts it. Returns `None`
/// if the trace does not record that event.
pub fn describe_situation(fork: Fork, before: &[Record], rest: &[Record]) -> Option<String> {
    let node = fork.step.node;
    let is_earlier =
        |record: &&Record| record.at.node == node && Step::from_record(record) != fork.step;
    // Each record of a step, even the first, carries the state after that step.
    let state = before.iter().rev().filter(is_earlier).find_map(|record| record.state)?;
    let mut step =
        before.iter().chain(rest.first()).filter(|record| Step::from_record(record) == fork.step);
    let trigger = phrase(step.next().filter(|record| is_trigger(&record.event))?);
    // The timers that the server sets would give away part of the answer.
    let trigger = trigger.split(", arms ").next()?;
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

/// Whether all of these texts are distinct. A text that ends with "…" is compared only up to the
/// ellipsis.
pub fn are_distinct(texts: &[String]) -> bool {
    let is_similar = |left: &String, right: &String| {
        let prefix_of = |text: &String| text.trim_end_matches("; …").to_owned();
        let is_truncated = left.ends_with('…') || right.ends_with('…');
        let left_prefix = prefix_of(left);
        let right_prefix = prefix_of(right);
        left == right
            || is_truncated
                && (left_prefix.starts_with(&right_prefix)
                    || right_prefix.starts_with(&left_prefix))
    };
    let mut pairs = texts
        .iter()
        .enumerate()
        .flat_map(|(number, left)| texts[number + 1..].iter().map(move |right| (left, right)));
    !pairs.any(|(left, right)| is_similar(left, right))
}

/// Formats the first or last few of these records as a table with one column per node, up to a
/// maximum number of nodes.
pub(crate) fn format_table<'a>(
    records: impl Iterator<Item = &'a Record>,
    from_end: bool,
) -> String {
    let mut rows: Vec<&Record> = records.filter(|record| is_action(&record.event)).collect();
    if from_end {
        rows.reverse();
    }
    let mut nodes: Vec<Node> = Vec::new();
    rows.retain(|record| {
        let node = record.at.node;
        if !nodes.contains(&node) && nodes.len() < MAX_COLUMNS {
            nodes.push(node);
        }
        nodes.contains(&node)
    });
    rows.truncate(MAX_ROWS);
    if from_end {
        rows.reverse();
    }
    if rows.is_empty() {
        "  (nothing)\n".to_owned()
    } else {
        columns(&rows, &ColumnOptions::default())
    }
}
