//! `cargo labs progress`: shows which functions are implemented, which tests passed, the points so
//! far, and what to do next.
//!
//! [`Course`] holds a student's progress, which `hint` and `watch` use as well. Runs tests only on
//! request, and never grades.

mod course;

pub use crate::stubs::{Location, has_stub, is_stub, locate, marked_functions};
pub use course::{Course, Function, NextTask, Outcome, PartProgress, Test, first_part};

use crate::cli::ProgressArguments;
use crate::error::CliError;
use crate::layout::paragraph;
use crate::points::{self, Points, ScoredPart};
use crate::run;
use crate::targets::Workspace;
use raftlab_table::{LEFT, RIGHT};
use std::collections::BTreeSet;
use std::process::ExitCode;

/// The column where lists start.
const INDENT: usize = 15;
/// The maximum number of names in a list. The rest are shown as a count.
const MAX_LISTED: usize = 8;

/// Runs the command.
pub fn main(arguments: &ProgressArguments) -> Result<ExitCode, CliError> {
    let workspace = Workspace::current()?;
    let mut course = Course::load(&workspace)?;
    if !arguments.require.is_empty() {
        let is_required =
            |part: &&PartProgress| arguments.require.iter().any(|lab| part.lab.starts_with(lab));
        let mut required = course.parts.iter().filter(is_required);
        let Some(part) = required.find(|part| part.stubs().next().is_some()) else {
            return Ok(ExitCode::SUCCESS);
        };
        return Err(CliError::usage(format!(
            "this command runs your code for {}, but {} still has stubs. Run `cargo labs progress` \
             to see what to do next",
            arguments.require.join(", "),
            part.lab
        )));
    }

    if arguments.implemented {
        for lab in course.implemented() {
            println!("{lab}");
        }
        return Ok(ExitCode::SUCCESS);
    }

    if arguments.run {
        let started =
            course.own_parts().into_iter().filter(|part| part.is_started() || part.is_stale());
        let started: Vec<String> = started.map(|part| part.lab.clone()).collect();
        if !started.is_empty() {
            run::run_quietly(&workspace, &started)?;
            course = Course::load(&workspace)?;
        }
    }
    print!("{}", render(&course));
    Ok(ExitCode::SUCCESS)
}

/// Renders the progress: a table of all parts, details on the current one, and the next task.
pub fn render(course: &Course) -> String {
    let mut out = table(course);
    if let Some(part) = course.current() {
        out.push_str(&format!("\nYou are working on {}:\n\n", part.lab));
        describe_part(&mut out, part);
        let notes = course.syllabus.notes(&part.lab);
        if !notes.is_empty() {
            out.push_str(&format!("\n{}\n", paragraph(&notes.join(" "), "", "")));
        }
    }
    out.push_str(&format!("\n{}", describe_next(&course.next())));
    out
}

fn table(course: &Course) -> String {
    let mut rows =
        vec![["part", "functions written", "tests passed", "points", ""].map(str::to_owned)];
    let parts = course.own_parts();

    // Score the parts that have been built. The others have no results.
    let mut results: Vec<_> = parts.iter().map(|part| part.results()).collect();
    for part_results in results.iter_mut().flatten() {
        course.syllabus.apply(part_results);
    }
    let mut built_parts = Vec::new();
    for (part, part_results) in parts.iter().zip(&results) {
        if let Some(part_results) = part_results {
            built_parts.push((part.lab.as_str(), part_results.as_slice()));
        }
    }
    let scored = course.syllabus.score(built_parts.into_iter());

    let mut graded_points = Vec::new();
    for part in &parts {
        let score = scored.iter().find(|score| score.name == part.lab);
        rows.push(part_row(part, score));
        if !part.is_ungraded {
            graded_points.push(score.map(ScoredPart::points));
        }
    }

    // Add the total if it is known, and the notes below the table.
    let mut note = String::new();
    for message in scored.iter().flat_map(|part| part.explanations(&BTreeSet::new())) {
        note.push_str(&format!("\n{}\n", paragraph(&message, "", "")));
    }
    let label = if graded_points.len() == parts.len() { "all" } else { "graded" };
    if let Some(total) = graded_points.into_iter().sum() {
        rows.push([label, "", "", &describe_points(total), ""].map(str::to_owned));
    }
    if scored.len() < parts.len() {
        note +=
            "\nPoints are shown once a part has been built. `cargo labs run` builds all parts.\n";
    }
    if parts.iter().any(|part| part.is_stale()) {
        note += "\nThe code has changed since the results that are out of date. To update them, \
                 run\n`cargo labs progress --run`.\n";
    }
    let columns = [LEFT.at_least(6), RIGHT, RIGHT.at_least(17), RIGHT.at_least(12), LEFT];
    raftlab_table::render(&columns, &rows) + &note
}

/// Returns the table's row for a part. `score` is `None` before the part has been built.
fn part_row(part: &PartProgress, score: Option<&ScoredPart<'_>>) -> [String; 5] {
    let implemented_count = part.functions.len() - part.stubs().count();
    let functions = match part.functions.len() {
        0 => "your design".to_owned(),
        count => format!("{implemented_count} of {count}"),
    };
    let tests = format!("{} of {}", part.passed().count(), part.tests.len());
    let points = score.map_or("unknown".to_owned(), |score| describe_points(score.points()));
    let mut remarks = Vec::new();
    if part.is_ungraded {
        remarks.push("not in the total");
    }
    if part.is_stale() {
        remarks.push("out of date");
    }
    [part.lab.clone(), functions, tests, points, remarks.join(", ")]
}

/// Formats a score for a table: `5 of 25`.
pub(crate) fn describe_points(points: Points) -> String {
    format!("{} of {}", points.format_short(), points::format_points(points.max))
}

fn describe_part(out: &mut String, part: &PartProgress) {
    let not_run = part.tests.iter().filter(|test| test.result == Outcome::Unknown);
    let entries = [
        ("to write", list(part.stubs().map(|function| function.name.as_str()))),
        ("failed", list_tests(part.failed())),
        ("passed", list_tests(part.passed())),
        ("not run yet", list_tests(not_run)),
    ];
    for (label, text) in entries {
        if !text.is_empty() {
            let prefix = format!("  {label:<width$}", width = INDENT - 2);
            out.push_str(&format!("{}\n", paragraph(&text, &prefix, &" ".repeat(INDENT))));
        }
    }
}

fn list_tests<'a>(tests: impl Iterator<Item = &'a Test>) -> String {
    list(tests.map(|test| test.name.as_str()))
}

/// Joins the first few names, followed by a count of the rest.
pub(crate) fn list<'a>(names: impl Iterator<Item = &'a str>) -> String {
    let names: Vec<&str> = names.collect();
    match names.len().saturating_sub(MAX_LISTED) {
        // "and 1 more" would take as much space as the name.
        0 | 1 => names.join(", "),
        omitted => format!("{}, and {omitted} more", names[..MAX_LISTED].join(", ")),
    }
}

/// Describes the next task: a sentence, followed by helpful commands.
pub(crate) fn describe_next(next: &NextTask<'_>) -> String {
    match next {
        NextTask::Write(part, function) => {
            if let Some(test) = part.first_test_to_run() {
                return describe_start(part, test);
            }
            let location = match &function.location {
                Some(location) => format!("in {}, line {}", location.file, location.line),
                None => format!("for {}", part.lab),
            };
            let message = format!("Next: write {} {location}.", function.name);
            with_commands(&message, &["cargo labs hint"])
        }
        NextTask::Fix(_, test) => {
            let seed = if let Outcome::Failed(seed) = test.result { seed } else { 0 };
            let message = format!("Next: find out why {} fails.", test.name);
            let replay = format!("cargo labs replay {} {seed}", test.name);
            with_commands(&message, &[&replay, "cargo labs hint"])
        }
        NextTask::Run(part) => {
            let message = format!("Next: run the tests for {}.", part.lab);
            with_commands(&message, &[&format!("cargo labs run {}", part.lab)])
        }
        NextTask::Done => with_commands(
            "All functions are implemented and all tests passed. To test with more seeds:",
            &["cargo labs run --seeds 100"],
        ),
    }
}

/// Sends the student to a part's first test, because only a run shows at which stub it stops.
fn describe_start(part: &PartProgress, test: &Test) -> String {
    let locations = part.functions.iter().filter_map(|function| function.location.as_ref());
    let files: BTreeSet<&str> = locations.map(|location| location.file.as_str()).collect();
    let message = format!(
        "Next: run the first test of {}. It names the first function to write, in {}.",
        part.lab,
        Vec::from_iter(files).join(" or ")
    );
    with_commands(&message, &[&format!("cargo labs run {}", test.name)])
}

fn with_commands(message: &str, commands: &[&str]) -> String {
    let commands: String = commands.iter().map(|command| format!("  {command}\n")).collect();
    format!("{}\n{commands}", paragraph(message, "", ""))
}
