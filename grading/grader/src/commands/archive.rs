//! `cargo grade archive` and `rehearse`: archives a class as a single file that is enough to
//! reproduce every grade.
//!
//! The file is an ordinary `.tar.gz`. `grades/` contains the unmodified grades folder, and `kit/`
//! the course tree that was used for grading. The tree includes the solution, so the archive is for
//! instructors only.

use crate::cli::{ArchiveArguments, RehearseArguments, RunArguments};
use crate::commands::regrade::Regrade;
use crate::commands::{class, diff};
use crate::grades::gradebook::{Gradebook, PEOPLE_FILE, RUBRIC_FILE, Row};
use crate::grades::ledger::Ledger;
use crate::grades::record::is_selected;
use crate::grades::released::Releases;
use crate::grades::run_state::RunState;
use crate::grades::store::Store;
use crate::grades::{choices, decisions};
use crate::naming;
use crate::people::{self, Rubric};
use crate::report::staleness;
use crate::report::summary;
use crate::runner::session::Options;
use anyhow::Context;
use flate2::Compression;
use flate2::write::GzEncoder;
use labrpc::atomic::{self, Replacement};
use labs::error::CliError;
use labs::files::{self, Files};
use labs::targets::Workspace;
use std::collections::BTreeMap;
use std::path::Path;
use std::process::ExitCode;

/// Runs `archive`.
pub fn main(arguments: &ArchiveArguments) -> Result<ExitCode, CliError> {
    let store = Store::open(&arguments.grades.grades)?;
    staleness::check(&store, None)?;
    summary::warn(&Gradebook::load(&store)?);
    let kit = labs::kit_files::read(&Workspace::current()?.root)?;
    let paths = files::paths_below(&store.path)?;
    let grades = files::read(&store.path, paths)?;
    let path = &arguments.file;
    write(path, &[("grades", &grades), ("kit", &kit)])
        .with_context(|| format!("cannot write {}", path.display()))?;
    say!(
        "{} contains the grades, the submissions and the kit. Do not share it: kit/ includes the \
         solution.",
        path.display()
    );
    Ok(ExitCode::SUCCESS)
}

/// Writes an archive. The output is deterministic.
fn write(path: &Path, folders: &[(&str, &Files)]) -> std::io::Result<()> {
    let replacement = Replacement::create(path, atomic::Options::default())?;
    let mut archive = tar::Builder::new(GzEncoder::new(replacement.file(), Compression::default()));
    for (folder, files) in folders {
        for (path, bytes) in *files {
            let mut header = tar::Header::new_gnu();
            header.set_size(bytes.len() as u64);
            header.set_mode(0o644);
            archive.append_data(&mut header, format!("{folder}/{path}"), &bytes[..])?;
        }
    }
    archive.into_inner()?.finish()?.sync_all()?;
    replacement.commit()
}

/// Runs `rehearse`: regrades a class with the current kit and shows whose grades would change. The
/// existing grades are not modified.
pub fn rehearse(arguments: &RehearseArguments) -> Result<ExitCode, CliError> {
    let archive = &arguments.file;
    let folder = tempfile::tempdir().context("cannot create a temporary folder")?;
    let old = Store::open_archived(archive, folder.path())?;
    if let Ok(old_path) = old.path.canonicalize()
        && let Ok(new_path) = arguments.out.canonicalize()
        && old_path == new_path
    {
        return Err(CliError::usage(
            "a rehearsal must not overwrite the existing grades. Choose a different folder with \
             --out",
        ));
    }
    let new = Store::create(&arguments.out)?;

    // Compare with the grades as they were written, because today's rules may score the same
    // results differently.
    let mut before = summary::load_previous(&old)?;
    if before.is_empty() {
        before = Gradebook::load(&old)?.rows;
    }
    let rehearsed = match &arguments.class {
        Some(submissions) => rehearse_run(&old, &new, submissions, arguments)?,
        None => rehearse_stored(&old, &new, arguments)?,
    };
    let mut after = rehearsed.rows;
    if !arguments.part.is_empty() {
        for row in before.iter_mut().chain(&mut after) {
            row.keep_parts(&arguments.part);
        }
    }

    let diff::Comparison { text, has_dropped } = diff::changes(&before, &after);
    say!("\nCompared with {}:\n{text}", archive.display());
    Ok(if has_dropped { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

/// Grades the stored files again, with the times that were stored for them.
fn rehearse_stored(
    old: &Store,
    new: &Store,
    arguments: &RehearseArguments,
) -> Result<Gradebook, CliError> {
    // Copy the rules and staff's decisions, so that only the kit differs from the original run.
    RunState::reset(new, None)?;
    for name in [PEOPLE_FILE, RUBRIC_FILE, people::ADJUSTMENTS, decisions::FILE, choices::FILE] {
        let file = naming::find_file(&old.path, name).map_err(CliError::usage)?;
        if let Some(Ok(bytes)) = file.map(std::fs::read) {
            new.write(&new.path.join(name), &bytes)?;
        }
    }
    Ledger::default().save(new)?;
    Ledger::copy(old, new)?;
    Releases::load(old)?.save(new)?;

    let students = old.students()?;
    for student in &students {
        new.save_attempts(&student.id, &old.attempts(&student.id)?)?;
    }
    let options = Options {
        parts: arguments.part.clone(),
        jobs: arguments.jobs,
        sandbox: arguments.sandbox,
        solved: None,
    };
    let gradebook = Regrade::load(old, &students)?.grade(new, options)?;
    summary::report(new, &gradebook);

    if gradebook.rows.iter().any(|row| lacks_time(row, &gradebook.rubric)) {
        say!(
            "\nThese grades do not record when the work was handed in. To also see the effect of \
             earlier commits, extensions and missing times, add --class with the folder of the \
             submissions."
        );
    }
    Ok(gradebook)
}

/// Returns whether a student has a part with a deadline, but no record of its timing.
fn lacks_time(row: &Row, rubric: &Rubric) -> bool {
    let mut parts = row.student.parts.keys();
    parts.any(|part| rubric.deadlines.contains_key(part) && !row.member.timing.contains_key(part))
}

/// Runs `cargo grade run` on a copy of the grades, for the parts that have been graded.
fn rehearse_run(
    old: &Store,
    new: &Store,
    submissions: &Path,
    arguments: &RehearseArguments,
) -> Result<Gradebook, CliError> {
    // Copy the folder without the written grades, or the run would list the changes too.
    let copy = files::read(&old.path, files::paths_below(&old.path)?)?;
    files::mirror(&copy, &new.path)?;
    let _ = std::fs::remove_file(new.path.join("grades.json"));

    // Repeat each part with the kind of seeds that it had: one public run, and one final run.
    let mut is_secret: BTreeMap<String, bool> = BTreeMap::new();
    for (part, result) in old.students()?.into_iter().flat_map(|student| student.parts) {
        if is_selected(&part, &arguments.part) {
            is_secret.insert(part, result.conditions.seeds.secret);
        }
    }
    for is_final in [false, true] {
        let part: Vec<String> =
            is_secret.keys().filter(|part| is_secret[*part] == is_final).cloned().collect();
        if !part.is_empty() {
            // A failed run returns an error instead of an exit code.
            let _ = class::main(&RunArguments {
                class: submissions.to_owned(),
                out: new.path.clone(),
                part,
                sandbox: arguments.sandbox,
                is_final,
                allow_missing: true,
                jobs: arguments.jobs,
                ..RunArguments::default()
            })?;
        }
    }
    Gradebook::load(new)
}
