//! The `kvserver` program: runs one server of a cluster, or a whole cluster in one terminal.
//!
//! Exit codes: 0 after a clean shutdown, 1 if a server could not start or failed, 2 for invalid
//! settings or options.

mod adopt;
mod check;
mod cli;
mod dev;
mod health;
mod identity;
mod log;
mod lost_data;
mod memory;
mod open;
mod open_files;
mod recover;
mod restore;
mod run;
mod settings;
mod sockets;
mod stop;
mod system;
mod systemd;

pub use settings::{SETTINGS, Setting};

use std::fmt::Display;
use std::process::ExitCode;

/// A server allocates memory for every message and command. This allocator is faster for that
/// workload.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The reason for an early exit.
struct Failure {
    exit_code: u8,
    messages: Vec<String>,
}

impl Failure {
    /// An error in the settings.
    fn usage(error: impl Display) -> Failure {
        Failure::usage_errors(vec![format!("{error:#}")])
    }

    /// Several errors in the settings.
    fn usage_errors(messages: Vec<String>) -> Failure {
        Failure { exit_code: 2, messages }
    }

    /// A failure that is not caused by the settings.
    fn failed(message: impl Into<String>) -> Failure {
        Failure { exit_code: 1, messages: vec![message.into()] }
    }
}

/// Parses the command line and runs the command.
pub fn main() -> ExitCode {
    memory::configure_allocators();
    match cli::run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failure { exit_code, messages }) => {
            for message in &messages {
                log::error(message);
            }
            ExitCode::from(exit_code)
        }
    }
}
