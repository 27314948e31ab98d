//! Exports grades to platforms, gradebooks and other tools, and distributes grading across several
//! machines.
//!
//! Invariants: an ungraded result is never exported as a zero, and text written by students is
//! escaped in every format.

pub mod bundle;
pub mod cli;
pub mod export;
pub mod machines;
mod pages;
pub mod platforms;
pub mod shard;

use labs::error::CliError;
use std::process::ExitCode;

/// Runs one of this module's commands.
pub fn main(command: &cli::Command) -> Result<ExitCode, CliError> {
    match command {
        cli::Command::Bundle(arguments) => bundle::main(arguments),
        cli::Command::Export(export) => export::main(export),
        cli::Command::Pages(arguments) => pages::main(arguments),
        cli::Command::Merge(arguments) => machines::merge(arguments),
        cli::Command::Seeds(arguments) => machines::seeds(arguments),
        cli::Command::Bundled(arguments) => bundle::autograder::main(arguments),
    }
}
