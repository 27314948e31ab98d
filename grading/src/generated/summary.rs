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
use std::path::Path;

/// Path of the summary, relative to the workspace root.
const PATH: &str = "grading/generated.json";

/// The results of one run of the command.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// The commit that was tested.
    commit: String,
    /// The number of scenarios at that commit; 0 if it was not recorded.
    #[serde(default)]
    pub(crate) tests: usize,
    caught: usize,
    harmless: usize,
    missed: usize,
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

    /// Summarizes the command's output, and replaces the stored summary. `tests` is the number of
    /// scenarios.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or is not the command's output, or if the
    /// summary cannot be written.
    pub fn import(root: &Path, file: &Path, tests: usize) -> Result<Summary, CliError> {
        let format_error = |problem: String| {
            CliError::usage(format!(
                "{} is not the output of `cargo kit generated --format json`: {problem}",
                file.display()
            ))
        };
        let text = tracecheck::text::read(file)
            .map_err(|error| CliError::usage(format!("cannot read {}: {error}", file.display())))?;
        let commit = Git::at(root).head_commit().unwrap_or_else(|_| "unknown".to_owned());
        let mut summary = Summary { commit, tests, ..Summary::default() };
        for line in text.lines().filter(|line| line.starts_with('{')) {
            let record: Value =
                serde_json::from_str(line).map_err(|error| format_error(error.to_string()))?;
            match (record["outcome"]["verdict"].as_str(), record["outcome"]["harmless"].as_str()) {
                (Some("killed"), _) => summary.caught += 1,
                (Some("survived"), Some(_)) => summary.harmless += 1,
                (Some(_), _) => summary.missed += 1,
                (None, _) => return Err(format_error("a line has no outcome".to_owned())),
            }
        }
        if summary.caught + summary.harmless + summary.missed == 0 {
            return Err(format_error("it has no results".to_owned()));
        }

        let text = serde_json::to_string_pretty(&summary).unwrap_or_default() + "\n";
        std::fs::write(root.join(PATH), text).with_context(|| format!("cannot write {PATH}"))?;
        Ok(summary)
    }

    /// Returns how many mutants are caught, and how many are not harmless.
    pub fn caught_and_total(&self) -> (usize, usize) {
        (self.caught, self.caught + self.missed)
    }
}
