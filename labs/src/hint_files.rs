//! The hint files: `labs/hints/PART.toml` for each part, and `labs/hints/rules.toml` for the rules.
//!
//! Hints are data files, ordered like the steps in the book, so that instructors can edit them. A
//! test detects missing and outdated hints. Rejected: hints in the code; hints generated from the
//! solution.
//!
//! Every function and every test has three hints, one for each level. A part without a file has
//! none.

use crate::error::CliError;
use raftlab_cargo::Layout;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::io::ErrorKind;
use std::path::Path;

/// The hints for one part.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PartHints {
    /// Hints for the functions that students write, in the recommended order.
    #[serde(default, rename = "function")]
    pub functions: Vec<Hints>,
    /// Hints for the scored tests.
    #[serde(default, rename = "test")]
    pub tests: Vec<Hints>,
}

/// The three hints for a function or a test. They contain no code.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Hints {
    /// The name of the function or test.
    pub name: String,
    /// Level 1: a question that leads to the idea, or what to read.
    pub question: String,
    /// Level 2: the idea, and what is often overlooked.
    pub idea: String,
    /// Level 3: the steps, in words.
    pub steps: String,
}

/// The last hint for a broken rule. The earlier ones are in the rule catalogue.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RuleHint {
    /// The ID of the rule.
    pub name: String,
    /// The functions to check, and what to look for.
    pub steps: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RuleHints {
    rule: Vec<RuleHint>,
}

/// Reads a part's hints from the workspace at `root`.
///
/// # Errors
/// Returns an error if the file exists but cannot be read.
pub fn read_part_hints(root: &Path, part: &str) -> Result<PartHints, CliError> {
    Ok(read(root, part)?.unwrap_or_default())
}

/// Reads the hints for rules.
///
/// # Errors
/// Returns an error if the file exists but cannot be read.
pub fn read_rule_hints(root: &Path) -> Result<Vec<RuleHint>, CliError> {
    Ok(read::<RuleHints>(root, "rules")?.map_or_else(Vec::new, |rules| rules.rule))
}

fn read<T: DeserializeOwned>(root: &Path, name: &str) -> Result<Option<T>, CliError> {
    let path = format!("{}/{name}.toml", Layout::of(root).hints_dir());
    let text = match tracecheck::text::read(root.join(&path)) {
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(CliError::failed(format!("cannot read {path}: {error}"))),
    };
    let parsed = toml_edit::de::from_str(&text);
    parsed.map(Some).map_err(|error| {
        let error = error.to_string().trim_end().replace('\n', " ");
        CliError::failed(format!("invalid hints in {path}: {error}"))
    })
}
