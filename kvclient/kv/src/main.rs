//! The `kv` command: reads and writes keys in a cluster, and manages its servers.
//!
//! Invariants
//! - A write is applied at most once, regardless of failures. If the outcome is unknown, the
//!   command says so.
//! - Keys and values never send control sequences to a terminal. Pipes and files receive the exact
//!   bytes.
//!
//! Exit codes: 0 success, 1 negative result (for example a missing key), 2 usage error or access
//! denied, 3 the cluster could not execute the command.

// These macros panic if the stream is closed or full. Use `show` instead.
#![deny(clippy::print_stdout, clippy::print_stderr)]

mod backup;
mod bytes;
mod cli;
mod cluster;
mod deadline;
mod doubt;
#[cfg_attr(not(target_os = "linux"), path = "unguarded.rs")]
mod guard;
mod input;
mod keys;
mod leased_command;
mod load;
mod lock;
mod login;
mod output;
mod problems;
mod reads;
mod registration;
mod requester;
mod restart;
mod rotation;
mod servers;
mod service;
mod show;
mod signals;
mod status;
mod store;
mod subcommands;
#[cfg(target_os = "linux")]
mod terminal;
mod tls;
mod transfer;
mod users;

use clap::Parser;
use kv_cluster::Failure;
use show::note;
use std::process::ExitCode;
use tokio::task::LocalSet;

fn main() -> ExitCode {
    signals::keep_exit_codes();
    if let Some(code) = guard::main() {
        return code;
    }
    let arguments = cli::Arguments::parse();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let result = match runtime {
        Ok(runtime) => {
            let result = LocalSet::new().block_on(&runtime, cli::run(arguments));
            // Dropping it would wait for a host name that is still being resolved.
            runtime.shutdown_background();
            result
        }
        Err(error) => Err(Failure::Cluster(format!("cannot start the runtime: {error}"))),
    };

    let Err(failure) = result else { return ExitCode::SUCCESS };
    match &failure {
        Failure::No(message) => note!("{message}"),
        Failure::Usage(message) | Failure::Cluster(message) => note!("error: {message}"),
    }
    ExitCode::from(problems::exit_code(&failure))
}
