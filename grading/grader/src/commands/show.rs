//! `cargo grade show`: prints one failure on one screen, as the student's own kit would.

use crate::cli::ShowArguments;
use crate::delivery::text::single_line;
use crate::grades::gradebook::{Gradebook, Row};
use crate::grades::record::{Status, Student, TestResult, format_points, lab_title, labs};
use crate::grades::store::Store;
use crate::grades::summary;
use crate::naming::normalize;
use crate::people::{Index, Person};
use labs::error::CliError;
use labs::run::wrap_report;
use labs::suggest;
use std::collections::BTreeMap;
use std::process::ExitCode;

/// Runs the command.
///
/// # Errors
/// Returns an error if the student or test is unknown.
pub fn main(arguments: &ShowArguments) -> Result<ExitCode, CliError> {
    let store = Store::open(&arguments.grades.grades)?;
    let row = row(&store, &arguments.student)?;
    summary::warn(&Gradebook::load(&store)?);
    let text = match &arguments.test {
        None => overview(&row),
        Some(test) => describe_failure(find(&row.student, test)?),
    };
    say!("{}", text.trim_end_matches('\n'));
    Ok(ExitCode::SUCCESS)
}

/// Returns the grades of the student named on the command line. For a group, returns its first
/// member's grades.
///
/// # Errors
/// See [`rows`].
pub fn row(store: &Store, name: &str) -> Result<Row, CliError> {
    Ok(rows(store, name)?.swap_remove(0))
}

/// Returns the grades for the student, group or submission named on the command line, with one row
/// per member. The result is never empty.
///
/// # Errors
/// Returns an error if nobody matches, or if several people do. The message lists the candidates.
pub fn rows(store: &Store, name: &str) -> Result<Vec<Row>, CliError> {
    let gradebook = Gradebook::load(store)?;
    let people: Vec<Person> = gradebook.rows.iter().map(|row| row.member.person()).collect();
    let index = Index::new(&people);

    // Try the name as a submission's ID, unless it is a student's. A group's submission often has
    // the ID of one of its members, and the name then refers to that member.
    if index.resolve_id(name).is_none() {
        let mut owners = gradebook.rows.clone();
        owners.retain(|row| {
            row.member.submission.as_ref().is_some_and(|id| id.eq_ignore_ascii_case(name))
        });
        if !owners.is_empty() {
            return Ok(owners);
        }
    }

    // Try it as the ID or name of a student or group, and then as part of a student's name.
    let positions = index.resolve_name(name);
    let matches: Vec<Row> = if positions.is_empty() {
        gradebook.rows.iter().filter(|row| has_name(row, name)).cloned().collect()
    } else {
        positions.into_iter().map(|position| gradebook.rows[position].clone()).collect()
    };
    let Some(first) = matches.first() else {
        return Err(unknown_student_error(store, name, &gradebook));
    };

    // Only a group's name may stand for several students.
    let group = &first.member.group;
    let is_group = !group.is_empty() && normalize(group) == normalize(name);
    if matches.len() > 1 && !is_group {
        let ids: Vec<String> = matches.iter().map(|row| row.member.display_name()).collect();
        return Err(CliError::usage(format!(
            "`{name}` is ambiguous: it could be {}. Specify one of them",
            ids.join(" or ")
        )));
    }
    Ok(matches)
}

/// Reports that nobody has this name, and suggests similar IDs.
fn unknown_student_error(store: &Store, name: &str, gradebook: &Gradebook) -> CliError {
    let known_ids: Vec<String> = gradebook.rows.iter().map(|row| row.member.id.clone()).collect();
    let suggestions = suggest::nearest(name, &known_ids).join(" or ");
    let hint = if suggestions.is_empty() {
        String::new()
    } else {
        format!("; did you mean {suggestions}?")
    };
    CliError::usage(format!("unknown student `{name}` in {}{hint}", store.path.display()))
}

/// Returns whether all these words occur in the student's name. Often the last name is enough.
fn has_name(row: &Row, query: &str) -> bool {
    fn split(text: &str) -> impl Iterator<Item = String> {
        text.split([' ', ',']).filter(|word| !word.is_empty()).map(str::to_lowercase)
    }
    let name: Vec<String> = split(&row.member.name).collect();
    !query.trim().is_empty() && split(query).all(|word| name.contains(&word))
}

/// Returns the results of the student named on the command line.
///
/// # Errors
/// Returns an error if nobody matches, or if the student has no graded results.
pub fn student(store: &Store, name: &str) -> Result<Student, CliError> {
    let row = row(store, name)?;
    if row.student.parts.is_empty() {
        return Err(CliError::usage(format!("{} has no graded submission", row.member.id)));
    }
    Ok(row.student)
}

/// Finds the result of a test by its name or a prefix of it.
fn find<'a>(student: &'a Student, prefix: &str) -> Result<&'a TestResult, CliError> {
    let prefix = scenario::current_name(prefix);
    let matches: Vec<&TestResult> =
        student.results().filter(|result| result.test.starts_with(prefix)).collect();
    let exact_match = matches.iter().find(|result| result.test == prefix);
    // A part name selects that part's first failure.
    let first = matches.iter().find(|result| result.status != Status::Passed).or(matches.first());
    exact_match.or(first).copied().ok_or_else(|| {
        let known_tests: Vec<String> =
            student.results().map(|result| result.test.clone()).collect();
        CliError::usage(suggest::unknown_prefix(prefix, &known_tests))
    })
}

/// Returns the points, the first failure in full, and the number of other tests that did not pass.
fn overview(row: &Row) -> String {
    let student = &row.student;
    let name = row.member.display_name();
    if student.parts.is_empty() {
        return format!("{name}: nothing was submitted.\n");
    }

    let points: Vec<String> = labs([student]).into_iter().map(|lab| lab_points(row, lab)).collect();
    let mut out = format!("{name}: {}\n", points.join(", "));
    for note in row.remarks() {
        out.push_str(&format!("note: {}\n", single_line(&note)));
    }

    let problems: Vec<&TestResult> =
        student.results().filter(|result| result.status != Status::Passed).collect();
    let Some(first) = student.first_problem().or(problems.first().copied()) else {
        out.push_str("\nAll tests passed.\n");
        return out;
    };
    out.push_str(&format!("\n{}", describe_failure(first)));

    // Count the other problems by part, which is the first word of a test's name.
    let mut parts: BTreeMap<&str, usize> = BTreeMap::new();
    for other in problems.iter().filter(|other| other.test != first.test) {
        *parts.entry(other.test.split('_').next().unwrap_or_default()).or_default() += 1;
    }
    if let Some((part, _)) = parts.first_key_value() {
        let counts: Vec<String> =
            parts.iter().map(|(part, count)| format!("{count} in {part}")).collect();
        out.push_str(&format!(
            "\nOther tests that did not pass: {}. To see the first one in a part, run `cargo grade \
             show {} {part}`\n",
            counts.join(", "),
            row.member.id
        ));
    }
    out
}

/// Describes a student's points in a lab, for example `lab2 20 of 25 (5 not graded)`.
fn lab_points(row: &Row, lab: &str) -> String {
    let points = row.points(lab);
    let title = lab_title(lab, [&row.student], &row.rubric.parts);
    let mut text =
        format!("{title} {} of {}", format_points(points.points), format_points(points.max));
    if points.ungraded > 0.0 {
        text += &format!(" ({} not graded)", format_points(points.ungraded));
    }
    text
}

/// Returns the report that the student's own kit would print.
fn describe_failure(result: &TestResult) -> String {
    let reason = result.reason.as_deref().unwrap_or("unknown reason");
    match (result.status, &result.report) {
        (Status::Passed, _) if result.on_reference => {
            format!(
                "{} passed with the reference Raft implementation, but not with the student's \
                 own.\n",
                result.test
            )
        }
        (Status::Passed, _) => format!("{} passed.\n", result.test),
        (Status::Failed, Some(report)) if report.starts_with(&result.test) => {
            format!("{}\n", wrap_report(report))
        }
        (Status::Failed, Some(report)) => format!("{}\n{}\n", result.test, wrap_report(report)),
        (Status::Failed, None) => format!("{}: {reason}\n", result.test),
        (Status::NotGraded, _) => format!("{} was not graded: {reason}\n", result.test),
    }
}
