//! `cargo kit demos`: records the demos that `cargo labs demo` shows. Each script is played twice:
//! once with its mutant or in its unsafe mode, and once with the reference. `--check` compares the
//! existing recordings instead.

use crate::bench;
use crate::bench::Course;
use crate::cli::DemosArguments;
use crate::corpus::{self, DEFAULT_PACKAGE};
use crate::edit;
use crate::update_status;
use anyhow::Context;
use labs::demo::{BugSource, STORIES, Story};
use labs::error::CliError;
use labs::run::Suite;
use mutants::tree::{BuildOutcome, Tree};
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
    let mut changed = Vec::new();
    for files in &STORIES {
        let script = root.join(DEMOS_DIR).join(format!("{}.script", files.name));
        let mut record = |suites: &[Suite], script: &Path, side: &str| -> Result<(), CliError> {
            let file = format!("{}.{side}.jsonl", files.name);
            let trace = recording(suites, script, &folder.path().join(&file))?;
            let stored_path = root.join(DEMOS_DIR).join(&file);
            if std::fs::read(&stored_path).ok().as_ref() != Some(&trace) {
                changed.push(format!("{DEMOS_DIR}/{file}"));
                if !arguments.check {
                    let write_error = |error| {
                        CliError::failed(format!("cannot write {}: {error}", stored_path.display()))
                    };
                    std::fs::write(&stored_path, trace).map_err(write_error)?;
                }
            }
            Ok(())
        };
        record(&reference, &script, "right")?;
        let story = Story::parse(files.script)?;
        let id = match &story.bug_source {
            BugSource::Mutant(id) => id,
            BugSource::Mode(mode) => {
                let unsafe_script = folder.path().join(format!("{}.script", files.name));
                let text = files.script.replace("\nmode safe\n", &format!("\nmode {mode}\n"));
                std::fs::write(&unsafe_script, text)
                    .with_context(|| format!("cannot write {}", unsafe_script.display()))?;
                record(&reference, &unsafe_script, "wrong")?;
                continue;
            }
        };
        let mutant = mutants.iter().find(|mutant| mutant.id == *id).ok_or_else(|| {
            CliError::usage(format!(
                "the demo {} names the mutant {id}, which does not exist",
                files.name
            ))
        })?;
        let BuildOutcome::Suites(mutant_suites) =
            edit::build(&mut tree, &mutant.edits, DEFAULT_PACKAGE, "wrong")?
        else {
            return Err(CliError::failed(format!(
                "{} does not compile, so nothing was recorded",
                mutant.id
            )));
        };
        record(&mutant_suites, &script, "wrong")?;
    }
    Ok(update_status::finish(&changed, arguments.check, "cargo kit demos"))
}

/// Runs the script with the program from these suites, and returns the trace.
fn recording(suites: &[Suite], script: &Path, trace: &Path) -> Result<Vec<u8>, CliError> {
    for suite in suites {
        if suite.binary.presets()?.is_empty() {
            continue;
        }
        suite.binary.play(script, Some(trace))?;
        return std::fs::read(trace)
            .map_err(|error| CliError::failed(format!("cannot read the trace: {error}")));
    }
    Err(CliError::usage("no crate in this workspace can play scripts"))
}
