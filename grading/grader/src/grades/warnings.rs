//! What an instructor must know before the grades count.

use crate::grades::gradebook::{Gradebook, Row};
use crate::grades::member::Timing;
use crate::grades::record::{Points, format_points, lab};
use crate::intake::TimeSource;
use std::collections::BTreeSet;

/// The advice for a class whose times are missing or can be forged.
const TIMES_FILE_HINT: &str =
    "Save the platform's list of submission times as times.csv next to the submissions";

fn one_line(text: &str) -> String {
    text.replace(char::is_control, "\u{fffd}")
}

impl Gradebook {
    fn names(&self, is_selected: impl Fn(&Row) -> bool) -> Option<String> {
        let rows = self.rows.iter().filter(|row| is_selected(row));
        let names: Vec<String> = rows.map(|row| one_line(&row.member.display_name())).collect();
        (!names.is_empty()).then(|| names.join(", "))
    }

    /// Returns a note about late submissions for which no penalty was applied, because the platform does not report how
    /// late they were.
    pub fn unpenalized_note(&self) -> Option<String> {
        let rule = String::from(self.rubric.late?);
        let names = self.names(|row| row.member.late.values().any(Option::is_none))?;
        Some(format!(
            "The platform marks submissions as late but does not say by how much, so `late = \"{rule}\"` has no effect \
             for {names}. {TIMES_FILE_HINT}, or deduct points with `cargo grade adjust`."
        ))
    }

    /// Returns notes about times that are unknown or that students can set.
    pub fn time_notes(&self) -> Vec<String> {
        let rows_with_source = |source: Option<TimeSource>| {
            self.names(|row| {
                row.member
                    .timing
                    .values()
                    .any(|Timing { submitted, .. }| submitted.as_ref().map(|time| time.source) == source)
            })
        };
        let unknown_time_note = rows_with_source(None).map(|names| {
            format!("No submission time is known for {names}, so they count as on time. {TIMES_FILE_HINT}.")
        });
        let has_effect = self.rubric.late.is_some() || self.rubric.late_days.is_some();
        let commit_time_note = rows_with_source(Some(TimeSource::Commit)).filter(|_| has_effect).map(|names| {
            format!("The grades of {names} depend on commit dates, which students can set. {TIMES_FILE_HINT} to use those instead.")
        });
        unknown_time_note.into_iter().chain(self.unpenalized_note()).chain(commit_time_note).collect()
    }
}

impl Row {
    /// Returns a warning for each grade that is negative or above its maximum. Only adjustments can cause that.
    pub fn range_warnings(&self) -> Vec<String> {
        let adjusted_parts = self
            .adjustments
            .iter()
            .map(|adjustment| adjustment.part.as_str())
            .filter(|name| *name != "total");
        let names: BTreeSet<&str> = adjusted_parts.flat_map(|name| [name, lab(name)]).chain([""]).collect();
        let warning_for = |name: &str| {
            let Points { points, max, .. } = self.points(name);
            let problem = match points {
                ..0.0 => "less than zero".to_owned(),
                _ if points > max + 0.005 => format!("more than the maximum of {}", format_points(max)),
                _ => return None,
            };
            let student = one_line(&self.member.display_name());
            let name = if name.is_empty() { "in total".to_owned() } else { format!("for {name}") };
            Some(format!(
                "{student} has {} points {name}, which is {problem}. Check the adjustments",
                format_points(points)
            ))
        };
        names.into_iter().filter_map(warning_for).collect()
    }
}
