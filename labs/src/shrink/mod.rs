//! `cargo labs shrink`: finds the smallest run that still fails for the same reason, and saves it
//! for a replay.
//!
//! The test program performs the search; this module writes the file ([`Schedule`]) and describes
//! the result. A file is written only if the failure was reproduced. Never judges a run itself.

mod file;
mod text;

pub use file::{FORMAT_VERSION, Schedule};
pub(crate) use text::describe_remaining;
pub use text::{changes, render};

use crate::cli::{Format, ShrinkArguments};
use crate::error::CliError;
use crate::fingerprint;
use crate::run::{self, Suite};
use crate::targets::{Binary, Workspace};
use indicatif::{ProgressBar, ProgressStyle};
use labrpc::atomic;
use scenario::Plan;
use scenario::line::{Line, RunLine, ShrunkLine};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// Runs the command.
pub fn main(arguments: &ShrinkArguments) -> Result<ExitCode, CliError> {
    let out = arguments.out.as_deref().map(output_path).transpose()?;
    let (suites, kit) = suites(arguments.binary.as_deref(), std::slice::from_ref(&arguments.test))?;
    let (suite, test) = run::find_scenario(&suites, &arguments.test)?;
    let program = &suite.binary;
    // As in every other command, a script runs only with seed 0.
    let is_seeded = suite.scenarios.iter().any(|listed| listed.name == test && listed.seeded);
    let seed = if is_seeded { arguments.seed } else { 0 };
    let shrunk = program.shrink(test, seed, arguments.runs.map(|runs| runs.get()))?;
    let path = out.unwrap_or_else(|| default_dir(&program.target()).join(file_name(test, seed)));
    write(&Schedule::from_shrunk(&shrunk, kit), &shrunk, &path)?;
    match arguments.format {
        Format::Json => println!("{}", Line::Shrunk(shrunk).to_json()),
        Format::Human => print!("{}", render(&shrunk, &relative_path(&path))),
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the suites that may contain these tests: either the given program, or the workspace's
/// programs along with the kit's fingerprint.
pub(crate) fn suites(
    binary: Option<&Path>,
    tests: &[String],
) -> Result<(Vec<Suite>, Option<String>), CliError> {
    if let Some(path) = binary {
        return Ok((run::suite_at(path)?, None));
    }
    let workspace = Workspace::current()?;
    run::check_labs(&workspace, tests)?;
    Ok((run::suites(&workspace, tests)?, kit_fingerprint(&workspace)))
}

/// Returns the fingerprint of the kit in this workspace; `None` if its files cannot be read.
pub(crate) fn kit_fingerprint(workspace: &Workspace) -> Option<String> {
    if workspace.is_prebuilt() {
        return crate::requirements::version(&workspace.root);
    }
    crate::kit_files::read(&workspace.root).ok().and_then(|files| fingerprint::kit(&files).ok())
}

/// Returns the default directory for shrunk runs, given the build directory.
pub(crate) fn default_dir(target: &Path) -> PathBuf {
    target.join("raftlab").join("shrunk")
}

/// Returns the default file name of a shrunk run.
pub(crate) fn file_name(test: &str, seed: u64) -> String {
    format!("{test}-{seed}.toml")
}

/// Writes the file, and creates its directory if necessary.
pub(crate) fn write(schedule: &Schedule, shrunk: &ShrunkLine, path: &Path) -> Result<(), CliError> {
    let text = schedule.to_toml(shrunk, &relative_path(path));
    let parent = path.parent().unwrap_or(Path::new("/"));
    let write_result = std::fs::create_dir_all(parent).and_then(|()| {
        // A full disk must not destroy the file saved for an earlier failure.
        atomic::write(path, text.as_bytes(), atomic::Options { is_private: false, is_shared: true })
    });
    write_result.map_err(|error| {
        CliError::usage(format!(
            "cannot write the shrunk run to {}: {error}. Choose another file with --out",
            path.display()
        ))
    })
}

fn output_path(path: &Path) -> Result<PathBuf, CliError> {
    if path.is_dir() {
        return Err(CliError::usage(format!(
            "--out expects a file, but {} is a directory: add a file name, for example run.toml",
            path.display()
        )));
    }
    run::absolute_path(path)
}

/// Returns the path relative to the current directory, if it is below it.
pub(crate) fn relative_path(path: &Path) -> String {
    let current_dir = std::env::current_dir().ok();
    let relative = current_dir.as_ref().and_then(|current_dir| path.strip_prefix(current_dir).ok());
    relative.unwrap_or(path).display().to_string()
}

impl Binary {
    /// Shrinks a failing run, trying at most `runs` runs.
    ///
    /// # Errors
    /// Returns an error if the run passes or the program crashes.
    pub fn shrink(&self, name: &str, seed: u64, runs: Option<u64>) -> Result<ShrunkLine, CliError> {
        let mut command = self.command("shrink");
        command.args(["--names", name, "--seed", &seed.to_string()]);
        if let Some(runs) = runs {
            command.args(["--budget", &runs.to_string()]);
        }
        let bar = ProgressBar::new_spinner();
        bar.set_style(
            ProgressStyle::with_template("{msg}").unwrap_or(ProgressStyle::default_spinner()),
        );
        let mut shrunk = None;
        let status = self.messages(command, |message| match message {
            Line::Shrinking { runs, left } => {
                bar.set_message(format!(
                    "shrinking {name}: {runs} runs, {} events left",
                    left.events
                ));
                bar.tick();
            }
            Line::Shrunk(line) => shrunk = Some(Ok(line)),
            Line::Refused { sentence } => shrunk = Some(Err(CliError::failed(sentence))),
            _ => {}
        })?;
        bar.finish_and_clear();
        shrunk.unwrap_or_else(|| {
            Err(CliError::failed(format!(
                "the test program crashed while shrinking {name} with seed {seed}: {}",
                self.failure("shrink", status, "")
            )))
        })
    }

    /// Runs a scenario with a plan. If the run fails, its report shows `replay_command` as the
    /// replay command.
    pub fn run_with_plan(
        &self,
        (name, seed): (&str, u64),
        plan: &Plan,
        replay_command: &str,
        trace: Option<&Path>,
    ) -> Result<RunLine, CliError> {
        let plan = serde_json::to_string(plan).expect("numbers and flags always serialize");
        let mut command = self.command("run");
        command.args(["--names", name, "--seed", &seed.to_string()]);
        command.args(["--plan", &plan, "--again", replay_command]);
        if let Some(trace) = trace {
            command.arg("--trace-file").arg(trace);
        }
        let mut run = None;
        let status = self.messages(command, |message| {
            if let Line::Run(line) = message {
                run = Some(line);
            }
        })?;
        run.ok_or_else(|| {
            CliError::failed(format!(
                "the test program crashed in {name} with this schedule: {}",
                self.failure("run", status, "")
            ))
        })
    }
}
