//! Builds the graded files with the original kit.
//!
//! Usually that is the student's own tree, whose build is reused. Otherwise a copy is built, which
//! shares the unchanged packages with it.

use super::starter_tree::StarterTree;
use crate::cargo;
use crate::error::CliError;
use crate::files::{self, Files};
use crate::graded::compile::{self, CompileError};
use crate::graded::{self, lints, source_text};
use crate::run::{self, Suite};
use crate::sharing::{self, ModifiedPackages};
use crate::targets::{self, Workspace};
use raftlab_cargo::Failure;
use std::collections::BTreeMap;
use std::process::{Command, Output, Stdio};

/// This file is left out of a copy, because its paths are relative to the starter. The copy is
/// inside the starter, so Cargo still reads the original.
const CARGO_CONFIG: &str = ".cargo/config.toml";

/// The test programs, and the graded files that they do not contain.
pub(super) struct Built {
    pub(super) suites: Vec<Suite>,
    /// The files that the grader would hold for review, each with the reason.
    pub(super) held: BTreeMap<String, String>,
    pub(super) compile_errors: BTreeMap<String, CompileError>,
}

/// Builds the tests of these parts. As in the grader, a file that is held or does not compile is
/// replaced by its stub, so that the parts that do not need it can be tested.
pub(super) fn build(
    workspace: &Workspace,
    tree: &StarterTree,
    parts: &[String],
) -> Result<Built, CliError> {
    let kit = tree.with_original_kit()?;
    let (mut files, held) = graded::split_held(&tree.graded);
    let mut compile_errors: BTreeMap<String, CompileError> = BTreeMap::new();
    loop {
        // Combine the kit with the remaining graded files, and with stubs for the others.
        let mut sources = kit.clone();
        for path in tree.list.all().flat_map(|part| &part.files) {
            let problem = compile_errors.get(path).map(|error| &error.full).or(held.get(path));
            let text = files.get(path).cloned().or_else(|| tree.original(path));
            sources.insert(path.clone(), text.ok_or_else(|| no_stub_error(path, problem))?);
        }

        let (command, output) = compile(workspace, tree, sources, parts)?;
        let messages = String::from_utf8_lossy(&output.stdout);
        if output.status.success() {
            let suites = run::list_suites(workspace.binaries(&messages))?;
            return Ok(Built { suites, held, compile_errors });
        }

        // Drop the files that are to blame, and try again.
        let errors = compile::errors(&messages);
        let culprits = compile::culprits(&tree.list, &files, &errors, |path| tree.original(path));
        if errors.is_empty() || culprits.is_empty() {
            let failure =
                Failure::new(&command, output.status, compile::full_output(&messages, b""));
            return Err(CliError::failed(format!("cannot build the kit: {failure}")));
        }
        files.retain(|path, _| !culprits.contains_key(path));
        compile_errors.extend(culprits);
    }
}

fn no_stub_error(path: &str, problem: Option<&String>) -> CliError {
    CliError::failed(format!(
        "cannot test your code as the grader would: it replaces {path} with the starter's version, \
         which git does not have. Fix this first:\n{}",
        problem.map_or("the file is empty or missing", String::as_str)
    ))
}

/// Runs Cargo on these sources. Its output has the compiler's messages as JSON. As in the grader,
/// lints do not fail the build.
fn compile(
    workspace: &Workspace,
    tree: &StarterTree,
    mut sources: Files,
    parts: &[String],
) -> Result<(Command, Output), CliError> {
    let mut retries = 0;
    loop {
        let mut command = prepare(workspace, tree, sources.clone(), parts)?;
        let output = command.output().map_err(cargo::spawn_error)?;
        let messages = String::from_utf8_lossy(&output.stdout);
        if retries == lints::MAX_RETRIES {
            return Ok((command, output));
        }

        // If lints have failed the build, turn them off in the sources and build again.
        let has_relaxed = lints::relax(&messages, &mut sources);
        if !has_relaxed {
            return Ok((command, output));
        }
        retries += 1;
    }
}

/// Returns the command that builds these sources, after copying them if necessary.
fn prepare(
    workspace: &Workspace,
    tree: &StarterTree,
    mut sources: Files,
    parts: &[String],
) -> Result<Command, CliError> {
    // Build the student's own tree if it has exactly these sources.
    let mut differing = Vec::new();
    for (path, bytes) in &sources {
        if !tree.current.get(path).is_some_and(|current| compiles_like(current, bytes)) {
            differing.push(path.clone());
        }
    }
    differing.extend(tree.added.iter().cloned());
    if differing.is_empty() {
        return cargo_test(workspace, parts, &[]);
    }

    // Otherwise build a copy, which reuses the artifacts of the packages that do not differ.
    let root = sharing::copy_directory(&tree.root, "submit")?;
    sources.remove(CARGO_CONFIG);
    files::mirror(&sources, &root)?;
    let paths = differing.iter().map(String::as_str).chain(tree.list.files());
    let packages = ModifiedPackages::containing(&sources, paths, "'line-tables-only'")?;
    let packages = packages.distinct_for(&root);
    packages.copy_mtimes(&sources, &tree.root, &root)?;
    let copy = Workspace { root, target_directory: Some(targets::directory(&tree.root)) };
    cargo_test(&copy, parts, packages.arguments())
}

/// Returns whether the compiler reads a file in the tree as it reads `wanted`. It ignores line
/// endings, but does not accept every encoding that the grader does.
fn compiles_like(current: &[u8], wanted: &[u8]) -> bool {
    if current == wanted {
        return true;
    }
    let text = source_text::to_text(current);
    str::from_utf8(current).is_ok() && text.as_bytes() == wanted
}

fn cargo_test(
    workspace: &Workspace,
    parts: &[String],
    settings: &[String],
) -> Result<Command, CliError> {
    let mut command = workspace.cargo();
    command.args(["test", "--no-run", "--test", "labs", "--message-format=json"]).args(settings);
    command.args(targets::select_packages(workspace.packages(parts)?.iter().map(String::as_str)));
    // The student's own setting could turn warnings into errors.
    command.env("CARGO_BUILD_WARNINGS", "warn").stdin(Stdio::null()).stderr(Stdio::inherit());
    Ok(command)
}
