//! The `cargo labs` program.

use labs::{commands, help};
use std::process::ExitCode;

fn main() -> ExitCode {
    commands::exit_with(|| {
        let (cli, matches) = help::parse(help::command());
        commands::run(cli.command, &matches)
    })
}
