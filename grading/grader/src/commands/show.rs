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
    // A group's submission often has the ID of one of its members. In that case the name refers to
    // the member, not the group.
    let people: Vec<Person> = gradebook.rows.iter().map(|row| row.member.person()).collect();
    let index = Index::new(&people);
    let is_selected =
        |row: &&Row| row.member.submission.as_ref().is_some_and(|id| id.eq_ignore_ascii_case(name));
    if index.resolve_id(name).is_none() {
        let matches: Vec<Row> = gradebook.rows.iter().filter(is_selected).cloned().collect();
        if !matches.is_empty() {
            return Ok(matches);
        }
    }
    let mut matches = index.resolve_name(name);
    if matches.is_empty() {
        matches = (0..gradebook.rows.len())
            .filter(|index| has_name(&gradebook.rows[*index], name))
            .collect();
    }
    let matches: Vec<Row> =
        matches.into_iter().map(|index| gradebook.rows[index].clone()).collect();
    match &matches[..] {
        [] => {}
        [_] => return Ok(matches),
        // A group name expands to all of its members.
        [first, ..]
            if !first.member.group.is_empty()
                && normalize(&first.member.group) == normalize(name) =>
        {
            return Ok(matches);
        }
        matching_rows => {
            let ids: Vec<String> =
                matching_rows.iter().map(|row| row.member.display_name()).collect();
            return Err(CliError::usage(format!(
                "`{name}` is ambiguous: it could be {}. Specify one of them",
                ids.join(" or ")
            )));
        }
    }
    let known_ids: Vec<String> = gradebook.rows.into_iter().map(|row| row.member.id).collect();
    let suggestions = suggest::nearest(name, &known_ids).join(" or ");
    let hint = if suggestions.is_empty() {
        String::new()
    } else {
        format!("; did you mean {suggestions}?")
    };
    Err(CliError::usage(format!("unknown student `{name}` in {}{hint}", store.path.display())))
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
    let points = labs([student]).into_iter().map(|lab| {
        let points = row.points(lab);
        let ungraded_note = if points.ungraded > 0.0 {
            format!(" ({} not graded)", format_points(points.ungraded))
        } else {
            String::new()
        };
        format!(
            "{} {} of {}{ungraded_note}",
            lab_title(lab, [student], &row.rubric.parts),
            format_points(points.points),
            format_points(points.max)
        )
    });

    let name = row.member.display_name();
    let mut out = format!("{name}: {}\n", points.collect::<Vec<_>>().join(", "));
    if student.parts.is_empty() {
        return format!("{name}: nothing was submitted.\n");
    }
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
