//! `cargo kit demos`: records the demos that `cargo labs demo` shows. Each script is played twice:
//! once with its mutant or in its unsafe mode, and once with the reference. `--check` compares the
//! existing recordings instead. Both implementations are those of the demo's [`Story::raft`].
//!
//! The recordings are made without a judge, so that a faulty run continues after it has broken a
//! rule. `cargo labs demo` judges them.

use crate::bench;
use crate::bench::Course;
use crate::cli::DemosArguments;
use crate::corpus::{self, DEFAULT_PACKAGE, Mutant};
use crate::edit::{self, Edit};
use crate::update_status;
use anyhow::Context;
use labs::demo::{BugSource, Implementation, STORIES, Story, StoryFiles};
use labs::error::CliError;
use labs::files::Files;
use labs::run::Suite;
use labs::step::Script;
use mutator::tree::{BuildOutcome, Tree};
use scenario::RaftMode;
use scenario::line::RunVerdict;
use std::path::Path;
use std::process::ExitCode;

/// Directory of the scripts and recordings.
const DEMOS_DIR: &str = "labs/demos";

/// Runs the command.
pub fn main(arguments: &DemosArguments) -> Result<ExitCode, CliError> {
    let course = Course::discover()?;
    let root = &course.workspace.root;
    let mutants = corpus::mutants(&course.files)?;
    let folder = bench::temporary_directory()?;
    let mut recorder =
        Recorder { root, scratch: folder.path(), check_only: arguments.check, changed: Vec::new() };

    for &mode in RaftMode::ALL {
        let mut files = course.files.clone();
        starter::paper::convert(&mut files, mode)?;
        disable_rules(&mut files)?;
        let mut tree = Tree::open(root, &files)?;
        let reference = tree.build_reference(DEFAULT_PACKAGE)?;
        for demo in &STORIES {
            if Story::parse(demo.script)?.raft() == mode {
                recorder.record_demo(demo, &reference, &mut tree, &mutants)?;
            }
        }
    }
    Ok(update_status::finish(&recorder.changed, arguments.check, "cargo kit demos"))
}

/// Edits the harness, so that its judge has no rules. A script's expectations are still checked.
fn disable_rules(files: &mut Files) -> Result<(), CliError> {
    let edit = Edit {
        item: "new_judge".to_owned(),
        old: "Judge::new(header)".to_owned(),
        new: r#"Judge::with_rules(header, &[]).expect("no ID is unknown")"#.to_owned(),
        package: None,
    };
    for (path, text) in edit::apply(&[edit], files).context("cannot edit the harness")? {
        files.insert(path, text.into_bytes());
    }
    Ok(())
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
    /// Records a demo with the reference, and with its bug.
    fn record_demo(
        &mut self,
        demo: &StoryFiles,
        reference: &[Suite],
        tree: &mut Tree<'_>,
        mutants: &[Mutant],
    ) -> Result<(), CliError> {
        let name = demo.name;
        self.record(reference, demo.script, &format!("{name}.right.jsonl"))?;

        let script = Implementation::Faulty.script(demo.script);
        let wrong_file = format!("{name}.wrong.jsonl");
        match &Story::parse(demo.script)?.bug_source {
            BugSource::Mode(mode) => {
                let text = script.replace("\nmode safe\n", &format!("\nmode {mode}\n"));
                self.record(reference, &text, &wrong_file)
            }
            BugSource::Mutant(id) => {
                let Some(mutant) = mutants.iter().find(|mutant| mutant.id == *id) else {
                    return Err(CliError::usage(format!(
                        "the demo {name} names the mutant {id}, which does not exist"
                    )));
                };
                self.record(&build(tree, mutant)?, &script, &wrong_file)
            }
        }
    }

    /// Plays the script, and replaces the recording in `file` unless it is only to be checked.
    fn record(&mut self, suites: &[Suite], script: &str, file: &str) -> Result<(), CliError> {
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
pub(crate) fn without_version(trace: &[u8]) -> String {
    let text = String::from_utf8_lossy(trace);
    let Some((before, rest)) = text.split_once(r#""kit":""#) else { return text.into_owned() };
    format!("{before}{}", rest.trim_start_matches(|character| character != '"'))
}

/// Runs the script with the program from these suites, and returns the trace.
fn recording(suites: &[Suite], script: &str, trace: &Path) -> Result<Vec<u8>, CliError> {
    for suite in suites {
        // Only a program that can play scripts has presets.
        if suite.binary.presets()?.is_empty() {
            continue;
        }
        // Skipped lines would take time, but a demo finds each line's records by their time.
        let script = Script::parse(script)?.without_guards(&suite.binary)?;
        let file = trace.with_extension("script");
        std::fs::write(&file, script.text())
            .with_context(|| format!("cannot write {}", file.display()))?;
        let run = suite.binary.play(&file, Some(trace))?;
        if run.verdict != RunVerdict::Pass {
            let report = run.report.unwrap_or_default();
            return Err(CliError::failed(format!("cannot record a demo:\n{}", report.trim_end())));
        }
        return std::fs::read(trace)
            .map_err(|error| CliError::failed(format!("cannot read the trace: {error}")));
    }
    Err(CliError::usage("no crate in this workspace can play scripts"))
}
