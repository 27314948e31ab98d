//! `cargo grade export`: exports the grades for other programs.

pub mod class;
mod columns;
pub mod gradebook;
mod matching;
mod sheet;
pub mod similarity;
pub mod table;

use crate::delivery::cli::{
    ClassArguments, Export, GradebookArguments, GradesArgument, SubmissionArguments,
};
use crate::delivery::platforms::{self, Format};
use crate::disk::ensure_not_input;
use crate::grades::gradebook::{Gradebook, Row};
use crate::grades::lookup::Lookup;
use crate::grades::store::Store;
use crate::people::Person;
use crate::report::staleness;
use crate::report::summary;
use crate::report::visible;
use crate::runner::{hidden, seeds};
use gradebook::{FilledGradebook, Platform};
use labs::error::CliError;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// The file in the grades folder with the unshortened notes of the last gradebook export.
const NOTES_FILE: &str = "export-notes.txt";

/// Runs the command.
pub fn main(export: &Export) -> Result<ExitCode, CliError> {
    match export {
        Export::Canvas(arguments) => fill(arguments, Platform::Canvas),
        Export::Moodle(arguments) => fill(arguments, Platform::Moodle),
        Export::Junit(arguments) => {
            write(arguments, &class::junit(&load_gradebook(&arguments.grades)?)?)
        }
        Export::Github(arguments) => {
            write(arguments, &class::markdown_table(&load_gradebook(&arguments.grades)?))
        }
        Export::Gradescope(arguments) => export_submission(arguments, Format::Gradescope),
        Export::Prairielearn(arguments) => export_submission(arguments, Format::Prairielearn),
        Export::Autolab(arguments) => export_submission(arguments, Format::Autolab),
        Export::Classroom50(arguments) => export_submission(arguments, Format::Classroom50),
        Export::Codegrade(arguments) => export_submission(arguments, Format::Codegrade),
        Export::Similarity(arguments) => similarity::main(arguments),
    }
}

fn load_gradebook(arguments: &GradesArgument) -> Result<Gradebook, CliError> {
    let store = Store::open(&arguments.grades)?;
    staleness::check(&store, None)?;
    Gradebook::load(&store).inspect(summary::warn)
}

/// Exports one student's results for a platform, omitting anything hidden from students.
fn export_submission(
    arguments: &SubmissionArguments,
    format: Format,
) -> Result<ExitCode, CliError> {
    let store = Store::open(&arguments.class.grades.grades)?;
    let row = &select_row(&store, arguments.student.as_deref())?;

    // The check may add caveats to the grade, so the row is read again.
    staleness::check(&store, row.member.submission.as_deref())?;
    let checked = Gradebook::load(&store)?;
    let row = checked.rows.iter().find(|other| other.member == row.member).unwrap_or(row);
    let range_warnings = row.range_warnings(&checked.maxima());
    for warning in [row.caveats.clone(), row.flag_messages(), range_warnings].concat() {
        note!("{warning}");
    }

    if let Some(part) = row.member.flags.keys().find(|part| row.is_doubtful_zero(part)) {
        return Err(CliError::usage(format!(
            "cannot export {}: work for {part} may be missing. Make the decision in staff.html first",
            row.member.display_name()
        )));
    }

    // Only PrairieLearn can be told that there is nothing to grade.
    if row.student.parts.is_empty() && row.adjustments.is_empty() && format != Format::Prairielearn
    {
        note!(
            "no graded work counts for {}, so the platform will record a zero. Do not upload this \
             result if they are excused",
            row.member.display_name()
        );
    }

    let row = visible::disguise(row, &hidden::returned(&store)?);
    let row = platforms::for_student(&row, &seeds::published(&store)?);
    let text = platforms::render(format, &row, &row.rubric.hidden)?;
    // Remind CodeGrade's users to redirect standard output (descriptor 1).
    if format == Format::Codegrade && fd_target(1) != fd_target(3) {
        note!(
            "CodeGrade reads points from file descriptor 3. Add >&3 to the command in its Custom \
             Test"
        );
    }
    write(&arguments.class, &text)
}

/// Returns this student's row. The student may be omitted if there is only one.
fn select_row(store: &Store, student: Option<&str>) -> Result<Row, CliError> {
    let gradebook = Gradebook::load(store)?;
    let rows = &gradebook.rows;
    let Some(id) = student else {
        let [row] = &rows[..] else {
            return Err(CliError::usage(format!(
                "the grades contain {} students. Specify one, for example {}",
                rows.len(),
                rows.first().map_or("alice", |row| &row.member.id)
            )));
        };
        return Ok(row.clone());
    };

    // Scripts pass IDs. An exact one always works, and an unknown one must not select a student
    // whose name contains it.
    let lookup = Lookup::new(store, &gradebook)?;
    if let Some(position) = rows.iter().position(|row| row.member.id == id) {
        return Ok(rows[lookup.recipient(position)].clone());
    }
    let person = Person { id: id.to_owned(), ..Person::default() };
    let row = rows.get(lookup.identify(&person)?);
    row.cloned().ok_or_else(|| CliError::usage(format!("{id} has left the course")))
}

/// Returns what a file descriptor of this process refers to.
fn fd_target(number: u8) -> Option<PathBuf> {
    std::fs::read_link(format!("/dev/fd/{number}")).ok()
}

/// Writes the text to the requested file or to standard output.
fn write(arguments: &ClassArguments, text: &str) -> Result<ExitCode, CliError> {
    match &arguments.out {
        None => say!("{}", text.trim_end_matches('\n')),
        Some(path) => std::fs::write(path, text).map_err(|error| {
            CliError::usage(format!("cannot write {}: {error}", path.display()))
        })?,
    }
    Ok(ExitCode::SUCCESS)
}

fn fill(arguments: &GradebookArguments, platform: Platform) -> Result<ExitCode, CliError> {
    let gradebook = load_gradebook(&arguments.grades)?;
    let path = &arguments.file;
    let bytes = std::fs::read(path)
        .map_err(|error| CliError::usage(format!("cannot read {}: {error}", path.display())))?;
    let FilledGradebook { bytes, mut notes, full_notes } = gradebook::fill(
        &bytes,
        platform,
        &gradebook,
        &arguments.column,
        arguments.missing_is_zero,
    )?;

    let out = arguments.out.clone().unwrap_or_else(|| default_output_path(path));
    ensure_not_input(&out, path, "the exported gradebook")?;
    std::fs::write(&out, bytes)
        .map_err(|error| CliError::usage(format!("cannot write {}: {error}", out.display())))?;

    // Every name must be available, even if the grades folder is read-only.
    if notes != full_notes {
        let path = arguments.grades.grades.join(NOTES_FILE);
        match std::fs::write(&path, full_notes.join("\n") + "\n") {
            Ok(()) => notes.push(format!("{} has all names.", path.display())),
            Err(_) => notes = full_notes,
        }
    }
    say!("{}\n\nImport {}.", notes.join("\n"), out.display());
    Ok(ExitCode::SUCCESS)
}

/// Returns the default name of the filled file: `Grades-filled.csv` for `Grades.csv`.
fn default_output_path(path: &Path) -> PathBuf {
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    match path.extension() {
        Some(extension) => path.with_file_name(format!("{stem}-filled.{}", extension.display())),
        None => path.with_file_name(format!("{stem}-filled")),
    }
}
