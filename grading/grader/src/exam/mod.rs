//! `cargo grade exam`: gives each student their own code with one planted bug, to find and fix.
//!
//! The returned code is graded like any other submission, so any fix that passes the tests is
//! accepted.

mod returned;

use crate::cli::ExamArguments;
use crate::commands::show;
use crate::grades::store::Store;
use crate::intake::CRATES_DIR;
use crate::interview::{MAX_CHANGES, QuizGenerator, cache_key, student_seed, submitted_rows};
use anyhow::Context;
use labs::cargo;
use labs::error::CliError;
use raftlab_cargo::Failure;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{ExitCode, Stdio};

/// A checkout's cargo configuration, which contains the grader's settings.
const CONFIG_FILE: &str = ".cargo/config.toml";
/// The instructions for the student.
const TASK_FILE: &str = "EXAM.md";
/// The file in which the student describes the bug.
const ANSWER_FILE: &str = "mistake.txt";
/// The cargo configuration that points to the vendored crates. It works wherever the two folders
/// are copied.
const VENDOR_CONFIG: &str = "
[source.crates-io]
replace-with = \"vendored\"

[source.vendored]
directory = \"../crates\"

[net]
offline = true
";

/// Runs the command.
///
/// # Errors
/// Returns an error if nobody has submitted the part or a folder cannot be written.
pub fn main(arguments: &ExamArguments) -> Result<ExitCode, CliError> {
    let store = Store::open(&arguments.grades.grades)?;
    let part = arguments.part.to_lowercase();
    if let Some(returned) = &arguments.returned {
        return returned::main(&store, &part, returned, arguments);
    }
    let rows = submitted_rows(&store, &arguments.student, &part)?;
    let mut extra_minutes = BTreeMap::new();
    for (student, minutes) in &arguments.extra {
        extra_minutes
            .extend(show::rows(&store, student)?.into_iter().map(|row| (row.member.id, *minutes)));
    }
    let generator = QuizGenerator::new()?;
    let out =
        std::path::absolute(&arguments.out).map_err(|error| write_error(&arguments.out, &error))?;
    let solutions = solutions_folder(&out);
    for folder in [&out, &solutions] {
        std::fs::create_dir_all(folder).map_err(|error| write_error(folder, &error))?;
    }
    // An exam uses the starter's cargo configuration instead of the grader's.
    let settings = generator
        .kit
        .starter
        .get(CONFIG_FILE)
        .map(|text| String::from_utf8_lossy(text).into_owned());
    let settings = settings.unwrap_or_default() + if arguments.vendor { VENDOR_CONFIG } else { "" };
    let is_released = store.released_parts(&generator.kit)?.contains(&part);
    let mut needs_crates = arguments.vendor;
    let mut fallbacks = Vec::new();
    for (number, row) in rows.iter().enumerate() {
        let id = &row.member.id;
        let folder = out.join(id);
        let solution = solutions.join(format!("{id}.txt"));
        let minutes = arguments.minutes + extra_minutes.get(id).copied().unwrap_or_default();
        let header =
            format!("Made of {}\n", cache_key(row, &part, &generator.kit.version, arguments.seed));
        if folder.exists() {
            if !std::fs::read_to_string(&solution)
                .is_ok_and(|existing| existing.starts_with(&header))
            {
                return Err(CliError::usage(format!(
                    "{} was created for a different part, submission, kit or --seed. Choose a \
                     different folder with --out, or delete it",
                    folder.display()
                )));
            }
            note!("{} of {}: {id} already has a folder; keeping it", number + 1, rows.len());
        } else {
            note!("{} of {}: {id}", number + 1, rows.len());
            // The folder is renamed when it is complete, so an interrupted command can resume.
            let partial_folder = out.join(format!("{id}.part"));
            if partial_folder.exists() {
                std::fs::remove_dir_all(&partial_folder)
                    .map_err(|error| write_error(&partial_folder, &error))?;
            }
            let seed = student_seed(id, arguments.seed);
            let bug = match plant_bug(
                &generator,
                &generator.checkout(&store, row)?,
                &part,
                &partial_folder,
                seed,
            )? {
                Ok(bug) => bug,
                Err(error) if !is_released => {
                    fallbacks.push((id.as_str(), error));
                    continue;
                }
                // Students without working code get the released solution with a planted bug.
                Err(error) => {
                    fallbacks.push((id.as_str(), error));
                    plant_bug(
                        &generator,
                        &generator.checkout_solution(&part)?,
                        &part,
                        &partial_folder,
                        seed,
                    )?
                    .map_err(CliError::failed)?
                }
            };
            write(&solution, &(header + &bug))?;
            write(&partial_folder.join(ANSWER_FILE), "")?;
            std::fs::rename(&partial_folder, &folder)
                .map_err(|error| write_error(&folder, &error))?;
        }
        write(&folder.join(CONFIG_FILE), &settings)?;
        write(&folder.join(TASK_FILE), &instructions(&part, minutes))?;
        if std::mem::take(&mut needs_crates) {
            vendor(&folder, &out.join(CRATES_DIR))?;
        }
    }
    let out_path = out.display();
    say!(
        "{out_path} contains {} student folders, each with instructions in {TASK_FILE}. {} \
         describes the bugs; do not distribute it.",
        rows.len() - if is_released { 0 } else { fallbacks.len() },
        solutions.display()
    );
    if arguments.vendor {
        say!(
            "On machines without network access, also copy {out_path}/{CRATES_DIR} next to the \
             student's folder."
        );
    }
    say!("To grade the returned folders:\n\n  cargo grade exam {part} --returned FOLDER");
    for (id, reason) in &fallbacks {
        say!(
            "{id} gets {}: {reason:#}",
            if is_released { "the released solution" } else { "no folder" }
        );
    }
    if !is_released && !fallbacks.is_empty() {
        say!(
            "Their exams would contain the solutions up to {part}, which are not released. To hand \
             those out, run `cargo grade release {part}` and then this command again."
        );
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the folder that holds the bug descriptions. It is not given to students.
fn solutions_folder(out: &Path) -> PathBuf {
    let mut name = out.as_os_str().to_owned();
    name.push("-solutions");
    name.into()
}

fn write(path: &Path, text: &str) -> Result<(), CliError> {
    std::fs::write(path, text).map_err(|error| write_error(path, &error))
}

fn write_error(path: &Path, error: &std::io::Error) -> CliError {
    CliError::usage(format!("cannot write {}: {error}", path.display()))
}

/// Returns the instructions for the student.
fn instructions(part: &str, minutes: u32) -> String {
    format!(
        "# Find the bug: {part}\n\nThis code works except for one small bug in {part}, which makes \
         some tests fail:\n\n```sh\ncargo labs run {part}\n```\n\n1. Find and fix the bug. Any fix \
         that passes all of this part's tests is accepted.\n2. Describe the bug in one sentence in \
         `{ANSWER_FILE}`.\n\nYou have {minutes} minutes.\n"
    )
}

/// Copies all crates that this workspace needs.
fn vendor(workspace: &Path, crates: &Path) -> Result<(), CliError> {
    note!("copying the crates to {}", crates.display());
    let mut cargo = raftlab_cargo::command();
    // The workspace's configuration refers to the vendored crates, which do not exist yet.
    cargo.args([
        "vendor",
        "--quiet",
        "--versioned-dirs",
        "--respect-source-config",
        "--manifest-path",
    ]);
    cargo.arg(workspace.join("Cargo.toml")).arg(crates).stdout(Stdio::null());
    let output = cargo.output().map_err(cargo::spawn_error)?;
    if output.status.success() {
        return Ok(());
    }
    let failure = Failure::new(&cargo, output.status, &output.stderr);
    Err(CliError::failed(format!("cannot copy the crates: {failure}\nFix this, or omit --vendor")))
}

/// Plants a bug in a copy of the code at `checkout`. Returns a description of the bug, or the
/// reason no bug could be planted.
fn plant_bug(
    generator: &QuizGenerator,
    checkout: &Path,
    part: &str,
    folder: &Path,
    seed: u64,
) -> Result<anyhow::Result<String>, CliError> {
    let folder = folder.to_string_lossy();
    let seed = seed.to_string();
    let arguments = [part, "--folder", &folder, "--seed", &seed, "--changes", MAX_CHANGES];
    if let (_, Err(error)) = generator.run(&generator.hunt, &arguments, checkout)? {
        return Ok(Err(error));
    }
    let (bug, result) = generator.run(&generator.hunt, &[part, "--reveal"], checkout)?;
    // The folder exists by now, so the exam cannot fall back to the solution.
    result.context("cannot describe the planted bug")?;
    Ok(Ok(bug))
}
