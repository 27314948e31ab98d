//! Questions about a single step of a student's Raft core.
//!
//! A core is a pure state machine, so its state and its input determine what it does. A question
//! shows both in full, and asks for [facts] about the outcome. Wrong values come from other
//! versions of the code.
//! Versions are numbered from 1, and number 0 is the unchanged code.
//!
//! Decision: the choices are all four combinations of two values for each of two facts. Rejected:
//! one choice for each version, because the correct choice is then the one that has the most in
//! common with the others.

pub mod facts;
mod program;
pub mod table;
pub mod value;

pub use program::{Origin, Version};

use crate::changed::UNCHANGED;
use crate::question::{
    Choice, Question, change_location, describe_change, line_choices, lines_around,
};
use facts::Facts;
use fastrand::Rng;
use labs::error::CliError;
use labs::targets::Workspace;
use mutants::regions;
use mutants::sources::{GeneratedMutant, Sources};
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

/// Half of a choice: a value for one fact.
struct Claim<'a> {
    text: String,
    /// Where the value comes from, if it is wrong.
    error: Option<&'a Alternative>,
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
        let kinds =
            KINDS.iter().cycle().skip(number.saturating_sub(1) % KINDS.len()).take(KINDS.len());
        for kind in kinds {
            let shape = Shape::draw(&mut self.rng);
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
        let function = self.version(version).change.function.clone();
        for topic in [function, self.table.steps[step].kind(), without_numbers(label)] {
            *self.use_counts.entry(topic).or_default() += 1;
        }
    }

    /// Returns the pairs of a step and a version that changes its outcome, best first: functions
    /// and kinds of input that have not been asked about, and among those, places where the code
    /// differs from the reference solution.
    fn candidates(&mut self, kind: Kind) -> Vec<(usize, usize)> {
        let mut pairs = Vec::new();
        for step in (0..self.table.steps.len()).filter(|step| !self.used_steps.contains(step)) {
            pairs.extend(self.differing_versions(step).into_iter().map(|version| (step, version)));
        }

        // Note in which steps a function behaves differently from the reference solution's.
        let mut unusual_functions: BTreeSet<(usize, &str)> = BTreeSet::new();
        for &(step, number) in &pairs {
            let Version { change, origin } = &self.versions[number - 1];
            if *origin == Origin::Reference {
                unusual_functions.insert((step, &change.function));
            }
        }

        // Keep the versions that suit this kind of question.
        pairs.retain(|(_, version)| match self.version(*version).origin {
            Origin::Deletion => true,
            Origin::Edit => matches!(kind, Kind::OwnCode | Kind::Raft),
            Origin::Reference => kind == Kind::OwnCode,
        });
        self.rng.shuffle(&mut pairs);

        // Give each function a random rank, which breaks ties. Otherwise most questions would be
        // about the functions that run most often.
        let mut rng = self.rng.fork();
        let mut ranks = BTreeMap::new();
        for (_, number) in &pairs {
            ranks.entry(&self.version(*number).change.function).or_insert_with(|| rng.u32(..));
        }

        let input_use_counts: Vec<usize> =
            self.table.steps.iter().map(|step| self.times_used(&step.kind())).collect();
        pairs.sort_by_cached_key(|(step, number)| {
            let Version { change, origin } = self.version(*number);
            let use_count = self.times_used(&change.function) + input_use_counts[*step];
            let is_usual = !unusual_functions.contains(&(*step, change.function.as_str()));
            (use_count, is_usual, *origin != Origin::Reference, ranks[&change.function])
        });
        pairs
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

    /// Creates a question about a fact that `version` changes.
    fn draft(&mut self, kind: Kind, step: usize, version: usize, shape: Shape) -> Option<Draft> {
        let facts = self.table.facts(step, UNCHANGED)?.clone();
        let is_reference = self.version(version).origin == Origin::Reference;
        let is_suitable = |alternative: &Alternative| match kind {
            Kind::OwnCode => is_reference || facts[&alternative.label].depends_on_design,
            Kind::Raft => !facts[&alternative.label].depends_on_design,
            Kind::Line | Kind::WhatIf => true,
        };

        // Find the facts that this version changes. A question about lines needs only one.
        let mut differences = self.alternatives(step, &facts, [version]);
        differences.retain(is_suitable);
        let best_difference = differences.first()?.clone();
        if kind == Kind::Line {
            return self.line_question(step, &facts, best_difference, shape.line_position);
        }

        // The other questions need two facts, so collect the wrong values from all versions.
        let mut versions = self.differing_versions(step);
        if kind == Kind::WhatIf {
            versions.retain(|version| self.version(*version).origin == Origin::Deletion);
        }
        let mut alternatives = self.alternatives(step, &facts, versions);
        alternatives.retain(is_suitable);
        if kind == Kind::WhatIf {
            return self.what_if_question(step, version, differences, alternatives, shape);
        }

        // For the reference solution's version, try to take both facts from its differences.
        let reference_pair =
            if is_reference { independent_pair(&facts, &differences, &differences) } else { None };
        let pair =
            reference_pair.or_else(|| independent_pair(&facts, &differences, &alternatives))?;
        Some(self.outcome_question(kind, step, UNCHANGED, &facts, pair))
    }

    /// Asks for two facts after the deletion in `version`. `differences` are the values that it
    /// produces, and `alternatives` those of all deletions.
    fn what_if_question(
        &mut self,
        step: usize,
        version: usize,
        mut differences: Vec<Alternative>,
        mut alternatives: Vec<Alternative>,
        shape: Shape,
    ) -> Option<Draft> {
        let before = self.table.facts(step, UNCHANGED)?;
        let after = self.table.facts(step, version)?.clone();

        // If the deletion changes a fact, the wrong value is that of the unchanged code. If it does
        // not, the wrong value comes from another deletion.
        for difference in &mut differences {
            difference.value = before[&difference.label].value.clone();
            difference.version = UNCHANGED;
        }
        alternatives
            .retain(|alternative| after.get(&alternative.label) == before.get(&alternative.label));

        // The deletion changes neither fact, one of them, or both. Otherwise the abnormal value
        // would always be correct.
        let [left, right] = shape
            .is_fact_changed
            .map(|is_changed| if is_changed { &differences } else { &alternatives });
        let pair = independent_pair(before, left, right)?;
        Some(self.outcome_question(Kind::WhatIf, step, version, &after, pair))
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
        let is_off_by_one = |number: usize| {
            self.changed_version(number).is_some_and(|version| {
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
        kind: Kind,
        step: usize,
        correct: usize,
        facts: &Facts,
        mut pair: [Alternative; 2],
    ) -> Draft {
        let label = pair[0].label.clone();
        self.rng.shuffle(&mut pair);

        // Combine each value of the first fact with each value of the second.
        let first_claims = self.claims(facts, &pair[0]);
        let second_claims = self.claims(facts, &pair[1]);
        let mut choices = Vec::new();
        for first in &first_claims {
            for second in &second_claims {
                let errors = first.error.into_iter().chain(second.error);
                let reasons: Vec<String> = errors.map(|error| self.explain(error)).collect();
                let text = format!("{}; {}", first.text, second.text);
                choices.push(Choice { text, why: reasons.join(" It ") });
            }
        }

        let premise = match self.changed_version(correct) {
            Some(Version { change, .. }) => {
                let location = change_location(change);
                format!("Suppose that the whole statement that starts at {location} is deleted. ")
            }
            None => String::new(),
        };
        let server = &self.table.steps[step].server;
        let mut versions = vec![correct, pair[0].version, pair[1].version];
        versions.retain(|version| *version != UNCHANGED);
        let question = Question {
            text: format!("{premise}Which of these is true at the end of this step of {server}?"),
            right: choices.iter().position(|choice| choice.why.is_empty()).unwrap_or_default(),
            choices,
            is_about_own_code: kind != Kind::Raft,
            ..self.blank_question(step, correct, &versions)
        };
        Draft { question, versions, label }
    }

    /// Returns the correct and the wrong value of a fact, in random order.
    fn claims<'a>(&mut self, facts: &Facts, wrong: &'a Alternative) -> [Claim<'a>; 2] {
        let label = &wrong.label;
        let mut claims = [
            Claim { text: format!("{label}: {}", facts[label].value), error: None },
            Claim { text: format!("{label}: {}", wrong.value), error: Some(wrong) },
        ];
        self.rng.shuffle(&mut claims);
        claims
    }

    /// Says where a wrong value comes from, as the rest of a sentence about a choice.
    fn explain(&self, Alternative { label, version, .. }: &Alternative) -> String {
        let origin = match self.changed_version(*version) {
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

        // The wrong choices are deletions that leave the fact unchanged.
        let is_harmless = |number: &usize| {
            self.version(*number).origin == Origin::Deletion
                && self
                    .table
                    .facts(step, *number)
                    .is_some_and(|other| other.get(&label) == facts.get(&label))
        };
        let mut versions: Vec<usize> = (1..=self.versions.len()).filter(is_harmless).collect();
        self.rng.shuffle(&mut versions);

        // The best wrong choices also matter in this step, or are at least in the same function.
        let function = &self.version(correct).change.function;
        let is_in_other_function =
            |number: usize| self.version(number).change.function != *function;
        versions.sort_by_key(|number| {
            (!self.table.differs(step, *number), is_in_other_function(*number))
        });

        let change_of = |number: &usize| &self.version(*number).change;
        let mut versions = lines_around(correct, position, LINE_CHOICES, &versions, change_of)?;
        let (choices, index) = line_choices(
            change_of(&correct),
            versions.iter().map(change_of),
            "leaves the result unchanged",
        );

        let mut question = self.blank_question(step, UNCHANGED, &[correct]);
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

/// Returns the first pair with one value from each list whose facts are about different topics and
/// do not imply each other.
fn independent_pair(
    facts: &Facts,
    left_candidates: &[Alternative],
    right_candidates: &[Alternative],
) -> Option<[Alternative; 2]> {
    for left in left_candidates {
        for right in right_candidates {
            if facts[&left.label].group != facts[&right.label].group
                && without_numbers(&left.label) != without_numbers(&right.label)
            {
                return Some([left.clone(), right.clone()]);
            }
        }
    }
    None
}

/// Returns a label without its numbers, so that the same fact about another server counts as the
/// same topic.
fn without_numbers(label: &str) -> String {
    label.replace(|character: char| character.is_ascii_digit(), "")
}
