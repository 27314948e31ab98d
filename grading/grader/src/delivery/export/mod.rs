//! `cargo grade export`: exports the grades for other programs.

pub mod class;
mod columns;
pub mod gradebook;
mod matching;
pub mod similarity;
pub mod table;

use crate::delivery::cli::{
    ClassArguments, Export, GradebookArguments, GradesArgument, SubmissionArguments,
};
use crate::delivery::platforms::{self, Format};
use crate::grades::gradebook::{Gradebook, Row};
use crate::grades::store::Store;
use crate::report::staleness;
use crate::report::summary;
use crate::report::visible;
use crate::runner::{hidden, seeds};
use gradebook::{FilledGradebook, Platform};
use labs::error::CliError;
use labs::suggest;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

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
    let gradebook = Gradebook::load(&store)?;
    let row = select_row(&gradebook, arguments.student.as_deref())?;

    // The check may add caveats to the grade, so the row is read again.
    staleness::check(&store, row.member.submission.as_deref())?;
    let checked = Gradebook::load(&store)?.rows;
    let row = checked.iter().find(|other| other.member == row.member).unwrap_or(row);
    for warning in [row.caveats.clone(), row.flag_messages(), row.range_warnings()].concat() {
        note!("{warning}");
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
fn select_row<'a>(gradebook: &'a Gradebook, student: Option<&str>) -> Result<&'a Row, CliError> {
    let known_ids: Vec<String> = gradebook.rows.iter().map(|row| row.member.id.clone()).collect();
    match (student, &gradebook.rows[..]) {
        (Some(id), rows) => rows
            .iter()
            .find(|row| row.member.id == id)
            .ok_or_else(|| CliError::usage(suggest::unknown_prefix(id, &known_ids))),
        (None, [row]) => Ok(row),
        (None, _) => Err(CliError::usage(format!(
            "the grades contain {} students. Specify one, for example {}",
            known_ids.len(),
            known_ids.first().map_or("alice", String::as_str)
        ))),
    }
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
    let FilledGradebook { bytes, notes } = gradebook::fill(
        &bytes,
        platform,
        &gradebook,
        &arguments.column,
        arguments.missing_is_zero,
    )?;

    let out = arguments.out.clone().unwrap_or_else(|| default_output_path(path));
    if out.canonicalize().is_ok_and(|out| path.canonicalize().is_ok_and(|path| path == out)) {
        return Err(CliError::usage(
            "refusing to overwrite the exported gradebook. Choose a different file with --out",
        ));
    }
    std::fs::write(&out, bytes)
        .map_err(|error| CliError::usage(format!("cannot write {}: {error}", out.display())))?;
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
