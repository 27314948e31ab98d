//! Runs the command that the user has chosen.

use crate::cli::Command;
use crate::error::{self, CliError};
use crate::many_seeds::{soak, stress};
use crate::{add_tests, external_core, hint, new, progress, reset, submit, watch};
use crate::{demo, doctor, explore, play, replay, run, shrink, starter, step, upgrade};
use clap::ArgMatches;
use std::process::ExitCode;

/// Runs a program's `main`, prints its error, and returns the exit code.
pub fn exit_with(main: impl FnOnce() -> Result<ExitCode, CliError>) -> ExitCode {
    error::exit_quietly_when_output_closes();
    main().unwrap_or_else(|error| {
        eprintln!("error: {error}");
        error.exit_code()
    })
}

/// Runs the command that was parsed from `matches`.
pub fn run(command: Command, matches: &ArgMatches) -> Result<ExitCode, CliError> {
    if let Some(result) = external_core::restart_if_requested(matches) {
        return result;
    }
    match command {
        Command::Progress(arguments) => progress::main(&arguments),
        Command::Hint(arguments) => hint::main(&arguments),
        Command::Watch(arguments) => watch::main(&arguments),
        Command::Run(arguments) => run::main(&arguments),
        Command::Submit(arguments) => submit::main(&arguments),
        Command::Reset(arguments) => reset::main(&arguments),
        Command::Demo(arguments) => demo::main(&arguments),
        Command::Replay(arguments) => replay::main(&arguments),
        Command::Stress(arguments) => stress::main(&arguments),
        Command::Shrink(arguments) => shrink::main(&arguments),
        Command::Soak(arguments) => soak::main(&arguments),
        Command::Explore(arguments) => explore::main(&arguments),
        Command::Play(arguments) => play::main(&arguments),
        Command::Step(arguments) => step::main(&arguments),
        // `cargo labs` starts these as separate programs.
        Command::Chaos(_) => Err(CliError::usage("run this command as `cargo labs chaos`")),
        Command::Quiz(_) => Err(CliError::usage("run this command as `cargo labs quiz`")),
        Command::Hunt(_) => Err(CliError::usage("run this command as `cargo labs hunt`")),
        Command::New(arguments) => new::main(&arguments),
        Command::Doctor(arguments) => doctor::main(&arguments),
        Command::Upgrade(arguments) => upgrade::main(&arguments),
        Command::AddTests(arguments) => add_tests::main(&arguments),
        Command::Starter(_) | Command::CheckStarter(_) => starter::main(),
    }
}
