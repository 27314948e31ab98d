//! The options of `cargo kit lesson`.

use clap::{Parser, ValueEnum};
use std::path::PathBuf;

/// Demonstrate on real servers that omitting a step of a membership change loses data, and that the
/// full procedure does not
#[derive(Debug, Parser)]
#[command(name = "cargo kit lesson", bin_name = "cargo kit lesson", version)]
pub struct Arguments {
    /// The step to omit
    pub lesson: LessonName,
    /// New directory for disks, logs and traces [default: target/raftlab/lesson, emptied each time]
    #[arg(long, value_name = "FOLDER")]
    pub out: Option<PathBuf>,
}

/// The step that a lesson omits.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum LessonName {
    /// Joint consensus: two leaders commit at the same index
    NoJoint,
    /// Catching up: new servers vote before they have the log
    EarlyVote,
}
