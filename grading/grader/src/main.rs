//! `cargo grade`.

use clap::Parser;
use grader::cli::{Cli, Command};
use grader::{
    commands::adjust, commands::archive, commands::checkout, commands::choose, commands::class,
    commands::clone, commands::diff, commands::example, commands::locked, commands::release,
    commands::settle, commands::show, delivery, exam, interview, sandbox, selftest,
};
use labs::error::CliError;
use std::ffi::OsString;
use std::process::ExitCode;

fn main() -> ExitCode {
    // The sandbox re-executes this binary to act as its watcher and to set up isolation. These
    // commands are internal.
    #[cfg(target_os = "linux")]
    if let Some(code) = sandbox::inside::serve(std::env::args_os().skip(1)) {
        return code;
    }
    labs::error::exit_quietly_when_output_closes();
    let command_line: Vec<OsString> = std::env::args_os().skip(1).collect();
    if let Some(program) = command_line.strip_prefix(&[OsString::from(locked::COMMAND)]) {
        return finish(locked::main(program));
    }
    let result = match Cli::parse().command {
        Command::Example(arguments) => example::main(&arguments),
        Command::Clone(arguments) => clone::main(&arguments),
        Command::Run(arguments) => class::main(&arguments),
        Command::Show(arguments) => show::main(&arguments),
        Command::Checkout(arguments) => checkout::main(&arguments),
        Command::Rerun(arguments) => class::rerun(&arguments),
        Command::Adjust(arguments) => adjust::main(&arguments),
        Command::Settle(arguments) => settle::main(&arguments),
        Command::Choose(arguments) => choose::main(&arguments),
        Command::Release(arguments) => release::main(&arguments),
        Command::Diff(arguments) => diff::main(&arguments),
        Command::Archive(arguments) => archive::main(&arguments),
        Command::Rehearse(arguments) => archive::rehearse(&arguments),
        Command::Publish(arguments) => class::publish(&arguments),
        Command::Exam(arguments) => exam::main(&arguments),
        Command::Interview(arguments) => interview::main(&arguments),
        Command::Doctor => Ok(sandbox::doctor::main()),
        Command::Selftest(arguments) => selftest::main(&arguments),
        Command::Delivery(command) => delivery::main(&command),
    };
    finish(result)
}

fn finish(result: Result<ExitCode, CliError>) -> ExitCode {
    result.unwrap_or_else(|error| {
        eprintln!("error: {}", grader::text::sanitize(&error.to_string()));
        error.exit_code()
    })
}
