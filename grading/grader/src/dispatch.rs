//! Runs a parsed command, for the program and for tests of whole terms.

use crate::cli::Command;
use crate::commands::{
    adjust, archive, checkout, choose, class, clone, diff, doctor, example, import, publish,
    release, settle, show,
};
use crate::grades::lock::Lock;
use crate::grades::store::Store;
use crate::{delivery, exam, interview, selftest};
use labs::error::CliError;
use std::process::ExitCode;

/// Runs a command, with the lock of the grades folder if it needs that.
///
/// # Errors
/// Returns the command's error.
pub fn run(command: Command) -> Result<ExitCode, CliError> {
    // A command that creates the grades folder locks it then.
    let store = command.exclusive_folder().and_then(|folder| Store::open(folder).ok());
    let _lock = store.map(|store| Lock::acquire(&store.path));

    match command {
        Command::Example(arguments) => example::main(&arguments),
        Command::Import(arguments) => import::main(&arguments),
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
    }
}
