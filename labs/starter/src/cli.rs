//! The two commands with their options and help texts.

use clap::{Parser, Subcommand};

pub use labs::options::starter::{CheckArguments, StarterArguments};

/// Create and check the repository that students start from.
#[derive(Debug, Parser)]
#[command(name = "cargo labs", bin_name = "cargo labs", max_term_width = 80)]
pub struct Cli {
    /// The command to run.
    #[command(subcommand)]
    pub command: Command,
}

/// The command to run.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create the repository that students start from: this workspace, with stubs instead of the
    /// solution.
    Starter(StarterArguments),
    /// Check that the starter compiles, that its stubs fail, and that it passes with the solution.
    CheckStarter(CheckArguments),
}
