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
            let cell = cells::clean(row.get(column).unwrap_or_default());
            let person = table.person(row).with_context(|| format!(", line {line}"))?;
            let Some(mut person) = person.filter(|_| cell.contains(|ch: char| ch.is_ascii_digit()))
            else {
                continue;
            };
            let invalid_time_error = |cause: &dyn std::fmt::Display| {
                anyhow!(
                    ", line {line}: invalid time `{cell}`: {cause}. Write it as 2026-10-01 23:59"
                )
            };
            let time = match dates::parse_cell(&cell, zone, order)
                .map_err(|error| invalid_time_error(&error))?
            {
                ParsedDate::Local(time) | ParsedDate::Exact(time) => time,
                ParsedDate::Day(_) => {
                    return Err(invalid_time_error(&"the time of day is missing"));
                }
            };
            // Moodle writes `Participant 4711`, and puts the number into the name of the folder.
            let number = ["Participant", "Teilnehmer/in"]
                .iter()
                .find_map(|word| person.id.strip_prefix(word));
            person.other_ids.extend(number.map(|number| number.trim().to_owned()));
            match times.people.iter().position(|other| other.id.eq_ignore_ascii_case(&person.id)) {
                Some(index) => {
                    times.times[index] = times.times[index].max(time);
                    times.repeated_ids.insert(person.id);
                }
                None => {
                    times.people.push(person);
                    times.times.push(time);
                }
            }
        }
        Ok(times)
    }

    /// Gives the submissions their times. A team's submission gets the latest time of its members.
    /// Returns notes.
    pub fn apply(&self, submissions: &mut [Submission], class: &MatchedClass) -> Vec<String> {
        let index = Index::new(&self.people);
        let mut unused_rows: BTreeSet<usize> = (0..self.people.len()).collect();
        for submission in submissions {
            let submitters = submission.submitters.iter().filter(|_| !submission.may_be_forged);
            let mut rows: BTreeSet<usize> = submitters
                .filter_map(|identity| index.find(submission.platform, identity).ok())
                .flatten()
                .collect();
            // The list may know students by an ID that only the class list connects with the
            // submission.
            for owner in class
                .people
                .iter()
                .filter(|owner| owner.submission.as_ref() == Some(&submission.id))
            {
                let Person { id, email, name, other_ids, .. } = &owner.person;
                let mut candidates = [id, email]
                    .into_iter()
                    .chain(other_ids)
                    .chain([name])
                    .map(|word| index.resolve_name(word));
                rows.extend(candidates.find(|people| people.len() == 1).unwrap_or_default());
            }
            if let Some(time) = rows.iter().map(|row| self.times[*row]).max() {
                submission.set_time(time, TimeSource::List);
            }
            unused_rows.retain(|row| !rows.contains(row));
        }
        let unused_rows: Vec<String> =
            unused_rows.into_iter().map(|row| self.people[row].display_name()).collect();
        let repeated: Vec<String> = self.repeated_ids.iter().cloned().collect();
        [
            ("matches no submission for", unused_rows),
            ("has several attempts, of which the latest counts, for", repeated),
        ]
        .into_iter()
        .filter(|(_, names)| !names.is_empty())
        .map(|(problem, names)| format!("The list of times {problem} {}.", names.join(", ")))
        .collect()
    }
}
