//! The columns of a class list that say who has left, who is excused, and the teams of single labs.
//!
//! Together, these are a student's `Standing`. Excuses and teams have a *scope*: a lab (`lab2`)
//! or one of its parts (`lab2a`).

use super::cells::clean;
use super::extensions::{covers, is_empty};
use super::{ClassList, teams};
use crate::naming::{fuzzy_key, normalize};
use anyhow::{Context, bail};
use csv::StringRecord;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

const STATUS_TITLES: [&str; 3] = ["status", "enrollmentstatus", "enrolmentstatus"];
/// The values of a status column which mean that a student has left. Platforms use such a column
/// for other things too, so any other value is ignored.
const LEFT_WORDS: [&str; 3] = ["left", "dropped", "withdrawn"];
const EXCUSED_TITLES: [&str; 3] = ["excused", "excusedfrom", "excusedlabs"];
const TEAM_WORDS: [&str; 2] = ["team", "group"];

/// How a student takes part in the course.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Standing {
    /// Whether the student has left. The grades then have no row for them.
    pub has_left: bool,
    /// The labs and parts that do not count for the student.
    pub excused: BTreeSet<String>,
    /// The team for each lab or part that has its own column; empty for working alone.
    pub teams: BTreeMap<String, String>,
}

impl Standing {
    pub(crate) fn is_default(&self) -> bool {
        *self == Standing::default()
    }

    /// Returns whether the student is excused from this part, or from all of this lab.
    pub fn is_excused(&self, lab_or_part: &str) -> bool {
        self.excused.iter().any(|scope| covers(scope, lab_or_part))
    }

    /// Returns whether the maximum of a part, a lab or the total (an empty name) is lower for this
    /// student than for the others.
    pub fn has_lower_maximum(&self, name: &str) -> bool {
        self.is_excused(name) || self.excused.iter().any(|scope| covers(name, scope))
    }

    /// Returns a sentence that names the excused labs, if there are any.
    pub(crate) fn excuse(&self) -> Option<String> {
        let labs = Vec::from_iter(self.excused.clone()).join(", ");
        if labs.is_empty() { None } else { Some(format!("Excused from {labs}.")) }
    }

    /// Returns the team for a part, if a column names it. A part's column overrides its lab's.
    pub(crate) fn team(&self, part: &str) -> Option<&String> {
        // `lab2a` sorts after `lab2`, so the last scope that covers the part is the narrowest.
        self.teams.iter().rfind(|(scope, _)| covers(scope, part)).map(|(_, team)| team)
    }

    /// Reads the excuses and teams in a student's row.
    pub(super) fn read(&mut self, titles: &StringRecord, row: &StringRecord) -> anyhow::Result<()> {
        for (index, title) in titles.iter().enumerate() {
            let cell = clean(row.get(index).unwrap_or_default());
            if let Some(scope) = team_scope(title) {
                let team = if teams::is_placeholder(&cell) { String::new() } else { cell };
                self.teams.insert(scope, team);
            } else if EXCUSED_TITLES.contains(&fuzzy_key(title).as_str()) && !is_empty(&cell) {
                for name in cell.split([',', ';', '/', '+']) {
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
    titles.iter().zip(row).any(|(title, cell)| {
        STATUS_TITLES.contains(&fuzzy_key(title).as_str())
            && LEFT_WORDS.contains(&fuzzy_key(cell).as_str())
    })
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

impl ClassList {
    /// Puts each student in their team for these parts, and notes who has left or is excused.
    ///
    /// # Errors
    /// Returns an error if a student's teams differ between the parts.
    pub fn prepare_for(&mut self, parts: &[String]) -> anyhow::Result<()> {
        for person in &mut self.people {
            let name = person.display_name();
            let standing = &person.standing;
            if standing.has_left {
                self.notes.push(format!("{name} has left the course, and gets no grade"));
            } else if let Some(excuse) = standing.excuse() {
                self.notes.push(format!("{name}: {excuse}"));
            }

            let Some(first) = parts.first() else { continue };
            let team = standing.team(first).unwrap_or(&person.group);
            for part in parts {
                if normalize(standing.team(part).unwrap_or(&person.group)) != normalize(team) {
                    bail!(
                        "cannot grade {first} and {part} in one run: {name} has different teams \
                         for them. Grade them one after the other, with --part"
                    );
                }
            }
            person.group = team.clone();
        }
        Ok(())
    }
}
