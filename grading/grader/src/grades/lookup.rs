//! Finds the grades of a student, group or submission that is named on the command line.

use crate::grades::gradebook::{Gradebook, Row};
use crate::grades::record::Student;
use crate::grades::store::Store;
use crate::naming::normalize;
use crate::people::{Index, Person};
use labs::error::CliError;
use labs::suggest;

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
