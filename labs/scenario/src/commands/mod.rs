//! The command line of a test program: for `cargo test`, and for `cargo labs` and the grader.

pub(crate) mod filters;
pub(crate) mod machine;
pub(crate) mod moment;
pub(crate) mod no_match;
pub(crate) mod planted_violation;
pub(crate) mod tool_commands;
pub(crate) mod trials;
