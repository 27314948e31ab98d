//! The members of a class as the grades folder records them: whose submission counts, and when it
//! was due.
//!
//! A class is graded over many runs, each of which covers only some parts (such as `lab2a`) and may
//! see another class list. A `Member` accumulates what those runs found for one student, so that
//! grading one lab does not lose the submissions and times of another.

use crate::people::{Person, Rubric, Standing, days_late, format_time};
use crate::submissions::{Concern, Flag, MatchedClass, MatchedStudent, Submission, SubmissionTime};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The file that lists the class members and their submissions, as of the last run.
pub(crate) const PEOPLE_FILE: &str = "people.json";
/// The file that records which machine wrote a grades folder, if several machines grade the class.
pub(crate) const SHARD_FILE: &str = "shard.json";

/// A student in the class.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Member {
    /// The student's ID in the course.
    pub id: String,
    /// Their name; empty if unknown.
    #[serde(default)]
    pub name: String,
    /// Their email address; empty if unknown.
    #[serde(default)]
    pub email: String,
    /// The student's section; empty if none.
    #[serde(default)]
    pub section: String,
    /// The student's group; empty if none.
    #[serde(default)]
    pub group: String,
    /// The student's other IDs and logins, such as a Canvas ID.
    #[serde(rename = "also", default, skip_serializing_if = "Vec::is_empty")]
    pub other_ids: Vec<String>,
    /// The submission that counts toward the student's grade; `None` if they submitted nothing.
    pub submission: Option<String>,
    /// Maps each part that was graded from a different submission to that submission's ID. These
    /// parts were graded before the student's group or submission name changed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub earlier: BTreeMap<String, String>,
    /// The parts for which no submission counts, such as those from before they joined a team.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub unsubmitted: BTreeSet<String>,
    /// The submissions that the student had before the current one.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub replaced: BTreeSet<String>,
    /// The parts that were submitted late, and by how many seconds if the platform reports it.
    #[serde(default)]
    pub late: BTreeMap<String, Option<i64>>,
    /// The deadlines that applied to the late parts when they were graded.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub due: BTreeMap<String, Timestamp>,
    /// For each part with a deadline: when it was due for this student, and when it was handed in.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub timing: BTreeMap<String, Timing>,
    /// The student's own number of late days for the term, instead of the course's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub own_late_days: Option<u64>,
    /// Whether the student has left or is excused, and their teams for single labs.
    #[serde(default, skip_serializing_if = "Standing::is_default")]
    pub standing: Standing,
    /// What staff should decide, by part.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub flags: BTreeMap<String, Vec<Flag>>,
}

/// When a part was due, and when it was handed in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timing {
    /// The course's deadline.
    pub deadline: Timestamp,
    /// The student's deadline, including extensions and the grace period.
    pub due: Timestamp,
    /// When the work that counts was handed in; `None` if that is unknown.
    pub submitted: Option<SubmissionTime>,
    /// Whether that work is not the student's newest.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_earlier_attempt: bool,
}

impl Timing {
    /// Returns the timing of a part for this person; `None` if the part has no deadline.
    pub fn new(
        rubric: &Rubric,
        part: &str,
        person: &Person,
        submitted: Option<SubmissionTime>,
    ) -> Option<Timing> {
        let deadline = *rubric.deadlines.get(part)?;
        let due = person.deadline(part, deadline, &rubric.time_zone()).checked_add(rubric.grace);
        Some(Timing {
            deadline,
            due: due.unwrap_or(Timestamp::MAX),
            submitted,
            is_earlier_attempt: false,
        })
    }

    /// Returns whether the work may be from after the course's deadline, so that an earlier version
    /// can count. Work without a time may be from the end of an extension.
    pub(super) fn may_be_after_deadline(&self, rubric: &Rubric) -> bool {
        let latest = self.submitted.as_ref().map_or(self.due, |submitted| submitted.time);
        latest.duration_since(self.deadline) > rubric.grace
    }
}

impl Member {
    /// Converts the member to a [`Person`] for lookup by name.
    pub(crate) fn person(&self) -> Person {
        Person {
            id: self.id.clone(),
            name: self.name.clone(),
            email: self.email.clone(),
            group: self.group.clone(),
            other_ids: self.other_ids.clone(),
            ..Person::default()
        }
    }

    /// Returns whether nothing but the ID of the submission is known, as for one that counts for
    /// nobody in the class list.
    pub(crate) fn is_stand_in(&self) -> bool {
        self.person()
            == Person { id: self.submission.clone().unwrap_or_default(), ..Person::default() }
    }

    /// Like [`Member::person`], but no name matches a stand-in, which would compete with the student
    /// who handed in its submission.
    pub(crate) fn listed_person(&self) -> Person {
        if self.is_stand_in() { Person::default() } else { self.person() }
    }

    /// Records when a part was due and when it was handed in, and with that whether it is late.
    pub fn set_timing(&mut self, part: &str, timing: Timing) {
        self.forget_timing(part);
        if let Some(submitted) = &timing.submitted {
            let delay = submitted.time.duration_since(timing.due).as_secs();
            if delay > 0 {
                self.late.insert(part.to_owned(), Some(delay));
                self.due.insert(part.to_owned(), timing.deadline);
            }
        }
        self.timing.insert(part.to_owned(), timing);
    }

    /// Records whether this submission is late for a part.
    pub fn record_submission(
        &mut self,
        part: &str,
        person: &Person,
        submission: &Submission,
        rubric: &Rubric,
    ) {
        self.forget_timing(part);
        let timing = Timing::new(rubric, part, person, submission.submitted());
        self.flags.insert(part.to_owned(), flags_for(part, submission, timing.as_ref(), rubric));
        self.flags.retain(|_, flags| !flags.is_empty());

        // Record the timing. One without a time produces a warning, so skip it if the platform
        // says itself whether a submission is late.
        let has_time_and_deadline = timing.is_some() && submission.submitted_at.is_some();
        if let Some(timing) = timing
            && (has_time_and_deadline || !submission.platform.info().marks_late)
        {
            self.set_timing(part, timing);
        }

        // Without a time to compare, rely on the platform's mark. The delay is then unknown.
        if submission.marked_late && !has_time_and_deadline {
            self.late.insert(part.to_owned(), None);
            if let Some(deadline) = rubric.deadlines.get(part) {
                self.due.insert(part.to_owned(), *deadline);
            }
        }
    }

    /// Replaces a part's flags about missing work with those of a run, and records how to repeat it.
    pub(crate) fn record_run(&mut self, part: &str, matches: &MatchedClass) {
        let flags = self.flags.entry(part.to_owned()).or_default();
        flags.retain(|flag| !flag.is_about_missing_work());
        flags.extend(matches.flags.get(&self.id).into_iter().flatten().cloned());
        for flag in flags.iter_mut().filter(|flag| flag.run.is_none()) {
            flag.run.clone_from(&matches.command);
        }
        self.flags.retain(|_, flags| !flags.is_empty());
    }

    /// Returns the parts for which the student may have work that the grader has not seen.
    pub(crate) fn awaited_parts(&self) -> Vec<&str> {
        let parts =
            self.flags.iter().filter(|(_, flags)| flags.iter().any(Flag::is_about_missing_work));
        parts.map(|(part, _)| part.as_str()).collect()
    }

    /// Returns whether the student is known to have submitted nothing.
    pub(crate) fn has_nothing(&self) -> bool {
        self.submission.is_none() && self.awaited_parts().is_empty()
    }

    /// Says in a table's cell why a student's work is absent, if it is.
    pub(crate) fn absence(&self) -> Option<&'static str> {
        if !self.awaited_parts().is_empty() {
            return Some("needs a decision: work may be missing");
        }
        self.has_nothing().then_some("no submission")
    }

    /// Sets the submission that counts for a part.
    pub(crate) fn assign(&mut self, part: &str, submission: Option<&String>) {
        self.earlier.remove(part);
        self.unsubmitted.remove(part);
        let Some(id) = submission else {
            self.unsubmitted.insert(part.to_owned());
            self.flags.entry(part.to_owned()).or_default().retain(Flag::is_about_missing_work);
            self.flags.retain(|_, flags| !flags.is_empty());
            self.forget_timing(part);
            return;
        };
        if self.submission.as_ref() != Some(id) {
            self.earlier.insert(part.to_owned(), id.clone());
        }
    }

    /// Copies which submission counts for a part, when it was handed in, and its flags.
    pub(crate) fn copy_part(&mut self, source: &Member, part: &str) {
        fn copy<T: Clone>(from: &BTreeMap<String, T>, to: &mut BTreeMap<String, T>, part: &str) {
            match from.get(part) {
                Some(value) => to.insert(part.to_owned(), value.clone()),
                None => to.remove(part),
            };
        }
        self.assign(part, source.submission_for(part));
        self.replaced.extend(source.replaced.clone());
        copy(&source.late, &mut self.late, part);
        copy(&source.due, &mut self.due, part);
        copy(&source.timing, &mut self.timing, part);
        copy(&source.flags, &mut self.flags, part);
    }

    /// Shows the times in the flags in the course's zone.
    pub(crate) fn localize_flags(&mut self, rubric: &Rubric) {
        for flag in self.flags.values_mut().flatten() {
            flag.format_times(|time| format_time(&rubric.time_zone(), time));
        }
    }

    pub(super) fn forget_timing(&mut self, part: &str) {
        self.late.remove(part);
        self.due.remove(part);
        self.timing.remove(part);
    }

    /// Returns the deadline that a part had for everybody.
    pub(crate) fn course_deadline(&self, part: &str, rubric: &Rubric) -> Option<Timestamp> {
        let timing = self.timing.get(part).map(|timing| &timing.deadline);
        timing.or(self.due.get(part)).or(rubric.deadlines.get(part)).copied()
    }

    /// Returns when a part was handed in. The oldest grades folders record only the delay.
    pub(crate) fn submitted(&self, part: &str, rubric: &Rubric) -> Option<SubmissionTime> {
        if let Some(timing) = self.timing.get(part) {
            return timing.submitted.clone();
        }
        let delay = SignedDuration::from_secs((*self.late.get(part)?)?);
        let time = self.course_deadline(part, rubric)?.checked_add(rubric.grace + delay).ok()?;
        Some(SubmissionTime {
            time,
            source: crate::submissions::TimeSource::Platform,
            commit: None,
        })
    }

    /// Returns how many days late a part is; 0 if that is unknown.
    pub(crate) fn days_late(&self, part: &str, rubric: &Rubric) -> u64 {
        let Some(Some(seconds)) = self.late.get(part) else { return 0 };
        // Grades folders of earlier releases lack the student's own deadline, and the oldest lack
        // any.
        let due = self.timing.get(part).map(|timing| timing.due).or(self.due.get(part).copied());
        let zone = if due.is_some() { rubric.time_zone() } else { TimeZone::UTC };
        let due = due.unwrap_or_default();
        days_late(
            &zone,
            due,
            due.checked_add(SignedDuration::from_secs(*seconds)).unwrap_or(Timestamp::MAX),
        )
    }

    /// Returns the number of late days that this student has for the term.
    pub(crate) fn budget(&self, rubric: &Rubric) -> Option<u64> {
        self.own_late_days.or(rubric.late_days)
    }

    /// Returns the submission that counts for a part.
    pub(crate) fn submission_for(&self, part: &str) -> Option<&String> {
        if self.unsubmitted.contains(part) {
            return None;
        }
        self.earlier.get(part).or(self.submission.as_ref())
    }

    /// Returns the student's ID and, if known, name, for messages to instructors.
    pub fn display_name(&self) -> String {
        self.person().display_name()
    }

    /// Returns the student's name or, if it is unknown, their ID.
    pub fn name_or_id(&self) -> &str {
        if self.name.is_empty() { &self.id } else { &self.name }
    }

    /// Returns every submission that counts for this student in at least one part.
    pub fn submissions(&self) -> impl Iterator<Item = &String> {
        self.submission.iter().chain(self.earlier.values())
    }
}

/// Returns the submission's flags that concern a part. A rebase casts doubt on the time of every
/// commit, so of the flags about times, only the one that claims the fewest late days is returned.
fn flags_for(
    part: &str,
    submission: &Submission,
    timing: Option<&Timing>,
    rubric: &Rubric,
) -> Vec<Flag> {
    let has_commit_time =
        submission.submitted().is_some_and(|submitted| submitted.source.is_repository());
    let due = timing.map(|timing| timing.due);
    let time = submission.submitted_at;
    let days = |time: Option<Timestamp>| match (due, time) {
        (Some(due), Some(time)) => days_late(&rubric.time_zone(), due, time),
        _ => 0,
    };

    let may_be_after_deadline = timing.is_some_and(|timing| timing.may_be_after_deadline(rubric));

    let mut flags = Vec::new();
    let mut about_times = Vec::new();
    for flag in &submission.flags {
        match &flag.concern {
            Concern::Version | Concern::Order | Concern::Team | Concern::Sources => {
                flags.push(flag.clone())
            }
            Concern::Penalty { due: other }
                if days(time) > 0 && (other.is_none() || *other > due) =>
            {
                flags.push(flag.clone())
            }
            Concern::Untimed if may_be_after_deadline || submission.marked_late => {
                flags.push(flag.clone())
            }
            Concern::Lateness { other } => {
                let is_in_doubt = match other {
                    // Even with an extension, the course's deadline selects a candidate.
                    Some(other) => {
                        days(Some(*other)) != days(time)
                            || timing.is_some_and(|timing| {
                                let cutoff = timing.deadline + rubric.grace;
                                time.is_some_and(|time| time <= cutoff) && cutoff < *other
                            })
                    }
                    None => {
                        timing.is_some_and(|timing| time.is_none_or(|time| time <= timing.deadline))
                    }
                };
                flags.extend(is_in_doubt.then(|| flag.clone()));
            }
            Concern::Solution(solved) if solved == part => flags.push(flag.clone()),
            // A commit's date matters only if it decides how late the part is.
            Concern::Time { claimed, recorded }
                if has_commit_time && days(*claimed) < days(Some(*recorded)) =>
            {
                about_times.push((days(*claimed), flag));
            }
            _ => {}
        }
    }
    if let Some((_, flag)) = about_times.into_iter().min_by_key(|(days, _)| *days) {
        flags.push(flag.clone());
    }
    flags
}

/// Returns the students, followed by a stand-in for the owner of each submission that counts for
/// none of them. Those get a grade too, by the same rules.
pub(crate) fn with_unlisted(
    matches: &MatchedClass,
    submissions: &[Submission],
) -> Vec<MatchedStudent> {
    // A submission with the ID of a student for whom another one counts is that student's earlier
    // work.
    let mut listed = BTreeSet::new();
    for student in &matches.people {
        if let Some(submission) = &student.submission {
            listed.extend([submission, &student.person.id]);
        }
    }

    let mut students = matches.people.clone();
    for Submission { id, .. } in submissions {
        if !listed.contains(id) {
            let person = Person { id: id.clone(), ..Person::default() };
            students.push(MatchedStudent { person, submission: Some(id.clone()) });
        }
    }
    students
}
