//! `cargo grade`.

use clap::Parser;
use grader::cli::{Cli, Command};
use grader::commands::{
    adjust, archive, checkout, choose, class, clone, diff, doctor, example, locked, publish,
    release, settle, show,
};
use grader::grades::lock::Lock;
use grader::grades::store::Store;
use grader::{delivery, exam, interview, selftest};
use labs::error::CliError;
use std::ffi::OsString;
use std::process::ExitCode;

fn main() -> ExitCode {
    // The sandbox re-executes this binary to act as its watcher and to set up isolation. These
    // commands are internal.
    #[cfg(target_os = "linux")]
    if let Some(code) = grader::sandbox::inside::serve(std::env::args_os().skip(1)) {
        return code;
    }
    labs::error::exit_quietly_when_output_closes();
    let command_line: Vec<OsString> = std::env::args_os().skip(1).collect();
    if let Some(program) = command_line.strip_prefix(&[OsString::from(locked::COMMAND)]) {
        return finish(locked::main(program));
    }

    // A command that creates the grades folder locks it then.
    let command = Cli::parse().command;
    let store = command.exclusive_folder().and_then(|folder| Store::open(folder).ok());
    let _lock = store.map(|store| Lock::acquire(&store.path));

    let result = match command {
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
        Command::Publish(arguments) => publish::main(&arguments),
        Command::Exam(arguments) => exam::main(&arguments),
        Command::Interview(arguments) => interview::main(&arguments),
        Command::Doctor => Ok(doctor::main()),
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
