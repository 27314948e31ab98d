//! Caps the score for a part if the student's code can lose acknowledged data.
//!
//! - A part is capped, by default at half of its points, as soon as one of its tests reveals such a
//!   bug. A store that loses acknowledged writes is unusable, yet a single test out of 25 may be
//!   the only one that triggers the bug.
//! - Each cause counts only in the first part that reveals it. Later parts build on the same code,
//!   and no student should be penalized twice for one bug.

use crate::grades::record::{Ceiling, PartResult, Status, Student, format_points};
use std::collections::BTreeSet;

/// The default cap, as a fraction of a part's points.
const DEFAULT_CEILING_FRACTION: f64 = 0.5;

impl Student {
    /// Sets the ceilings of all parts from their results. `fraction` is the course's setting, if
    /// any.
    pub fn set_ceilings(&mut self, fraction: Option<f64>) {
        let mut seen_causes = BTreeSet::new();
        for part in self.parts.values_mut() {
            let data_loss_failures = part
                .results
                .iter()
                .filter(|result| result.status == Status::Failed && result.loses_data);
            let new_failures: Vec<_> = data_loss_failures
                .filter(|result| !seen_causes.contains(&result.cause))
                .cloned()
                .collect();
            let max: f64 = part.results.iter().map(|result| result.worth).sum();
            let ceiling = |test: String| Ceiling {
                points: max * fraction.unwrap_or(DEFAULT_CEILING_FRACTION),
                test,
            };
            part.ceiling = new_failures
                .first()
                .map(|first| ceiling(first.test.clone()))
                .filter(|ceiling| ceiling.points < max);
            seen_causes.extend(new_failures.into_iter().map(|result| result.cause));
        }
    }

    /// Returns a message for the student about each part that has a ceiling. Ceilings caused by
    /// `hidden` tests are omitted.
    pub fn ceiling_messages(&self, hidden: &BTreeSet<String>) -> Vec<String> {
        let is_shown = |part: &&PartResult| {
            !part.ceiling.as_ref().is_some_and(|ceiling| hidden.contains(&ceiling.test))
        };
        let parts = self.parts.iter().filter(|(_, part)| is_shown(part));
        parts.filter_map(|(name, part)| ceiling_message(name, part)).collect()
    }

    /// Returns whether any part's score is capped.
    pub fn is_limited(&self) -> bool {
        self.parts.values().any(|part| part.ceiling.is_some())
    }
}

/// Explains why this part's score is capped.
pub(crate) fn ceiling_message(name: &str, part: &PartResult) -> Option<String> {
    let Ceiling { points, test } = part.ceiling.as_ref()?;
    let max: f64 = part.results.iter().map(|result| result.worth).sum();
    Some(format!(
        "{name} is limited to {} of its {} points because servers running this code can lose \
         acknowledged data. See {test}.",
        format_points(*points),
        format_points(max)
    ))
}
