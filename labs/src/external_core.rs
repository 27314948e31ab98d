//! `--core COMMAND`, which tests another program as the core of lab 2.
//!
//! The option only sets `RAFTLAB_CORE`, which a Python starter sets in `.cargo/config.toml`.

use crate::error::CliError;
use crate::targets::{RESULTS_DIR_VAR, Workspace};
use clap::{Arg, ArgMatches};
use scenario::external::{self, COMMAND_VAR, OPTION_VAR};
use std::ffi::OsString;
use std::process::{Command, ExitCode};

const OPTION: &str = "core";
const COMMANDS: [&str; 9] =
    ["run", "watch", "replay", "stress", "shrink", "soak", "explore", "play", "step"];

/// Adds the option to the commands that run tests.
pub(crate) fn add_option(mut command: clap::Command) -> clap::Command {
    let option = Arg::new(OPTION)
        .long(OPTION)
        .value_name("COMMAND")
        .value_parser(clap::builder::NonEmptyStringValueParser::new())
        .help("Test this program as the core of lab 2; see labs/book/src/core-protocol.md");
    for name in COMMANDS {
        command = command.mut_subcommand(name, |subcommand| subcommand.arg(&option));
    }
    command
}

/// Runs this command again with the environment that its option asks for. Returns `None` if that is
/// not necessary.
pub fn restart_if_requested(matches: &ArgMatches) -> Option<Result<ExitCode, CliError>> {
    // Only some commands have the option.
    let (command, options) = matches.subcommand()?;
    let Ok(Some(core)) = options.try_get_one::<String>(OPTION) else { return None };

    // Do not restart again in the restarted process.
    if std::env::var_os(OPTION_VAR).is_some() && external::command() == Some(core) {
        return None;
    }
    if core.trim().is_empty() {
        return Some(Err(CliError::usage("--core needs a command, but it is blank")));
    }
    if selects_other_labs(command, options) {
        eprintln!("note: --core applies only to lab 2. The other tests do not run `{core}`");
    }
    Some(restart(core))
}

/// Returns whether the command line selects tests outside lab 2.
fn selects_other_labs(command: &str, options: &ArgMatches) -> bool {
    let argument = match command {
        "run" | "soak" => "labs",
        "watch" | "stress" => "tests",
        "replay" | "shrink" => "test",
        _ => return false,
    };
    match options.get_many::<String>(argument) {
        Some(mut names) => names.any(|name| !name.starts_with("lab2") && !name.ends_with(".toml")),
        // Without a name, `watch` runs one part, and the other commands run all.
        None => command != "watch",
    }
}

fn restart(core: &str) -> Result<ExitCode, CliError> {
    let mut variables = vec![(COMMAND_VAR, core.into()), (OPTION_VAR, "1".into())];
    // Save the results separately, so that `progress` still shows those of the starter's core.
    if std::env::var_os(RESULTS_DIR_VAR).is_none() {
        let results = Workspace::current()?.results_directory().join("core");
        variables.push((RESULTS_DIR_VAR, results.into()));
    }
    restart_with(&variables)
}

/// Runs this command again with these additional environment variables.
pub(crate) fn restart_with(variables: &[(&str, OsString)]) -> Result<ExitCode, CliError> {
    let start_error = |error| CliError::failed(format!("cannot start `cargo labs` again: {error}"));
    let mut command = Command::new(std::env::current_exe().map_err(start_error)?);
    command.args(std::env::args_os().skip(1)).envs(variables.iter().cloned());

    #[cfg(unix)]
    return Err(start_error(std::os::unix::process::CommandExt::exec(&mut command)));
    #[cfg(not(unix))]
    Ok(ExitCode::from(command.status().map_err(start_error)?.code().map_or(1, |code| code as u8)))
}
