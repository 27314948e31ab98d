//! `tracecheck check`, and what it shares with the other commands. It is in the library because a
//! project's program runs it too, with the rules that are Rust functions.

#![allow(missing_docs, reason = "only the kit's programs use this module")]

pub mod check;
pub mod checker;
pub mod files;
pub mod input;
pub mod output;
mod runs;
mod source;
mod step_files;
mod verdict_table;

#[derive(Clone, Copy, clap::ValueEnum)]
pub enum Color {
    /// Use colours if the output is a terminal that supports them.
    Auto,
    /// Always.
    Always,
    /// Never.
    Never,
}

/// The exit codes. The course's scripts rely on them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Pass,
    Fail,
    Unreadable,
    Unknown,
}

impl Status {
    pub fn code(self) -> u8 {
        match self {
            Status::Pass => 0,
            Status::Fail => 1,
            Status::Unreadable => 2,
            Status::Unknown => 3,
        }
    }

    /// Returns the worse of two statuses.
    pub fn worst(self, other: Status) -> Status {
        if self.severity() >= other.severity() { self } else { other }
    }

    fn severity(self) -> u8 {
        match self {
            Status::Pass => 0,
            Status::Unknown => 1,
            Status::Unreadable => 2,
            Status::Fail => 3,
        }
    }

    pub fn label(self) -> &'static str {
        match self {
            Status::Pass => "pass",
            Status::Fail => "fail",
            Status::Unreadable => "unreadable",
            Status::Unknown => "unknown",
        }
    }
}
