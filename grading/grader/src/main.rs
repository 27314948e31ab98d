//! `cargo grade`.

use clap::Parser;
use grader::cli::Cli;
use grader::commands::locked;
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

    finish(grader::dispatch::run(Cli::parse().command))
}

fn finish(result: Result<ExitCode, CliError>) -> ExitCode {
    result.unwrap_or_else(|error| {
        eprintln!("error: {}", grader::text::sanitize(&error.to_string()));
        error.exit_code()
    })
}
