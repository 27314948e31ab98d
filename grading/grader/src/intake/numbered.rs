//! Chooses among attempts that a submission contains as numbered folders or archives, such as `1`,
//! `2` or `attempt-3.zip`.

use super::names;
use std::collections::BTreeSet;

/// The file in which Submitty records the version that the student wants to be graded.
pub(super) const SETTINGS_FILE: &str = "user_assignment_settings.json";
const PREFIXES: [&str; 7] = ["", "attempt", "submission", "try", "upload", "v", "version"];

/// The attempts that have been found in a submission.
#[derive(Default)]
pub(super) struct NumberedAttempts {
    /// The attempt of each lab file; `None` for a file outside all attempts.
    pub(super) found: BTreeSet<Option<u64>>,
    /// The attempt that the student has selected.
    pub(super) active: Option<u64>,
}

impl NumberedAttempts {
    /// Returns the attempt that counts, and a note that says so. Numbered folders next to the work
    /// itself are backups.
    pub(super) fn choose(&self) -> Option<(u64, String)> {
        let count = self.found.len();
        let latest = self.found.last()?.filter(|_| count > 1 && !self.found.contains(&None))?;
        let (number, reason) = match self.active.filter(|active| *active > 0) {
            Some(active) => (active, "the active one"),
            None => (latest, "the latest"),
        };
        Some((
            number,
            format!(
                "The submission contains several attempts. Number {number}, {reason}, was graded."
            ),
        ))
    }
}

/// Returns the number of the attempt that a path belongs to.
pub(super) fn attempt_of(path: &[String]) -> Option<u64> {
    // From the inside, because a submission's own archive may be named after the student's number.
    path.split_last()?.1.iter().rev().find_map(|name| {
        let name = names::strip_archive_extension(name).to_lowercase();
        let (prefix, number) =
            name.split_at(name.find(|character: char| character.is_ascii_digit())?);
        let is_attempt =
            number.len() <= 3 && PREFIXES.contains(&prefix.trim_end_matches([' ', '_', '-', '#']));
        number.parse().ok().filter(|_| is_attempt)
    })
}
