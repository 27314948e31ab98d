//! How the names in a download are read.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use std::fmt;

/// How the names in a download are read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Format {
    /// By the scheme that most of them fit.
    #[default]
    Detect,
    /// By a platform's scheme.
    Named(Scheme),
    /// By a pattern that staff have written.
    Pattern(String),
}

/// The platforms whose names are known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
#[allow(missing_docs)]
pub enum Scheme {
    Canvas,
    Moodle,
    Gradescope,
    Blackboard,
    Brightspace,
    Autolab,
    Plain,
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Format::Detect | Format::Named(Scheme::Plain) => f.write_str("plain names"),
            Format::Named(scheme) => write!(f, "{scheme:?}'s names"),
            Format::Pattern(pattern) => write!(f, "the pattern `{pattern}`"),
        }
    }
}
