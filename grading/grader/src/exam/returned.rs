//! Grades the returned exam folders and adds the points to the part's grades.
//!
//! In an exam, each student gets their code with one planted bug, and returns the folder with a
//! fix. The folders are graded like a class, into a separate grades folder. A student whose code
//! passes every test gets the exam's points as a manual adjustment in the course's grades.

use super::{ANSWER_FILE, solutions_folder};
use crate::cli::{ExamArguments, RunArguments};
use crate::commands::class;
use crate::grades::gradebook::Gradebook;
use crate::grades::lookup;
use crate::grades::record::{Status, format_points};
use crate::grades::store::Store;
use crate::naming;
use crate::people::{self, Adjustment, Adjustments};
use crate::report::summary;
use crate::runner::kit::Kit;
use labs::error::CliError;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// The prefix of the adjustment reason for exam points, used to find existing exam adjustments.
const REASON_PREFIX: &str = "exam: ";

/// Grades the folder and adds the points.
pub(super) fn main(
    store: &Store,
    part: &str,
    returned_dir: &Path,
    arguments: &ExamArguments,
) -> Result<ExitCode, CliError> {
    let points = people::parse_points(&arguments.points).map_err(CliError::usage)?;
    let solutions = solutions_folder(&arguments.out);
    // Exam code differs from the submissions, so its results are stored in a separate folder.
    let grades = grades_folder(&solutions);

    // Grade without the course's rules. Its deadlines have passed, its secret tests are not in the
    // exam folder, and a test that it drops may be the only one that finds the planted bug.
    let kit = Kit::discover()?.without_course()?;
    let run = RunArguments {
        class: returned_dir.to_owned(),
        out: grades.clone(),
        part: vec![part.to_owned()],
        ..RunArguments::default()
    };
    let _ = class::grade(kit, &run)?;

    // Award the points to each student whose code passes all tests.
    let mut ungraded_count = 0;
    say!("");
    for row in Gradebook::load(&Store::open(&grades)?)?.rows {
        let id = &row.member.id;
        let student = match lookup::row(store, id) {
            Ok(course_row) => course_row.member.id,
            Err(error) => {
                note!("{error}");
                continue;
            }
        };
        let Some(result) = row.student.parts.get(part) else { continue };
        if result.has_ungraded_tests() {
            say!(
                "{student}: not graded yet; see `cargo grade show {id} --grades {}`",
                grades.display()
            );
            ungraded_count += 1;
            continue;
        }
        let first_failure = result.results.iter().find(|test| test.status != Status::Passed);
        let (awarded, verdict) = match first_failure {
            None => (points, "the bug is fixed".to_owned()),
            Some(test) => (0.0, format!("{} still fails", test.test)),
        };
        award_points(store, &student, part, awarded, &verdict)?;
        say!("{student}: {} points, {verdict}", format_points(awarded));
        print_answer(returned_dir, &solutions, id)?;
    }

    summary::write(store)?;
    if ungraded_count > 0 {
        say!(
            "\nNot graded: {ungraded_count}. Settle them with `cargo grade settle`, then run this \
             command again."
        );
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints a student's description of the bug next to the lines that were actually changed.
fn print_answer(returned_dir: &Path, solutions: &Path, id: &str) -> Result<(), CliError> {
    let path = naming::find_file(&returned_dir.join(id), ANSWER_FILE).map_err(CliError::usage)?;
    if let Some(path) = path
        && let Ok(answer) = tracecheck::text::read(path)
        && !answer.trim().is_empty()
    {
        say!("  their answer: {}", answer.trim());
    }

    let solution = tracecheck::text::read(solutions.join(format!("{id}.txt"))).unwrap_or_default();
    for line in solution.lines().filter(|line| is_changed(line)) {
        say!("  {}", line.trim_start());
    }
    Ok(())
}

/// Adds these points, unless the student already has points from this exam. If an earlier run
/// awarded a different number, an instructor has to decide which one counts.
fn award_points(
    store: &Store,
    id: &str,
    part: &str,
    points: f64,
    verdict: &str,
) -> Result<(), CliError> {
    let new = Adjustment {
        id: id.to_owned(),
        part: part.to_owned(),
        points,
        reason: format!("{REASON_PREFIX}{verdict}"),
        date: None,
    };
    let adjustments = Adjustments::load(&store.path).map_err(CliError::usage)?;
    let previous = adjustments
        .for_id(id)
        .find(|existing| existing.part == part && existing.reason.starts_with(REASON_PREFIX));
    if let Some(previous) = previous {
        if previous.points != points {
            note!(
                "{id} already has {} points from this exam. They are unchanged; edit \
                 adjustments.toml to change them",
                format_points(previous.points)
            );
        }
        return Ok(());
    }
    Adjustments::append(&store.path, new).map(drop).map_err(CliError::usage)
}

/// Returns the exam results folder, which is next to the solutions.
fn grades_folder(solutions: &Path) -> PathBuf {
    let name = solutions.to_string_lossy();
    format!("{}-grades", name.trim_end_matches("-solutions")).into()
}

/// Returns whether this diff line is an addition or a removal.
fn is_changed(line: &str) -> bool {
    line.trim_start().starts_with(['-', '+'])
}
