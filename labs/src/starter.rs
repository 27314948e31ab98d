//! `cargo labs starter` and `cargo labs check-starter`, implemented by the `starter` package. That
//! package exists only in the instructors' repository, so students neither download nor build it.

use crate::cargo;
use crate::error::CliError;
use crate::targets::Workspace;
use std::process::ExitCode;

/// Rejects these commands in a starter, whatever their options are.
///
/// # Errors
/// Returns an error if `command` is one of them, and this is not the instructors' repository.
pub fn check_available(command: &str) -> Result<(), CliError> {
    if matches!(command, "starter" | "check-starter")
        && raftlab_cargo::is_starter(&Workspace::current()?.root)
    {
        return Err(CliError::usage(format!(
            "`cargo labs {command}` is only available in the instructors' repository, but this \
             tree is a starter"
        )));
    }
    Ok(())
}

/// Passes this program's arguments to the `starter` package.
pub fn main() -> Result<ExitCode, CliError> {
    let workspace = Workspace::current()?;
    let mut cargo = workspace.cargo();
    let manifest = workspace.root.join("Cargo.toml");
    // Relative paths in the arguments refer to the user's current directory.
    cargo.current_dir(std::env::current_dir().unwrap_or(workspace.root));
    // Without `--package`, dependencies get the same features as under `cargo test`, and are not
    // built again.
    cargo.args(["run", "--quiet", "--bin", "starter", "--manifest-path"]).arg(manifest);
    cargo.arg("--").args(std::env::args_os().skip(1));
    let status = cargo.status().map_err(cargo::spawn_error)?;
    Ok(ExitCode::from(status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(1)))
}
