//! `cargo labs check-starter`: verifies the starter.
//!
//! - It contains no solution code, and its files provide the same functions and types as the
//!   reference.
//! - It compiles without compiler or clippy warnings, regardless of which parts are solved or
//!   included.
//! - With the parts solved up to any given point, the last one's scenarios pass, and every scored
//!   scenario of the next part fails. That part's stubs fail with the line `not implemented: …`;
//!   functions that do nothing fail as well.

pub mod leaks;
mod open;
mod program;
mod python;
mod tree;

use crate::cli::CheckArguments;
use crate::course::Course;
use crate::{Handout, Style, generate};
use anyhow::Context;
use labs::cargo::{self, Package};
use labs::error::CliError;
use labs::files::Files;
use labs::options::starter::Raft;
use labs::signatures;
use labs::student_files::{Part, StudentFiles};
use labs::targets::Workspace;
use program::{Program, UnsolvedVariant};
use raftlab_cargo::Failure;
use scenario::RaftMode;
use scenario::line::RunVerdict;
use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};
use std::time::Instant;
use tree::Tree;

/// Runs the command.
pub fn main(arguments: &CheckArguments) -> Result<ExitCode, CliError> {
    let course = Workspace::current()?;
    let raft = select_raft(&course.root, arguments.raft).map_err(CliError::usage)?;
    let all_parts = StudentFiles::load(&course.root).map_err(CliError::usage)?;
    let mut tree = Tree::open(&course, &all_parts, raft)?;
    let mut list = all_parts.clone();
    list.parts.retain(|part| raft.has_part(&part.lab));
    if let Some(name) = &arguments.part {
        list.position(name).map_err(CliError::usage)?;
        list.parts.retain(|part| part.lab == *name);
    }

    let seeds = arguments.seeds.get();
    match arguments.style {
        Style::Open => open::check(&course, &list, &mut tree, seeds)?,
        Style::Python => python::check(&course, &list, &mut tree, seeds)?,
        Style::Guided => {
            report(|| check_files(&course, &all_parts, &tree))?;
            check_warnings_after_each_part(&list, &mut tree)?;
            check_scenarios_after_each_part(&list, &mut tree, seeds)?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the Raft that the command line asks for, or else the course's.
fn select_raft(root: &Path, requested: Option<Raft>) -> anyhow::Result<RaftMode> {
    Ok(match requested {
        Some(Raft::Thesis) => RaftMode::Thesis,
        Some(Raft::Paper) => RaftMode::Paper,
        None => Course::load(root)?.map(|course| course.raft).unwrap_or_default(),
    })
}

fn check_warnings_after_each_part(
    list: &StudentFiles,
    tree: &mut Tree<'_>,
) -> Result<(), CliError> {
    // Check all packages with stubs only. After that, skip those that a solution cannot affect.
    report(|| check_warnings(tree, &[], &list.parts, &[]))?;
    let unaffected_packages = dependents_without_student_files(tree, list)?;
    for count in 1..=list.parts.len() {
        let (solved_parts, unsolved_parts) = list.parts.split_at(count);
        report(|| check_warnings(tree, solved_parts, unsolved_parts, &unaffected_packages))?;
    }
    Ok(())
}

fn check_scenarios_after_each_part(
    list: &StudentFiles,
    tree: &mut Tree<'_>,
    seeds: u64,
) -> Result<(), CliError> {
    let start = Instant::now();
    tree.write(&Handout { new_body: program::body, keeps_fields: true, ..tree.handout() })?;
    let program = Program::build(tree)?;
    print_result("built the test program for all parts", start);

    for count in 0..=list.parts.len() {
        let (solved_parts, unsolved_parts) = list.parts.split_at(count);
        report(|| check_scenarios(&program, solved_parts, unsolved_parts, seeds))?;
    }
    Ok(())
}

/// Runs a check, and prints its result and duration.
fn report(check: impl FnOnce() -> Result<String, CliError>) -> Result<(), CliError> {
    let start = Instant::now();
    print_result(&check()?, start);
    Ok(())
}

fn print_result(summary: &str, start: Instant) {
    println!("{summary} ({:.0} s)", start.elapsed().as_secs_f64());
}

/// Checks that a starter contains no secrets, and returns its files.
fn check_leaks(course: &Workspace, handout: &Handout<'_>) -> Result<Files, CliError> {
    let course_files = crate::read_kit(&course.root)?;
    let starter = generate(&course.root, handout).map_err(CliError::usage)?;
    let leaks = leaks::find(&course_files, &starter).map_err(CliError::usage)?;
    if leaks.is_empty() {
        return Ok(starter);
    }
    Err(CliError::failed(format!(
        "the starter reveals parts of the solution:\n{}",
        leaks.join("\n")
    )))
}

/// Checks the files: they contain no secrets, and students' files match the kit.
fn check_files(
    course: &Workspace,
    list: &StudentFiles,
    tree: &Tree<'_>,
) -> Result<String, CliError> {
    let course_files = tree.solved_kit()?;
    let starter = check_leaks(course, &tree.handout())?;

    let mut count = 0;
    for path in list.files() {
        let reference = interface_of(&course_files, path, list)?;
        let stubs = interface_of(&starter, path, list)?;
        let mut mismatches = signatures::missing(&reference, &stubs);
        mismatches.extend(signatures::missing(&stubs, &reference));
        if let Some(first) = mismatches.first() {
            return Err(CliError::failed(format!(
                "the starter's {path} has a different interface from the reference's: {first}"
            )));
        }
        count += reference.len();
    }
    Ok(format!(
        "starter: no solution or mutant code found in {} files; {count} signatures match the \
         reference",
        starter.len()
    ))
}

/// Returns the signatures in a student's file, except for those in blocks of solution code, which
/// students design themselves.
fn interface_of(
    files: &Files,
    path: &str,
    list: &StudentFiles,
) -> anyhow::Result<signatures::Interface> {
    let bytes = files.get(path).map(Vec::as_slice).unwrap_or_default();
    let mut text = String::from_utf8_lossy(bytes).into_owned();
    for part in &list.parts {
        text = crate::without_solution(&text, &part.lab);
    }
    signatures::interface(&text).with_context(|| format!("{path} is not valid Rust"))
}

/// Checks that the tree compiles without warnings when these parts are solved and only the next
/// part is added. If no part is solved, all parts are included. Skips the unaffected packages.
fn check_warnings(
    tree: &mut Tree<'_>,
    solved_parts: &[Part],
    unsolved_parts: &[Part],
    unaffected_packages: &[String],
) -> Result<String, CliError> {
    let solved = solved_parts.last().map(|part| part.lab.as_str());
    let next = unsolved_parts.first().map(|part| part.lab.as_str());
    let through = if solved.is_some() { next } else { None };
    tree.write(&Handout { through, solved, ..tree.handout() })?;
    check_compiles(tree, unaffected_packages)?;
    Ok(match (solved, next) {
        (None, _) => "stubs only: no warnings".to_owned(),
        (Some(last), Some(next)) => format!("{last} solved, {next} included: no warnings"),
        (Some(last), None) => format!("{last} solved: no warnings"),
    })
}

/// Returns the packages that depend on students' files but contain none. They only see signatures,
/// which are the same in every starter: what compiles with stubs compiles with any solution.
fn dependents_without_student_files(
    tree: &Tree<'_>,
    list: &StudentFiles,
) -> Result<Vec<String>, CliError> {
    let packages = cargo::metadata(tree.workspace().cargo(), &["--no-deps"])?.packages;
    let mut student_packages = BTreeSet::new();
    for package in &packages {
        if has_student_files(package, &tree.workspace().root, list) {
            student_packages.insert(package.name.clone());
        }
    }

    // Add the packages that depend on these, directly or indirectly, until none is left.
    let mut dependents = student_packages.clone();
    loop {
        let count = dependents.len();
        for package in &packages {
            if package.dependencies.iter().any(|dependency| dependents.contains(&dependency.name)) {
                dependents.insert(package.name.clone());
            }
        }
        if dependents.len() == count {
            return Ok(dependents.difference(&student_packages).cloned().collect());
        }
    }
}

/// Whether a package of the workspace at `root` contains students' files.
fn has_student_files(package: &Package, root: &Path, list: &StudentFiles) -> bool {
    let Ok(manifest) = package.manifest_path.strip_prefix(root) else { return false };
    let sources = manifest.with_file_name("src");
    list.files().iter().any(|file| Path::new(file).starts_with(&sources))
}

/// Checks that the starter in the tree is formatted and compiles without warnings, except for the
/// unaffected packages.
fn check_compiles(tree: &Tree<'_>, unaffected_packages: &[String]) -> Result<(), CliError> {
    let mut fmt_command = tree.workspace().cargo();
    fmt_command.args(["fmt", "--all", "--check"]).stdin(Stdio::null());
    let output = fmt_command.output().map_err(cargo::spawn_error)?;
    if !output.status.success() {
        // Differences go to standard output, and all other errors to standard error.
        let report = [output.stdout, output.stderr].concat();
        let failure = Failure::new(&fmt_command, output.status, report);
        return Err(CliError::failed(format!("the starter fails the format check: {failure}")));
    }
    run_without_warnings(tree, tree.clippy_command(unaffected_packages))
}

/// Runs a cargo command, and fails if it reports a warning or an error.
fn run_without_warnings(tree: &Tree<'_>, mut command: Command) -> Result<(), CliError> {
    let output = command.output().map_err(cargo::spawn_error)?;
    let messages = String::from_utf8_lossy(&output.stdout);
    let mut problems: Vec<String> = cargo::diagnostics(&messages)
        .filter(|diagnostic| diagnostic.level == "warning" || diagnostic.level.starts_with("error"))
        .map(|diagnostic| diagnostic.rendered)
        .collect();
    // Add cargo's own warnings, which are not among the compiler's messages.
    let stderr = String::from_utf8_lossy(&output.stderr);
    let warnings = stderr.lines().filter(|line| line.starts_with("warning: "));
    problems.extend(warnings.map(|line| format!("{line}\n")));

    if output.status.success() && problems.is_empty() {
        return Ok(());
    }
    if problems.is_empty() {
        problems.push(String::from_utf8_lossy(&output.stderr).into_owned());
    }
    Err(CliError::failed(format!(
        "the starter in {} has warnings or errors:\n{}",
        tree.workspace().root.display(),
        problems.join("")
    )))
}

/// Checks the scenarios' results with these parts solved and the others unsolved.
fn check_scenarios(
    program: &Program,
    solved_parts: &[Part],
    unsolved_parts: &[Part],
    seeds: u64,
) -> Result<String, CliError> {
    if let Some(next) = unsolved_parts.first() {
        check_no_free_points(program, unsolved_parts, next)?;
    }

    // If no part is solved, the stubs of all parts must fail.
    let Some(last) = solved_parts.last() else {
        let mut counts = Vec::new();
        for part in unsolved_parts {
            let count = all_fail_in_one_line(program, "the stubs", unsolved_parts, part)?;
            counts.push(format!("{count} of {}", part.lab));
        }
        let counts = counts.join(", ");
        return Ok(format!(
            "stubs: scored scenarios fail with the line `not implemented: …`: {counts}"
        ));
    };

    // Otherwise, the last solved part must pass, and the next one must fail. Earlier parts passed
    // while the last consisted of stubs, so they never call it and need not run again.
    let PassCounts { scenarios, runs } =
        all_pass(program, std::slice::from_ref(last), unsolved_parts, seeds)?;
    let next_summary = match unsolved_parts.first() {
        Some(part) => {
            let contents = format!("the solution up to {}", last.lab);
            let count = all_fail_in_one_line(program, &contents, unsolved_parts, part)?;
            format!(
                "; all {count} scenarios in {} fail, even if its functions do nothing",
                part.lab
            )
        }
        None => String::new(),
    };
    Ok(format!("{} solved: {scenarios} scenarios pass in {runs} runs{next_summary}", last.lab))
}

/// Fails if a part's functions earn points without doing anything.
fn check_no_free_points(
    program: &Program,
    unsolved_parts: &[Part],
    part: &Part,
) -> Result<(), CliError> {
    let lab = &part.lab;
    let results = program.run(unsolved_parts, UnsolvedVariant::DoNothing, 1, |scenario| {
        scenario.part == *lab && scenario.points > 0
    })?;
    let passed = results.iter().filter(|line| line.verdict == RunVerdict::Pass);
    let passed_scenarios: Vec<&str> = passed.map(|line| line.scenario.as_str()).collect();
    if passed_scenarios.is_empty() {
        return Ok(());
    }
    Err(CliError::failed(format!(
        "no-op implementations of the {lab} functions earn points for {}; make those scenarios \
         stricter, or set their points to 0",
        passed_scenarios.join(", ")
    )))
}

/// Fails unless every scored scenario in the part fails with a one-line message. Returns the number
/// of scored scenarios. `contents` says in the error what the starter contains.
fn all_fail_in_one_line(
    program: &Program,
    contents: &str,
    unsolved_parts: &[Part],
    part: &Part,
) -> Result<usize, CliError> {
    let lines = program.run(unsolved_parts, UnsolvedVariant::Stubs, 1, |scenario| {
        scenario.part == part.lab && scenario.points > 0
    })?;
    for line in &lines {
        let report = line.report.as_deref().unwrap_or_default();
        let is_one_line = report.starts_with("not implemented: ") && report.lines().count() == 1;
        if line.verdict == RunVerdict::Pass || !is_one_line {
            let result = if line.verdict == RunVerdict::Pass { "it passes" } else { report };
            return Err(CliError::failed(format!(
                "with {contents} only, {} must fail with the line `not implemented: …`, but its \
                 result is:\n\n{result}",
                line.scenario
            )));
        }
    }
    Ok(lines.len())
}

/// How many scenarios have passed, and in how many runs.
struct PassCounts {
    scenarios: usize,
    runs: usize,
}

/// Fails unless every scenario in the solved parts passes.
fn all_pass(
    program: &Program,
    solved_parts: &[Part],
    unsolved_parts: &[Part],
    seeds: u64,
) -> Result<PassCounts, CliError> {
    let is_solved = |lab: &str| solved_parts.iter().any(|part| part.lab == lab);
    let lines = program
        .run(unsolved_parts, UnsolvedVariant::Stubs, seeds, |scenario| is_solved(&scenario.part))?;
    if let Some(line) = lines.iter().find(|line| line.verdict != RunVerdict::Pass) {
        return Err(CliError::failed(format!(
            "with the solution up to {} and stubs for the rest, {} with seed {} fails:\n\n{}",
            solved_parts.last().map_or("nothing", |part| part.lab.as_str()),
            line.scenario,
            line.seed,
            line.report.as_deref().unwrap_or_default()
        )));
    }
    let scenarios: BTreeSet<&str> = lines.iter().map(|line| line.scenario.as_str()).collect();
    Ok(PassCounts { scenarios: scenarios.len(), runs: lines.len() })
}
