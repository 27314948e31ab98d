//! `grading/harmless.toml`: explains why the generated mutants that survive every test are
//! harmless.
//!
//! Every other survivor counts as a bug that the tests miss. The file also lists the known ones.

use super::{GeneratedMutant, Sources};
use labs::error::CliError;
use labs::files::Files;
use serde::Deserialize;
use std::collections::BTreeSet;

/// Path of the file, relative to the workspace root.
const PATH: &str = "grading/harmless.toml";

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Explanations {
    /// One entry per explanation.
    #[serde(default)]
    harmless: Vec<Explanation>,
    /// The bugs that the tests are known to miss.
    #[serde(default)]
    missed: Vec<Explanation>,
}

/// Why some changes to a function are harmless, or why the tests miss them.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Explanation {
    function: String,
    /// The changes, as the command prints them.
    changes: Vec<String>,
    #[serde(rename = "why")]
    reason: String,
}

impl Explanation {
    fn covers(&self, mutant: &GeneratedMutant, sources: &Sources) -> bool {
        self.function == mutant.function
            && descriptions(mutant, sources).iter().any(|change| self.changes.contains(change))
    }
}

/// Returns the two ways to list a mutant. The first also matches the same change on an equal line
/// of its function. The second tells them apart by the line before.
fn descriptions(mutant: &GeneratedMutant, sources: &Sources) -> [String; 2] {
    let text = sources.text(&mutant.path);
    let key = mutant.key(text);
    let previous_line = text.lines().nth(mutant.mutant.line.saturating_sub(2)).unwrap_or_default();
    let exact = format!("{key} after `{}`", previous_line.trim());
    [key, exact]
}

impl Explanations {
    pub(super) fn load(files: &Files) -> Result<Explanations, CliError> {
        let text = files.get(PATH).map(|bytes| String::from_utf8_lossy(bytes)).unwrap_or_default();
        toml_edit::de::from_str(&text)
            .map_err(|error| CliError::usage(format!("{PATH}: {}", error.to_string().trim_end())))
    }

    /// Returns the reason this mutant is harmless, if the file gives one.
    pub(super) fn reason_for(&self, mutant: &GeneratedMutant, sources: &Sources) -> Option<&str> {
        let explanation = self.harmless.iter().find(|entry| entry.covers(mutant, sources))?;
        Some(&explanation.reason)
    }

    /// Returns whether the file lists this mutant, as harmless or as a known miss.
    pub(super) fn lists(&self, mutant: &GeneratedMutant, sources: &Sources) -> bool {
        self.harmless.iter().chain(&self.missed).any(|entry| entry.covers(mutant, sources))
    }

    /// Returns the function and change of each entry that no longer matches any of these mutants.
    pub(super) fn stale(&self, mutants: &[GeneratedMutant], sources: &Sources) -> Vec<String> {
        let mut existing = BTreeSet::new();
        for mutant in mutants {
            for change in descriptions(mutant, sources) {
                existing.insert((mutant.function.as_str(), change));
            }
        }

        let mut stale = Vec::new();
        for Explanation { function, changes, .. } in self.harmless.iter().chain(&self.missed) {
            for change in changes {
                if !existing.contains(&(function.as_str(), change.clone())) {
                    stale.push(format!("{function}: {change}"));
                }
            }
        }
        stale
    }
}

/// Returns the entries of `grading/harmless.toml` whose change no longer exists.
///
/// # Errors
/// Returns an error if the file or the solution cannot be read.
pub fn stale_explanations(course: &crate::bench::Course) -> Result<Vec<String>, CliError> {
    let sources = Sources::read(&course.workspace.root, &course.files)?;
    Ok(Explanations::load(&course.files)?
        .stale(&sources.generate(|mutant| mutant.is_student_code)?, &sources))
}
