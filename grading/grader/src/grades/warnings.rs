//! What an instructor must know before the grades count.

use crate::grades::gradebook::{Gradebook, Row};
use crate::grades::member::{Member, Timing};
use crate::grades::questions::Question;
use crate::grades::record::{Points, format_points, lab};
use crate::grades::run_state::{PENDING_REASON, RunState};
use crate::intake::{Concern, TimeSource};
use std::collections::{BTreeMap, BTreeSet};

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

    /// Returns notes about why the grades are incomplete or stale, and for whom.
    pub fn caveat_notes(&self) -> Vec<String> {
        let names =
            self.names(|row| row.caveats.iter().any(|caveat| !self.caveats.contains(caveat)));
        let advice = "To update the grades, repeat `cargo grade run`.".to_owned();
        let details =
            names.map(|names| format!("This affects {names}.")).into_iter().chain([advice]);
        self.caveats.iter().cloned().chain(details.filter(|_| !self.caveats.is_empty())).collect()
    }

    /// Returns a note for each flag that staff have not decided yet.
    pub fn flag_notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        for row in &self.rows {
            let name = one_line(&row.member.display_name());
            for Question { message, commands } in self.flag_questions(row) {
                let commands = commands.join("` or `");
                notes.push(format!("{name} needs a decision on {message} Run `{commands}`."));
            }
        }

        let flags = self.rows.iter().flat_map(|row| row.member.flags.values().flatten());
        if flags.filter(|flag| flag.concern == Concern::Lower).count() > 1 {
            notes.push(
                "No points are lowered until you decide. To decide for all students, replace the \
                 student with --all."
                    .to_owned(),
            );
        }
        notes
    }

    /// Returns a note about the work that may be newer than a released solution.
    pub fn release_note(&self) -> Option<String> {
        let mut names = Vec::new();
        for row in self.rows.iter().filter(|row| !row.after_release.is_empty()) {
            names.push(format!(
                "{} of {}",
                row.after_release.join(", "),
                row.member.display_name()
            ));
        }
        (!names.is_empty()).then(|| {
            format!(
                "This work was first seen after its solution was released, and keeps its points: \
                 {}.",
                one_line(&names.join("; "))
            )
        })
    }

    /// Returns a note about late submissions for which no penalty was applied, because the platform
    /// does not report how late they were.
    pub fn unpenalized_note(&self) -> Option<String> {
        let rule = String::from(self.rubric.late?);
        let names = self.names(|row| row.member.late.values().any(Option::is_none))?;
        Some(format!(
            "The platform marks submissions as late but does not say by how much, so `late = \
             \"{rule}\"` has no effect for {names}. {TIMES_FILE_HINT}, or deduct points with \
             `cargo grade adjust`."
        ))
    }

    /// Returns notes about times that are unknown or that students can set.
    pub fn time_notes(&self) -> Vec<String> {
        let rows_with_source = |source: Option<TimeSource>| {
            self.names(|row| {
                row.member.timing.values().any(|Timing { submitted, .. }| {
                    submitted.as_ref().map(|time| time.source) == source
                })
            })
        };
        let unknown_time_note = rows_with_source(None).map(|names| {
            format!(
                "No submission time is known for {names}, so they count as on time. \
                 {TIMES_FILE_HINT}."
            )
        });
        let has_effect = self.rubric.late.is_some()
            || self.rubric.late_days.is_some()
            || self.rubric.last_day.is_some();
        let commit_time_note =
            rows_with_source(Some(TimeSource::Commit)).filter(|_| has_effect).map(|names| {
                format!(
                    "The grades of {names} depend on commit dates, which students can set. \
                     {TIMES_FILE_HINT} to use those instead."
                )
            });
        unknown_time_note
            .into_iter()
            .chain(self.unpenalized_note())
            .chain(commit_time_note)
            .collect()
    }
}

impl Row {
    /// Removes the flags that cannot affect the points.
    pub(super) fn drop_harmless_flags(&mut self) {
        let Member { flags, late, timing, .. } = &mut self.member;
        flags.retain(|part, flags| {
            let points = self.student.points(part);
            let is_earlier_work = timing.get(part).is_some_and(|timing| timing.is_earlier_attempt);
            flags.retain(|flag| match flag.concern {
                Concern::Solution(_) => late.contains_key(part) || !is_earlier_work,
                _ => late.contains_key(part) || points.points < points.max,
            });
            !flags.is_empty()
        });
    }

    /// Returns the message of each flag, with the parts that it concerns.
    pub fn flag_messages(&self) -> Vec<String> {
        let flags = self.grouped_flags().into_iter();
        flags.map(|(flag, parts)| format!("{}: {}", parts.join(", "), flag.message)).collect()
    }

    /// Returns a warning for each grade that is negative or above its maximum. Only adjustments can
    /// cause that.
    pub fn range_warnings(&self) -> Vec<String> {
        let adjusted_parts = self
            .adjustments
            .iter()
            .map(|adjustment| adjustment.part.as_str())
            .filter(|name| *name != "total");
        let names: BTreeSet<&str> =
            adjusted_parts.flat_map(|name| [name, lab(name)]).chain([""]).collect();
        let warning_for = |name: &str| {
            let Points { points, max, .. } = self.points(name);
            let problem = match points {
                ..0.0 => "less than zero".to_owned(),
                _ if points > max + 0.005 => {
                    format!("more than the maximum of {}", format_points(max))
                }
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

impl RunState {
    /// Adds the reasons why the grades may change.
    pub(super) fn add_caveats(&self, gradebook: &mut Gradebook) {
        if !self.unfinished.is_empty() {
            let parts = Vec::from_iter(self.unfinished.iter().cloned()).join(", ");
            gradebook
                .caveats
                .push(format!("The grades are incomplete: the run for {parts} has not finished."));
        }
        if !self.changes.shared.is_empty() {
            let names = self.changes.shared.join(" and ");
            gradebook
                .caveats
                .push(format!("The grades are stale: {names} changed after the last run."));
        }

        for row in &mut gradebook.rows {
            row.caveats = [gradebook.caveats.clone(), self.caveats_of(row)].concat();
        }
        let is_new = |id: &&String| {
            gradebook.rows.iter().all(|row| row.member.submission.as_ref() != Some(id))
        };
        let count = gradebook.rows.iter().filter(|row| row.caveats != gradebook.caveats).count()
            + self.changes.submissions.iter().filter(is_new).count();
        match count {
            0 => {}
            1 => gradebook.caveats.push("One student's grade is missing or stale.".to_owned()),
            _ => gradebook
                .caveats
                .push(format!("The grades of {count} students are missing or stale.")),
        }
    }

    fn caveats_of(&self, row: &Row) -> Vec<String> {
        let mut caveats = Vec::new();
        let is_pending =
            row.student.results().any(|result| result.reason.as_deref() == Some(PENDING_REASON));
        if is_pending
            || row
                .member
                .submission
                .as_ref()
                .is_some_and(|id| self.changes.submissions.contains(id))
        {
            caveats.push(PENDING_REASON.to_owned());
        }
        let mut differences: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (part, result) in &row.student.parts {
            if let Some(difference) =
                self.conditions(part).and_then(|latest| latest.difference(&result.conditions))
            {
                differences.entry(difference).or_default().push(part);
            }
        }
        for (difference, parts) in differences {
            caveats.push(format!(
                "The results of {} and the class's last run have different {difference}.",
                parts.join(", ")
            ));
        }
        caveats
    }
}
