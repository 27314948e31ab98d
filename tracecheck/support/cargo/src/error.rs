//! Errors of Cargo and of other child processes.

use std::path::PathBuf;
use std::process::{Command, ExitStatus};
use std::{fmt, io};

/// The reason why Cargo or another program gave no answer.
#[derive(Debug)]
#[non_exhaustive]
pub enum Error {
    /// The program could not be started.
    Start {
        /// Its name or path.
        program: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// The program exited with an error.
    Failed(Failure),
    /// Cargo succeeded, but its output lacks what this phrase describes.
    NotReported(String),
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Start { program, source } => {
                write!(f, "cannot start {}: {source}", program.display())
            }
            Error::Failed(failure) => failure.fmt(f),
            Error::NotReported(what) => write!(f, "cargo did not report {what}"),
        }
    }
}

impl std::error::Error for Error {}

/// A child process that failed. It is displayed with its command line and its own error message, so
/// that the caller does not have to guess the cause.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    command_line: String,
    status: ExitStatus,
    message: String,
}

impl Failure {
    /// Describes a command that ended with `status`. `stderr` is empty if the user has seen it.
    pub fn new(command: &Command, status: ExitStatus, stderr: impl AsRef<[u8]>) -> Failure {
        let mut command_line = command.get_program().to_string_lossy().into_owned();
        for argument in command.get_args() {
            command_line.push(' ');
            command_line.push_str(&argument.to_string_lossy());
        }
        let message = String::from_utf8_lossy(stderr.as_ref()).trim_end().to_owned();
        Failure { command_line, status, message }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}` failed ({})", self.command_line, self.status)?;
        match self.message.lines().count() {
            0 => Ok(()),
            1 => write!(f, ": {}", self.message),
            _ => write!(f, ":\n{}", self.message),
        }
    }
}

impl std::error::Error for Failure {}
