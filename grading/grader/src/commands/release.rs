//! `cargo grade release`: records that students have the solutions up to a part.

use crate::cli::ReleaseArguments;
use crate::commands::class::{CLASS_LIST, RUBRIC};
use crate::grades::gradebook::Gradebook;
use crate::grades::ledger::Ledger;
use crate::grades::released::Releases;
use crate::grades::run_state::{Inputs, RunState};
use crate::grades::store::Store;
use crate::naming;
use crate::people::{ClassList, Person, Rubric, add_days, format_time};
use crate::report::summary;
use crate::runner::kit::Kit;
use crate::runner::prepared::KitArtifacts;
use jiff::Timestamp;
use labs::error::CliError;
use std::path::Path;
use std::process::ExitCode;

/// Where to look for the rubric and the class list before the first run.
const DEFAULT_CLASS: &str = "class";

/// Runs the command.
///
/// # Errors
/// Returns an error if the part is unknown, or the grades folder cannot be read or written.
pub fn main(arguments: &ReleaseArguments) -> Result<ExitCode, CliError> {
    let kit = Kit::discover()?;
    let requested = arguments.part.to_lowercase();
    let position = kit.student_files.position(&requested).map_err(CliError::usage)?;
    let store = Store::create(&arguments.grades.grades)?;

    // Record the work that counts so far, so that it keeps its points. The grades of an earlier kit
    // have no ledger yet.
    let gradebook = Gradebook::load(&store)?;
    Ledger::record(&store, &gradebook.rows)?;

    // Record the release, and look for submissions that match the solutions.
    let mut state = RunState::load(&store)?;
    let last_released = if kit.student_files.parts[position].standalone {
        // No other lab builds on this part, so `state.solved` stays as it is.
        let mut releases = Releases::load(&store)?;
        releases.add(&kit.student_files, Some(&requested));
        releases.save(&store)?;
        requested
    } else {
        // A release cannot be undone, so a later part that is already released remains the last
        // one. This assumes that the names sort in the course's order: lab1, lab2a, lab2b, …
        let last = match store.released()? {
            Some(already_released) if already_released > requested => already_released,
            _ => requested,
        };
        state.solved = Some(last.clone());
        state.save(&store)?;
        last
    };
    kit.compare_with_releases(&store)?;
    say!(
        "Recorded in {} that the solutions up to {last_released} are released. Later commands use \
         this.",
        store.path.display()
    );

    // Warn about the students who can still hand in one of the released parts.
    let mut parts = kit.part_names();
    parts.retain(|part| kit.is_released(part, Some(&last_released)));
    match read_class(&state.inputs, &gradebook, &kit) {
        Ok((rubric, people)) => warn_about_time(&parts, &rubric, &people, &gradebook),
        Err(error) => note!("cannot check whose time is still running: {error:#}"),
    }
    if !gradebook.rows.is_empty() {
        summary::warn(&summary::write(&store)?);
    }
    Ok(ExitCode::SUCCESS)
}

/// Reads today's rules and class list, because an extension may be newer than the last run.
fn read_class(
    inputs: &Inputs,
    gradebook: &Gradebook,
    kit: &Kit,
) -> anyhow::Result<(Rubric, Vec<Person>)> {
    let class = inputs.recorded_class().unwrap_or(Path::new(DEFAULT_CLASS));

    // Without a rubric file, the course's rules apply, or else those of the last run. Without a
    // class list, the last run's students do.
    let rubric_path = inputs.rubric.clone().or(naming::find_file(class, RUBRIC)?);
    let rubric_path = rubric_path.filter(|path| path.is_file());
    let tests = KitArtifacts::stored_tests(kit);
    let rubric = kit.rubric(&tests, rubric_path.as_deref(), gradebook.rubric.clone())?;
    let people = match inputs.people.clone().or(naming::find_file(class, CLASS_LIST)?) {
        Some(path) if path.is_file() => ClassList::load(&path, &rubric)?.people,
        _ => gradebook.rows.iter().map(|row| row.member.person()).collect(),
    };
    Ok((rubric, people))
}

/// Names the students who can still hand in one of these parts without a penalty.
fn warn_about_time(parts: &[String], rubric: &Rubric, people: &[Person], gradebook: &Gradebook) {
    let zone = rubric.time_zone();
    let now = Timestamp::now();
    for part in parts {
        let Some(&deadline) = rubric.deadlines.get(part) else { continue };
        if now < deadline + rubric.grace {
            let time = format_time(&zone, deadline + rubric.grace);
            note!("all students still have time for {part}: it is due on {time}");
            continue;
        }

        let mut names = Vec::new();
        for person in people {
            let due = person.deadline(part, deadline, &zone).checked_add(rubric.grace);
            let days = rubric.usable_late_days(unspent_late_days(person, part, rubric, gradebook));
            let end = add_days(&zone, due.unwrap_or(Timestamp::MAX), days as f64);
            if now < end {
                names.push(format!("{} until {}", person.display_name(), format_time(&zone, end)));
            }
        }
        if !names.is_empty() {
            note!(
                "with extensions or late days, these students still have time for {part}: {}. Hand \
                 out the solution after that",
                names.join(", ")
            );
        }
    }
}

/// Returns the late days that a student has not spent on other deadlines.
fn unspent_late_days(person: &Person, part: &str, rubric: &Rubric, gradebook: &Gradebook) -> u64 {
    let budget = person.late_days.or(rubric.late_days).unwrap_or(0);
    let row = gradebook.rows.iter().find(|row| row.member.id == person.id);
    let Some(days) = row.and_then(|row| row.late_days.as_ref()) else { return budget };

    let spent = days.total - days.remaining;
    let spent_on_part = days.used.get(part).copied().unwrap_or(0);
    let spent_elsewhere = spent - spent_on_part;
    budget.saturating_sub(spent_elsewhere)
}
