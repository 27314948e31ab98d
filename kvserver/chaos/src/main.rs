//! `cargo labs chaos`.
//!
//! Exit codes: 0 all checks passed, 1 a check failed or something timed out, 2 the command could
//! not run, 3 a check was inconclusive.

use std::process::ExitCode;

#[cfg(target_os = "linux")]
mod command;

#[cfg(target_os = "linux")]
fn main() -> ExitCode {
    command::main()
}

#[cfg(not(target_os = "linux"))]
fn main() -> ExitCode {
    eprintln!(
        "error: `cargo labs chaos` requires Linux; other systems do not support these faults"
    );
    ExitCode::from(2)
}
