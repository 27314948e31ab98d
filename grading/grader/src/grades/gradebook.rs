//! The grades of all students: test results, late penalties and manual adjustments.
//!
//! Each row represents a student, not a submission. A group's submission counts for all its
//! members, and students without a submission also get a row. All grade files and tables are
//! generated from these rows.

use crate::grades::attempts::Attempt;
use crate::grades::choices::Choices;
use crate::grades::decisions::Decisions;
use crate::grades::keep;
use crate::grades::late_days;
use crate::grades::ledger::Ledger;
pub use crate::grades::member::Member;
pub(crate) use crate::grades::member::PEOPLE_FILE;
use crate::grades::member::Timing;
use crate::grades::record::{Points, Scoring, Status, Student, format_points, lab, lab_title};
use crate::grades::released::Releases;
pub use crate::grades::row::Row;
use crate::grades::run_state::RunState;
use crate::grades::store::Store;
use crate::grades::{attempts, member};
use crate::intake::Submission;
use crate::people::{
    Adjustment, Adjustments, Index, Lateness, MatchedClass, Person, Rubric, format_time,
};
use labs::error::CliError;
use labs::student_files::StudentFiles;
use labs::targets::Workspace;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// The file that stores the parsed rubric from the last run.
pub(crate) const RUBRIC_FILE: &str = "rubric.json";

/// The grades of a class.
#[derive(Clone, Debug, Default)]
pub struct Gradebook {
    /// All students, in class list order, or sorted by name if there is no class list.
    pub rows: Vec<Row>,
    /// The course's grading rules.
    pub rubric: Rubric,
    /// Adjustments that match no student or no part.
    pub unmatched_adjustments: Vec<Adjustment>,
    /// Why the grades are incomplete or stale, without names.
    pub caveats: Vec<String>,
    /// The grades folder, for the commands that messages recommend.
    pub folder: PathBuf,
}

/// The results of all versions of all submissions, by submission ID.
#[derive(Clone)]
struct Results {
    newest: BTreeMap<String, Student>,
    attempts: BTreeMap<String, Vec<Attempt>>,
}

impl Results {
    /// Reads the attempts for the `newest` results, and applies decisions and the rubric to both.
    fn load(
        store: &Store,
        mut newest: BTreeMap<String, Student>,
        decisions: &Decisions,
        choices: &Choices,
        state: &RunState,
        rubric: &Rubric,
    ) -> Result<Results, CliError> {
        let mut attempts = BTreeMap::new();
        for (id, student) in &mut newest {
            decisions.apply(student);
            let mut versions = store.attempts(id)?;
            for attempt in &mut versions {
                // Where staff have chosen a version, no other attempt competes with it.
                attempt.results.parts.retain(|part, _| choices.version(id, part).is_none());
                decisions.apply(&mut attempt.results);
                attempt.results.apply_rubric(rubric);
            }
            attempts.insert(id.clone(), versions);
        }

        state.mark_pending(&mut newest, choices);
        for student in newest.values_mut() {
            student.apply_rubric(rubric);
        }
        Ok(Results { newest, attempts })
    }

    /// Takes the points from every version that matches a released solution.
    fn withhold_matches(&mut self, releases: &Releases, choices: &Choices) {
        let earlier = self.attempts.values_mut().flatten().map(|attempt| &mut attempt.results);
        for version in self.newest.values_mut().chain(earlier) {
            releases.withhold(version, choices);
        }
    }

    /// Returns a student's grade from these results alone, without the ledger's earlier work.
    fn row(
        &self,
        mut member: Member,
        adjustments: Vec<Adjustment>,
        choices: &Choices,
        rubric: &Rubric,
    ) -> Row {
        // Start with the student's submission, and add the parts that were graded from others.
        let newest = member.submission.as_ref().and_then(|id| self.newest.get(id));
        let mut student = newest.cloned().unwrap_or_default();
        for (part, id) in &member.earlier {
            if let Some(result) = self.newest.get(id).and_then(|other| other.parts.get(part)) {
                student.parts.insert(part.clone(), result.clone());
            }
            // The combined results no longer correspond to a single submission.
            student.id.clone_from(&member.id);
        }

        // Drop the parts from which the student is excused.
        let Member { standing, late, timing, flags, .. } = &mut member;
        student.parts.retain(|part, _| !standing.is_excused(part));
        late.retain(|part, _| !standing.is_excused(part));
        timing.retain(|part, _| !standing.is_excused(part));
        flags.retain(|part, _| !standing.is_excused(part));

        // Decide which version counts for each part.
        choices.apply(&mut member, &student);
        attempts::choose(&mut member, &mut student, &self.attempts, rubric);
        Row::new(member, student, adjustments, rubric)
    }
}

impl Gradebook {
    /// Loads the gradebook from this grades folder.
    ///
    /// # Errors
    /// Returns an error if one of its files cannot be read.
    pub fn load(store: &Store) -> Result<Gradebook, CliError> {
        // Read the rules, the results and staff's decisions.
        let mut rubric: Rubric = store.read_json(RUBRIC_FILE)?.unwrap_or_default();
        rubric.hidden = &rubric.hidden - &store.published_tests()?;
        let adjustments = Adjustments::load(&store.path).map_err(CliError::usage)?;
        let students: BTreeMap<String, Student> =
            store.students()?.into_iter().map(|student| (student.id.clone(), student)).collect();
        let decisions = Decisions::load(store)?;
        let choices = Choices::load(store)?;
        let state = RunState::load(store)?;
        let unchecked = Results::load(store, students, &decisions, &choices, &state, &rubric)?;

        let members = load_members(store, &unchecked)?;
        let people: Vec<Person> = members.iter().map(Member::person).collect();
        let index = Index::new(&people);
        let parts = if adjustments.entries.is_empty() { Vec::new() } else { course_parts() };

        // Copies of released solutions earn nothing. `unchecked` still has their points, so that
        // staff can be told what accepting a copy would change.
        let ledger = Ledger::load(store)?;
        let releases = Releases::load(store)?;
        let mut results = unchecked.clone();
        results.withhold_matches(&releases, &choices);

        // Calculate each student's grade. Earlier work counts wherever it earns more.
        let mut rows = Vec::new();
        for (position, member) in members.iter().enumerate() {
            let mut own_adjustments = adjustments.entries.clone();
            own_adjustments.retain(|adjustment| {
                is_part(&parts, &adjustment.part) && adjustment.is_for(member, position, &index)
            });

            let mut row = results.row(member.clone(), own_adjustments.clone(), &choices, &rubric);
            row.entries = ledger.entries(member, &members);
            let mut row = keep::apply(row, &state, &decisions, &releases);
            if releases.has_matches() {
                let with_copies = unchecked.row(member.clone(), own_adjustments, &choices, &rubric);
                releases.add_flags(&mut row, &with_copies);
            }
            row.after_release = releases.later_parts(&row);
            rows.push(row);
        }

        let mut unmatched_adjustments = adjustments.entries;
        unmatched_adjustments
            .retain(|adjustment| !rows.iter().any(|row| row.adjustments.contains(adjustment)));

        // Leave out the students who have left the course, and those whom other machines grade.
        rows.retain(|row| !row.member.standing.has_left);
        if store.path.join(member::SHARD_FILE).is_file() {
            // Submissions that other machines grade would otherwise appear with zero points.
            rows.retain(|row| {
                row.member.submission.as_ref().is_none_or(|id| results.newest.contains_key(id))
            });
        }

        let mut gradebook = Gradebook {
            rows,
            rubric,
            unmatched_adjustments,
            caveats: Vec::new(),
            folder: store.path.clone(),
        };
        state.add_caveats(&mut gradebook);
        Ok(gradebook)
    }

    /// Returns the [title](lab_title) of a lab's column.
    pub(crate) fn lab_title(&self, lab: &str) -> String {
        lab_title(lab, self.rows.iter().map(|row| &row.student), &self.rubric.parts)
    }

    /// Stores the class members and the rubric, from which all later output is generated.
    ///
    /// # Errors
    /// Returns an error if they cannot be written.
    pub fn save_class(
        store: &Store,
        rubric: &Rubric,
        matches: &MatchedClass,
        submissions: &[Submission],
        parts: &[String],
    ) -> Result<(), CliError> {
        let members = member::update(store, rubric, matches, submissions, parts)?;
        store.write_json(&store.path.join(PEOPLE_FILE), &members)?;
        store.write_json(&store.path.join(RUBRIC_FILE), rubric)
    }
}

/// Returns the members of the class, followed by a stand-in for each graded submission that counts
/// for none of them.
fn load_members(store: &Store, results: &Results) -> Result<Vec<Member>, CliError> {
    let mut members: Vec<Member> = store.read_json(PEOPLE_FILE)?.unwrap_or_default();
    let mut unlisted = Vec::new();
    for id in results.newest.keys() {
        // If an unassigned submission has the ID of a student who now has a different submission,
        // it is that student's earlier work.
        let is_listed = members.iter().any(|member| {
            member.submissions().any(|submission| submission == id)
                || (member.id == *id && member.submission.is_some())
        });
        if !is_listed {
            unlisted.push(Member {
                id: id.clone(),
                submission: Some(id.clone()),
                ..Member::default()
            });
        }
    }
    members.extend(unlisted);
    Ok(members)
}

/// Returns the parts of the course. The list is empty where the course tree is unavailable, for
/// example on a platform.
fn course_parts() -> Vec<String> {
    let course =
        Workspace::current().ok().and_then(|workspace| StudentFiles::load(&workspace.root).ok());
    course
        .map(|student_files| student_files.parts.into_iter().map(|part| part.lab).collect())
        .unwrap_or_default()
}

/// Returns whether points can be given for this name: a part, a lab or the total. If the course's
/// `parts` are unknown (empty), every name is accepted.
fn is_part(parts: &[String], name: &str) -> bool {
    name == "total"
        || parts.is_empty()
        || parts.iter().any(|part| part == name || lab(part) == name)
}

impl Row {
    /// Calculates a student's grade. Every table, page and export gets its points from such a row.
    pub fn new(
        member: Member,
        student: Student,
        adjustments: Vec<Adjustment>,
        rubric: &Rubric,
    ) -> Row {
        let mut row =
            Row { member, student, adjustments, rubric: rubric.clone(), ..Row::default() };
        row.score();
        row.drop_harmless_flags();
        row.member.localize_flags(rubric);
        row
    }

    /// Applies the rubric and the late rules to the results.
    pub(super) fn score(&mut self) {
        self.student.apply_rubric(&self.rubric);
        self.late_days = late_days::balance(self);
        self.late = late_days::penalties(self);
    }

    /// Returns the points for a lab or part, including penalties and adjustments. An empty name
    /// stands for the total.
    pub fn points(&self, lab_or_part: &str) -> Points {
        let penalties = self.late.iter().filter(|(part, _)| part.starts_with(lab_or_part));
        let penalty: f64 = penalties.map(|(_, cost)| cost).sum();
        let adjustments =
            self.adjustments.iter().filter(|adjustment| adjustment.part.starts_with(lab_or_part));
        let bonus: f64 = adjustments.map(|adjustment| adjustment.points).sum();

        let mut points = self.student.points(lab_or_part);
        // Round to hundredths here, so that every table, page and export shows the same number.
        points.points = ((points.points - penalty + bonus) * 100.0).round() / 100.0;
        points
    }

    /// Returns the points for all labs, including penalties and adjustments.
    pub(crate) fn total(&self) -> Points {
        self.points("")
    }

    /// Keeps only the results of parts whose names start with one of these prefixes.
    pub fn keep_parts(&mut self, prefixes: &[String]) {
        let is_selected =
            |part: &String| prefixes.iter().any(|prefix| part.starts_with(prefix.as_str()));
        self.student.parts.retain(|part, _| is_selected(part));
        self.late.retain(|part, _| is_selected(part));
    }

    /// Describes how late each late part was, in one sentence.
    pub fn lateness(&self) -> Option<String> {
        if self.member.late.is_empty() {
            return None;
        }

        let mut clauses = Vec::new();
        for (part, delay) in &self.member.late {
            let late = Lateness { delay: delay.map(jiff::SignedDuration::from_secs) };
            clauses.push(match self.late.get(part) {
                Some(&cost) if cost > 0.0 => {
                    format!("{part} was {late}, which costs {} points", format_points(cost))
                }
                _ => format!("{part} was {late}"),
            });
        }
        if let Some(days) = &self.late_days {
            clauses.push(format!("{} of {} late days remain", days.remaining, days.total));
        }
        Some(format!("{}.", clauses.join("; ")))
    }

    /// Returns one-sentence notes about the submission and anything else that affected the score.
    pub fn remarks(&self) -> Vec<String> {
        let mut remarks: Vec<String> =
            self.student.parts.values().flat_map(|part| part.notes.clone()).collect();
        remarks.sort();
        remarks.dedup();
        if self.member.submission.is_none() {
            remarks.push("Nothing was submitted.".to_owned());
        }
        remarks.extend(self.student.score_messages(&BTreeSet::new()));
        remarks.extend(self.policy_remarks());
        remarks
    }

    /// Returns one-sentence notes about deadlines, adjustments, and why the grade may change.
    pub(crate) fn policy_remarks(&self) -> Vec<String> {
        let mut remarks = self.version_remarks();
        remarks.extend(self.member.standing.excuse());
        remarks.extend(self.lateness());
        for adjustment in &self.adjustments {
            let Adjustment { part, reason, .. } = adjustment;
            remarks.push(format!("{} points for {part}: {reason}", adjustment.signed_points()));
        }
        remarks.extend(self.caveats.clone());
        remarks
    }

    /// Returns a note for each part in which work other than the newest counts.
    fn version_remarks(&self) -> Vec<String> {
        let mut remarks = Vec::new();
        for part in self.student.parts.keys() {
            let Some(Timing { is_earlier_attempt: true, submitted: Some(submitted), .. }) =
                self.member.timing.get(part)
            else {
                continue;
            };
            let version = match submitted.commit.as_ref().and_then(|id| id.get(..8)) {
                Some(id) => format!("commit {id}"),
                None => "the submission".to_owned(),
            };
            let time = format_time(&self.rubric.time_zone(), submitted.time);
            remarks.push(format!(
                "For {part}, {version} of {time} counts, because later work earns no more."
            ));
        }

        for part in self.kept.keys().filter(|part| self.student.parts.contains_key(*part)) {
            remarks.push(format!("For {part}, the work that was graded earlier still counts."));
        }
        remarks
    }

    /// Returns whether any result still needs review.
    pub fn needs_review(&self) -> bool {
        self.student.results().any(|result| result.status == Status::NotGraded && result.counts())
    }
}

impl Student {
    /// Gives the tests their points and deductions, and the parts their ceilings.
    pub(crate) fn apply_rubric(&mut self, rubric: &Rubric) {
        for part in self.parts.values_mut() {
            part.results.retain(|result| !rubric.dropped.contains(&result.test));
            for result in &mut part.results {
                rubric.apply(result);
                if part.conditions.scoring == Scoring::Original {
                    result.deduction = 0.0;
                }
            }
        }
        self.set_ceilings(rubric.data_loss);
    }
}

impl Adjustment {
    /// Returns whether this applies to the member at `position` in the index.
    ///
    /// An adjustment refers to a student or to a whole group's submission. If a student and a
    /// submission have the same ID, the student takes precedence.
    fn is_for(&self, member: &Member, position: usize, index: &Index) -> bool {
        match index.resolve_id(&self.id) {
            Some(people) => people.contains(&position),
            None => member.submission.as_ref().is_some_and(|id| id.eq_ignore_ascii_case(&self.id)),
        }
    }

    /// Formats the points with their sign.
    pub(crate) fn signed_points(&self) -> String {
        format!("{}{}", if self.points < 0.0 { "" } else { "+" }, format_points(self.points))
    }
}
