//! Questions about a single step of a student's Raft core.
//!
//! A core is a pure state machine, so its state and its input determine what it does. A question
//! shows both in full, and asks for [facts] about the outcome. Wrong values come from other
//! versions of the code. Versions are numbered from 1, and number 0 is the unchanged code.
//!
//! `candidates` ranks the steps and versions to ask about. `outcome` or `line` drafts a question
//! from one of them, and [`StepQuiz::question`] checks it in a replay.

mod candidates;
pub mod facts;
mod line;
mod outcome;
mod program;
pub mod table;
pub mod value;

pub use program::{Origin, Version};

use crate::changed::UNCHANGED;
use crate::question::{Question, change_location};
use candidates::Candidate;
use facts::Facts;
use fastrand::Rng;
use labs::error::CliError;
use labs::targets::Workspace;
use mutator::regions;
use mutator::sources::{GeneratedMutant, Sources};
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
    /// The fact's label.
    label: String,
    value: String,
    version: usize,
}

/// Random decisions about the form of a question. They stay the same until a question is found, so
/// that the correct answer does not have the form that is easiest to find.
#[derive(Clone, Copy)]
struct Shape {
    /// For [`Kind::Line`]: the position of the correct choice.
    line_position: usize,
    /// For [`Kind::WhatIf`]: whether the deletion changes each of the two facts.
    is_fact_changed: [bool; 2],
}

impl Shape {
    fn draw(rng: &mut Rng) -> Shape {
        // 4 and `LINE_CHOICES` have no common factor, so the remainders are independent.
        let number = rng.usize(..4 * LINE_CHOICES);
        Shape {
            line_position: number % LINE_CHOICES,
            is_fact_changed: [number & 1 != 0, number & 2 != 0],
        }
    }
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
        StepQuiz {
            sources,
            versions,
            table,
            replay,
            rng: Rng::with_seed(seed),
            use_counts: BTreeMap::new(),
            used_steps: BTreeSet::new(),
        }
    }

    /// Creates question `number`, counting from 1. Returns `None` if there are no more questions.
    ///
    /// # Errors
    /// Returns an error if the program cannot be started, or the code behaves differently each time
    /// it runs.
    pub fn question(&mut self, number: usize) -> Result<Option<Question>, CliError> {
        let mut failed_replays = 0;
        // The kinds rotate. If one has no question left, the next one is tried.
        let mut kinds = KINDS;
        kinds.rotate_left(number.saturating_sub(1) % KINDS.len());
        for kind in kinds {
            let shape = Shape::draw(&mut self.rng);
            for candidate in self.candidates(kind) {
                let Some(draft) = self.draft(kind, candidate, shape) else { continue };
                self.used_steps.insert(candidate.step);
                if self.is_repeatable(candidate.step, &draft.versions)? {
                    self.count_topics(candidate, &draft.label);
                    return Ok(Some(draft.question));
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
    fn count_topics(&mut self, Candidate { step, version }: Candidate, label: &str) {
        let function = self.version(version).change.function.clone();
        for topic in [function, self.table.steps[step].kind(), without_numbers(label)] {
            *self.use_counts.entry(topic).or_default() += 1;
        }
    }

    /// Returns the versions that change the outcome of a step.
    fn differing_versions(&self, step: usize) -> Vec<usize> {
        (1..=self.versions.len()).filter(|version| self.table.differs(step, *version)).collect()
    }

    /// Returns the version with this number, which must not be [`UNCHANGED`].
    fn version(&self, number: usize) -> &Version {
        &self.versions[number - 1]
    }

    /// Returns the version with this number, or `None` for the unchanged code.
    fn changed_version(&self, number: usize) -> Option<&Version> {
        if number == UNCHANGED { None } else { Some(self.version(number)) }
    }

    fn times_used(&self, topic: &str) -> usize {
        self.use_counts.get(topic).copied().unwrap_or(0)
    }

    /// Creates a question about a fact that the candidate's version changes.
    fn draft(&mut self, kind: Kind, candidate: Candidate, shape: Shape) -> Option<Draft> {
        match kind {
            Kind::OwnCode | Kind::Raft => self.unchanged_question(kind, candidate),
            Kind::WhatIf => self.what_if_question(candidate, shape.is_fact_changed),
            Kind::Line => self.line_question(candidate, shape.line_position),
        }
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

        // Put numbers that are off by one last. They are often impossible, such as a term that does
        // not exist.
        alternatives.sort_by_cached_key(|Alternative { label, version, .. }| {
            (self.is_off_by_one(*version), self.times_used(&without_numbers(label)))
        });
        alternatives
    }

    fn is_off_by_one(&self, number: usize) -> bool {
        let Some(Version { change, origin }) = self.changed_version(number) else { return false };
        *origin == Origin::Edit && change.mutant.kind == mutator::Kind::OffByOne
    }

    /// Returns a question without text and choices that shows this step, and refers to the code of
    /// these versions.
    fn blank_question(&self, step: usize, correct: usize, versions: &[usize]) -> Question {
        let changes: Vec<_> = versions.iter().map(|number| &self.version(*number).change).collect();
        let lines: BTreeSet<String> =
            changes.iter().map(|change| change_location(change)).collect();
        let source = changes.first().and_then(|change| self.further_reading(change));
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

    /// Returns the sections to read about the changed function. Its region's marker ends with them,
    /// in parentheses.
    fn further_reading(&self, change: &GeneratedMutant) -> Option<String> {
        let regions = regions::find_valid(self.sources.text(&change.path));
        let region = regions
            .iter()
            .find(|region| change.function.ends_with(&format!("::{}", region.function)))?;
        let (_, sections) = region.description.strip_suffix(')')?.rsplit_once('(')?;
        Some(sections.to_owned())
    }

    /// Whether the step has the same outcomes when it is the only one that a new process repeats.
    /// If not, they depend on something that the question does not show.
    fn is_repeatable(&self, step: usize, versions: &[usize]) -> Result<bool, CliError> {
        let shown_step = &self.table.steps[step];
        let replayed = (self.replay)(versions, shown_step.number)?;
        // The replayed table has only this step, at position 0.
        let is_same =
            |version: &usize| replayed.facts(0, *version) == self.table.facts(step, *version);
        Ok(replayed.steps == std::slice::from_ref(shown_step)
            && [UNCHANGED].iter().chain(versions).all(is_same))
    }
}

/// Returns a label without its numbers, so that the same fact about another server counts as the
/// same topic.
fn without_numbers(label: &str) -> String {
    label.replace(|character: char| character.is_ascii_digit(), "")
}
