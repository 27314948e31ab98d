//! The program behind `cargo labs starter` and `cargo labs check-starter`.

use clap::Parser;
use starter::cli::{Cli, Command};
use starter::{check, publish};
use std::process::ExitCode;

fn main() -> ExitCode {
    labs::error::exit_quietly_when_output_closes();
    let result = match Cli::parse().command {
        Command::Starter(arguments) => publish::main(&arguments),
        Command::CheckStarter(arguments) => check::main(&arguments),
    };
    result.unwrap_or_else(|error| {
        eprintln!("error: {error}");
        error.exit_code()
    })
}
