//! The `cargo labs` program.

use labs::cli::Command;
use labs::many_seeds::{soak, stress};
use labs::{add_tests, external_core, help, hint, new, progress, reset, submit, watch};
use labs::{demo, doctor, error, explore, play, replay, run, shrink, starter, step, upgrade};
use std::process::ExitCode;

fn main() -> ExitCode {
    error::exit_quietly_when_output_closes();
    let (cli, matches) = help::parse();
    let result = external_core::restart_if_requested(&matches).unwrap_or_else(|| run(cli.command));
    result.unwrap_or_else(|error| {
        eprintln!("error: {error}");
        error.exit_code()
    })
}

fn run(command: Command) -> Result<ExitCode, error::CliError> {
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
        Command::Chaos(_) => Err(error::CliError::usage("run this command as `cargo labs chaos`")),
        Command::Quiz(_) => Err(error::CliError::usage("run this command as `cargo labs quiz`")),
        Command::Hunt(_) => Err(error::CliError::usage("run this command as `cargo labs hunt`")),
        Command::New(arguments) => new::main(&arguments),
        Command::Doctor(arguments) => doctor::main(&arguments),
        Command::Upgrade(arguments) => upgrade::main(&arguments),
        Command::AddTests(arguments) => add_tests::main(&arguments),
        Command::Starter(arguments) => starter::main("starter", &arguments),
        Command::CheckStarter(arguments) => starter::main("check-starter", &arguments),
    }
}
