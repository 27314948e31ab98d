//! `cargo grade interview`: generates a sheet of questions about each student's own code, for use
//! in a short interview.
//!
//! The questions come from `cargo labs quiz`, run in a checkout of the submission with students'
//! programs in the sandbox. Students can therefore practise with the same kind of question, and the
//! examiner need not know the code. All students get the same number of questions of each kind, and
//! no question is used twice.
//!
//! Several functions return a nested `Result`. The outer error stops the command. The inner one
//! says why one student gets no questions, and goes on that student's sheet.

mod sheet;
mod stored_questions;

use crate::cli::InterviewArguments;
use crate::commands::checkout;
use crate::commands::locked;
use crate::grades::gradebook::{Gradebook, Row};
use crate::grades::lookup;
use crate::grades::record::Status;
use crate::grades::store::{Store, hash};
use crate::runner::kit::Kit;
use crate::runner::prepared::KitArtifacts;
use anyhow::{Context, anyhow};
use labs::error::CliError;
use labs::files::{self, Files};
use labs::student_files::{CORE_DIR, OWN_CORE, PYTHON_CORE, Part};
use raftlab_cargo::Failure;
use serde::{Deserialize, Serialize};
use sheet::Sheet;
use starter::Handout;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Output, Stdio};
use stored_questions::QuestionCache;
pub(crate) use stored_questions::cache_key;

const TASKS: &str = include_str!("tasks.toml");
const QUIZ_DIRS: [&str; 2] = ["labs/quiz/", "labs/mutator/"];
/// The number of modified versions of a submission to build. This is enough for a few questions or
/// one bug; building all versions takes three times as long.
pub(crate) const MAX_CHANGES: &str = "150";
/// Maximum number of attempts to replace a question that another student already has.
const MAX_TRIES: u64 = 3;

/// A requirements change to discuss with the student.
#[derive(Clone, Debug, Deserialize)]
struct Task {
    part: String,
    task: String,
    #[serde(rename = "where")]
    location: String,
    #[serde(rename = "breaks")]
    risks: String,
}

#[derive(Debug, Deserialize)]
struct Tasks {
    task: Vec<Task>,
}

/// A question, as printed by `cargo labs quiz --json`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Question {
    test: String,
    seed: u64,
    #[serde(rename = "before")]
    diagram_before: String,
    text: String,
    choices: Vec<Choice>,
    #[serde(rename = "right")]
    correct_choice: usize,
    #[serde(rename = "after")]
    diagram_after: String,
    lines: Vec<String>,
    source: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Choice {
    text: String,
    #[serde(rename = "why")]
    reason: String,
}

/// What identifies a question: what it shows, and its text.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct QuestionKey {
    diagram: String,
    text: String,
}

impl Question {
    fn key(&self) -> QuestionKey {
        QuestionKey { diagram: self.diagram_before.clone(), text: self.text.clone() }
    }
}

/// Derives the seed for a student's questions or bug. It does not depend on other students, so
/// later runs produce the same result.
pub(crate) fn student_seed(id: &str, seed: u64) -> u64 {
    xxhash_rust::xxh3::xxh3_64_with_seed(id.as_bytes(), seed)
}

/// Runs the command.
///
/// # Errors
/// Returns an error if the part has no grades or the sheets cannot be written.
pub fn main(arguments: &InterviewArguments) -> Result<ExitCode, CliError> {
    let store = Store::open(&arguments.grades.grades)?;
    let part = arguments.part.to_lowercase();
    let rows = submitted_rows(&store, &arguments.student, &part)?;
    let tasks: Tasks = toml_edit::de::from_str(TASKS).expect("the tasks are validated by a test");
    let part_tasks: Vec<&Task> = tasks.task.iter().filter(|task| task.part == part).collect();
    std::fs::create_dir_all(&arguments.out).map_err(|error| {
        CliError::usage(format!("cannot create {}: {error}", arguments.out.display()))
    })?;
    let kit = Kit::discover()?;
    let is_released = store.released_parts(&kit.student_files)?.contains(&part);

    // Load the questions that an earlier run has generated from the same inputs.
    let version = questions_version(&kit)?;
    let count = arguments.questions.get();
    let mut cache = QuestionCache::load(&store, &arguments.out, &rows, |row| {
        format!("{count} {}", cache_key(row, &part, &version, arguments.seed))
    });
    if cache.count() > 0 {
        note!("{} of {} already have questions", cache.count(), rows.len());
    }

    // The generator is built on first use, so nothing is built if all students have questions.
    let mut generator = None;
    let mut without_questions = 0;
    for (number, row) in rows.iter().enumerate() {
        let id = &row.member.id;
        let seed = student_seed(id, arguments.seed);
        let questions = cache.get_or_create(number, id, |used_keys| {
            note!("{} of {}: {id}", number + 1, rows.len());
            let generator: &QuizGenerator = match &mut generator {
                Some(generator) => generator,
                empty_slot => empty_slot.insert(QuizGenerator::new()?),
            };
            generator.questions_for(&store, row, &part, count, seed, used_keys)
        })?;
        if questions.is_err() {
            without_questions += 1;
        }

        // Write the student's sheet. The seed selects one of the part's tasks, if it has any.
        let task = part_tasks.get(seed as usize % part_tasks.len().max(1)).copied();
        let is_solution =
            kit.is_solution(&part, &store.load_files(&row.student.parts[&part].files)?);
        let code = code_up_to(&kit, &store, row, &part)?;
        let sheet = Sheet { row, part: &part, questions, task, is_solution, is_released, code };
        let file = arguments.out.join(format!("{id}.html"));
        std::fs::write(&file, sheet.html())
            .with_context(|| format!("cannot write {}", file.display()))?;
    }

    say!(
        "{} contains sheets for {} students, ready to print or read on screen.",
        arguments.out.display(),
        rows.len()
    );
    if without_questions > 0 {
        say!(
            "{without_questions} of them have no questions. Their sheets explain why and suggest \
             what to ask instead."
        );
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the version of everything but a student's code that questions depend on: the kit, the
/// quiz itself, and the reference solution that it compares the code with.
fn questions_version(kit: &Kit) -> Result<String, CliError> {
    let quiz = labs::fingerprint::hash_files(&kit.starter, |path| {
        QUIZ_DIRS.iter().any(|folder| path.starts_with(folder))
    })?;
    Ok(format!("{}-{quiz}-{}", kit.version, hash(&kit.reference)))
}

/// Returns the grades of the students who submitted this part, restricted to `students` if any are
/// given.
///
/// # Errors
/// Returns an error if a student is unknown or nobody submitted the part.
pub(crate) fn submitted_rows(
    store: &Store,
    students: &[String],
    part: &str,
) -> Result<Vec<Row>, CliError> {
    let mut rows: Vec<Row> = match students {
        [] => Gradebook::load(store)?.rows,
        names => names
            .iter()
            .map(|name| lookup::rows(store, name))
            .collect::<Result<Vec<_>, _>>()?
            .concat(),
    };
    rows.retain(|row| row.student.parts.contains_key(part));
    if rows.is_empty() {
        return Err(CliError::usage(format!(
            "there are no submissions for {part}. Grade a class first with `cargo grade run`"
        )));
    }
    Ok(rows)
}

/// Returns the code that questions about this part can depend on: the student's files up to that
/// part, and the kit's file that calls the functions of a Raft core.
fn code_up_to(kit: &Kit, store: &Store, row: &Row, part: &str) -> Result<Files, CliError> {
    let mut code = store.load_graded_files(&row.student)?;
    let parts = kit.student_files.up_to(part).map_err(CliError::usage)?;
    if code.contains_key(PYTHON_CORE) && kit.has_python_version(part) {
        code.retain(|path, _| path == PYTHON_CORE);
        return Ok(code);
    }
    code.retain(|path, _| parts.iter().any(|part| part.files.contains(path)));
    if kit.student_files.part(part).is_some_and(Part::is_core) {
        code.retain(|path, _| path.starts_with(CORE_DIR));
        let path = format!("{CORE_DIR}guided.rs");
        if !code.contains_key(OWN_CORE)
            && let Some(dispatcher) = kit.starter.get(&path)
        {
            code.insert(path, dispatcher.clone());
        }
    }
    Ok(code)
}

/// What `quiz` or `hunt` printed, and whether it succeeded.
pub(crate) struct ToolOutput {
    pub(crate) stdout: String,
    pub(crate) result: anyhow::Result<()>,
}

/// Generates questions about submissions and plants bugs in them.
pub(crate) struct QuizGenerator {
    pub(crate) kit: Kit,
    quiz: PathBuf,
    /// The program that plants a bug, for `cargo grade exam`.
    pub(crate) hunt: PathBuf,
    /// The folder for the checkout.
    folder: PathBuf,
}

impl QuizGenerator {
    /// Builds the required programs.
    ///
    /// # Errors
    /// Returns an error if the build fails.
    pub(crate) fn new() -> Result<QuizGenerator, CliError> {
        let kit = Kit::discover()?;
        let programs = raftlab_cargo::build_programs(&kit.root, &["quiz", "hunt"])
            .context("cannot build the quiz")?;
        let target = raftlab_cargo::target_dir(&kit.root).map_err(CliError::failed)?;
        Ok(QuizGenerator {
            kit,
            quiz: programs[0].clone(),
            hunt: programs[1].clone(),
            folder: target.join("interview"),
        })
    }

    /// Creates a checkout of the submission. It replaces the previous one, so that common crates
    /// are built only once.
    ///
    /// # Errors
    /// Returns an error if the checkout cannot be written.
    pub(crate) fn checkout(&self, store: &Store, row: &Row) -> Result<PathBuf, CliError> {
        let folder = self.folder.clone();
        checkout::write(&self.kit, store.load_graded_files(&row.student)?, &folder)?;
        Ok(folder)
    }

    /// Writes the starter, solved up to this part, to the checkout folder.
    ///
    /// # Errors
    /// Returns an error if the files cannot be written.
    pub(crate) fn checkout_solution(&self, part: &str) -> Result<PathBuf, CliError> {
        let handout = Handout { solved: Some(part), ..Handout::default() };
        let files = starter::generate(&self.kit.root, &handout).map_err(CliError::usage)?;
        let folder = self.folder.clone();
        files::mirror(&files, &folder)?;
        Ok(folder)
    }

    /// Runs `quiz` or `hunt` on the code in this folder. Programs built from that code run in the
    /// sandbox.
    ///
    /// # Errors
    /// Returns an error if the program cannot be started.
    pub(crate) fn run(
        &self,
        program: &Path,
        arguments: &[&str],
        folder: &Path,
    ) -> Result<ToolOutput, CliError> {
        let mut command = Command::new(program);
        command.args(arguments).current_dir(folder).stdin(Stdio::null());
        command.env("CARGO_BUILD_WARNINGS", "warn");
        command.envs(locked::variables(&KitArtifacts::judge_path(&self.kit))?);
        let output =
            command.output().with_context(|| format!("cannot start {}", program.display()))?;
        let result =
            if output.status.success() { Ok(()) } else { Err(command_error(&command, &output)) };
        Ok(ToolOutput { stdout: String::from_utf8_lossy(&output.stdout).into_owned(), result })
    }

    /// Checks out a student's code and returns questions about a part, or why there are none.
    fn questions_for(
        &self,
        store: &Store,
        row: &Row,
        part: &str,
        count: usize,
        seed: u64,
        used_keys: &mut BTreeSet<QuestionKey>,
    ) -> Result<anyhow::Result<Vec<Question>>, CliError> {
        let folder = self.checkout(store, row)?;

        // A part that consists of scripts gets questions about the part that they are for.
        let student_files = &self.kit.student_files;
        let topic =
            student_files.part(part).and_then(|part| part.scripts_for.as_deref()).unwrap_or(part);
        let questions = self.questions(&folder, &[topic], count, seed, used_keys)?;

        let has_enough = questions.as_ref().is_ok_and(|questions| questions.len() == count);
        let results = &row.student.parts[part].results;
        let is_correct = results.iter().all(|result| result.status == Status::Passed);
        if has_enough || !is_correct || !student_files.part(topic).is_some_and(Part::is_core) {
            return Ok(questions);
        }

        // A correct core gave too few questions, so ask about the tests' runs instead. A single
        // step may depend on hash order or a clock, but in a run the seed determines those.
        let about_runs = self.questions(&folder, &[topic, "--runs"], count, seed, used_keys)?;
        Ok(about_runs.or(questions))
    }

    /// Returns questions about the submission in this folder, avoiding those in `used_keys`, or an
    /// explanation if there are none. `topic` is the part, followed by any options for the quiz.
    fn questions(
        &self,
        folder: &Path,
        topic: &[&str],
        count: usize,
        seed: u64,
        used_keys: &mut BTreeSet<QuestionKey>,
    ) -> Result<anyhow::Result<Vec<Question>>, CliError> {
        let mut questions = match self.quiz(folder, topic, 1, count, seed)? {
            Ok(questions) => questions,
            Err(error) => return Ok(Err(error)),
        };
        for (number, question) in questions.iter_mut().enumerate() {
            for attempt in 1..=MAX_TRIES {
                if !used_keys.contains(&question.key()) {
                    break;
                }
                // Try another question of the same kind.
                let replacements =
                    self.quiz(folder, topic, number + 1, 1, seed.wrapping_add(attempt))?;
                if let Some(replacement) = replacements.unwrap_or_default().pop() {
                    *question = replacement;
                }
            }
            used_keys.insert(question.key());
        }
        Ok(Ok(questions))
    }

    /// Generates `count` questions, numbered from `first`. A question's number determines its kind.
    fn quiz(
        &self,
        folder: &Path,
        topic: &[&str],
        first: usize,
        count: usize,
        seed: u64,
    ) -> Result<anyhow::Result<Vec<Question>>, CliError> {
        let first = first.to_string();
        let count = count.to_string();
        let seed = seed.to_string();
        let numeric_options =
            ["--first", &first, "--count", &count, "--seed", &seed, "--changes", MAX_CHANGES];
        let reference = self.kit.root.to_string_lossy();
        let words = [topic, &["--json", "--reference", &reference], &numeric_options].concat();

        let ToolOutput { stdout, result } = self.run(&self.quiz, &words, folder)?;
        let questions: Vec<Question> =
            stdout.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
        if !questions.is_empty() {
            return Ok(Ok(questions));
        }
        let reason = match result {
            Ok(()) => anyhow!("no questions could be generated for this code"),
            Err(error) => error,
        };
        Ok(Err(reason))
    }
}

/// Returns the error with which `quiz` or `hunt` exited. If there is none, the program has crashed,
/// and the error has its command line and all that it printed.
fn command_error(command: &Command, output: &Output) -> anyhow::Error {
    let stderr = format!("\n{}", String::from_utf8_lossy(&output.stderr));
    match (output.status.code(), stderr.rsplit_once("\nerror: ")) {
        (Some(1 | 2), Some((_, error))) => anyhow!("{}", error.trim_end()),
        _ => Failure::new(command, output.status, &output.stderr).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::{TASKS, Tasks};

    #[test]
    fn every_part_has_a_task() {
        let tasks: Tasks = toml_edit::de::from_str(TASKS).expect("the tasks can be parsed");
        let list = labs::student_files::StudentFiles::load(testkit::workspace_root());
        for part in list.expect("it is valid").parts {
            let part = part.lab;
            // An instructor's own labs need none.
            if !part.starts_with("lab") || part == "lab0" {
                continue;
            }
            assert!(tasks.task.iter().any(|task| task.part == part), "{part}");
        }
    }
}
