//! `cargo kit runs`: records the runs that the book's figures show, as `grading/runs.toml` lists
//! them. The figures themselves are drawn by a test of `tracecheck`, from these files and the demos.
//!
//! All runs use the Raft of the paper, so that every course can show them.

use crate::bench::{self, Course};
use crate::cli::DemosArguments;
use crate::corpus::{self, Mutant};
use crate::{demos, edit, update_status};
use anyhow::Context;
use labs::error::CliError;
use labs::run::Suite;
use labs::targets::{Binary, Request, Seeds, Traces};
use mutator::tree::Tree;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::Path;
use std::process::ExitCode;

const LIST_PATH: &str = "grading/runs.toml";
const RUNS_DIR: &str = "labs/book/src/runs";
/// The example of `protocol-sim` that has the tiny protocols.
const EXAMPLE: &str = "book";

/// Where a run comes from.
#[derive(Deserialize)]
#[serde(untagged, deny_unknown_fields)]
enum Source {
    /// Seed 0 of one of the example's tests.
    Example { example: String },
    /// A script that the reference solution plays.
    Script { package: String, script: String },
    /// Seed 0 of a graded test, with a planted bug.
    Mutant { mutant: String, test: String },
}

/// Runs the command.
pub fn main(arguments: &DemosArguments) -> Result<ExitCode, CliError> {
    let course = Course::discover()?;
    let root = &course.workspace.root;
    let list =
        course.files.get(LIST_PATH).with_context(|| format!("{LIST_PATH} does not exist"))?;
    let sources: BTreeMap<String, Source> =
        toml_edit::de::from_slice(list).with_context(|| format!("cannot read {LIST_PATH}"))?;

    let mutants = corpus::mutants(&course.files)?;
    let files = crate::book::in_paper_mode(&course.files)?;
    let mut tree = Tree::open(root, &files)?;
    let example = build_example(&course)?;
    let folder = bench::temporary_directory()?;

    let mut references = BTreeMap::new();
    for source in sources.values() {
        if let Source::Script { package, .. } = source
            && !references.contains_key(package)
        {
            references.insert(package, tree.build_reference(package)?);
        }
    }

    let mut changed = Vec::new();
    for (name, source) in &sources {
        let file = folder.path().join(name);
        let trace = match source {
            Source::Example { example: test } => replay(&example, test, &file)?,
            Source::Script { package, script } => play(&references[package], script, &file)?,
            Source::Mutant { mutant, test } => {
                replay(&build(&mut tree, &mutants, mutant)?, test, &file)?
            }
        };

        let path = format!("{RUNS_DIR}/{name}.jsonl");
        let stored = course.files.get(&path).map(|stored| demos::without_version(stored));
        if stored != Some(demos::without_version(&trace)) {
            if !arguments.check {
                labs::files::write(&[(path.clone(), trace)].into(), root)?;
            }
            changed.push(path);
        }
    }
    Ok(update_status::finish(&changed, arguments.check, "cargo kit runs"))
}

fn build_example(course: &Course) -> anyhow::Result<Binary> {
    let root = &course.workspace.root;
    let mut command = raftlab_cargo::build_command(root);
    let messages = raftlab_cargo::build(command.args(["--example", EXAMPLE]))?;
    let path = raftlab_cargo::executable(&messages, EXAMPLE)?;
    Ok(Binary::at(path, root.clone()))
}

fn build(tree: &mut Tree<'_>, mutants: &[Mutant], id: &str) -> Result<Binary, CliError> {
    let mutant = mutants.iter().find(|mutant| mutant.id == id);
    let mutant = mutant.with_context(|| format!("{LIST_PATH} names the unknown mutant {id}"))?;
    let suite = edit::build_mutant(tree, mutant.change(), "wrong")?.into_iter().next();
    Ok(suite.with_context(|| format!("the package of {id} has no scenarios"))?.binary)
}

fn replay(binary: &Binary, test: &str, file: &Path) -> Result<Vec<u8>, CliError> {
    let traces = Traces::File(file.to_owned());
    let request = Request { names: vec![test.to_owned()], seeds: Seeds::Only(0), jobs: 1, traces };
    binary.run(&request, drop)?;
    Ok(std::fs::read(file).with_context(|| format!("cannot read the trace of {test}"))?)
}

fn play(suites: &[Suite], script: &str, file: &Path) -> Result<Vec<u8>, CliError> {
    let suite = suites.first().context("the package has no scenarios")?;
    let script_file = file.with_extension("script");
    std::fs::write(&script_file, script).context("cannot write the script")?;
    if let Some(report) = suite.binary.play(&script_file, Some(file))?.report {
        return Err(CliError::failed(format!("a script in {LIST_PATH} fails:\n{report}")));
    }
    Ok(std::fs::read(file).context("cannot read the script's trace")?)
}
