//! `cargo kit`.

use clap::Parser;
use grading::cli::{Cli, Command};
use grading::{book, demos, explore, generated, mutants, page, reports, shrink, store, variants};
use std::process::ExitCode;

fn main() -> ExitCode {
    labs::error::exit_quietly_when_output_closes();
    let result = match Cli::parse().command {
        Command::Book(arguments) => book::main(&arguments),
        Command::Mutants(arguments) => mutants::main(&arguments),
        Command::Generated(arguments) => generated::main(&arguments),
        Command::Variants(arguments) => variants::main(&arguments),
        Command::Apart(arguments) => grading::apart::main(&arguments),
        Command::Steps(arguments) => grading::steps::main(&arguments),
        Command::Explore(arguments) => explore::main(&arguments),
        Command::StoreMutants(arguments) => store::main(&arguments),
        Command::Demos(arguments) => demos::main(&arguments),
        Command::Runs(arguments) => grading::runs::main(&arguments),
        Command::Reports(arguments) => reports::main(&arguments),
        Command::Shrink(arguments) => shrink::main(&arguments),
        Command::Page(arguments) => page::main(&arguments),
        Command::Lesson(_) => {
            Err(labs::error::CliError::usage("run this command as `cargo kit lesson`"))
        }
    };
    result.unwrap_or_else(|error| {
        eprintln!("error: {error}");
        error.exit_code()
    })
}
