//! The `cargo labs` program.

use labs::{commands, help, starter};
use std::process::ExitCode;

fn main() -> ExitCode {
    commands::exit_with(|| {
        starter::check_available(&help::command_name())?;
        let (cli, matches) = help::parse(help::command());
        commands::run(cli.command, &matches)
    })
}
