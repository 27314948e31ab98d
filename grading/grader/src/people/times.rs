//! `times.csv`: when each student handed in, as a platform exports it.

use super::class_list::Table;
use super::{Index, MatchedClass, Person, cells};
use crate::dates::{self, ParsedDate};
use crate::intake::{Submission, TimeSource};
use crate::naming::fuzzy_key;
use anyhow::{Context, anyhow};
use jiff::Timestamp;
use jiff::tz::TimeZone;
use std::collections::BTreeSet;
use std::path::Path;

/// The titles of the column with the times, least ambiguous first: from Moodle's grading worksheet,
/// Gradescope's scores and GitHub Classroom's grades, and what people write.
const TITLES: [&str; 13] = [
    "lastmodifiedsubmission",
    "zuletztgeandertabgabe",
    "submissiontime",
    "submissiontimestamp",
    "submittedat",
    "submitteddate",
    "datesubmitted",
    "submissiondate",
    "submitted",
    "handedin",
    "timestamp",
    "time",
    "date",
];

/// The submission times of a class.
#[derive(Clone, Debug, Default)]
pub struct Times {
    people: Vec<Person>,
    /// The time of each person's latest attempt.
    times: Vec<Timestamp>,
    /// The IDs of those who are listed with several times.
    repeated_ids: BTreeSet<String>,
}

impl Times {
    /// Reads the file. `zone` applies to times that name none.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or parsed. The message names the file and line,
    /// and says what to do.
    pub fn load(path: &Path, zone: &TimeZone) -> anyhow::Result<Times> {
        let (text, name) = super::read(path)?;
        Times::parse(&text, zone).map_err(|error| anyhow!("{name}{error:#}"))
    }

    /// Parses the text of the file.
    ///
    /// # Errors
    /// See [`Times::load`]. The message is meant to be appended to the file name.
    pub fn parse(text: &str, zone: &TimeZone) -> anyhow::Result<Times> {
        let table = Table::read(text)?;
        let column = TITLES
            .iter()
            .find_map(|title| table.titles.iter().position(|cell| fuzzy_key(cell) == *title));
        let column =
            column.context(" has no column with the times. Name that column `submission time`")?;
        let order = dates::Order::shown_by(table.rows.iter().filter_map(|row| row.get(column)));

        let mut times = Times::default();
        for row in &table.rows {
            let line = row.position().map_or(0, csv::Position::line);
            let person = table.person(row).with_context(|| format!(", line {line}"))?;
            let Some(person) = person else { continue };

            // A cell without digits means that the student has not handed in.
            let cell = cells::clean(row.get(column).unwrap_or_default());
            if !cell.contains(|ch: char| ch.is_ascii_digit()) {
                continue;
            }
            let time = parse_time(&cell, zone, order).map_err(|cause| {
                anyhow!(
                    ", line {line}: invalid time `{cell}`: {cause}. Write it as 2026-10-01 23:59"
                )
            })?;
            times.add(person, time);
        }
        Ok(times)
    }

    /// Adds a person's time. If they are listed already, the later time counts.
    fn add(&mut self, mut person: Person, time: Timestamp) {
        // Moodle writes `Participant 4711`, and puts the number into the name of the folder.
        for word in ["Participant", "Teilnehmer/in"] {
            if let Some(number) = person.id.strip_prefix(word) {
                person.other_ids.push(number.trim().to_owned());
            }
        }

        match self.people.iter().position(|other| other.id.eq_ignore_ascii_case(&person.id)) {
            Some(index) => {
                self.times[index] = self.times[index].max(time);
                self.repeated_ids.insert(person.id);
            }
            None => {
                self.people.push(person);
                self.times.push(time);
            }
        }
    }

    /// Gives the submissions their times. A team's submission gets the latest time of its members.
    /// Returns notes.
    pub fn apply(&self, submissions: &mut [Submission], class: &MatchedClass) -> Vec<String> {
        let index = Index::new(&self.people);
        let mut unused_rows: BTreeSet<usize> = (0..self.people.len()).collect();
        for submission in submissions {
            let rows = find_rows(&index, submission, class);
            if let Some(time) = rows.iter().map(|row| self.times[*row]).max() {
                submission.set_time(time, TimeSource::List);
            }
            unused_rows.retain(|row| !rows.contains(row));
        }

        let mut notes = Vec::new();
        if !unused_rows.is_empty() {
            let names: Vec<String> =
                unused_rows.iter().map(|row| self.people[*row].display_name()).collect();
            notes
                .push(format!("The list of times matches no submission for {}.", names.join(", ")));
        }
        if !self.repeated_ids.is_empty() {
            let ids: Vec<&str> = self.repeated_ids.iter().map(String::as_str).collect();
            notes.push(format!(
                "The list of times has several attempts, of which the latest counts, for {}.",
                ids.join(", ")
            ));
        }
        notes
    }
}

/// Parses a date with a time of day. The error says what is wrong with it.
fn parse_time(
    cell: &str,
    zone: &TimeZone,
    order: Option<dates::Order>,
) -> Result<Timestamp, String> {
    match dates::parse_cell(cell, zone, order) {
        Ok(ParsedDate::Local(time) | ParsedDate::Exact(time)) => Ok(time),
        Ok(ParsedDate::Day(_)) => Err("the time of day is missing".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

/// Returns the positions of a submission's owners in the list of times, which `index` covers.
fn find_rows(index: &Index, submission: &Submission, class: &MatchedClass) -> BTreeSet<usize> {
    // Look up the submitters as the platform names them, unless a student could have forged that.
    let mut rows = BTreeSet::new();
    if !submission.may_be_forged {
        for identity in &submission.submitters {
            rows.extend(index.find(submission.platform, identity).unwrap_or_default());
        }
    }

    // Also look up the students for whom it counts, by their first identifier that is unambiguous.
    // The list may know them by an ID that only the class list connects with the submission.
    for owner in &class.people {
        if owner.submission.as_ref() != Some(&submission.id) {
            continue;
        }
        let Person { id, email, name, other_ids, .. } = &owner.person;
        let words = [id, email].into_iter().chain(other_ids).chain([name]);
        let mut candidates = words.map(|word| index.resolve_name(word));
        rows.extend(candidates.find(|people| people.len() == 1).unwrap_or_default());
    }
    rows
}
