//! Chooses among attempts that a submission contains as numbered folders or archives, such as `1`,
//! `2` or `attempt-3.zip`.

use super::names;
use std::collections::BTreeSet;

/// The file in which Submitty records the version that the student wants to be graded.
pub(super) const SETTINGS_FILE: &str = "user_assignment_settings.json";
/// The words that may precede an attempt's number.
const PREFIXES: [&str; 7] = ["", "attempt", "submission", "try", "upload", "v", "version"];
/// A longer number is not that of an attempt, but for example a student's.
const MAX_DIGITS: usize = 3;

/// The attempts that have been found in a submission.
#[derive(Default)]
pub(super) struct NumberedAttempts {
    /// The attempt of each lab file; `None` for a file outside all attempts.
    pub(super) found: BTreeSet<Option<u64>>,
    /// The attempt that the student has selected.
    pub(super) active: Option<u64>,
}

/// The attempt that counts.
pub(super) struct ChosenAttempt {
    pub(super) number: u64,
    /// Tells the student which attempt was graded, and why.
    pub(super) note: String,
}

impl NumberedAttempts {
    /// Returns the attempt that counts. Returns `None` if there are fewer than two attempts, or if
    /// a lab file is outside all of them: the numbered folders are then only backups.
    pub(super) fn choose(&self) -> Option<ChosenAttempt> {
        if self.found.contains(&None) {
            return None;
        }

        let latest = self.found.iter().flatten().copied().max()?;
        let is_only = self.found.len() == 1;
        let (number, reason) = match self.active.filter(|active| *active > 0) {
            Some(active) if is_only && active != latest => (latest, "the only one with lab files"),
            _ if is_only => return None,
            Some(active) => (active, "the active one"),
            None => (latest, "the latest"),
        };
        let note = format!(
            "The submission contains several attempts. Number {number}, {reason}, was graded."
        );
        Some(ChosenAttempt { number, note })
    }
}

/// Returns the number of the attempt that a path belongs to.
pub(super) fn attempt_of(path: &[String]) -> Option<u64> {
    // Search from the innermost folder, because a submission's own archive may be named after the
    // student's number.
    let (_, folders) = path.split_last()?;
    folders.iter().rev().find_map(|name| parse_attempt(name))
}

/// Returns the number in the name of an attempt's folder or archive; `None` for any other name.
fn parse_attempt(name: &str) -> Option<u64> {
    let name = names::strip_archive_extension(name).to_lowercase();
    let (prefix, number) = name.split_at(name.find(|ch: char| ch.is_ascii_digit())?);
    let word = prefix.trim_end_matches([' ', '_', '-', '#']);
    if number.len() > MAX_DIGITS || !PREFIXES.contains(&word) {
        return None;
    }
    number.parse().ok()
}
