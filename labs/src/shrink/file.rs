//! The file format for a shrunk run: a human-readable comment, and the data needed to replay it.
//!
//! The numbers in the file refer to faults, which another version of the kit may number
//! differently. Replaying the file with that version would give a meaningless result, so the file
//! contains a kit fingerprint, and other versions reject it. The fingerprint does not cover the
//! student's code, so the file can be replayed until the run passes.
//!
//! Unknown fields are rejected, because the run may depend on them.

use super::text;
use crate::error::CliError;
use anyhow::{anyhow, bail};
use scenario::Plan;
use scenario::line::ShrunkLine;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::path::Path;

/// The version of the format. Other versions are rejected.
pub const FORMAT_VERSION: i64 = 1;

/// A shrunk run that can be replayed, and its failure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Schedule {
    /// The version of the format: [`FORMAT_VERSION`].
    pub schedule: i64,
    /// The fingerprint of the scenarios and the simulation ([`crate::fingerprint::kit`]); `None` if
    /// the test program was built elsewhere.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kit: Option<String>,
    /// The name of the scenario.
    pub test: String,
    /// The seed.
    #[serde(serialize_with = "write_seed", deserialize_with = "read_seed")]
    pub seed: u64,
    /// The cause of the failure, as in [`scenario::line::RunLine::key`].
    pub cause: String,
    /// What happened, in one sentence.
    pub failure: String,
    /// The parts of the run that were removed.
    #[serde(default)]
    pub plan: Plan,
}

/// Writes a seed as a number or, if it is too large for TOML, as a string.
fn write_seed<S: Serializer>(seed: &u64, serializer: S) -> Result<S::Ok, S::Error> {
    match i64::try_from(*seed) {
        Ok(number) => serializer.serialize_i64(number),
        Err(_) => serializer.serialize_str(&seed.to_string()),
    }
}

fn read_seed<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Seed {
        Number(u64),
        Text(String),
    }
    let seed = match Seed::deserialize(deserializer) {
        Ok(Seed::Number(seed)) => Some(seed),
        Ok(Seed::Text(text)) => text.parse().ok(),
        Err(_) => None,
    };
    seed.ok_or_else(|| {
        serde::de::Error::custom("invalid `seed`; expected a whole number, 0 or greater")
    })
}

impl Schedule {
    /// Creates the schedule of a shrunk run.
    pub fn from_shrunk(shrunk: &ShrunkLine, kit: Option<String>) -> Schedule {
        Schedule {
            schedule: FORMAT_VERSION,
            kit,
            test: shrunk.scenario.clone(),
            seed: shrunk.seed,
            cause: shrunk.key.clone(),
            failure: shrunk.sentence.clone(),
            plan: shrunk.plan.clone(),
        }
    }

    /// Returns the contents of the file, which will be saved at `path`.
    pub fn to_toml(&self, shrunk: &ShrunkLine, path: &str) -> String {
        let data =
            toml_edit::ser::to_string(self).expect("strings, numbers and flags always serialize");
        let comment = text::comment(shrunk, path);
        let lines = comment.lines().map(|line| format!("# {line}").trim_end().to_owned() + "\n");
        format!("{}\n{data}", lines.collect::<String>())
    }

    /// Reads a shrunk-run file.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read, is not a schedule, or has a different format
    /// version.
    pub fn read(path: &Path) -> Result<Schedule, CliError> {
        let shown_path = path.display();
        let text = tracecheck::text::read(path).map_err(|error| {
            CliError::usage(format!(
                "cannot read the schedule {shown_path}: {error}. Specify a test and a seed, or a \
                 shrunk-run file"
            ))
        })?;
        Schedule::parse(&text).map_err(|error| CliError::usage(format!("{shown_path} {error}")))
    }

    /// Parses the contents of a file.
    ///
    /// # Errors
    /// On error, returns a phrase to follow the file name, for example "is not …".
    pub fn parse(text: &str) -> anyhow::Result<Schedule> {
        let table: toml_edit::DocumentMut =
            text.parse().map_err(|error: toml_edit::TomlError| {
                anyhow!("is not a valid schedule: invalid TOML: {}", one_line(error.message()))
            })?;
        match table.get("schedule").map(|format| format.as_integer()) {
            Some(Some(FORMAT_VERSION)) => {}
            Some(_) => bail!(
                "was written by another version of raftlab: shrink the run again with `cargo labs \
                 shrink`"
            ),
            None => bail!(
                "is not a shrunk-run schedule: it has no `schedule = 1` line. Use a file written \
                 by `cargo labs shrink`"
            ),
        }
        toml_edit::de::from_str(text).map_err(|error| {
            anyhow!(
                "is not a valid schedule: {}. Correct the file, or shrink the run again",
                one_line(error.message())
            )
        })
    }
}

fn one_line(message: &str) -> String {
    message.split_whitespace().collect::<Vec<_>>().join(" ")
}
