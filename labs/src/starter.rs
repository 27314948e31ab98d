//! `cargo labs starter` and `cargo labs check-starter`, implemented by the `starter` package. That
//! package exists only in the instructors' repository, so students neither download nor build it.

use crate::cargo;
use crate::cli::ForwardedArguments;
use crate::error::CliError;
use crate::targets::Workspace;
use std::process::ExitCode;

/// Runs the given subcommand from the `starter` package.
pub fn main(command: &str, forwarded: &ForwardedArguments) -> Result<ExitCode, CliError> {
    let workspace = Workspace::current()?;
    if !workspace.root.join("labs/starter/Cargo.toml").is_file() {
        return Err(CliError::usage(format!(
            "`cargo labs {command}` is only available in the instructors' repository, but this \
             tree is a starter"
        )));
    }
    let mut cargo = workspace.cargo();
    let manifest = workspace.root.join("Cargo.toml");
    // Relative paths in the arguments refer to the user's current directory.
    cargo.current_dir(std::env::current_dir().unwrap_or(workspace.root));
    // Without `--package`, dependencies get the same features as under `cargo test`, and are not
    // built again.
    cargo.args(["run", "--quiet", "--bin", "starter", "--manifest-path"]).arg(manifest);
    cargo.args(["--", command]).args(&forwarded.arguments);
    let status = cargo.status().map_err(cargo::spawn_error)?;
    Ok(ExitCode::from(status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(1)))
}
