//! `cargo kit book --follow`: executes the tutorial on extending the course, step by step, in a copy of the project. It
//! writes each new file, applies each change and runs each command, and stops at the first step that fails.

use super::BOOK_DIR;
use crate::bench::Course;
use anyhow::{Context, bail};
use labs::error::CliError;
use labs::files::Files;
use mutants::tree::Tree;
use std::io::Write;
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};

/// Prefix of the line that names a new file.
const NEW_FILE_PREFIX: &str = "New file `";

/// A setting that differs from the course's own, so that Cargo keeps separate build artifacts for the copy.
const PROFILE_ENV: [(&str, &str); 1] = [("CARGO_PROFILE_DEV_DEBUG", "line-directives-only")];

/// An instruction on the page.
#[derive(Debug, PartialEq, Eq)]
enum Step<'a> {
    Write { path: &'a str, text: String },
    Apply(String),
    Run(&'a str),
}

pub(super) fn main(course: &Course) -> Result<ExitCode, CliError> {
    let page = format!("{BOOK_DIR}instructors/extend.md");
    let text = course.files.get(&page).map(|bytes| String::from_utf8_lossy(bytes));
    let text = text.ok_or_else(|| CliError::usage(format!("{page} does not exist")))?;
    let steps = steps(&text);
    let tree = Tree::open(&course.workspace.root, &course.files)?;
    tree.touch_all()?;
    for (line, step) in &steps {
        execute(&tree, step).with_context(|| format!("{page}:{line}"))?;
    }
    println!("All {} steps in {page} succeeded.", steps.len());
    Ok(ExitCode::SUCCESS)
}

/// Applies the page's changes in a fresh directory that contains only the files mentioned on the page. This is a quick
/// check.
///
/// # Errors
/// Returns an error for the first change that no longer applies, with its line number.
pub fn check_changes_apply(files: &Files) -> anyhow::Result<()> {
    let page = format!("{BOOK_DIR}instructors/extend.md");
    let text = files.get(&page).map(|bytes| String::from_utf8_lossy(bytes)).unwrap_or_default();
    let steps = steps(&text);
    let folder = crate::bench::temporary_directory()?;
    let changed_paths = |step: &Step<'_>| match step {
        Step::Apply(patch) => {
            let paths = patch.lines().filter_map(|line| line.strip_prefix("--- a/"));
            paths.map(str::to_owned).collect::<Vec<_>>()
        }
        Step::Write { .. } | Step::Run(_) => Vec::new(),
    };
    for path in steps.iter().flat_map(|(_, step)| changed_paths(step)) {
        if let Some(bytes) = files.get(&path) {
            write(folder.path(), &path, bytes)?;
        }
    }
    for (line, step) in &steps {
        let result = match step {
            Step::Write { path, text } => write(folder.path(), path, text.as_bytes()),
            Step::Apply(patch) => apply(folder.path(), patch),
            Step::Run(_) => Ok(()),
        };
        result.with_context(|| format!("{page}:{line}"))?;
    }
    Ok(())
}

/// Returns the page's steps with their line numbers.
fn steps(page: &str) -> Vec<(usize, Step<'_>)> {
    let mut steps = Vec::new();
    let mut file = None;
    let mut lines = (1..).zip(page.lines());
    while let Some((number, line)) = lines.next() {
        if let Some(rest) = line.strip_prefix(NEW_FILE_PREFIX) {
            file = rest.split('`').next();
        }
        let Some(language) = line.strip_prefix("```") else { continue };
        let block = lines.by_ref().take_while(|(_, line)| !line.starts_with("```"));
        if language == "sh" {
            steps.extend(block.map(|(number, line)| (number, Step::Run(line))));
            continue;
        }
        let text = block.map(|(_, line)| format!("{line}\n")).collect();
        match (file.take(), language) {
            (Some(path), _) => steps.push((number, Step::Write { path, text })),
            (None, "diff") => steps.push((number, Step::Apply(text))),
            (None, _) => {}
        }
    }
    steps
}

fn execute(tree: &Tree<'_>, step: &Step<'_>) -> anyhow::Result<()> {
    match step {
        Step::Write { path, text } => write(tree.root(), path, text.as_bytes()),
        Step::Apply(patch) => apply(tree.root(), patch),
        Step::Run(command) => run(tree, command),
    }
}

fn write(root: &Path, path: &str, bytes: &[u8]) -> anyhow::Result<()> {
    let path = root.join(path);
    let folder = path.parent().unwrap_or(root);
    let result = std::fs::create_dir_all(folder).and_then(|()| std::fs::write(&path, bytes));
    result.with_context(|| format!("cannot write {}", path.display()))
}

fn apply(root: &Path, patch: &str) -> anyhow::Result<()> {
    let mut git = Command::new("git");
    // The copy is inside a checkout that ignores it. Without this variable, git would apply nothing and still report
    // success.
    git.args(["apply", "-"]).current_dir(root).env("GIT_CEILING_DIRECTORIES", root.parent().unwrap_or(root));
    let mut git = git.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().context("cannot start git")?;
    let mut input = git.stdin.take().context("cannot write to git's standard input")?;
    input.write_all(patch.as_bytes()).context("cannot pass the patch to git")?;
    drop(input);
    let output = git.wait_with_output().context("cannot read git's output")?;
    match output.status.success() {
        true => Ok(()),
        false => bail!("this change no longer applies:\n{}", String::from_utf8_lossy(&output.stderr)),
    }
}

fn run(tree: &Tree<'_>, command: &str) -> anyhow::Result<()> {
    eprintln!("  {command}");
    let mut shell = Command::new("sh");
    shell.args(["-c", command]).current_dir(tree.root()).stdin(Stdio::null());
    shell.envs(PROFILE_ENV);
    if let Some(target) = tree.target() {
        shell.env("CARGO_TARGET_DIR", target);
    }
    let output = shell.output().context("cannot start a shell")?;
    let stdout = String::from_utf8_lossy(&output.stdout);
    let mut tests = stdout.lines().filter(|line| line.starts_with("running ")).peekable();
    if tests.peek().is_some() && tests.all(|line| line.starts_with("running 0 ")) {
        bail!("`{command}` runs no tests");
    }
    if output.status.success() {
        return Ok(());
    }
    let text =
        [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).concat();
    bail!("`{command}` failed:\n{}", text.trim_end())
}
