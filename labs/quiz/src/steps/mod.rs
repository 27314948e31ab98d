//! Questions about a single step of a student's Raft core.
//!
//! A core is a pure state machine, so its state and its input determine what it does. A question
//! shows both in full, and asks for [facts] about the outcome. Wrong values come from other
//! versions of the code.
//!
//! Decision: the choices are all four combinations of two values for each of two facts. Rejected:
//! one choice for each version, because the correct choice is then the one that has the most in
//! common with the others.

pub mod facts;
mod program;
pub mod table;
pub mod value;

pub use program::{Origin, Version};

use crate::question::{
    Choice, Question, change_location, describe_change, line_choices, lines_around,
};
use facts::Facts;
use fastrand::Rng;
use labs::error::CliError;
use labs::targets::Workspace;
use mutants::regions;
use mutants::sources::Sources;
use program::StepProgram;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use table::Table;

/// The number of questions in a row that may turn out differently in a replay before the quiz gives
/// up.
const MAX_FAILED_REPLAYS: usize = 3;
/// The number of lines to choose from.
const LINE_CHOICES: usize = 5;

/// A kind of question.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// The outcome of a step, where the code differs from the reference solution or correct
    /// programs can differ.
    OwnCode,
    /// The statement that a fact depends on.
    Line,
    /// The outcome of a step after a statement is deleted.
    WhatIf,
    /// The outcome of a step, as Raft requires it.
    Raft,
}

/// The order in which the kinds rotate.
const KINDS: [Kind; 5] = [Kind::OwnCode, Kind::Line, Kind::WhatIf, Kind::Raft, Kind::OwnCode];

/// A wrong value for a fact, and a version that produces it.
#[derive(Clone, Debug)]
struct Alternative {
    label: String,
    value: String,
    version: usize,
}

/// A question that has not been replayed yet.
struct Draft {
    question: Question,
    /// The versions that its choices are based on.
    versions: Vec<usize>,
    /// The fact that it is mainly about.
    label: String,
}

/// Runs the given versions again, in a new process and only on the step with this number.
pub type Replay = Box<dyn Fn(&[usize], usize) -> Result<Table, CliError>>;

/// Creates the questions for a Raft part.
pub struct StepQuiz {
    sources: Sources,
    versions: Vec<Version>,
    table: Table,
    replay: Replay,
    rng: Rng,
    /// How many questions were about each function, kind of input, and fact.
    use_counts: BTreeMap<String, usize>,
    used_steps: BTreeSet<usize>,
}

impl StepQuiz {
    /// Builds and runs the code for this part. `reference` is the root of a workspace with the
    /// reference solution; questions prefer steps in which it would behave differently.
    ///
    /// # Errors
    /// Returns an error if the code does not compile, or panics.
    pub fn open(
        workspace: &Workspace,
        part: &str,
        seed: u64,
        reference: Option<&Path>,
    ) -> Result<StepQuiz, CliError> {
        let (program, sources, versions) = StepProgram::build(workspace, part, seed, reference)?;
        let table = program.run(&Vec::from_iter(1..=versions.len()), None)?;
        let replay = Box::new(move |versions: &[usize], step| program.run(versions, Some(step)));
        Ok(StepQuiz::new(sources, versions, table, replay, seed))
    }

    /// Creates a quiz from the outcomes of these versions, which are numbered from 1.
    pub fn new(
        sources: Sources,
        versions: Vec<Version>,
        table: Table,
        replay: Replay,
        seed: u64,
    ) -> StepQuiz {
        let (use_count, used_steps) = Default::default();
        StepQuiz {
            sources,
            versions,
            table,
            replay,
            rng: Rng::with_seed(seed),
            use_counts: use_count,
            used_steps,
        }
    }

    /// Creates question `number`, counting from 1. Returns `None` if there are no more questions.
    ///
    /// # Errors
    /// Returns an error if the program cannot be started, or the code behaves differently each time
    /// it runs.
    pub fn question(&mut self, number: usize) -> Result<Option<Question>, CliError> {
        let mut failed_replays = 0;
        // The kinds take turns. If one has no question left, the next one is tried.
        let kinds =
            KINDS.iter().cycle().skip(number.saturating_sub(1) % KINDS.len()).take(KINDS.len());
        for kind in kinds {
            let shape = self.rng.usize(..4 * LINE_CHOICES);
            for (step, version) in self.candidates(*kind) {
                let Some(Draft { question, versions, label }) =
                    self.draft(*kind, step, version, shape)
                else {
                    continue;
                };

                self.used_steps.insert(step);
                if self.is_repeatable(step, &versions)? {
                    self.count_topics(step, version, &label);
                    return Ok(Some(question));
                }

                failed_replays += 1;
                if failed_replays == MAX_FAILED_REPLAYS {
                    return Err(CliError::usage(
                        "the code behaves differently when the same step is repeated, so questions \
                         about it have no single answer. Add --runs for questions about whole runs",
                    ));
                }
            }
        }
        Ok(None)
    }

    /// Records what a question was about, so that later ones prefer other topics.
    fn count_topics(&mut self, step: usize, version: usize, label: &str) {
        let function = self.versions[version - 1].change.function.clone();
        for topic in [function, self.table.steps[step].kind(), without_numbers(label)] {
            *self.use_counts.entry(topic).or_default() += 1;
        }
    }

    /// Returns the pairs of a step and a version that changes its outcome, best first: functions
    /// and kinds of input that have not been asked about, and among those, places where the code
    /// differs from the reference solution.
    fn candidates(&mut self, kind: Kind) -> Vec<(usize, usize)> {
        let steps = (0..self.table.steps.len()).filter(|step| !self.used_steps.contains(step));
        let pairs =
            steps.flat_map(|step| (1..=self.versions.len()).map(move |version| (step, version)));
        let mut pairs: Vec<_> =
            pairs.filter(|(step, version)| self.table.differs(*step, *version)).collect();
        let unusual_pairs: BTreeSet<(usize, &str)> = pairs
            .iter()
            .map(|(step, version)| (*step, &self.versions[version - 1]))
            .filter(|(_, version)| version.origin == Origin::Reference)
            .map(|(step, version)| (step, version.change.function.as_str()))
            .collect();
        pairs.retain(|(_, version)| match self.versions[version - 1].origin {
            Origin::Deletion => true,
            Origin::Edit => matches!(kind, Kind::OwnCode | Kind::Raft),
            Origin::Reference => kind == Kind::OwnCode,
        });
        self.rng.shuffle(&mut pairs);
        let input_use_counts: Vec<usize> =
            self.table.steps.iter().map(|step| self.times_used(&step.kind())).collect();
        // Without random ranks, most questions would be about the functions that run most often.
        let mut rng = self.rng.fork();
        let mut ranks = BTreeMap::new();
        pairs.sort_by_cached_key(|(step, number)| {
            let Version { change, origin } = &self.versions[number - 1];
            let is_usual = !unusual_pairs.contains(&(*step, change.function.as_str()));
            let rank = *ranks.entry(&change.function).or_insert_with(|| rng.u32(..));
            let use_count = self.times_used(&change.function) + input_use_counts[*step];
            (use_count, is_usual, *origin != Origin::Reference, rank)
        });
        pairs
    }

    fn times_used(&self, topic: &str) -> usize {
        self.use_counts.get(topic).copied().unwrap_or(0)
    }

    /// Creates a question about a fact that `version` changes. `shape` is a random number that must
    /// stay the same until a question is found, so that the correct answer does not have the shape
    /// that is easiest to find.
    fn draft(&mut self, kind: Kind, step: usize, version: usize, shape: usize) -> Option<Draft> {
        let facts = self.table.facts(step, 0)?.clone();
        let is_reference = self.versions[version - 1].origin == Origin::Reference;
        let is_suitable = |alternative: &Alternative| match kind {
            Kind::OwnCode => is_reference || facts[&alternative.label].depends_on_design,
            Kind::Raft => !facts[&alternative.label].depends_on_design,
            Kind::Line | Kind::WhatIf => true,
        };
        let mut differences = self.alternatives(step, &facts, [version]);
        differences.retain(is_suitable);
        let first = differences.first()?.clone();
        if kind == Kind::Line {
            return self.line_question(step, &facts, first, shape % LINE_CHOICES);
        }
        let is_usable = |version: &usize| {
            kind != Kind::WhatIf || self.versions[version - 1].origin == Origin::Deletion
        };
        let others = (1..=self.versions.len())
            .filter(|version| self.table.differs(step, *version) && is_usable(version));
        let mut alternatives = self.alternatives(step, &facts, Vec::from_iter(others));
        alternatives.retain(is_suitable);
        let find_pair = |left_candidates: &[Alternative], right_candidates: &[Alternative]| {
            let are_independent = |left: &Alternative, right: &Alternative| {
                facts[&left.label].group != facts[&right.label].group
                    && without_numbers(&left.label) != without_numbers(&right.label)
            };
            left_candidates.iter().find_map(|left| {
                Some([
                    left.clone(),
                    right_candidates.iter().find(|right| are_independent(left, right))?.clone(),
                ])
            })
        };
        if kind != Kind::WhatIf {
            let question_pair = find_pair(&differences, &differences)
                .filter(|_| is_reference)
                .or_else(|| find_pair(&differences, &alternatives))?;
            return Some(self.outcome_question(step, 0, &facts, question_pair, kind != Kind::Raft));
        }
        // The deletion changes neither fact, one of them, or both. Otherwise the abnormal value
        // would always be correct.
        let after = self.table.facts(step, version)?.clone();
        alternatives
            .retain(|alternative| after.get(&alternative.label) == facts.get(&alternative.label));
        for alternative in &mut differences {
            alternative.value = facts[&alternative.label].value.clone();
            alternative.version = 0;
        }
        let [left_candidates, right_candidates] =
            [1, 2].map(|bit| if shape & bit == 0 { &alternatives } else { &differences });
        let question_pair = find_pair(left_candidates, right_candidates)?;
        Some(self.outcome_question(step, version, &after, question_pair, true))
    }

    /// Returns the values that these versions produce instead of those in `facts`, best first.
    fn alternatives(
        &mut self,
        step: usize,
        facts: &Facts,
        versions: impl IntoIterator<Item = usize>,
    ) -> Vec<Alternative> {
        let mut alternatives = Vec::new();
        for version in versions {
            for (label, other) in self.table.facts(step, version).into_iter().flatten() {
                if facts.get(label).is_some_and(|original| original.value != other.value) {
                    alternatives.push(Alternative {
                        label: label.clone(),
                        value: other.value.clone(),
                        version,
                    });
                }
            }
        }
        self.rng.shuffle(&mut alternatives);
        // A number that is off by one is often impossible, such as a term that does not exist.
        let is_off_by_one = |version: usize| {
            let version = version.checked_sub(1).map(|index| &self.versions[index]);
            version.is_some_and(|version| {
                version.origin == Origin::Edit
                    && version.change.mutant.kind == mutants::Kind::OffByOne
            })
        };
        alternatives.sort_by_cached_key(|alternative| {
            (
                is_off_by_one(alternative.version),
                self.times_used(&without_numbers(&alternative.label)),
            )
        });
        alternatives
    }

    /// Asks for two facts about the outcome with version `correct`.
    fn outcome_question(
        &mut self,
        step: usize,
        correct: usize,
        facts: &Facts,
        mut question_pair: [Alternative; 2],
        is_about_own_code: bool,
    ) -> Draft {
        let label = question_pair[0].label.clone();
        self.rng.shuffle(&mut question_pair);
        // The order of the values must not reveal which one is correct.
        let [first, second] = question_pair.each_ref().map(|alternative| {
            let mut values =
                [(&facts[&alternative.label].value, None), (&alternative.value, Some(alternative))];
            self.rng.shuffle(&mut values);
            values
                .map(|(value, distractor)| (format!("{}: {value}", alternative.label), distractor))
        });
        let pairs = first.iter().flat_map(|first| second.iter().map(move |second| [first, second]));
        let choices: Vec<Choice> = pairs
            .map(|[first, second]| {
                let reasons = [first.1, second.1]
                    .into_iter()
                    .flatten()
                    .map(|alternative| self.explain(alternative));
                let explanation = reasons.collect::<Vec<_>>().join(" It ");
                Choice { text: format!("{}; {}", first.0, second.0), why: explanation }
            })
            .collect();
        let mut versions = vec![correct, question_pair[0].version, question_pair[1].version];
        versions.retain(|version| *version != 0);
        let mut question = self.blank_question(step, correct, &versions);
        let server = &self.table.steps[step].server;
        let premise = correct.checked_sub(1).map_or_else(String::new, |index| {
            let index = change_location(&self.versions[index].change);
            format!("Suppose that the whole statement that starts at {index} is deleted. ")
        });
        question.text =
            format!("{premise}Which of these is true at the end of this step of {server}?");
        question.right =
            choices.iter().position(|choice| choice.why.is_empty()).unwrap_or_default();
        Draft { question: Question { choices, is_about_own_code, ..question }, versions, label }
    }

    /// Says where a wrong value comes from, as the rest of a sentence about a choice.
    fn explain(&self, Alternative { label, version, .. }: &Alternative) -> String {
        let origin = match version.checked_sub(1).map(|index| &self.versions[index]) {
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

    /// Asks which of several statements a fact depends on. The correct one is at `position` among
    /// them.
    fn line_question(
        &mut self,
        step: usize,
        facts: &Facts,
        deciding_fact: Alternative,
        position: usize,
    ) -> Option<Draft> {
        let Alternative { label, value, version: correct } = deciding_fact;
        let is_harmless = |number: &usize| {
            self.versions[number - 1].origin == Origin::Deletion
                && self
                    .table
                    .facts(step, *number)
                    .is_some_and(|other| other.get(&label) == facts.get(&label))
        };
        let mut versions: Vec<usize> = (1..=self.versions.len()).filter(is_harmless).collect();
        self.rng.shuffle(&mut versions);
        // The best wrong choices also matter in this step, or are at least in the same function.
        let function = &self.versions[correct - 1].change.function;
        let is_in_other_function =
            |number: usize| self.versions[number - 1].change.function != *function;
        versions.sort_by_key(|number| {
            (!self.table.differs(step, *number), is_in_other_function(*number))
        });
        let change_of = |number: &usize| &self.versions[number - 1].change;
        let mut versions = lines_around(correct, position, LINE_CHOICES, &versions, change_of)?;
        let (choices, index) = line_choices(
            change_of(&correct),
            versions.iter().map(change_of),
            "leaves the result unchanged",
        );
        let mut question = self.blank_question(step, 0, &[correct]);
        question.text = format!(
            "One result of this step of {} is \"{label}: {}\". Each of these lines starts a \
             statement. Which statement, if deleted as a whole, would change that result?",
            self.table.steps[step].server, facts[&label].value
        );
        question.after = format!("  Without it, the result is \"{label}: {value}\".\n");
        versions.push(correct);
        Some(Draft { question: Question { choices, right: index, ..question }, versions, label })
    }

    /// Returns a question without text and choices that shows this step, and refers to the code of
    /// these versions.
    fn blank_question(&self, step: usize, correct: usize, versions: &[usize]) -> Question {
        let changes: Vec<_> =
            versions.iter().map(|number| &self.versions[number - 1].change).collect();
        let lines: BTreeSet<String> =
            changes.iter().map(|change| change_location(change)).collect();
        // A region's marker ends with the sections to read, in parentheses.
        let source = changes.first().and_then(|change| {
            let regions = regions::find(self.sources.text(&change.path)).ok()?;
            let region = regions
                .into_iter()
                .find(|region| change.function.ends_with(&format!("::{}", region.function)))?;
            Some(region.description.strip_suffix(')')?.rsplit_once('(')?.1.to_owned())
        });
        let outcome = self.table.outcome(step, correct);
        let step = &self.table.steps[step];
        Question {
            before: step.format(),
            after: outcome.map(|outcome| step.format_outcome(outcome)).unwrap_or_default(),
            is_about_own_code: true,
            lines: lines.into_iter().collect(),
            source: source.unwrap_or_default(),
            ..Question::default()
        }
    }

    /// Whether the step has the same outcomes when it is the only one that a new process repeats.
    /// If not, they depend on something that the question does not show.
    fn is_repeatable(&self, step: usize, versions: &[usize]) -> Result<bool, CliError> {
        let shown_step = &self.table.steps[step];
        let replayed = (self.replay)(versions, shown_step.number)?;
        let is_same =
            |version: &usize| replayed.facts(0, *version) == self.table.facts(step, *version);
        Ok(replayed.steps == std::slice::from_ref(shown_step)
            && [0].iter().chain(versions).all(is_same))
    }
}

/// Returns a label without its numbers, so that the same fact about another server counts as the
/// same topic.
fn without_numbers(label: &str) -> String {
    label.replace(|character: char| character.is_ascii_digit(), "")
}
