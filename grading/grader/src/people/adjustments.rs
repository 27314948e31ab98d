//! `adjustments.toml`: manual grade adjustments, stored with the grades. Regrading preserves them.
//!
//! New entries are appended, and the rest of the file is never touched. This lets people edit the
//! file by hand, and lets two commands add adjustments concurrently. Rewriting the whole file could
//! lose an update.

use crate::naming;
use anyhow::{Context, anyhow, bail};
use labs::suggest;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};
use std::fs::OpenOptions;
use std::io::Write;
use std::path::Path;
use unicode_normalization::UnicodeNormalization;

/// The name of the file.
pub const FILE: &str = "adjustments.toml";

/// An adjustment must add or deduct fewer points than this.
const POINTS_LIMIT: f64 = 100_000.0;

/// The header of a new file.
const FILE_HEADER: &str = "# Manual grade adjustments. They are applied every time the grades are written; edit or delete them here.
";

/// A manual grade adjustment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Adjustment {
    /// The ID of the submission or student.
    #[serde(deserialize_with = "deserialize_text")]
    pub id: String,
    /// The part, the lab, or `total`.
    #[serde(default = "default_part", deserialize_with = "deserialize_part")]
    pub part: String,
    /// The points to add; negative to deduct.
    #[serde(deserialize_with = "deserialize_number")]
    pub points: f64,
    /// The reason, which is shown to the student.
    #[serde(rename = "why")]
    pub reason: String,
    /// The date; `None` for undated manual entries.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "deserialize_date"
    )]
    pub date: Option<String>,
}

impl Adjustment {
    /// Checks for typos before the adjustment is stored.
    ///
    /// # Errors
    /// Returns an error if the submission or part is unknown. The message suggests similar names.
    pub fn check(&self, ids: &[String], parts: &[String]) -> anyhow::Result<()> {
        check_name("submission", &self.id, ids)?;
        if self.part == default_part() { Ok(()) } else { check_name("part", &self.part, parts) }
    }

    /// Returns whether two adjustments are equal apart from their dates.
    fn is_duplicate_of(&self, other: &Adjustment) -> bool {
        Adjustment { date: other.date.clone(), ..self.clone() } == *other
    }
}

/// Fails unless `name` is one of `names`. `kind` says what it names, for the message.
fn check_name(kind: &str, name: &str, names: &[String]) -> anyhow::Result<()> {
    if names.iter().any(|candidate| candidate == name) {
        return Ok(());
    }
    match &suggest::nearest(name, names)[..] {
        [] => bail!("unknown {kind} `{name}`"),
        suggestions => bail!("unknown {kind} `{name}`; did you mean {}?", suggestions.join(" or ")),
    }
}

/// A hand-typed value, with or without quotes.
#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a number, a date or quoted text")]
enum RawValue {
    Whole(i64),
    Number(f64),
    Text(String),
    Date(toml_edit::Datetime),
}

fn deserialize_text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    Ok(match RawValue::deserialize(deserializer)? {
        RawValue::Whole(number) => number.to_string(),
        RawValue::Number(number) => number.to_string(),
        RawValue::Text(text) => text.trim().to_owned(),
        RawValue::Date(date) => date.to_string(),
    })
}

/// Accepts other spellings of a part, for example `Lab 2B` for lab2b.
fn deserialize_part<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    let normalized: String =
        deserialize_text(deserializer)?.nfkc().filter(|ch| ch.is_alphanumeric()).collect();
    Ok(normalized.to_lowercase())
}

fn deserialize_number<'de, D: Deserializer<'de>>(deserializer: D) -> Result<f64, D::Error> {
    parse_points(&deserialize_text(deserializer)?).map_err(D::Error::custom)
}

fn deserialize_date<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<String>, D::Error> {
    deserialize_text(deserializer).map(Some)
}

fn default_part() -> String {
    "total".to_owned()
}

/// The outcome of adding an adjustment.
#[derive(Clone, Debug, PartialEq)]
pub enum AppendOutcome {
    /// The adjustment was written.
    New,
    /// The same adjustment already exists, so nothing was written.
    Duplicate(Adjustment),
}

/// All adjustments of a class.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Adjustments {
    /// The adjustments, in file order.
    #[serde(default, rename = "adjustment")]
    pub entries: Vec<Adjustment>,
}

impl Adjustments {
    /// Reads the file in the grades folder. If it does not exist, there are no adjustments.
    ///
    /// # Errors
    /// Returns an error with the file name and line number if the file cannot be read or parsed.
    pub fn load(grades: &Path) -> anyhow::Result<Adjustments> {
        let Some(path) = naming::find_file(grades, FILE)? else {
            return Ok(Adjustments::default());
        };
        let (text, _) = super::read(&path)?;
        // Text copied from a web page or chat may contain non-breaking spaces, which TOML rejects.
        let text = text.replace('\u{a0}', " ");
        toml_edit::de::from_str(&text).map_err(|error| {
            let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
            let line = 1 + before.matches('\n').count();
            anyhow!(
                "{FILE}, line {line}: {}",
                error.message().lines().collect::<Vec<_>>().join(", ")
            )
        })
    }

    /// Returns the adjustments for one submission or student.
    pub fn for_id<'a>(&'a self, id: &'a str) -> impl Iterator<Item = &'a Adjustment> {
        self.entries.iter().filter(move |adjustment| adjustment.id.eq_ignore_ascii_case(id))
    }

    /// Appends an adjustment to the file in the grades folder, unless an identical one exists. The
    /// date defaults to today.
    ///
    /// # Errors
    /// Returns an error if the file cannot be parsed or written.
    pub fn append(grades: &Path, new: Adjustment) -> anyhow::Result<AppendOutcome> {
        let existing = Adjustments::load(grades)?;
        if let Some(adjustment) = existing.entries.iter().find(|entry| entry.is_duplicate_of(&new))
        {
            return Ok(AppendOutcome::Duplicate(adjustment.clone()));
        }

        // Refuse to append UTF-8 to a file in another encoding. Zero bytes indicate UTF-16.
        let path = naming::find_file(grades, FILE)?.unwrap_or_else(|| grades.join(FILE));
        let io_error = |error: std::io::Error| anyhow!("cannot write {}: {error}", path.display());
        let contents = std::fs::read(&path).unwrap_or_default();
        if std::str::from_utf8(&contents).is_err() || contents.contains(&0) {
            bail!("{} is not UTF-8. Save it as UTF-8, and run the command again", path.display());
        }

        // Format the entry, after the header in a new file, and otherwise on a new line.
        let today = || jiff::ZonedDateTime::now().date().to_string();
        let new = Adjustment { date: Some(new.date.unwrap_or_else(today)), ..new };
        let entry =
            toml_edit::ser::to_string(&new).with_context(|| format!("cannot write {FILE}"))?;
        let prefix = match contents.last() {
            None => FILE_HEADER,
            Some(b'\n') => "",
            Some(_) => "\n",
        };
        let text = format!("{prefix}\n[[adjustment]]\n{entry}");

        let mut file =
            OpenOptions::new().create(true).append(true).open(&path).map_err(io_error)?;
        // A single write keeps concurrent entries from interleaving. If the disk is full, the
        // partial entry is removed.
        if let Err(error) = file.write_all(text.as_bytes()).and_then(|()| file.sync_all()) {
            let _ = file.set_len(contents.len() as u64);
            return Err(io_error(error));
        }
        Ok(AppendOutcome::New)
    }
}

/// Parses a hand-typed point value: `+5`, `-2.5` or `2,5`.
///
/// # Errors
/// Returns an error if the text is not a number.
pub fn parse_points(text: &str) -> anyhow::Result<f64> {
    let number = text.trim().replace('−', "-").replace(',', ".").parse::<f64>();
    let points = number.ok().filter(|points| points.is_finite() && points.abs() < POINTS_LIMIT);
    points.with_context(|| {
        format!("invalid points `{text}`; expected a number, for example +5 or -2.5")
    })
}
