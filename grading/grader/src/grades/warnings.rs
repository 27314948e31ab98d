//! What an instructor must know before the grades count.
//!
//! This module words the notes that accompany the grades: open decisions (*flags*), missing or
//! forgeable submission times, points outside their range, and *caveats*, which say why a grade is
//! incomplete or stale.

use crate::command_line::CommandLine;
use crate::grades::gradebook::{Gradebook, Row};
use crate::grades::maxima::Maxima;
use crate::grades::member::{Member, Timing};
use crate::grades::questions::{Answer, Question};
use crate::grades::record::{Points, format_points, lab};
use crate::grades::run_state::{PENDING_REASON, RunState};
use crate::people::{ADJUSTMENTS, TOTAL};
use crate::say::{MAX_NAMES, some_of, with_all};
use crate::submissions::{Concern, TimeSource};
use crate::text::single_line;
use labs::points::count_points;
use std::collections::{BTreeMap, BTreeSet};

/// Points are shown with two decimals, so a smaller excess is a rounding error.
const MAX_ROUNDING_ERROR: f64 = 0.005;
/// The advice for a class whose times are missing.
const TIMES_FILE_HINT: &str = "Import the download with --times and the platform's list of times, or save that list as \
     times.csv next to submissions that were not imported";
/// The stored cause of a test whose code does not compile.
const COMPILE_ERROR: &str = "does not compile";

impl Gradebook {
    /// Returns a note about the selected students; `None` if there are none. `sentence` gets their
    /// names, or their number if there are many.
    fn note_about(
        &self,
        is_selected: impl Fn(&Row) -> bool,
        sentence: impl Fn(&str) -> String,
    ) -> Option<String> {
        let rows = Vec::from_iter(self.rows.iter().filter(|row| is_selected(row)));
        let names: Vec<String> =
            rows.iter().map(|row| single_line(&row.member.display_name())).collect();
        if names.is_empty() {
            return None;
        }
        let ids: Vec<String> = rows.iter().map(|row| single_line(&row.member.id)).collect();
        let shown = if names.len() > MAX_NAMES { &ids } else { &names };
        Some(with_all(sentence(&some_of(shown, "students")), &names))
    }

    /// Returns notes about why the grades are incomplete or stale, and for whom.
    pub fn caveat_notes(&self) -> Vec<String> {
        if self.caveats.is_empty() {
            return Vec::new();
        }

        let mut notes = self.caveats.clone();
        notes.extend(self.note_about(
            |row| row.caveats.iter().any(|caveat| !self.caveats.contains(caveat)),
            |names| format!("This affects {names}."),
        ));
        notes.push("To update the grades, repeat `cargo grade run`.".to_owned());
        notes
    }

    /// Returns a note for each flag that staff have not decided yet.
    pub fn flag_notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        for row in &self.rows {
            let name = single_line(&row.member.display_name());
            for Question { message, answers } in self.flag_questions(row, None) {
                let mut note = format!("{name} needs a decision on {message}");
                for Answer { label, command, .. } in answers {
                    note += &format!(" {label}: `{command}`.");
                }
                notes.push(note);
            }
        }
        notes.extend(self.settle_all_note());
        notes
    }

    /// Returns the [notes about flags](Self::flag_notes), or a summary if many students have one.
    pub(crate) fn flag_summary(&self) -> Vec<String> {
        let has_flags = |row: &Row| !row.grouped_flags().is_empty();
        if self.rows.iter().filter(|row| has_flags(row)).count() <= MAX_NAMES {
            return self.flag_notes();
        }
        let mut notes = Vec::from_iter(self.note_about(has_flags, |names| {
            format!("{names} need a decision. staff.html has the reasons and the commands.")
        }));
        notes.extend(self.settle_all_note());
        notes
    }

    /// Says how to decide all at once, if a change would lower several grades.
    pub(crate) fn settle_all_note(&self) -> Option<String> {
        let flags = self.rows.iter().flat_map(|row| row.member.flags.values().flatten());
        if flags.filter(|flag| flag.concern == Concern::Lower).count() <= 1 {
            return None;
        }
        Some(format!(
            "No points are lowered until you decide. To decide for all students, run `{}` or `{}`.",
            CommandLine::new("settle --all keep").grades(&self.folder),
            CommandLine::new("settle --all lower").grades(&self.folder)
        ))
    }

    /// Returns what staff should know about the results, but need not decide.
    pub fn result_notes(&self) -> Vec<String> {
        let mut notes = self.time_notes();
        notes.extend(self.release_note());
        notes.extend(self.note_about(
            |row| !row.compile_errors().is_empty(),
            |names| format!("The code of {names} does not compile in at least one part."),
        ));
        notes.extend(self.note_about(
            |row| row.student.is_limited(),
            |names| format!("The cap for a safety violation applies to {names}."),
        ));
        notes
    }

    /// Returns notes about adjustments that have no effect or take a grade out of its range.
    pub(crate) fn adjustment_notes(&self) -> Vec<String> {
        let maxima = self.maxima();
        let mut notes =
            Vec::from_iter(self.rows.iter().flat_map(|row| row.range_warnings(&maxima)));
        if notes.len() > MAX_NAMES {
            notes = Vec::from_iter(self.note_about(
                |row| !row.range_warnings(&maxima).is_empty(),
                |names| format!("Adjustments take {names} above a maximum or below zero."),
            ));
        }

        let mut unmatched = Vec::new();
        for adjustment in &self.unmatched_adjustments {
            let points = count_points(adjustment.points);
            unmatched.push(format!("{points} for `{}` in `{}`", adjustment.id, adjustment.part));
        }
        if !unmatched.is_empty() {
            let entries = some_of(&unmatched, "adjustments");
            let note = format!(
                "{ADJUSTMENTS}: an entry for an unknown student or part has no effect: {entries}"
            );
            notes.push(with_all(note, &unmatched));
        }
        notes
    }

    /// Returns a note about the work that may be newer than a released solution.
    pub fn release_note(&self) -> Option<String> {
        let mut names = Vec::new();
        for row in self.rows.iter().filter(|row| !row.after_release.is_empty()) {
            let name = single_line(&row.member.display_name());
            names.push(format!("{} of {name}", row.after_release.join(", ")));
        }
        if names.is_empty() {
            return None;
        }
        let note = format!(
            "This work was first seen after its solution was released, and keeps its points: {}.",
            some_of(&names, "students")
        );
        Some(with_all(note, &names))
    }

    /// Returns a note about late submissions for which no penalty was applied, because the platform
    /// does not report how late they were.
    pub fn unpenalized_note(&self) -> Option<String> {
        let rule = String::from(self.rubric.late?);
        let has_unknown_delay = |row: &Row| row.member.late.values().any(Option::is_none);
        self.note_about(has_unknown_delay, |names| {
            format!(
                "The platform marks submissions as late but does not say by how much, so `late = \
                 \"{rule}\"` has no effect for {names}. {TIMES_FILE_HINT}. Or deduct points with \
                 `cargo grade adjust`."
            )
        })
    }

    /// Returns notes about times that are unknown or that students can set.
    pub fn time_notes(&self) -> Vec<String> {
        let mut notes = Vec::from_iter(self.note_about(has_time_source(None), |names| {
            format!(
                "No submission time is known for {names}, so they count as on time. \
                 {TIMES_FILE_HINT}."
            )
        }));
        notes.extend(self.unpenalized_note());

        let has_late_rules = self.rubric.late.is_some()
            || self.rubric.late_days.is_some()
            || self.rubric.last_day.is_some();
        if has_late_rules {
            notes.extend(self.note_about(has_time_source(Some(TimeSource::Commit)), |names| {
                format!(
                    "The grades of {names} depend on commit dates, which students can set. \
                     Run `cargo grade clone` right after each deadline, or add a list of times, such as \
                     times.csv."
                )
            }));
        }
        notes
    }
}

/// Selects the students who have a part whose time comes from this source, or is unknown.
fn has_time_source(source: Option<TimeSource>) -> impl Fn(&Row) -> bool {
    move |row| {
        let mut timings = row.member.timing.values();
        timings.any(|Timing { submitted, .. }| submitted.as_ref().map(|time| time.source) == source)
    }
}

impl Row {
    /// Removes the flags that cannot affect the points.
    pub(super) fn drop_harmless_flags(&mut self) {
        let Member { flags, late, timing, .. } = &mut self.member;
        flags.retain(|part, flags| {
            let points = self.student.points(part);
            let is_earlier_work = timing.get(part).is_some_and(|timing| timing.is_earlier_attempt);
            let may_be_after_deadline = match timing.get(part) {
                Some(timing) => timing.may_be_after_deadline(&self.rubric),
                // An upload from Canvas that lacks a time has no timing.
                None => self.rubric.deadlines.contains_key(part),
            };
            // A flag matters if the part is late. Otherwise, a flag about the newest code being the
            // solution matters only if that code counts, and any other only if points are missing.
            flags.retain(|flag| match flag.concern {
                Concern::Untimed if !is_earlier_work && !may_be_after_deadline => false,
                Concern::Solution(_) => late.contains_key(part) || !is_earlier_work,
                // The other time can also take points away, or let another version count.
                Concern::Lateness { .. } | Concern::Order | Concern::Team | Concern::Sources => {
                    true
                }
                Concern::Penalty { .. } => late.contains_key(part) || is_earlier_work,
                _ if flag.is_about_missing_work() && !self.student.parts.contains_key(part) => true,
                _ => late.contains_key(part) || points.points < points.max,
            });
            !flags.is_empty()
        });
    }

    /// Returns the message of each flag, with the parts that it concerns.
    pub fn flag_messages(&self) -> Vec<String> {
        let flags = self.grouped_flags().into_iter();
        flags.map(|group| format!("{}: {}", group.parts.join(", "), group.flag.message)).collect()
    }

    /// Describes each compile error, with the parts that it fails.
    pub(crate) fn compile_errors(&self) -> Vec<String> {
        let mut errors: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (name, part) in &self.student.parts {
            let mut results = part.results.iter();
            if let Some(test) = results.find(|test| test.cause.as_deref() == Some(COMPILE_ERROR)) {
                errors
                    .entry(test.reason.as_deref().unwrap_or(COMPILE_ERROR))
                    .or_default()
                    .push(name);
            }
        }
        errors.iter().map(|(reason, parts)| format!("{}: {reason}", parts.join(", "))).collect()
    }

    /// Returns the parts and labs whose points include an adjustment.
    pub(crate) fn adjusted_names(&self) -> BTreeSet<&str> {
        let parts = self.adjustments.iter().map(|adjustment| adjustment.part.as_str());
        let names = parts.flat_map(|part| [part, lab(part)]);
        names.filter(|name| !name.is_empty() && *name != TOTAL).collect()
    }

    /// Returns a warning for each grade that is negative or above its maximum, except for the sums
    /// that contain such a grade. Only adjustments can cause that.
    pub fn range_warnings(&self, maxima: &Maxima) -> Vec<String> {
        if self.adjustments.is_empty() {
            return Vec::new();
        }

        // In reverse order, parts come before their labs.
        let mut warnings: BTreeMap<&str, String> = BTreeMap::new();
        for name in self.adjusted_names().into_iter().rev() {
            let excused = if self.member.standing.is_excused(name) { "the excused " } else { "" };
            let scope = format!("for {excused}{name}");
            if !warnings.keys().any(|part| lab(part) == name)
                && let Some(warning) = self.range_warning(maxima.points(self, name), &scope)
            {
                warnings.insert(name, warning);
            }
        }
        if warnings.is_empty() {
            return Vec::from_iter(self.range_warning(maxima.total(self), "in total"));
        }
        warnings.into_values().collect()
    }

    /// Returns a warning if a score is out of range. `scope` says which score: `for lab2`.
    fn range_warning(&self, score: Points, scope: &str) -> Option<String> {
        let Points { points, max, .. } = score;
        let problem = if points < 0.0 {
            "less than zero".to_owned()
        } else if points > max + MAX_ROUNDING_ERROR {
            format!("more than the maximum of {}", format_points(max))
        } else {
            return None;
        };

        let student = single_line(&self.member.display_name());
        Some(format!(
            "{student} has {} points {scope}, which is {problem}. Check the adjustments",
            format_points(points)
        ))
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

        // Count the students with a caveat of their own, and the new submissions, which have no row
        // yet.
        let rows = &gradebook.rows;
        let stale = rows.iter().filter(|row| row.caveats != gradebook.caveats);
        let missing = self
            .changes
            .submissions
            .iter()
            .filter(|id| rows.iter().all(|row| row.member.submission.as_ref() != Some(*id)));
        let count = stale.count() + missing.count();
        match count {
            0 => {}
            1 => gradebook.caveats.push("One student's grade is missing or stale.".to_owned()),
            _ => gradebook
                .caveats
                .push(format!("The grades of {count} students are missing or stale.")),
        }
    }

    /// Returns the caveats that apply to this student but not to the whole class.
    fn caveats_of(&self, row: &Row) -> Vec<String> {
        let mut caveats = Vec::new();
        let is_pending =
            row.student.results().any(|result| result.reason.as_deref() == Some(PENDING_REASON));
        let has_changed =
            row.member.submission.as_ref().is_some_and(|id| self.changes.submissions.contains(id));
        if is_pending || has_changed {
            caveats.push(PENDING_REASON.to_owned());
        }

        let mut differences: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (part, result) in &row.student.parts {
            if let Some(difference) = self
                .conditions(part)
                .filter(|latest| !result.conditions.covers(latest))
                .and_then(|latest| latest.difference(&result.conditions))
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
