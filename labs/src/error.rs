//! The error type of all commands: a message for the user and an exit code.

use std::fmt;
use std::process::ExitCode;

const FAILURE_CODE: u8 = 1;
const USAGE_CODE: u8 = 2;

/// The error that ends a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CliError {
    /// 1 if something failed, 2 if the command was used incorrectly.
    pub code: u8,
    /// What is wrong and what to do about it, without a prefix.
    pub message: String,
}

impl CliError {
    /// Returns an error with exit code 1: something failed.
    pub fn failed(message: impl fmt::Display) -> CliError {
        CliError { code: FAILURE_CODE, message: format!("{message:#}") }
    }

    /// Returns an error with exit code 2: the command was used incorrectly.
    pub fn usage(message: impl fmt::Display) -> CliError {
        CliError { code: USAGE_CODE, message: format!("{message:#}") }
    }

    /// Returns whether the command was used incorrectly.
    pub(crate) fn is_usage(&self) -> bool {
        self.code == USAGE_CODE
    }

    /// Returns the exit code for the process.
    pub fn exit_code(&self) -> ExitCode {
        ExitCode::from(self.code)
    }
}

impl fmt::Display for CliError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for CliError {}

impl From<anyhow::Error> for CliError {
    fn from(error: anyhow::Error) -> CliError {
        CliError::failed(error)
    }
}

/// Exits silently when the output is closed, for example by `| head`. The exit code is non-zero
/// because the unprinted output might have reported a failure.
pub fn exit_quietly_when_output_closes() {
    const SIGPIPE_EXIT_CODE: i32 = 141;
    let default_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let text = panic.payload().downcast_ref::<String>().map_or("", String::as_str);
        if text.starts_with("failed printing to stdout") {
            std::process::exit(SIGPIPE_EXIT_CODE);
        }
        default_hook(panic);
    }));
}
