//! "What does s1 do next?": asks about the point at which the code and its changes diverge. These questions are only
//! asked in the debugger, which shows all servers and messages at that point.

use crate::fork::{Fork, Outcome, choices, describe_state, is_action};
use crate::maker::QuestionMaker;
use crate::played::{Outcomes, ReplayedRun};
use crate::question::{Choice, Moment, Question, change_location, describe_change};
use crate::run::Step;
use labs::error::CliError;
use tracecheck::schema::{Event, Node, Record};
use tracecheck::{ColumnOptions, columns, phrase};

/// The maximum number of wrong answers.
const MAX_WRONG_ANSWERS: usize = 3;
/// The number of runs to search for a question on which correct programs differ, before falling back to any question.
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
    accepted: Option<usize>,
}

impl Answer {
    /// Returns the change to name in the explanation.
    fn change(&self) -> Option<usize> {
        self.accepted.or(self.changes.first().copied())
    }
}

impl QuestionMaker {
    /// Asks what happens next. With `own`, prefers behaviour that differs between correct programs.
    ///
    /// # Errors
    /// Returns an error if a program cannot be started, or the code passes none of its tests.
    pub fn what_next(&mut self, own: bool) -> Result<Option<Question>, CliError> {
        self.find_in_runs(|this, played, number| {
            this.next_step_question(played, own && number < MAX_OWN_CODE_RUNS)
        })
    }

    fn next_step_question(&mut self, played: &ReplayedRun, own: bool) -> Result<Option<Question>, CliError> {
        for (fork, outcomes) in self.unused_forks(played) {
            if outcomes.len() < 2 {
                continue;
            }
            let wrong = self.wrong_answers(played, outcomes, own)?;
            if own && wrong.iter().all(|answer| answer.accepted.is_none()) {
                continue;
            }
            let Some((question, numbers)) = self.build_question(played, *fork, wrong) else { continue };
            let form = normalize_choices(question.choices.iter().map(|choice| choice.text.as_str()));
            if !self.used_topics.contains(&form) && self.is_repeatable(played, &numbers)? {
                self.remember(played, *fork, outcomes);
                self.used_topics.insert(form);
                return Ok(Some(question));
            }
        }
        Ok(None)
    }

    /// Returns the wrong answers, best first. With `own`, answers produced by programs that pass all tests come first.
    fn wrong_answers(
        &mut self,
        played: &ReplayedRun,
        outcomes: &Outcomes,
        own: bool,
    ) -> Result<Vec<Answer>, CliError> {
        let mut wrong = Vec::new();
        for (outcome, changes) in outcomes {
            let mut accepted = None;
            let likely = changes.iter().filter(|number| played.passes(**number));
            for number in likely.take(if own { MAX_CHECKED } else { 0 }) {
                if self.is_accepted(&played.run.binary, *number)? {
                    accepted = Some(*number);
                    break;
                }
            }
            wrong.push(Answer { outcome: outcome.clone(), changes: changes.clone(), accepted });
        }
        self.rng.shuffle(&mut wrong);
        wrong.sort_by_key(|answer| answer.accepted.is_none());
        Ok(wrong)
    }

    /// Creates the question, and returns it with the changes that lead to its wrong answers.
    fn build_question(
        &mut self,
        played: &ReplayedRun,
        fork: Fork,
        wrong: Vec<Answer>,
    ) -> Option<(Question, Vec<usize>)> {
        let ReplayedRun { run, records, .. } = played;
        let own =
            Answer { outcome: fork.outcome(&records[fork.position..]), changes: Vec::new(), accepted: None };
        let mut all = vec![own];
        for answer in wrong {
            all.push(answer);
            // If two answers read the same, both would be correct.
            if all.len() > MAX_WRONG_ANSWERS + 1 || !are_distinct(&texts(&all)) {
                all.pop();
            }
        }
        if all.len() < 3 {
            return None;
        }
        self.rng.shuffle(&mut all);
        let choices =
            texts(&all).into_iter().zip(&all).map(|(text, answer)| self.choice(text, answer)).collect();
        let numbers: Vec<usize> = all.iter().filter_map(Answer::change).collect();
        let mut changes: Vec<_> =
            all.iter().flat_map(|answer| &answer.changes).map(|one| self.change(*one)).collect();
        changes.sort_by_key(|change| (&change.path, change.mutant.line));
        let mut lines: Vec<String> = changes.into_iter().map(change_location).collect();
        lines.dedup();
        let (before, rest) = records.split_at(fork.position);
        let question = Question {
            test: run.test.name.clone(),
            seed: run.seed,
            before: table(before.iter(), true),
            text: format!(
                "{} What does {} do? Each choice lists everything that it does, except for what all choices share.",
                situation(fork, before, rest)?,
                fork.step.node
            ),
            choices,
            right: all.iter().position(|answer| answer.changes.is_empty()).unwrap_or_default(),
            after: table(fork.step.rest(rest), false),
            is_about_own_code: all.iter().any(|answer| answer.accepted.is_some()),
            lines,
            source: run.test.source.clone(),
            moment: run.script.as_ref().map(|(script, _)| Moment::at(script, fork.step.t_ns)),
        };
        Some((question, numbers))
    }

    fn choice(&self, text: String, answer: &Answer) -> Choice {
        let why = answer.change().map(|number| {
            let change = describe_change(self.change(number), &self.changed.sources);
            let tests = if answer.accepted.is_some() { " All tests pass with this change, too." } else { "" };
            format!("is what your code would do with this change: {change}.{tests}")
        });
        Choice { text, why: why.unwrap_or_default() }
    }
}

/// Describes the state of the server before the step, and the event that starts it. Returns `None` if the trace does not
/// record that event.
pub fn situation(fork: Fork, before: &[Record], rest: &[Record]) -> Option<String> {
    let node = fork.step.node;
    let is_earlier = |record: &&Record| record.at.node == node && Step::from_record(record) != fork.step;
    // Each record of a step, even the first, carries the state after that step.
    let state = before.iter().rev().filter(is_earlier).find_map(|record| record.state)?;
    let mut step = before.iter().chain(rest.first()).filter(|record| Step::from_record(record) == fork.step);
    let trigger = phrase(step.next().filter(|record| is_trigger(&record.event))?);
    // The timers that the server sets would give away part of the answer.
    let trigger = trigger.split(", arms ").next()?;
    Some(format!("{node} {}. Now: {trigger}.", describe_state(&state)))
}

/// Whether this event can be the first of a step.
fn is_trigger(event: &Event) -> bool {
    matches!(event, Event::Recv { .. } | Event::TimerFired { .. } | Event::CoordFail { .. })
}

/// Returns the choices without their numbers, to detect a similar question about other servers or entries.
pub fn normalize_choices<'a>(choices: impl Iterator<Item = &'a str>) -> String {
    let mut choices: Vec<String> =
        choices.map(|text| text.chars().filter(|letter| !letter.is_ascii_digit()).collect()).collect();
    choices.sort();
    choices.join("\n")
}

/// Returns the texts of the answers.
fn texts(all: &[Answer]) -> Vec<String> {
    choices(&all.iter().map(|answer| answer.outcome.clone()).collect::<Vec<_>>())
}

/// Whether all of these texts are distinct. A text that ends with "…" is compared only up to the ellipsis.
pub fn are_distinct(texts: &[String]) -> bool {
    let is_alike = |one: &String, other: &String| {
        let begin = |text: &String| text.trim_end_matches("; …").to_owned();
        let is_open = one.ends_with('…') || other.ends_with('…');
        let (begins, other_begins) = (begin(one), begin(other));
        one == other || is_open && (begins.starts_with(&other_begins) || other_begins.starts_with(&begins))
    };
    let mut pairs = texts
        .iter()
        .enumerate()
        .flat_map(|(number, one)| texts[number + 1..].iter().map(move |two| (one, two)));
    !pairs.any(|(one, other)| is_alike(one, other))
}

/// Formats the first or last few of these records as a table with one column per node, up to a maximum number of nodes.
pub(crate) fn table<'a>(records: impl Iterator<Item = &'a Record>, last: bool) -> String {
    let mut told: Vec<&Record> = records.filter(|record| is_action(&record.event)).collect();
    if last {
        told.reverse();
    }
    let mut nodes: Vec<Node> = Vec::new();
    told.retain(|record| {
        let node = record.at.node;
        if !nodes.contains(&node) && nodes.len() < MAX_COLUMNS {
            nodes.push(node);
        }
        nodes.contains(&node)
    });
    told.truncate(MAX_ROWS);
    if last {
        told.reverse();
    }
    if told.is_empty() { "  (nothing)\n".to_owned() } else { columns(&told, &ColumnOptions::default()) }
}
