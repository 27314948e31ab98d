//! The options of `cargo labs starter` and `cargo labs check-starter`.

use clap::{Args, ValueEnum};
use std::num::NonZeroU64;
use std::path::PathBuf;

/// Options of `starter`.
#[derive(Debug, Args)]
#[command(after_help = "If labs/course.toml exists, it sets the parts, points and deadlines.\n\n\
                  Examples:\n  cargo labs starter --out ../starter\n  cargo labs starter --out \
                  ../starter --through lab2b --solved lab1 --vendor\n  cargo labs starter --out \
                  ../starter --style open")]
pub struct StarterArguments {
    /// Output directory; must be empty or not yet exist.
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,
    /// Include only the parts up to this one, such as lab2b; students get the others with
    /// `cargo labs upgrade`.
    #[arg(long, value_name = "PART")]
    pub through: Option<String>,
    /// Include the solutions to all parts up to this one, such as lab2a. Lab 0 counts separately:
    /// write lab0b,lab2a for both.
    #[arg(long, value_name = "PART")]
    pub solved: Option<String>,
    /// How much of the Raft core to provide: function stubs, only the interface, or function stubs
    /// in Python [default: as in labs/course.toml, or guided].
    #[arg(long, value_enum)]
    pub style: Option<Style>,
    /// Include all dependencies, so that students can build offline.
    #[arg(long)]
    pub vendor: bool,
    /// Include the programs as a wheel, so that students need only Python. For a course that
    /// consists of lab 2; implies --style python, and needs maturin.
    #[arg(long, conflicts_with = "vendor")]
    pub prebuilt: bool,
    /// Build the secret tests that `cargo grade publish` wrote to this file into the wheel.
    #[arg(long, value_name = "FILE", requires = "prebuilt")]
    pub add_tests: Option<PathBuf>,
    /// How much AGENTS.md permits coding assistants to do; nothing enforces it.
    #[arg(long, value_enum, default_value_t)]
    pub assistants: Assistants,
}

/// Options of `check-starter`.
#[derive(Debug, Args)]
pub struct CheckArguments {
    /// Which starter to check: the guided one, part by part, or another one with a complete core.
    #[arg(long, value_enum, default_value_t)]
    pub style: Style,
    /// Which Raft the starter teaches [default: as in labs/course.toml, or thesis].
    #[arg(long, value_enum)]
    pub raft: Option<Raft>,
    /// Number of seeds that the solution must pass at every step.
    #[arg(long, value_name = "N", value_parser = parse_seed_count, default_value = "3")]
    pub seeds: NonZeroU64,
    /// Check only this part of the guided starter, such as one that you have added.
    #[arg(long, value_name = "PART", conflicts_with = "style")]
    pub part: Option<String>,
}

/// The Raft that a starter teaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Raft {
    /// With pre-vote, check-quorum, and protection of a live leader.
    Thesis,
    /// Figures 2 and 13 of the paper, without lab 4.
    Paper,
}

/// How much of Raft's core students get.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Style {
    /// Functions to implement, each with a description.
    #[default]
    Guided,
    /// Only the interface; students design the core.
    Open,
    /// The functions of the guided style, in Python.
    Python,
}

/// How much AGENTS.md permits coding assistants to do. Each level includes the previous ones.
/// Nothing enforces it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Assistants {
    /// Answer with questions and references.
    Question,
    /// Also explain the paper, Rust, reports and traces.
    #[default]
    Explain,
    /// Also describe in words what is wrong with the student's code.
    Review,
}

fn parse_seed_count(text: &str) -> Result<NonZeroU64, &'static str> {
    text.parse().map_err(
        |_| "the number of seeds must be a whole number of at least 1, for example --seeds 10",
    )
}
