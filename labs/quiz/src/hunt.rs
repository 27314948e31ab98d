//! `cargo labs hunt`: plants a small bug in a copy of the student's code.
//!
//! A suitable bug is neither too easy nor too hard to find: some of the part's tests fail, but no
//! more than half if the part has such a bug. It violates a rule or a test expectation rather than
//! causing a panic, the debugger shows the failure within a limited number of steps, and the
//! compiler emits no new warnings.

use crate::changed::{MutatedProgram, UNCHANGED, rust_part, with_change};
use crate::cli::HuntArguments;
use crate::maker::QuestionGenerator;
use crate::question::{describe_change, format_diff};
use anyhow::Context;
use labs::error::CliError;
use labs::files::{self, Files};
use labs::step::convert_run;
use labs::targets::Workspace;
use mutator::sharing;
use mutator::sources::GeneratedMutant;
use mutator::tree::Tree;
use scenario::line::{CauseKind, RunLine, RunVerdict};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::ExitCode;

/// The number of changes to try before giving up.
const MAX_CHANGES: usize = 120;

/// The maximum length of a failing run, so that students can step through it to the end.
const MAX_STEPS: usize = 200;

/// A planted bug.
#[derive(Clone, Debug)]
pub struct PlantedBug {
    /// The change that introduces the bug.
    pub change: GeneratedMutant,
    /// The tests that fail because of it.
    pub failing_tests: Vec<String>,
    /// The total number of tests in the part.
    pub test_count: usize,
    /// The rules and test expectations that it breaks.
    pub broken_checks: BTreeSet<String>,
    /// The number of debugger steps in the shortest failing run. `None` if the debugger cannot show
    /// any of these runs.
    pub step_count: Option<usize>,
}

/// Whether a change can be planted.
enum Evaluation {
    Suitable(Box<PlantedBug>),
    /// More tests fail than are allowed.
    TooEasy,
    Unsuitable,
}

/// Runs the command.
///
/// # Errors
/// Returns an error if the code cannot be built or run, or the copy cannot be written.
pub fn main(arguments: &HuntArguments) -> Result<ExitCode, CliError> {
    let workspace = Workspace::current()?;
    let part = &rust_part(&workspace, &arguments.part)?.lab;
    let solution_file =
        sharing::copy_directory(&workspace.root, "mutants")?.join(format!("hunt-{part}.txt"));
    if arguments.reveal {
        return reveal(&solution_file, part);
    }

    let default_dir =
        workspace.root.parent().unwrap_or(&workspace.root).join(format!("hunt-{part}"));
    let folder = arguments.folder.clone().unwrap_or(default_dir);
    if arguments.measure.is_none() && folder.exists() {
        return Err(CliError::usage(format!(
            "{} already exists; choose another directory with --folder, or delete it",
            folder.display()
        )));
    }

    let seed = arguments.seed.unwrap_or_else(|| fastrand::u64(..1_000_000));
    let program = MutatedProgram::open(&workspace, part, arguments.changes)?;
    let mut generator = QuestionGenerator::new(program, part, seed)?;
    if let Some(count) = arguments.measure {
        return measure(&mut generator, count);
    }

    let planted_bug = generator.find_bug(&workspace)?;
    let solution_text = format!(
        "{}\nFailing tests: {}.\n",
        format_diff(&planted_bug.change, &generator.program().sources),
        planted_bug.failing_tests.join(", ")
    );
    plant(&workspace, &planted_bug.change, generator.program(), &folder)?;
    // The solution stays outside the copy, because instructors hand out copies in exams.
    std::fs::write(&solution_file, solution_text)
        .with_context(|| format!("cannot write {}", solution_file.display()))?;
    print_instructions(&planted_bug, &workspace.root, &folder, part, seed);
    Ok(ExitCode::SUCCESS)
}

/// Prints the bug that was last planted in a part.
fn reveal(solution_file: &Path, part: &str) -> Result<ExitCode, CliError> {
    let text = std::fs::read_to_string(solution_file).map_err(|_| {
        CliError::usage(format!(
            "no {part} bug has been planted from this workspace. If this is the copy with the bug, \
             run the command in your own workspace; to plant a bug, run `cargo labs hunt {part}`"
        ))
    })?;
    print!("{text}");
    Ok(ExitCode::SUCCESS)
}

fn print_instructions(planted_bug: &PlantedBug, root: &Path, folder: &Path, part: &str, seed: u64) {
    println!(
        "{} contains a copy of your code with one small bug in {part}. At least {} of the part's \
         {} tests fail because of it.\n\n  cd {}\n  cargo test -p {} {part}\n\nFind the bug, fix \
         it, and explain in one sentence what was wrong. Any fix that makes all tests pass is \
         accepted. The first build takes a few minutes.\n\nBack in {}:\n  To see the bug: cargo \
         labs hunt {part} --reveal\n  To plant the same bug again, delete the copy and run: cargo \
         labs hunt {part} --seed {seed}",
        folder.display(),
        planted_bug.failing_tests.len(),
        planted_bug.test_count,
        folder.display(),
        planted_bug.change.package,
        root.display(),
    );
}

/// Samples `count` bugs and prints how hard each is to find, as one line of JSON per bug.
fn measure(generator: &mut QuestionGenerator, count: usize) -> Result<ExitCode, CliError> {
    let mut remaining = count;
    for number in generator.candidates()? {
        if remaining == 0 {
            break;
        }
        let Evaluation::Suitable(bug) = generator.evaluate(number, generator.count_tests() / 2)?
        else {
            continue;
        };
        let line = json!({
            "change": describe_change(&bug.change, &generator.program().sources),
            "noticed_by": bug.failing_tests,
            "tests": bug.test_count,
            "breaks": bug.broken_checks,
            "steps": bug.step_count,
        });
        println!("{line}");
        remaining -= 1;
    }
    if count > 0 && remaining == count {
        return Err(CliError::failed(
            "cannot measure: found no suitable bug that fails at most half of the tests. Choose \
             another part",
        ));
    }
    Ok(ExitCode::SUCCESS)
}

/// Writes a copy of the workspace, with this change applied, to a new directory. Git history, build
/// artifacts and results of earlier runs are left out.
fn plant(
    workspace: &Workspace,
    change: &GeneratedMutant,
    program: &MutatedProgram,
    dir: &Path,
) -> Result<(), CliError> {
    let mut files = labs::kit_files::read(&workspace.root)?;
    files.insert(
        change.path.clone(),
        change.mutant.apply(program.sources.text(&change.path)).into_bytes(),
    );
    write_copy(&files, dir)
}

/// Writes files to a new directory.
///
/// # Errors
/// Returns an error if the directory exists, or a file cannot be written.
pub fn write_copy(files: &Files, dir: &Path) -> Result<(), CliError> {
    // An earlier check is not enough: the search takes minutes, and a path such as `new/..` exists
    // only once its parent does.
    std::fs::create_dir_all(dir.parent().unwrap_or(dir))
        .and_then(|()| std::fs::create_dir(dir))
        .map_err(|error| {
            CliError::usage(format!(
                "cannot create {}: {error}; choose another directory with --folder",
                dir.display()
            ))
        })?;
    Ok(files::write(files, dir)?)
}

impl QuestionGenerator {
    /// Selects a suitable bug.
    ///
    /// # Errors
    /// Returns an error if the unchanged code fails a test, a program cannot be started, or no
    /// change is suitable.
    pub fn find_bug(&mut self, workspace: &Workspace) -> Result<PlantedBug, CliError> {
        let mut candidates = self.candidates()?;
        candidates.truncate(MAX_CHANGES);
        // If all of a part's tests run the same few lines, any bug in them fails most of the tests.
        for max_failures in [self.count_tests() / 2, self.count_tests()] {
            for number in std::mem::take(&mut candidates) {
                match self.evaluate(number, max_failures)? {
                    Evaluation::Suitable(bug) => {
                        if compiles_without_warnings(workspace, &bug.change, &self.program)? {
                            return Ok(*bug);
                        }
                    }
                    Evaluation::TooEasy => candidates.push(number),
                    Evaluation::Unsuitable => {}
                }
            }
        }
        Err(CliError::failed("cannot plant a bug: no small change to this code is suitable"))
    }

    /// Returns the changes in the functions that students write for this part, in random order.
    fn candidates(&mut self) -> Result<Vec<usize>, CliError> {
        // A test failure that occurs even without the change would be blamed on the planted bug.
        let baseline = self.run_all_tests(UNCHANGED, |_| false)?;
        if let Some(failed_run) = baseline.iter().find(|line| line.verdict != RunVerdict::Pass) {
            return Err(CliError::usage(format!(
                "cannot plant a bug: {0} does not pass with seed {1} even without one. To see why, \
                 run `cargo labs replay {0} {1}`",
                failed_run.scenario, failed_run.seed
            )));
        }
        if let Some(name) = self.unfinished_test(&baseline) {
            return Err(CliError::usage(format!(
                "cannot plant a bug: the tests crashed or timed out before {name} had a result. To \
                 see why, run `cargo labs run {name}`"
            )));
        }
        let mut numbers: Vec<usize> = (1..=self.program.changes.len()).collect();
        self.rng.shuffle(&mut numbers);
        numbers.retain(|number| self.belongs_to_part(*number));
        Ok(numbers)
    }

    /// Evaluates this change as a bug.
    fn evaluate(&self, number: usize, max_failures: usize) -> Result<Evaluation, CliError> {
        let test_count = self.count_tests();
        let lines =
            self.run_all_tests(number, |lines| !is_suitable(&failed_runs(lines), max_failures))?;
        let mut failed = failed_runs(&lines);
        if failed.len() > max_failures {
            return Ok(Evaluation::TooEasy);
        }
        // A run that does not finish cannot be shown in the debugger.
        if failed.is_empty()
            || !is_suitable(&failed, max_failures)
            || self.unfinished_test(&lines).is_some()
        {
            return Ok(Evaluation::Unsuitable);
        }
        let failing_tests = failed.iter().map(|line| line.scenario.clone()).collect();

        // Check that students can step through the shortest failing run.
        failed.sort_by_key(|line| line.events);
        let steps = failed.iter().find_map(|line| self.count_steps(number, line));
        if steps.is_some_and(|steps| steps > MAX_STEPS) {
            return Ok(Evaluation::Unsuitable);
        }
        let broken_checks = failed.iter().filter_map(|line| broken_check(line)).collect();
        Ok(Evaluation::Suitable(Box::new(PlantedBug {
            change: self.change(number).clone(),
            failing_tests,
            test_count,
            broken_checks,
            step_count: steps,
        })))
    }

    /// Returns the number of steps that the debugger shows for this run.
    fn count_steps(&self, number: usize, line: &RunLine) -> Option<usize> {
        if !self.program.has_scripts() {
            return None;
        }
        let suite = self.program.suites.first()?;
        let program = with_change(&suite.binary, number);
        let (script, _) =
            convert_run(&program, &line.scenario, line.seed, &self.program.root).ok()?;
        Some(script.steps.len())
    }
}

fn failed_runs(lines: &[RunLine]) -> Vec<&RunLine> {
    lines.iter().filter(|line| line.verdict != RunVerdict::Pass).collect()
}

/// Whether at most this many tests fail, and each because of a rule or an expectation. A test
/// stops at its first failure, so none is counted twice.
fn is_suitable(failed: &[&RunLine], max_failures: usize) -> bool {
    failed.len() <= max_failures && failed.iter().all(|line| broken_check(line).is_some())
}

/// Returns the rule or test expectation that this run breaks. Returns `None` if the code panicked
/// or did not finish.
fn broken_check(line: &RunLine) -> Option<String> {
    let cause = line.cause.as_ref()?;
    match cause.kind {
        CauseKind::Rule => cause.rule.clone(),
        CauseKind::Expectation => Some(cause.sentence.clone()),
        _ => None,
    }
}

/// Whether the change compiles without new warnings. A warning would give away the line.
fn compiles_without_warnings(
    workspace: &Workspace,
    change: &GeneratedMutant,
    program: &MutatedProgram,
) -> Result<bool, CliError> {
    let files = labs::kit_files::read(&workspace.root)?;
    let mut tree = Tree::open(&workspace.root, &files)?;
    let packages = BTreeSet::from([program.sources.package(&change.path)]);
    let original = program.sources.text(&change.path).to_owned();
    let before =
        tree.warnings(&BTreeMap::from([(change.path.clone(), original.clone())]), &packages)?;
    let after = tree.warnings(
        &BTreeMap::from([(change.path.clone(), change.mutant.apply(&original))]),
        &packages,
    )?;
    Ok(after.len() <= before.len())
}
