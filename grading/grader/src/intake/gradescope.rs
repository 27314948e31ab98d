//! `submission_metadata.yml`: who submitted each folder of a Gradescope export, and when.
//!
//! Only three kinds of lines matter, so there is no need for a YAML parser.

use super::Identity;
use crate::dates::{self, ParsedDate};
use jiff::Timestamp;
use jiff::tz::TimeZone;
use std::collections::BTreeMap;

/// The name of the file.
pub(super) const FILE: &str = "submission_metadata.yml";

/// The metadata of one folder.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct FolderMetadata {
    /// All members of the group.
    pub(super) submitters: Vec<Identity>,
    pub(super) submitted_at: Option<Timestamp>,
}

/// Parses the file. Lines that are not understood are ignored.
pub(super) fn read(text: &str) -> BTreeMap<String, FolderMetadata> {
    let mut metadata_by_folder: BTreeMap<String, FolderMetadata> = BTreeMap::new();
    let mut folder = String::new();
    // The top-level key of the folder entry that the current line belongs to.
    let mut section = String::new();
    for line in text.lines() {
        let depth = line.len() - line.trim_start().len();
        let starts_person = line.trim_start().starts_with("- ");
        let Some((key, value)) =
            line.trim_start().trim_start_matches("- ").split_once(": ").or_else(|| {
                line.trim_start().trim_start_matches("- ").strip_suffix(':').map(|key| (key, ""))
            })
        else {
            continue;
        };
        let key = key.trim_matches(':').trim_matches(['"', '\'']);
        let value = unquote(value);
        if depth == 0 && !starts_person {
            folder = key.to_owned();
            section.clear();
            continue;
        }
        if depth == 2 && !starts_person {
            section = key.to_owned();
        }
        let metadata = metadata_by_folder.entry(folder.clone()).or_default();
        match (section.as_str(), key) {
            ("submitters", "name" | "sid" | "email") => {
                if starts_person || metadata.submitters.is_empty() {
                    metadata.submitters.push(Identity::default());
                }
                if let (Some(identity), false) = (metadata.submitters.last_mut(), value.is_empty())
                {
                    // An email address is the best identifier, followed by a student number.
                    let index = if key == "email" { 0 } else { identity.identifiers.len() };
                    identity.identifiers.insert(index, value);
                }
            }
            // Older exports contain a serialized Ruby object here, with the time on a separate
            // line.
            ("created_at", "created_at" | "utc") => {
                metadata.submitted_at = metadata.submitted_at.or_else(|| parse_time(&value))
            }
            _ => {}
        }
    }
    metadata_by_folder.retain(|_, metadata| *metadata != FolderMetadata::default());
    metadata_by_folder
}

/// Removes the quotes from a value.
fn unquote(value: &str) -> String {
    let value = value.trim();
    if value.starts_with('"') {
        return serde_json::from_str(value).unwrap_or_else(|_| value.trim_matches('"').to_owned());
    }
    match value.strip_prefix('\'').and_then(|value| value.strip_suffix('\'')) {
        Some(quoted) => quoted.replace("''", "'"),
        None => value.to_owned(),
    }
}

/// Parses a time such as `2026-10-01 21:59:00.123456000 Z`. The time zone defaults to UTC.
fn parse_time(value: &str) -> Option<Timestamp> {
    let words: Vec<&str> =
        value.split_whitespace().filter(|word| !word.starts_with(['&', '!'])).collect();
    match dates::parse(&words.join(" "), &TimeZone::UTC).ok()? {
        ParsedDate::Local(time) | ParsedDate::Exact(time) => Some(time),
        ParsedDate::Day(_) => None,
    }
}
