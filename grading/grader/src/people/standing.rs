//! The columns of a class list that say who has left, who is excused, and the teams of single labs.

use super::cells::{clean, is_empty};
use super::person::Standing;
use crate::naming::fuzzy_key;
use anyhow::{Context, bail};
use csv::StringRecord;
use std::collections::BTreeMap;

const STATUS_TITLES: [&str; 3] = ["status", "enrollmentstatus", "enrolmentstatus"];
/// The values of a status column which mean that a student has left. Platforms use such a column
/// for other things too, so any other value is ignored.
const LEFT_WORDS: [&str; 3] = ["left", "dropped", "withdrawn"];
const EXCUSED_TITLES: [&str; 3] = ["excused", "excusedfrom", "excusedlabs"];
const TEAM_WORDS: [&str; 2] = ["team", "group"];

impl Standing {
    /// Reads the excuses and teams in a student's row.
    pub(super) fn read(&mut self, titles: &StringRecord, row: &StringRecord) -> anyhow::Result<()> {
        for (index, title) in titles.iter().enumerate() {
            let cell = clean(row.get(index).unwrap_or_default());
            if let Some(scope) = team_scope(title) {
                self.teams.insert(scope, cell);
            } else if EXCUSED_TITLES.contains(&fuzzy_key(title).as_str()) && !is_empty(&cell) {
                for name in cell.split([',', ';', '/', '+']).filter(|name| !name.trim().is_empty())
                {
                    self.excused.insert(lab_or_part(&fuzzy_key(name)).with_context(|| {
                        format!(
                            "invalid lab `{}` in the column `{title}`; expected names such as `Lab \
                             1, Lab 2A`",
                            name.trim()
                        )
                    })?);
                }
            }
        }
        Ok(())
    }
}

/// Returns whether a student's row says that they have left the course.
pub(super) fn has_left(titles: &StringRecord, row: &StringRecord) -> bool {
    titles
        .iter()
        .zip(row)
        .any(|(title, cell)| is_status(title) && LEFT_WORDS.contains(&fuzzy_key(cell).as_str()))
}

/// Returns whether [`has_left`] reads this column.
pub(super) fn is_status(title: &str) -> bool {
    STATUS_TITLES.contains(&fuzzy_key(title).as_str())
}

/// Fails if two columns give the teams of one lab.
pub(super) fn check_unique(titles: &StringRecord) -> anyhow::Result<()> {
    let mut titles_by_scope = BTreeMap::new();
    for title in titles.iter().map(clean) {
        if let Some(scope) = team_scope(&title)
            && let Some(other) = titles_by_scope.insert(scope, title.clone())
        {
            bail!(
                "the columns `{other}` and `{title}` have the same meaning. Rename or delete one"
            );
        }
    }
    Ok(())
}

/// Returns whether [`Standing::read`] reads this column.
pub(super) fn is_read(title: &str) -> bool {
    EXCUSED_TITLES.contains(&fuzzy_key(title).as_str()) || team_scope(title).is_some()
}

/// Returns the lab or part in a title such as `Lab 2 team` or `group (lab2b)`.
fn team_scope(title: &str) -> Option<String> {
    let key = fuzzy_key(title);
    let scope =
        TEAM_WORDS.iter().find_map(|word| key.strip_suffix(word).or(key.strip_prefix(word)))?;
    lab_or_part(scope.strip_prefix("for").unwrap_or(scope))
}

/// Accepts `lab`, a number, and at most one letter.
fn lab_or_part(key: &str) -> Option<String> {
    let rest = key.strip_prefix("lab")?;
    let letters = rest.trim_start_matches(|ch: char| ch.is_ascii_digit());
    let has_number = letters.len() < rest.len();
    if has_number && letters.len() <= 1 { Some(key.to_owned()) } else { None }
}
