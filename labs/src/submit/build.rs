//! Builds the graded files with the original kit.
//!
//! Usually that is the student's own tree, whose build is reused. Otherwise a copy is built, which
//! shares the unchanged packages with it. Python can load any file at run time, so it always runs
//! in a copy that has no others.

use super::starter_tree::StarterTree;
use crate::cargo;
use crate::error::CliError;
use crate::files::{self, Files};
use crate::graded::compile::{self, Build};
use crate::graded::search::Search;
use crate::graded::{self, lints};
use crate::python;
use crate::run::{self, Suite};
use crate::sharing::{self, ModifiedPackages};
use crate::source_text;
use crate::student_files::{PYTHON_DIR, Part};
use crate::targets::{self, Binary, Workspace};
use raftlab_cargo::{Failure, Layout};
use scenario::external::COMMAND_VAR;
use std::collections::BTreeMap;
use std::process::{Command, Output, Stdio};

/// This file is left out of a copy, because its paths are relative to the starter. The copy is
/// inside the starter, so Cargo still reads the original.
const CARGO_CONFIG: &str = ".cargo/config.toml";

/// The build for one part.
pub(super) struct Built<'a> {
    pub(super) part: &'a str,
    pub(super) build: Build<Vec<Suite>>,
    /// The test programs. If `build` has failed, they only list the tests.
    pub(super) suites: Vec<Suite>,
    /// The files that the grader would hold for review, each with the reason.
    pub(super) held: &'a BTreeMap<String, String>,
}

/// Builds the tests of each part with the files that the grader would [use](Search). `test_part`
/// runs them before the next build overwrites them.
pub(super) fn for_each_part(
    workspace: &Workspace,
    tree: &StarterTree,
    parts: &[String],
    mut test_part: impl FnMut(&Built<'_>) -> Result<(), CliError>,
) -> Result<(), CliError> {
    let kit = tree.with_original_kit()?;
    let (mut files, held) = graded::split_held(&tree.graded);
    files.retain(|path, _| tree.is_changed(path));

    // As in the grader, Raft, the service and each project are built separately.
    let program_of = |part: &str| (tree.list.project_of(part), tree.list.needs_only_raft(part));
    for parts in parts.chunk_by(|previous, next| program_of(previous) == program_of(next)) {
        let compiler = |files: &Files| build(workspace, tree, &kit, files, &held, parts);
        let mut search = Search::new(&tree.list, &files, &held, compiler);
        for part in parts {
            let build = search.build_part(part)?;
            let Build::Built(suites) = search.any_program()? else {
                return Err(CliError::failed(format!("cannot build the tests of {part}")));
            };
            test_part(&Built { part, build, suites, held: &held })?;
        }
    }
    Ok(())
}

/// Builds the kit with these graded files, and with stubs for the others.
fn build(
    workspace: &Workspace,
    tree: &StarterTree,
    kit: &Files,
    files: &Files,
    held: &BTreeMap<String, String>,
    parts: &[String],
) -> Result<Build<Vec<Suite>>, CliError> {
    let mut sources = kit.clone();
    let mut without_stub = Vec::new();
    for path in tree.list.all().flat_map(|part| &part.files) {
        let text = if let Some(text) = files.get(path).cloned().or_else(|| tree.original(path)) {
            text
        } else if let Some(reason) = held.get(path) {
            return Err(no_stub_error(path, reason));
        } else {
            // After an upgrade, git lacks the new stubs of edited files. That matters only if such
            // a file is broken.
            without_stub.push(path.as_str());
            let text = tree.graded.get(path).cloned();
            text.ok_or_else(|| no_stub_error(path, "the file is empty or missing"))?
        };
        sources.insert(path.clone(), text);
    }

    if workspace.is_prebuilt() {
        return with_graded_core(workspace.build(parts)?, tree, sources, parts).map(Build::Built);
    }
    let (command, output) = compile(workspace, tree, sources.clone(), parts)?;
    let messages = String::from_utf8_lossy(&output.stdout);
    if output.status.success() {
        let programs = workspace.binaries(&messages);
        return with_graded_core(programs, tree, sources, parts).map(Build::Built);
    }

    let errors = compile::errors(&messages);
    let Some(first) = errors.first() else {
        let failure = Failure::new(&command, output.status, compile::full_output(&messages, b""));
        return Err(CliError::failed(format!("cannot build the kit: {failure}")));
    };
    if files.is_empty() && !without_stub.is_empty() {
        without_stub.sort_unstable();
        without_stub.dedup();
        return Err(no_stub_error(&without_stub.join(" or "), &first.full));
    }
    Ok(Build::Rejected(errors))
}

/// Makes the programs test the core in `sources`, whichever one the student's settings name.
fn with_graded_core(
    mut programs: Vec<Binary>,
    tree: &StarterTree,
    mut sources: Files,
    parts: &[String],
) -> Result<Vec<Suite>, CliError> {
    if !parts.iter().any(|lab| tree.list.part(lab).is_some_and(Part::is_python)) {
        for program in &mut programs {
            *program = program.with_variable(COMMAND_VAR, "");
        }
        return run::list_suites(programs);
    }

    let copy = sharing::copy_directory(&tree.root, "submit-python")?;
    sources.retain(|path, _| path.starts_with(PYTHON_DIR));
    sources.insert(Layout::of(&tree.root).root_marker().to_owned(), Vec::new());
    files::mirror(&sources, &copy)?;
    for program in &mut programs {
        *program = program
            .in_directory(copy.join("raft"))
            .with_variable(COMMAND_VAR, &python::graded_command(&tree.root))
            .with_variable("PYTHONPATH", "");
    }
    run::list_suites(programs)
}

fn no_stub_error(path: &str, problem: &str) -> CliError {
    CliError::failed(format!(
        "cannot test your code as the grader would: it replaces {path} with the starter's version, \
         which git does not have. Fix this first:\n{problem}"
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
    differing.retain(|path| !path.starts_with(PYTHON_DIR));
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
