//! The `kvserver` program: runs one server of a cluster, or a whole cluster in one terminal.
//!
//! Exit codes: 0 after a clean shutdown, 1 if a server could not start or failed, 2 for invalid settings or options.

mod adopt;
mod check;
mod cli;
mod dev;
mod health;
mod identity;
mod log;
mod open;
mod recover;
mod restore;
mod run;
mod settings;
mod sockets;
mod stop;
mod system;

use std::process::ExitCode;

/// A server allocates memory for every message and command. This allocator is faster for that workload.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The reason for an early exit: the exit code and the error messages.
struct Failure(u8, Vec<String>);

impl Failure {
    /// An error in the settings.
    fn usage(sentences: Vec<String>) -> Failure {
        Failure(2, sentences)
    }

    /// A failure that is not caused by the settings.
    fn failed(sentence: impl Into<String>) -> Failure {
        Failure(1, vec![sentence.into()])
    }
}

/// Parses the command line and runs the command.
pub fn main() -> ExitCode {
    match cli::run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failure(code, sentences)) => {
            sentences.iter().for_each(|sentence| log::error(sentence));
            ExitCode::from(code)
        }
    }
}
