//! `cargo labs quiz --script`: the student writes a script that makes their code and a changed copy
//! of it behave differently. Unlike a multiple-choice answer, this cannot be guessed.

use crate::changed::{MutatedProgram, UNCHANGED, with_change};
use crate::cli::{self, Arguments};
use crate::fork::{Fork, describe_state};
use crate::maker::QuestionGenerator;
use crate::played::{ForkOutcomes, ReplayedRun};
use crate::question::{Moment, change_location, format_diff};
use crate::run::Trace;
use crate::what_next::{Rows, format_table};
use anyhow::Context;
use labs::error::CliError;
use labs::step::Script;
use labs::targets::{Binary, Workspace};
use mutator::coverage::blocks_covered_by;
use mutator::sharing;
use scenario::ddmin;
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::process::ExitCode;
use tracecheck::schema::Record;

/// The change that the student was last asked about, and the code it belongs to.
#[derive(Debug, Serialize, Deserialize)]
struct ScriptQuestion {
    /// The fingerprint of the program.
    #[serde(rename = "code")]
    fingerprint: String,
    /// The number of the change, counting from 1.
    number: usize,
    /// A run in which the change has an effect.
    #[serde(rename = "shown_in")]
    example: Script,
}

/// Asks for a script, checks the student's script, or prints a short solution.
///
/// # Errors
/// Returns an error if the code cannot be built or run, or the script cannot be played.
pub fn main(
    workspace: &Workspace,
    arguments: &Arguments,
    script: Option<&Path>,
) -> Result<ExitCode, CliError> {
    let part = &arguments.part;
    let program = MutatedProgram::open(workspace, part, arguments.changes)?;
    let question_file =
        sharing::copy_directory(&workspace.root, "mutants")?.join(format!("script-{part}.json"));
    let mut generator = QuestionGenerator::new(program, part, cli::seed(arguments))?;
    generator.with_scripts = true;
    if script.is_none() && !arguments.reveal {
        return ask(&mut generator, part, &question_file);
    }

    // Load the question that was asked last. It must be about the current code.
    let advice = format!("start with `cargo labs quiz {part} --script`");
    let question: ScriptQuestion = std::fs::read(question_file)
        .ok()
        .and_then(|text| serde_json::from_slice(&text).ok())
        .ok_or_else(|| CliError::usage(format!("there is no current script question; {advice}")))?;
    if question.fingerprint != generator.program().fingerprint {
        return Err(CliError::usage(format!(
            "your code has changed since the script question was asked; {advice}"
        )));
    }
    let mut exit_code = ExitCode::SUCCESS;
    if let Some(script) = script {
        exit_code = judge(&generator, question.number, script)?;
    }
    if arguments.reveal {
        reveal(&generator, &question);
    }
    Ok(exit_code)
}

/// Selects a change, shows it, and stores the question.
fn ask(
    generator: &mut QuestionGenerator,
    part: &str,
    question_file: &Path,
) -> Result<ExitCode, CliError> {
    let Some((number, moment)) = generator
        .find_in_runs(|generator, replayed, _| Ok(generator.visible_change_in(replayed)))?
    else {
        return Err(CliError::failed(format!(
            "no small change to this code has a visible effect in a script for {part}"
        )));
    };
    let program = generator.program();
    let question =
        ScriptQuestion { fingerprint: program.fingerprint.clone(), number, example: moment.script };
    std::fs::write(question_file, serde_json::to_vec(&question).unwrap_or_default())
        .with_context(|| format!("cannot write {}", question_file.display()))?;
    println!(
        "What if your code had this change?\n\n{}\nWrite a script in which this change makes a \
         server behave differently. You can start like this:\n\n  {}\n  timeout s1\n\nThe script \
         language is described in raft/tests/labs/script/mod.rs. To check your script: cargo labs \
         quiz {part} --script FILE",
        format_diff(generator.change(number), &program.sources),
        question.example.head.replace('\n', "\n  ")
    );
    Ok(ExitCode::SUCCESS)
}

/// Removes all unnecessary steps from the script, and prints the shortest version that still shows
/// the difference.
fn reveal(generator: &QuestionGenerator, question: &ScriptQuestion) {
    let file = generator.temp_dir().join("short.script");
    let format_script = |steps: &[String]| {
        Script { head: question.example.head.clone(), steps: steps.to_vec() }.text()
    };
    let binary = &generator.program().suites[0].binary;
    let find_fork = |steps: &[String]| {
        std::fs::write(&file, format_script(steps)).ok()?;
        let original = play_script(binary, UNCHANGED, &file).ok().filter(Trace::passed)?;
        let changed = play_script(binary, question.number, &file).ok()?;
        Fork::between(&original, &changed)
    };
    let minimal_steps = ddmin(&question.example.steps, |steps| find_fork(steps).is_some());
    print!("{}", format_script(&minimal_steps));
}

/// Checks whether the student's script shows the effect of the change with this number.
fn judge(
    generator: &QuestionGenerator,
    number: usize,
    script: &Path,
) -> Result<ExitCode, CliError> {
    let script = std::path::absolute(script)
        .and_then(|script| std::fs::File::open(&script).map(|_| script))
        .map_err(|error| {
            CliError::usage(format!("cannot open the script {}: {error}", script.display()))
        })?;

    let binary = &generator.program().suites[0].binary;
    let original = play_script(binary, UNCHANGED, &script)?;
    let other = play_script(binary, number, &script)?;
    if let Some(description) = describe_divergence(&original, &other) {
        println!("Correct: the two versions behave differently.\n\n{description}");
        return Ok(ExitCode::SUCCESS);
    }

    // Help the student by saying whether the script reaches the changed code.
    let change = generator.change(number);
    let covered = blocks_covered_by(binary, |probe| probe.play(&script, None).map(drop))?;
    let location = change_location(change);
    let hint = if covered.contains(&change.block) {
        format!("The script reaches {location}, but the change makes no difference there.")
    } else {
        format!("The script never reaches {location}.")
    };
    println!("Both versions behave the same. {hint}");
    if let Some(cause) = original.line.cause {
        println!(
            "The script stops early: {} To see the run: cargo labs play {}",
            cause.sentence,
            script.display()
        );
    }
    Ok(ExitCode::from(1))
}

/// Describes where these runs diverge and what happens then. Returns `None` if they are the same.
fn describe_divergence(original: &Trace, other: &Trace) -> Option<String> {
    let (index, rest) = original.diverges_from(other)?;
    let records = original.records();
    let (before, original_rest) = records.split_at(index.min(records.len()));
    let fork = Fork::at(&records, index, &rest);
    Some(format!(
        "{}\nThen your code does this:\n\n{}\nWith the change, it does this instead:\n\n{}",
        format_table(before.iter(), Rows::Last),
        describe_next(fork, original_rest),
        describe_next(fork, &rest)
    ))
}

/// Describes the rest of the fork's step, or without a fork the next record, and the resulting
/// state.
fn describe_next(fork: Option<Fork>, rest: &[Record]) -> String {
    let step: Vec<&Record> = match fork {
        Some(fork) => fork.step.remaining_records(rest).collect(),
        None => rest.iter().take(1).collect(),
    };
    let mut text = format_table(step.iter().copied(), Rows::First);
    let last_state = step.iter().rev().find_map(|record| Some((record.at.node, record.state?)));
    if let Some((node, state)) = last_state {
        text += &format!("  {node} {}.\n", describe_state(&state));
    }
    text
}

impl QuestionGenerator {
    /// Selects a change that affects this run, and returns it with the run up to that point as a
    /// script.
    fn visible_change_in(&mut self, replayed: &ReplayedRun) -> Option<(usize, Moment)> {
        let script = &replayed.run.script.as_ref()?.script;
        let mut divergences = Vec::new();
        for ForkOutcomes { fork, outcomes } in self.unused_forks(replayed) {
            let changes =
                outcomes.values().flatten().filter(|number| self.belongs_to_part(**number));
            divergences.extend(changes.map(|number| (*number, fork.step.t_ns)));
        }
        let (number, t_ns) = self.rng.choice(&divergences).copied()?;
        Some((number, Moment::at(script, t_ns)))
    }
}

/// Plays a script with the change that has this number.
fn play_script(binary: &Binary, number: usize, script: &Path) -> Result<Trace, CliError> {
    Trace::from_script(&with_change(binary, number), script)
}
