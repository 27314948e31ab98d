//! Summary of the generated mutants for `grading/POWER.md`.
//!
//! `cargo kit page --generated FILE` computes it from the output of `cargo kit generated --format json`.

use labs::error::CliError;
use labs::files::Files;
use labs::git::Git;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;

/// Path of the summary, relative to the workspace root.
const PATH: &str = "grading/generated.json";

/// The results for the mutants of one part.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Counts {
    found: u32,
    harmless: u32,
    missed: u32,
}

/// The results for all mutants.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    commit: Option<String>,
    parts: BTreeMap<String, Counts>,
    /// Mutants that no test catches and that are not documented as harmless.
    missed: Vec<String>,
}

impl Summary {
    /// Reads the summary from these workspace files; it is empty if the file does not exist.
    ///
    /// # Errors
    /// Returns an error if the file cannot be parsed.
    pub fn load(files: &Files) -> Result<Summary, CliError> {
        let Some(bytes) = files.get(PATH) else { return Ok(Summary::default()) };
        serde_json::from_slice(bytes).map_err(|why| CliError::usage(format!("{PATH}: {why}")))
    }

    /// Summarizes the command's output, and stores the summary.
    ///
    /// # Errors
    /// Returns an error if the file is not the command's output, or if the summary cannot be written.
    pub fn import(root: &Path, file: &Path) -> Result<Summary, CliError> {
        let wrong = |what: String| {
            CliError::usage(format!(
                "{} is not the output of `cargo kit generated --format json`: {what}",
                file.display()
            ))
        };
        let text = std::fs::read_to_string(file).map_err(|why| wrong(why.to_string()))?;
        let mut summary = Summary { commit: Git::at(root).head_commit().ok(), ..Summary::default() };
        for line in text.lines().filter(|line| line.starts_with('{')) {
            let one: Value = serde_json::from_str(line).map_err(|why| wrong(why.to_string()))?;
            let word = |value: &Value| value.as_str().unwrap_or_default().to_owned();
            let counts = summary.parts.entry(word(&one["lab"])).or_default();
            match (one["outcome"]["verdict"].as_str(), one["outcome"]["harmless"].as_str()) {
                (Some("killed"), _) => counts.found += 1,
                (Some("survived"), Some(_)) => counts.harmless += 1,
                (Some(_), _) => {
                    counts.missed += 1;
                    summary.missed.push(format!("`{}`: {}", word(&one["function"]), word(&one["change"])));
                }
                (None, _) => return Err(wrong("a line has no outcome".to_owned())),
            }
        }
        let text = serde_json::to_string_pretty(&summary).unwrap_or_default() + "\n";
        std::fs::write(root.join(PATH), text)
            .map_err(|why| CliError::failed(format!("cannot write {PATH}: {why}")))?;
        Ok(summary)
    }

    /// Returns the summary's section of the page, or an empty string if there is no summary.
    pub fn section(&self) -> String {
        if self.parts.is_empty() {
            return String::new();
        }
        let mut out = format!(
            "\n## Generated bugs\n\nThe bugs below were written by people who know the tests. By contrast, `cargo \
             kit generated` applies every small mutation to the\nsolution's functions: a different comparison, a \
             removed statement, an off-by-one error. Some are harmless; `grading/harmless.toml`\nexplains why. The \
             tests should catch all the others.{}\n\n| part | caught | harmless | missed |\n|---|---:|---:|---:|\n",
            self.commit.as_ref().map_or_else(String::new, |commit| format!(" (Commit {commit}.)"))
        );
        for (part, Counts { found, harmless, missed }) in &self.parts {
            let _ = writeln!(out, "| {part} | {found} | {harmless} | {missed} |");
        }
        if !self.missed.is_empty() {
            let _ = writeln!(out, "\nThe missed bugs are listed in `{PATH}`.");
        }
        out
    }
}
