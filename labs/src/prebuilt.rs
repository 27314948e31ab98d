//! The `labs` program of a wheel, which runs in a starter without Rust.

use crate::cli::Command;
use crate::error::CliError;
use crate::{commands, external_core, help, python, requirements};
use anyhow::Context;
use raftlab_cargo::Layout;
use scenario::external::{self, COMMAND_VAR};
use std::env;
use std::path::Path;
use std::process::ExitCode;

/// Runs the program. `version` is that of its wheel.
pub fn main(version: &'static str) -> ExitCode {
    commands::exit_with(|| {
        let name = help::command_name();
        if help::NEED_RUST.contains(&name.as_str()) {
            return Err(CliError::usage(format!(
                "`labs {name}` is not available: it compiles Rust, which this course does not use"
            )));
        }
        let (cli, matches) = help::parse(help::command_for(Layout::Prebuilt).version(version));
        let current_dir = env::current_dir().context("cannot read the current directory")?;
        check_starter(raftlab_cargo::workspace_of(&current_dir), &cli.command, version)?;
        if external::command().is_none() {
            return restart_with_python();
        }
        commands::run(cli.command, &matches)
    })
}

/// Checks that the `installed` version of the wheel can run this command in the tree at `root`.
///
/// # Errors
/// Returns an error that says what to install, or where to run the command.
pub fn check_starter(root: &Path, command: &Command, installed: &str) -> Result<(), CliError> {
    let file = Layout::REQUIREMENTS;
    match requirements::version(root) {
        _ if matches!(command, Command::Demo(_)) => Ok(()),
        // If the starter has no wheel for this platform, only another upgrade can repair it.
        Some(_) if matches!(command, Command::Upgrade(_)) => Ok(()),
        Some(required) if required == installed => Ok(()),
        Some(required) => Err(CliError::usage(format!(
            "this starter needs {} {required}, but {installed} is installed. Run:\n  {}",
            requirements::PACKAGE,
            requirements::install_command(root)
        ))),
        None if root.join("Cargo.toml").is_file() => Err(CliError::usage(format!(
            "{} is not a prebuilt starter. Use the commands in its README.md",
            root.display()
        ))),
        None => Err(CliError::usage(format!(
            "no valid {file} in this directory or any parent directory. Change to your starter; if \
             you are there, run `git restore {file}`"
        ))),
    }
}

/// Runs this command again with the student's Python file as the core.
fn restart_with_python() -> Result<ExitCode, CliError> {
    // Prefer the interpreter of the wheel's virtual environment, even if that is not activated.
    let mut folders = vec![Layout::installed_dir().context("cannot find this program")?];
    folders.extend(env::var_os("PATH").iter().flat_map(env::split_paths));
    let path = env::join_paths(folders).context("cannot add this program's folder to the PATH")?;

    // Virtual environments on Windows have no `python3`.
    let interpreter = if cfg!(windows) { "python" } else { python::INTERPRETER };
    external_core::restart_with(&[
        ("PATH", path),
        (COMMAND_VAR, python::command(interpreter).into()),
    ])
}
