//! Hint topics: lookup by name, and the text for each.

use crate::error::CliError;
use crate::hint_files::{self, Hints, PartHints, RuleHint};
use crate::progress::{Course, Function, NextTask, Outcome, PartProgress, Test, list};
use crate::suggest;
use std::path::Path;
use tracecheck::RuleInfo;

/// All hints of a course.
#[derive(Debug)]
pub struct HintBook<'a> {
    course: &'a Course,
    /// The hints for each part, in order.
    parts: Vec<PartHints>,
    rules: Vec<RuleHint>,
}

/// The topic of a hint.
#[derive(Clone, Copy, Debug)]
pub enum Topic<'a> {
    /// A function that students write.
    Function {
        /// The part that it belongs to.
        part: &'a PartProgress,
        /// The function.
        function: &'a Function,
        /// The hints.
        hints: &'a Hints,
        /// Whether another part has a function with the same name.
        is_ambiguous: bool,
    },
    /// A scored test, with its state if known.
    Test(Option<&'a Test>, &'a Hints),
    /// A rule, with its last hint if there is one.
    Rule(&'static RuleInfo, Option<&'a RuleHint>),
}

impl<'a> HintBook<'a> {
    /// Reads the hints from the workspace at `root`.
    ///
    /// # Errors
    /// Returns an error if a hints file cannot be read.
    pub fn read(root: &Path, course: &'a Course) -> Result<HintBook<'a>, CliError> {
        let parts = course.parts.iter().map(|part| hint_files::read_part_hints(root, &part.lab));
        let parts = parts.collect::<Result<_, _>>()?;
        Ok(HintBook { course, parts, rules: hint_files::read_rule_hints(root)? })
    }

    /// Finds a topic by name: a rule, a function (`part:function` if the name is ambiguous), or a
    /// test or a unique prefix of one.
    ///
    /// # Errors
    /// Returns an error if there is no match, or more than one.
    pub fn find(&self, name: &str) -> Result<Topic<'_>, CliError> {
        let name = scenario::current_name(name);
        if let Some(rule) = tracecheck::rule(&name.to_uppercase()) {
            return Ok(Topic::Rule(rule, self.rules.iter().find(|hint| hint.name == rule.id)));
        }
        let functions: Vec<Topic<'_>> =
            self.functions().filter(|topic| topic.is_function(name)).collect();
        let tests = self.tests().filter(|topic| topic.name().starts_with(name) && !name.is_empty());
        let tests: Vec<Topic<'_>> = tests.collect();

        // Functions take precedence over tests. Among several tests, an exact match wins.
        match (&functions[..], &tests[..]) {
            ([topic], _) | ([], [topic]) => Ok(*topic),
            ([], []) => Err(CliError::usage(self.unknown_topic_message(name))),
            ([], topics) => match topics.iter().find(|topic| topic.name() == name) {
                Some(topic) => Ok(*topic),
                None => Err(ambiguity_error("tests start with", name, topics)),
            },
            (topics, _) => Err(ambiguity_error("functions are named", name, topics)),
        }
    }

    /// Returns the topic for the next task.
    pub fn topic_of_task(&self, next: &NextTask<'_>) -> Option<Topic<'_>> {
        match next {
            NextTask::Write(next_part, next_function) => self.functions().find(|topic| {
                matches!(topic, Topic::Function { part, function, .. }
                    if part.lab == next_part.lab && function.name == next_function.name)
            }),
            NextTask::Fix(_, test) => self.tests().find(|topic| topic.name() == test.name),
            NextTask::Run(_) | NextTask::Done => None,
        }
    }

    /// Returns a topic for each function that has hints.
    fn functions(&self) -> impl Iterator<Item = Topic<'_>> {
        let mut topics = Vec::new();
        for (part, part_hints) in self.course.parts.iter().zip(&self.parts) {
            for hints in &part_hints.functions {
                let function = part.functions.iter().find(|function| function.name == hints.name);
                let Some(function) = function else { continue };
                let all_hints = self.parts.iter().flat_map(|part| &part.functions);
                let is_ambiguous = all_hints.filter(|other| other.name == hints.name).count() > 1;
                topics.push(Topic::Function { part, function, hints, is_ambiguous });
            }
        }
        topics.into_iter()
    }

    /// Returns a topic for each test that has hints.
    fn tests(&self) -> impl Iterator<Item = Topic<'_>> {
        self.parts.iter().flat_map(|part| &part.tests).map(|hints| {
            let mut tests = self.course.parts.iter().flat_map(|part| &part.tests);
            Topic::Test(tests.find(|test| test.name == hints.name), hints)
        })
    }

    fn unknown_topic_message(&self, name: &str) -> String {
        let names: Vec<String> =
            self.functions().chain(self.tests()).map(|topic| topic.name()).collect();
        let prefix = format!("no hint for `{name}`");
        match &suggest::nearest(name, &names)[..] {
            [] => format!(
                "{prefix}; expected a function, a test or a rule, for example execute, lab2a_02 or \
                 E3. Run `cargo labs hint` with no arguments to get a hint for your next task, or name \
                 the test that has failed"
            ),
            suggestions => format!("{prefix}; did you mean {}?", tracecheck::join_or(suggestions)),
        }
    }
}

fn ambiguity_error(description: &str, name: &str, topics: &[Topic<'_>]) -> CliError {
    let names: Vec<String> = topics.iter().map(Topic::name).collect();
    let names = list(names.iter().map(String::as_str));
    CliError::usage(format!("{} {description} `{name}`: {names}. Choose one of them", topics.len()))
}

impl Topic<'_> {
    /// Returns the topic's name on the command line.
    pub fn name(&self) -> String {
        match self {
            Topic::Function { part, function, is_ambiguous: true, .. } => {
                format!("{}:{}", part.lab, function.name)
            }
            Topic::Function { function, .. } => function.name.clone(),
            Topic::Test(_, hints) => hints.name.clone(),
            Topic::Rule(rule, _) => rule.id.to_owned(),
        }
    }

    /// Returns whether `name` refers to this function, with or without its part.
    fn is_function(&self, name: &str) -> bool {
        let Topic::Function { part, function, .. } = self else { return false };
        match name.split_once(':') {
            Some((lab, name)) => lab.trim() == part.lab && name.trim() == function.name,
            None => name == function.name,
        }
    }

    pub(super) fn title(&self) -> String {
        match self {
            Topic::Function { part, function, .. } => match &function.location {
                Some(location) => {
                    format!(
                        "{} ({}), {}, line {}",
                        function.name, part.lab, location.file, location.line
                    )
                }
                None => format!("{} ({})", function.name, part.lab),
            },
            Topic::Test(test, hints) => {
                let result = match test {
                    None | Some(Test { result: Outcome::Unknown, .. }) => "",
                    Some(Test { result: Outcome::Passed, .. }) => ", which passed in the last run",
                    Some(Test { is_stale: true, .. }) => {
                        ", which failed before your latest changes"
                    }
                    Some(_) => ", which fails",
                };
                format!("{}{result}", hints.name)
            }
            Topic::Rule(rule, _) => format!("Rule {} ({})", rule.id, rule.source),
        }
    }

    /// Describes what the function, test or rule requires, if known.
    pub(super) fn task(&self) -> Option<String> {
        match self {
            Topic::Function { function, .. } => {
                let task = function.location.as_ref()?.task.as_ref()?;
                Some(format!("Task: {}.", task.trim_end_matches('.')))
            }
            Topic::Test(test, _) => {
                Some(format!("What it tests: {}", (*test)?.description.as_ref()?))
            }
            Topic::Rule(rule, _) => Some(rule.sentence.to_owned()),
        }
    }

    /// Returns the hint for the given level, starting at 1.
    pub fn hint(&self, level: u8) -> String {
        match self {
            Topic::Function { hints, .. } | Topic::Test(_, hints) => match level {
                1 => hints.question.clone(),
                2 => hints.idea.clone(),
                _ => hints.steps.clone(),
            },
            Topic::Rule(rule, hint) => match (level, hint) {
                (1, _) => format!(
                    "Which events in your report violate this rule? `cargo tracecheck explain {}` \
                     shows a run that breaks it.",
                    rule.id
                ),
                (3, Some(hint)) => hint.steps.clone(),
                _ => rule.explanation.to_owned(),
            },
        }
    }

    /// Returns what to do after the last hint: a sentence and a command.
    pub(super) fn after_last_hint(&self) -> (&'static str, String) {
        match self {
            Topic::Function { part, .. } => (
                "That was the last hint. To run the tests:",
                format!("cargo labs run {}", part.lab),
            ),
            Topic::Test(Some(Test { name, result: Outcome::Failed(seed), .. }), _) => (
                "That was the last hint. To see what happened in the failing run:",
                format!("cargo labs replay {name} {seed}"),
            ),
            Topic::Test(_, hints) => (
                "That was the last hint. To run the test again:",
                format!("cargo labs run {}", hints.name),
            ),
            Topic::Rule(rule, _) => (
                "That was the last hint. To see a run that breaks the rule:",
                format!("cargo tracecheck explain {}", rule.id),
            ),
        }
    }
}
