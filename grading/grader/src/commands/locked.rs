//! `grade locked PROGRAM …`: runs a program from a student's checkout in the sandbox. The
//! checkout's cargo configuration uses this command as its runner, so `cargo test` and `cargo labs`
//! never run a student's code with the instructor's privileges.
//!
//! A *checkout* is a student's workspace as `cargo grade checkout` writes it, for staff to run the
//! labs in. A *judge* is a test program that the grader has built without student code; it tests
//! the student's *core* (their Raft) in another process. Judges and the kit's own tools run
//! directly, and every other program in the sandbox.

use crate::runner::prepared::judge_file;
use crate::runner::python;
use crate::runner::workshop::{Product, SERVICE};
use crate::sandbox::{Job, Limits, Outcome, Purpose, Sandbox};
use anyhow::Context;
use labs::cargo_config::CargoConfig;
use labs::error::CliError;
use labs::files::COPIES_DIR;
use labs::student_files::PYTHON_CORE;
use labs::targets::RESULTS_DIR_VAR;
use raftlab_cargo::{Failure, target_dir, workspace_of};
use scenario::external::COMMAND_VAR;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::time::Duration;
use toml_edit::{Array, DocumentMut};

/// The name of the command.
pub const COMMAND: &str = "locked";
/// The kit's own programs that cargo runs in a checkout, with the folders of their packages. They
/// contain no student code and launch the other programs.
const TRUSTED_PROGRAMS: [(&str, &str); 2] = [("launch", "labs/launch"), ("labs", "labs")];
/// Prefixes of the environment variables that the lab programs read.
const ENV_PREFIXES: [&str; 6] =
    ["RAFTLAB_", "CARGO_MANIFEST_DIR", "CARGO_TARGET_DIR", "RUST_BACKTRACE", "TERM", "NO_COLOR"];
/// The internal environment variable that holds the command for starting students' programs.
const LAUNCHER_VAR: &str = "RAFTLAB_LAUNCHER";
/// The internal environment variable that holds the path to the lab 2 judge.
const JUDGE_VAR: &str = "RAFTLAB_JUDGE";
/// Time limit for a program that runs through this command.
const RUN_TIMEOUT: Duration = Duration::from_secs(6 * 3600);

/// Runs the program and exits with its exit code.
///
/// # Errors
/// Returns an error if no sandbox works here or the program cannot be started.
pub fn main(command_line: &[OsString]) -> Result<ExitCode, CliError> {
    let [program, arguments @ ..] = command_line else {
        return Err(CliError::usage(
            "`grade locked` needs a program to run. It is meant to be invoked by a checkout's \
             cargo configuration",
        ));
    };
    let program = Path::new(program);
    let current_dir = std::env::current_dir().context("cannot read the current directory")?;
    if is_trusted(program) {
        return run_directly(program, arguments);
    }
    let root = checkout_root(&current_dir);
    let results = create_results_dir(&current_dir)?;

    // Where a graded run judges from outside, start the judge instead of the student's program.
    // The judge contains no student code and needs no sandbox.
    if is_raft_test(program, arguments, &current_dir) && root.join(PYTHON_CORE).is_file() {
        return judge_python(root, arguments);
    }
    if option_value(arguments, "--cores").is_some()
        && let Some(raft_judge) = std::env::var_os(JUDGE_VAR)
    {
        let judge = judge_for_package(raft_judge.as_ref(), &current_dir);
        return run_command(Command::new(judge).args(arguments).env_remove(COMMAND_VAR));
    }

    // The program may read the checkout, and a script, which can be anywhere.
    let mut readable = vec![root.to_owned()];
    if let Some(script) = option_value(arguments, "--script")
        && script.is_file()
    {
        readable.push(script.to_owned());
    }

    // It may write its results. With `--apart`, it also creates the socket on which it listens.
    let mut writable = vec![results.clone()];
    if let Some(folder) = cores_socket(arguments).and_then(Path::parent) {
        writable.push(folder.to_owned());
    }

    let job = Job {
        program,
        directory: &current_dir,
        readable: &readable,
        writable: &writable,
        limits: Limits { time: RUN_TIMEOUT, ..Limits::RUN },
        purpose: Purpose::Run,
    };
    run_sandboxed(&job, arguments, &results)
}

/// Runs a job in the strongest sandbox, with only the environment variables that the labs read.
fn run_sandboxed(
    job: &Job<'_>,
    arguments: &[OsString],
    results: &Path,
) -> Result<ExitCode, CliError> {
    let mut command = Sandbox::best().map_err(CliError::usage)?.command(job);
    for (name, value) in std::env::vars_os() {
        let Some(name) = name.to_str() else { continue };
        if ENV_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) && name != LAUNCHER_VAR {
            command.env(name, value);
        }
    }
    command.env(RESULTS_DIR_VAR, results).args(arguments).stdin(Stdio::null());

    let status = command.status().map_err(|error| spawn_error(job.program, &error))?;
    match Outcome::from_status(status) {
        Outcome::Code(code) => Ok(exit_code(code)),
        other => Err(CliError::failed(format!("{}: {other}", job.program.display()))),
    }
}

/// Returns the checkout around this folder: the nearest workspace, or the one of which that is a
/// copy. What surrounds a checkout must stay unreadable, because it may hold the solution, the seeds
/// and the grades.
pub fn checkout_root(current_dir: &Path) -> &Path {
    let mut workspaces = current_dir
        .ancestors()
        .take_while(|folder| !folder.join("grading/grader").is_dir())
        .filter(|folder| folder.join("Cargo.lock").is_file());
    let nearest = workspaces.next().unwrap_or(current_dir);
    workspaces.next().filter(|outer| nearest.starts_with(outer.join(COPIES_DIR))).unwrap_or(nearest)
}

/// Creates the folder to which test programs write their results, and returns it.
fn create_results_dir(current_dir: &Path) -> Result<PathBuf, CliError> {
    let results = match std::env::var_os(RESULTS_DIR_VAR).filter(|folder| !folder.is_empty()) {
        Some(folder) => PathBuf::from(folder),
        None => target_dir(workspace_of(current_dir)).map_err(CliError::failed)?.join("raftlab"),
    };
    std::fs::create_dir_all(&results)
        .with_context(|| format!("cannot create {}", results.display()))?;
    Ok(results)
}

/// Returns the path that follows `option` on the command line.
fn option_value<'a>(arguments: &'a [OsString], option: &str) -> Option<&'a Path> {
    let index = arguments.iter().position(|argument| argument == option)?;
    arguments.get(index + 1).map(Path::new)
}

/// Returns the socket of a program that only runs cores. Elsewhere, `cores` can be a test filter.
pub fn cores_socket(arguments: &[OsString]) -> Option<&Path> {
    match arguments {
        [option, command, socket] if option == "--raftlab" && command == "cores" => {
            Some(Path::new(socket))
        }
        _ => None,
    }
}

/// Returns whether a program runs Raft's scenarios, as opposed to its unit tests or only its cores.
fn is_raft_test(program: &Path, arguments: &[OsString], current_dir: &Path) -> bool {
    let is_unit_test =
        program.file_name().is_some_and(|name| name.to_string_lossy().starts_with("raft-"));
    current_dir.ends_with("raft") && !is_unit_test && cores_socket(arguments).is_none()
}

/// Returns the judge for the package in `package_dir`. All judges are in the same folder as Raft's.
fn judge_for_package(raft_judge: &Path, package_dir: &Path) -> PathBuf {
    let folder = raft_judge.parent().unwrap_or(raft_judge);
    let package = package_dir.file_name().unwrap_or_default().to_string_lossy();
    if package_dir.parent().is_some_and(|parent| parent.ends_with(scenario::PROJECTS_DIR)) {
        judge_file(folder, Product::Project(&package))
    } else if package == "kvserver" {
        judge_file(folder, SERVICE)
    } else {
        raft_judge.to_owned()
    }
}

/// Returns whether a program is one of [`TRUSTED_PROGRAMS`]. The name alone is not enough: the
/// programs that test students' code are named `labs` too.
fn is_trusted(program: &Path) -> bool {
    let Some(package) = std::env::var_os("CARGO_MANIFEST_DIR") else { return false };
    let root = workspace_of(package.as_ref());
    TRUSTED_PROGRAMS.iter().any(|(name, folder)| {
        program.file_stem().is_some_and(|stem| stem == *name) && root.join(folder) == package
    })
}

/// Runs the judge, which starts the checkout's core in the sandbox.
fn judge_python(root: &Path, arguments: &[OsString]) -> Result<ExitCode, CliError> {
    let judge = std::env::var_os(JUDGE_VAR).with_context(|| format!("{JUDGE_VAR} is not set"))?;
    let sandbox = Sandbox::best().map_err(CliError::usage)?;
    let limits = Limits { time: RUN_TIMEOUT, ..Limits::RUN };
    // Only the `chroot` level, which is never the best, needs a folder.
    let core = python::command(&sandbox, root, limits, Path::new(""))?;
    run_command(Command::new(judge).args(arguments).env(COMMAND_VAR, core))
}

fn run_directly(program: &Path, arguments: &[OsString]) -> Result<ExitCode, CliError> {
    run_command(Command::new(program).args(arguments))
}

fn run_command(command: &mut Command) -> Result<ExitCode, CliError> {
    let status = command.status();
    let status = status.map_err(|error| spawn_error(command.get_program().as_ref(), &error))?;
    match status.code() {
        Some(code) => Ok(exit_code(code)),
        None => Err(CliError::failed(Failure::new(command, status, ""))),
    }
}

fn exit_code(code: i32) -> ExitCode {
    ExitCode::from(u8::try_from(code).unwrap_or(1))
}

fn spawn_error(program: &Path, error: &std::io::Error) -> CliError {
    CliError::failed(format!("cannot start {}: {error}", program.display()))
}

/// Returns the environment variables that make the lab commands start a student's programs through
/// this command.
///
/// # Errors
/// Returns an error if the path of this executable cannot be determined.
pub fn variables(judge: &Path) -> Result<[(&'static str, String); 2], CliError> {
    let executable = grade_path()?;
    Ok([
        (LAUNCHER_VAR, format!("{executable}\n{COMMAND}")),
        (JUDGE_VAR, judge.to_string_lossy().into_owned()),
    ])
}

/// Adds the settings that run all programs in a checkout through this command, whatever runner and
/// default target the user has configured. `host` is the compiler's own target.
pub(crate) fn configure(
    config: &mut DocumentMut,
    user_config: &CargoConfig,
    host: &str,
    judge: &Path,
) -> Result<(), CliError> {
    for (name, value) in variables(judge)? {
        config["env"][name]["value"] = value.into();
        config["env"][name]["force"] = true.into();
    }
    if user_config.is_string(&["build", "target"]) {
        config["build"]["target"] = host.into();
    }

    // A runner for the target itself takes precedence over those for any `cfg(…)`. Cargo rejects a
    // setting that is a string in one file and a list in another.
    let executable = grade_path()?;
    let runner = &mut config["target"][host]["runner"];
    if !user_config.is_string(&["target", host, "runner"]) {
        *runner = toml_edit::value(Array::from_iter([&executable, COMMAND]));
    } else if !executable.contains(char::is_whitespace) {
        *runner = format!("{executable} {COMMAND}").into();
    } else {
        return Err(CliError::usage(format!(
            "cannot override `target.{host}.runner` in your Cargo configuration: it is a string, \
             and the grader's path contains a space. Write that setting as a list"
        )));
    }
    Ok(())
}

/// Returns a build script that stops the build if Cargo would not use the checkout's runner. A
/// configuration file cannot override the environment, or remove a target from a list.
pub(crate) fn build_script(host: &str) -> String {
    let variable = format!("CARGO_TARGET_{}_RUNNER", host.to_uppercase().replace(['-', '.'], "_"));
    include_str!("build_script.rs.in").replace("@HOST@", host).replace("@VARIABLE@", &variable)
}

fn grade_path() -> Result<String, CliError> {
    Ok(crate::sandbox::find_helper()?.to_string_lossy().into_owned())
}
