//! The grades of all students: test results, late penalties and manual adjustments.
//!
//! Each row represents a student, not a submission. A group's submission counts for all its members, and students
//! without a submission also get a row. All grade files and tables are generated from these rows.

use crate::grades::decisions::Decisions;
use crate::grades::late_days::{self, LateDays, LateParts};
use crate::grades::record::{Points, Status, Student, format_points, lab};
use crate::grades::store::Store;
use crate::intake::Submission;
use crate::people::{Adjustment, Adjustments, Index, Lateness, MatchedClass, Person, Rubric, lateness_in};
use jiff::Timestamp;
use labs::error::CliError;
use labs::student_files::StudentFiles;
use labs::targets::Workspace;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The file that lists the class members and their submissions, as of the last run.
pub(crate) const PEOPLE: &str = "people.json";
/// The file that stores the parsed rubric from the last run.
pub(crate) const RUBRIC: &str = "rubric.json";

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
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub also: Vec<String>,
    /// The submission that counts toward the student's grade; `None` if they submitted nothing.
    pub submission: Option<String>,
    /// Maps each part that was graded from a different submission to that submission's ID. These parts were graded
    /// before the student's group or submission name changed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub earlier: BTreeMap<String, String>,
    /// The parts that were submitted late, and by how many seconds if the platform reports it.
    #[serde(default)]
    pub late: BTreeMap<String, Option<i64>>,
    /// The deadlines that applied to the late parts when they were graded.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub due: BTreeMap<String, Timestamp>,
}

/// A student's grade.
#[derive(Clone, Debug, Default)]
pub struct Row {
    /// The student.
    pub member: Member,
    /// The results of the student's submission, scored according to the rubric.
    pub student: Student,
    /// Manual adjustments.
    pub adjustments: Vec<Adjustment>,
    /// The late penalty for each part.
    pub late: BTreeMap<String, f64>,
    /// The student's late days, if the course has a late-day budget.
    pub late_days: Option<LateDays>,
}

/// The grades of a class.
#[derive(Clone, Debug, Default)]
pub struct Gradebook {
    /// All students, in class list order, or sorted by name if there is no class list.
    pub rows: Vec<Row>,
    /// The course's grading rules.
    pub rubric: Rubric,
    /// Adjustments that match no student or no part.
    pub unmatched: Vec<Adjustment>,
}

impl Gradebook {
    /// Loads the gradebook from this grades folder.
    ///
    /// # Errors
    /// Returns an error if one of its files cannot be read.
    pub fn load(store: &Store) -> Result<Gradebook, CliError> {
        let rubric: Rubric = store.read_json(RUBRIC)?.unwrap_or_default();
        let adjustments = Adjustments::load(&store.path).map_err(CliError::usage)?;
        let mut students: BTreeMap<String, Student> =
            store.students()?.into_iter().map(|student| (student.id.clone(), student)).collect();
        let decisions = Decisions::load(store)?;
        students.values_mut().for_each(|student| decisions.apply(student));
        for result in students
            .values_mut()
            .flat_map(|student| student.parts.values_mut())
            .flat_map(|part| &mut part.results)
        {
            result.worth = rubric.points.get(&result.test).copied().unwrap_or(result.worth);
        }
        students.values_mut().for_each(|student| student.set_ceilings(rubric.data_loss));
        let mut members: Vec<Member> = store.read_json(PEOPLE)?.unwrap_or_default();
        // If an unassigned submission has the ID of a student who now has a different submission, it is that student's
        // earlier work.
        let listed = |id: &String| {
            let is_known = |member: &Member| {
                member.submissions().any(|one| one == id) || (member.id == *id && member.submission.is_some())
            };
            members.iter().any(is_known)
        };
        let others: Vec<String> = students.keys().filter(|id| !listed(id)).cloned().collect();
        members.extend(others.into_iter().map(|id| Member {
            submission: Some(id.clone()),
            id,
            ..Member::default()
        }));
        let people: Vec<Person> = members.iter().map(Member::person).collect();
        let index = Index::new(&people);
        let parts = if adjustments.all.is_empty() { Vec::new() } else { parts() };
        let row = |(at, member): (usize, Member)| {
            let mut student =
                member.submission.as_ref().and_then(|id| students.get(id)).cloned().unwrap_or_default();
            for (part, id) in &member.earlier {
                let result = students.get(id).and_then(|other| other.parts.get(part)).cloned();
                student.parts.extend(result.map(|result| (part.clone(), result)));
                // The combined results no longer correspond to a single submission.
                student.id.clone_from(&member.id);
            }
            // An adjustment refers to a student or to a whole group's submission. If a student and a submission have
            // the same ID, the student takes precedence.
            let is_own = |one: &&Adjustment| match index.resolve_id(&one.id) {
                Some(people) => people.contains(&at),
                None => member.submission.as_ref().is_some_and(|id| id.eq_ignore_ascii_case(&one.id)),
            };
            let known = adjustments.all.iter().filter(|one| is_part(&parts, &one.part));
            let own = known.filter(is_own).cloned().collect();
            let late = late_days::penalties(member.late_parts(), &student, &rubric);
            let late_days = late_days::balance(member.late_parts(), &rubric);
            Row { member, student, adjustments: own, late, late_days }
        };
        let rows: Vec<Row> = members.into_iter().enumerate().map(row).collect();
        let counts = |one: &&Adjustment| rows.iter().any(|row| row.adjustments.contains(one));
        let unmatched = adjustments.all.iter().filter(|one| !counts(one)).cloned().collect();
        Ok(Gradebook { rows, rubric, unmatched })
    }

    /// Stores the class members and the rubric, from which all later output is generated.
    ///
    /// # Errors
    /// Returns an error if they cannot be written.
    pub fn save_class(
        store: &Store,
        rubric: &Rubric,
        linked: &MatchedClass,
        submissions: &[Submission],
        parts: &[String],
    ) -> Result<(), CliError> {
        let zone = rubric.time_zone();
        let before: Vec<Member> = store.read_json(PEOPLE)?.unwrap_or_default();
        let mut members: Vec<Member> = linked
            .people
            .iter()
            .map(|standing| {
                let person = &standing.person;
                let submission =
                    standing.submission.as_ref().and_then(|id| submissions.iter().find(|one| one.id == *id));
                // Preserves what is known about parts that this run does not grade.
                let known = before.iter().find(|member| member.id == person.id);
                let mut late = known.map(|member| member.late.clone()).unwrap_or_default();
                let mut due = known.map(|member| member.due.clone()).unwrap_or_default();
                late.retain(|part, _| submission.is_none() || !parts.contains(part));
                due.retain(|part, _| late.contains_key(part));
                for part in parts {
                    let deadline = rubric.deadlines.get(part).copied();
                    if let Some(Lateness { by }) =
                        submission.and_then(|one| lateness_in(&zone, one, person.extra_days, deadline))
                    {
                        late.insert(part.clone(), by.map(|by| by.as_secs()));
                        due.extend(deadline.map(|deadline| (part.clone(), deadline)));
                    }
                }
                let earlier = match (known, &standing.submission) {
                    (Some(known), Some(now)) => earlier_submissions(store, known, now, parts, linked)?,
                    (Some(known), None) => known.earlier.clone(),
                    _ => BTreeMap::new(),
                };
                Ok(Member {
                    id: person.id.clone(),
                    name: person.name.clone(),
                    email: person.email.clone(),
                    section: person.section.clone(),
                    group: person.group.clone(),
                    also: person.other_ids.clone(),
                    submission: standing.submission.clone().or_else(|| known?.submission.clone()),
                    earlier,
                    late,
                    due,
                })
            })
            .collect::<Result<_, CliError>>()?;
        // Students who submitted nothing this time and are missing from the class list keep their previous grades.
        let is_gone = |one: &Member| {
            one.submission.is_some()
                && members.iter().all(|new| new.id != one.id && new.submission != one.submission)
        };
        let gone: Vec<Member> = before.iter().filter(|one| is_gone(one)).cloned().collect();
        members.extend(gone);
        store.write_json(&store.path.join(PEOPLE), &members)?;
        store.write_json(&store.path.join(RUBRIC), rubric)
    }
}

impl Gradebook {
    /// Returns a note about late submissions for which no penalty was applied, because the platform does not report how
    /// late they were.
    pub fn unpenalized_note(&self) -> Option<String> {
        let rule = String::from(self.rubric.late?);
        let is_unknown = |row: &&Row| row.member.late.values().any(Option::is_none);
        let who: Vec<String> =
            self.rows.iter().filter(is_unknown).map(|row| row.member.display_name()).collect();
        (!who.is_empty()).then(|| {
            format!(
                "The platform marks submissions as late but does not say by how much, so `late = \
                 \"{rule}\"` has no effect for {}. Deduct points with `cargo grade adjust`.",
                who.join(", ")
            )
        })
    }
}

/// Returns the parts of the course. The list is empty where the course tree is unavailable, for example on a platform.
fn parts() -> Vec<String> {
    let course = Workspace::current().ok().and_then(|workspace| StudentFiles::load(&workspace.root).ok());
    course.map(|list| list.parts.into_iter().map(|part| part.lab).collect()).unwrap_or_default()
}

/// Returns whether points can be given for this name: a part, a lab or the total.
fn is_part(parts: &[String], name: &str) -> bool {
    name == "total" || parts.is_empty() || parts.iter().any(|part| part == name || lab(part) == name)
}

/// Returns the parts that this run does not grade and that were graded from a submission other than `now`.
fn earlier_submissions(
    store: &Store,
    known: &Member,
    now: &str,
    parts: &[String],
    linked: &MatchedClass,
) -> Result<BTreeMap<String, String>, CliError> {
    let graded = store.student(now)?.unwrap_or_default().parts;
    let mut earlier = BTreeMap::new();
    for id in known.submissions().filter(|id| *id != now) {
        let is_others = linked.people.iter().any(|one| one.submission.as_ref() == Some(id));
        for part in store.student(id)?.unwrap_or_default().parts.into_keys() {
            let counted = known.earlier.get(&part).or(known.submission.as_ref()) == Some(id);
            // If the submission now belongs to another student, it was matched to this student by mistake. It is kept
            // only if there is no other result.
            let is_mismatch = is_others && graded.contains_key(&part);
            if counted && !parts.contains(&part) && !is_mismatch {
                earlier.insert(part, id.clone());
            }
        }
    }
    Ok(earlier)
}

impl Member {
    /// Converts the member to a [`Person`] for lookup by name.
    pub(crate) fn person(&self) -> Person {
        Person {
            id: self.id.clone(),
            name: self.name.clone(),
            email: self.email.clone(),
            group: self.group.clone(),
            other_ids: self.also.clone(),
            ..Person::default()
        }
    }

    /// Returns the parts that this student submitted late.
    pub(crate) fn late_parts(&self) -> LateParts<'_> {
        LateParts { delays: &self.late, due: &self.due }
    }

    /// Returns the student's ID and, if known, name, for messages to instructors.
    pub fn display_name(&self) -> String {
        if self.name.is_empty() || self.name == self.id {
            self.id.clone()
        } else {
            format!("{} ({})", self.id, self.name)
        }
    }

    /// Returns every submission that counts for this student in at least one part.
    pub fn submissions(&self) -> impl Iterator<Item = &String> {
        self.submission.iter().chain(self.earlier.values())
    }
}

impl Row {
    /// Returns the points for a lab or part, including penalties and adjustments. An empty name stands for the total.
    pub fn points(&self, lab_or_part: &str) -> Points {
        let mut points = self.student.points(lab_or_part);
        let is_meant = |part: &str| part.starts_with(lab_or_part);
        points.points -=
            self.late.iter().filter(|(part, _)| is_meant(part)).map(|(_, cost)| cost).sum::<f64>();
        let adjusted = self.adjustments.iter().filter(|one| is_meant(&one.part)).map(|one| one.points);
        points.points += adjusted.sum::<f64>();
        points
    }

    /// Keeps only the results of parts whose names start with one of these prefixes.
    pub fn keep_parts(&mut self, prefixes: &[String]) {
        let is_meant = |part: &String| prefixes.iter().any(|one| part.starts_with(one.as_str()));
        self.student.parts.retain(|part, _| is_meant(part));
        self.late.retain(|part, _| is_meant(part));
    }

    /// Describes how late each late part was, in one sentence.
    pub fn lateness(&self) -> Option<String> {
        let late = |(part, by): (&String, &Option<i64>)| {
            let late = Lateness { by: by.map(jiff::SignedDuration::from_secs) };
            let cost = self.late.get(part).filter(|cost| **cost > 0.0);
            let cost = cost
                .map_or_else(String::new, |cost| format!(", which costs {} points", format_points(*cost)));
            format!("{part} was {late}{cost}")
        };
        let mut all: Vec<String> = self.member.late.iter().map(late).collect();
        if let (Some(days), false) = (&self.late_days, all.is_empty()) {
            all.push(format!("{} of {} late days remain", days.left, days.all));
        }
        (!all.is_empty()).then(|| format!("{}.", all.join("; ")))
    }

    /// Returns one-sentence notes about the submission and anything else that affected the score.
    pub fn remarks(&self) -> Vec<String> {
        let mut all: Vec<String> = self.student.parts.values().flat_map(|part| part.notes.clone()).collect();
        all.sort();
        all.dedup();
        if self.member.submission.is_none() {
            all.push("Nothing was submitted.".to_owned());
        }
        all.extend(self.student.ceiling_messages(&BTreeSet::new()));
        all.extend(self.lateness());
        all.extend(self.adjustments.iter().map(|one| {
            let sign = if one.points < 0.0 { "" } else { "+" };
            format!("{sign}{} points for {}: {}", format_points(one.points), one.part, one.why)
        }));
        all
    }

    /// Returns whether any result still needs review.
    pub fn needs_review(&self) -> bool {
        self.student.results().any(|result| result.status == Status::NotGraded && result.worth > 0.0)
    }
}

impl Points {
    /// Returns whether the student has no graded results yet.
    pub fn is_ungraded(&self) -> bool {
        self.open > 0.0 && self.open >= self.most && self.points == 0.0
    }

    /// Returns the points for a table cell, with `?` for points that are not graded yet.
    pub fn format_short(&self) -> String {
        match self.open {
            0.0 => format_points(self.points),
            _ if self.is_ungraded() => "?".to_owned(),
            _ => format!("{}?", format_points(self.points)),
        }
    }

    /// Returns the points in human-readable form. No number is shown until something has been graded.
    pub fn format_long(&self) -> String {
        match self.open {
            0.0 => format!("{} of {}", format_points(self.points), format_points(self.most)),
            _ if self.is_ungraded() => {
                format!("not graded yet (out of {})", format_points(self.most))
            }
            open => format!(
                "{} of {}; {} points are not graded yet",
                format_points(self.points),
                format_points(self.most),
                format_points(open)
            ),
        }
    }
}
