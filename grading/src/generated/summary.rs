//! Summary of the generated mutants for `grading/POWER.md`.
//!
//! `cargo kit page --generated FILE` computes it from the output of
//! `cargo kit generated --format json`.

use anyhow::Context;
use labs::error::CliError;
use labs::files::Files;
use labs::git::Git;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;

/// Path of the summary, relative to the workspace root.
const PATH: &str = "grading/generated.json";

/// The results for the mutants of one part.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Counts {
    #[serde(rename = "found")]
    caught: usize,
    harmless: usize,
    missed: usize,
    /// The commit that was tested.
    #[serde(default)]
    commit: String,
    /// The mutants that no test catches and that are not documented as harmless.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    survivors: Vec<String>,
}

/// The results for all mutants.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    parts: BTreeMap<String, Counts>,
}

impl Summary {
    /// Reads the summary from these workspace files; it is empty if the file does not exist.
    ///
    /// # Errors
    /// Returns an error if the file cannot be parsed.
    pub fn load(files: &Files) -> Result<Summary, CliError> {
        let Some(bytes) = files.get(PATH) else { return Ok(Summary::default()) };
        serde_json::from_slice(bytes).map_err(|error| CliError::usage(format!("{PATH}: {error}")))
    }

    /// Replaces the results of the parts in the command's output, and stores the summary.
    ///
    /// # Errors
    /// Returns an error if the file is not the command's output, or if the summary cannot be
    /// written.
    pub fn import(root: &Path, file: &Path) -> Result<Summary, CliError> {
        let format_error = |problem: String| {
            CliError::usage(format!(
                "{} is not the output of `cargo kit generated --format json`: {problem}",
                file.display()
            ))
        };
        let text =
            std::fs::read_to_string(file).map_err(|error| format_error(error.to_string()))?;
        let commit = Git::at(root).head_commit().unwrap_or_else(|_| "unknown".to_owned());
        let mut parts = BTreeMap::new();
        for line in text.lines().filter(|line| line.starts_with('{')) {
            let record: Value =
                serde_json::from_str(line).map_err(|error| format_error(error.to_string()))?;
            let string_of = |value: &Value| value.as_str().unwrap_or_default().to_owned();
            let counts = parts
                .entry(string_of(&record["lab"]))
                .or_insert_with(|| Counts { commit: commit.clone(), ..Counts::default() });
            match (record["outcome"]["verdict"].as_str(), record["outcome"]["harmless"].as_str()) {
                (Some("killed"), _) => counts.caught += 1,
                (Some("survived"), Some(_)) => counts.harmless += 1,
                (Some(_), _) => {
                    counts.missed += 1;
                    counts.survivors.push(format!(
                        "`{}`: {}",
                        string_of(&record["function"]),
                        string_of(&record["change"])
                    ));
                }
                (None, _) => return Err(format_error("a line has no outcome".to_owned())),
            }
        }
        let stored = std::fs::read(root.join(PATH)).map(|bytes| (PATH.to_owned(), bytes));
        let mut summary = Summary::load(&stored.into_iter().collect())?;
        summary.parts.extend(parts);
        let text = serde_json::to_string_pretty(&summary).unwrap_or_default() + "\n";
        std::fs::write(root.join(PATH), text).with_context(|| format!("cannot write {PATH}"))?;
        Ok(summary)
    }

    /// Returns how many mutants are caught, and how many are not harmless.
    pub fn caught_and_total(&self) -> (usize, usize) {
        let caught: usize = self.parts.values().map(|counts| counts.caught).sum();
        let missed: usize = self.parts.values().map(|counts| counts.missed).sum();
        (caught, caught + missed)
    }
}
