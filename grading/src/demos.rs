//! `cargo kit demos`: records the demos that `cargo labs demo` shows. Each script is played twice:
//! once with its mutant or in its unsafe mode, and once with the reference. `--check` compares the
//! existing recordings instead.

use crate::bench;
use crate::bench::Course;
use crate::cli::DemosArguments;
use crate::corpus::{self, DEFAULT_PACKAGE, Mutant};
use crate::edit;
use crate::update_status;
use anyhow::Context;
use labs::demo::{BugSource, STORIES, Story};
use labs::error::CliError;
use labs::run::Suite;
use mutator::tree::{BuildOutcome, Tree};
use std::path::Path;
use std::process::ExitCode;

/// Directory of the scripts and recordings.
const DEMOS_DIR: &str = "labs/demos";

/// Runs the command.
pub fn main(arguments: &DemosArguments) -> Result<ExitCode, CliError> {
    let course = Course::discover()?;
    let root = &course.workspace.root;
    let mutants = corpus::mutants(&course.files)?;
    let mut tree = Tree::open(root, &course.files)?;
    let reference = tree.build_reference(DEFAULT_PACKAGE)?;
    let folder = bench::temporary_directory()?;
    let mut recorder =
        Recorder { root, scratch: folder.path(), check_only: arguments.check, changed: Vec::new() };

    for demo in &STORIES {
        let name = demo.name;
        let script = root.join(DEMOS_DIR).join(format!("{name}.script"));
        recorder.record(&reference, &script, &format!("{name}.right.jsonl"))?;

        let wrong_file = format!("{name}.wrong.jsonl");
        match &Story::parse(demo.script)?.bug_source {
            BugSource::Mode(mode) => {
                let unsafe_script = folder.path().join(format!("{name}.script"));
                let text = demo.script.replace("\nmode safe\n", &format!("\nmode {mode}\n"));
                std::fs::write(&unsafe_script, text)
                    .with_context(|| format!("cannot write {}", unsafe_script.display()))?;
                recorder.record(&reference, &unsafe_script, &wrong_file)?;
            }
            BugSource::Mutant(id) => {
                let Some(mutant) = mutants.iter().find(|mutant| mutant.id == *id) else {
                    return Err(CliError::usage(format!(
                        "the demo {name} names the mutant {id}, which does not exist"
                    )));
                };
                recorder.record(&build(&mut tree, mutant)?, &script, &wrong_file)?;
            }
        }
    }
    Ok(update_status::finish(&recorder.changed, arguments.check, "cargo kit demos"))
}

fn build(tree: &mut Tree<'_>, mutant: &Mutant) -> Result<Vec<Suite>, CliError> {
    match edit::build(tree, &mutant.edits, DEFAULT_PACKAGE, "wrong")? {
        BuildOutcome::Suites(suites) => Ok(suites),
        BuildOutcome::CompileError(_) => Err(CliError::failed(format!(
            "{} does not compile, so nothing was recorded",
            mutant.id
        ))),
    }
}

/// Compares new recordings with the stored ones.
struct Recorder<'a> {
    root: &'a Path,
    scratch: &'a Path,
    check_only: bool,
    /// The paths of the stored recordings that differed.
    changed: Vec<String>,
}

impl Recorder<'_> {
    /// Plays the script, and replaces the recording in `file` unless it is only to be checked.
    fn record(&mut self, suites: &[Suite], script: &Path, file: &str) -> Result<(), CliError> {
        let trace = recording(suites, script, &self.scratch.join(file))?;
        let path = self.root.join(DEMOS_DIR).join(file);
        if std::fs::read(&path)
            .is_ok_and(|stored| without_version(&stored) == without_version(&trace))
        {
            return Ok(());
        }

        self.changed.push(format!("{DEMOS_DIR}/{file}"));
        if self.check_only {
            return Ok(());
        }
        std::fs::write(&path, trace)
            .map_err(|error| CliError::failed(format!("cannot write {}: {error}", path.display())))
    }
}

/// Returns a trace without the kit's version in its header, so that a release changes no demo.
fn without_version(trace: &[u8]) -> String {
    let text = String::from_utf8_lossy(trace);
    let Some((before, rest)) = text.split_once(r#""kit":""#) else { return text.into_owned() };
    format!("{before}{}", rest.trim_start_matches(|character| character != '"'))
}

/// Runs the script with the program from these suites, and returns the trace.
fn recording(suites: &[Suite], script: &Path, trace: &Path) -> Result<Vec<u8>, CliError> {
    for suite in suites {
        // Only a program that can play scripts has presets.
        if suite.binary.presets()?.is_empty() {
            continue;
        }
        suite.binary.play(script, Some(trace))?;
        return std::fs::read(trace)
            .map_err(|error| CliError::failed(format!("cannot read the trace: {error}")));
    }
    Err(CliError::usage("no crate in this workspace can play scripts"))
}
