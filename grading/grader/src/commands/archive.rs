//! `cargo grade archive` and `rehearse`: archives a class as a single file that is enough to reproduce every grade.
//!
//! The file is an ordinary `.tar.gz`. `grades/` contains the unmodified grades folder, and `kit/` the course tree that
//! was used for grading. The tree includes the solution, so the archive is for instructors only.

use crate::cli::{ArchiveArguments, RehearseArguments};
use crate::commands::diff;
use crate::commands::regrade::Regrade;
use crate::grades::decisions;
use crate::grades::gradebook::{Gradebook, PEOPLE, RUBRIC};
use crate::grades::store::Store;
use crate::grades::summary;
use crate::naming;
use crate::people;
use crate::runner::session::Options;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use labs::error::CliError;
use labs::files::{self, Files};
use labs::targets::Workspace;
use std::fs::File;
use std::path::Path;
use std::process::ExitCode;

/// Runs `archive`.
///
/// # Errors
/// See [`CliError`].
pub fn main(arguments: &ArchiveArguments) -> Result<ExitCode, CliError> {
    let store = Store::open(&arguments.grades.grades)?;
    let kit = files::read_workspace(&Workspace::current()?.root).map_err(CliError::failed)?;
    let paths = files::paths_below(&store.path).map_err(CliError::failed)?;
    let grades = files::read(&store.path, paths).map_err(CliError::failed)?;
    let place = &arguments.file;
    write(place, &[("grades", &grades), ("kit", &kit)])
        .map_err(|why| CliError::failed(format!("cannot write {}: {why}", place.display())))?;
    say!(
        "{} contains the grades, the submissions and the kit. Do not share it: kit/ includes the solution.",
        place.display()
    );
    Ok(ExitCode::SUCCESS)
}

/// Writes an archive. The output is deterministic.
fn write(place: &Path, folders: &[(&str, &Files)]) -> std::io::Result<()> {
    let part = place.with_extension("part");
    let mut archive = tar::Builder::new(GzEncoder::new(File::create(&part)?, Compression::default()));
    for (folder, files) in folders {
        for (path, bytes) in *files {
            let mut header = tar::Header::new_gnu();
            header.set_size(bytes.len() as u64);
            header.set_mode(0o644);
            archive.append_data(&mut header, format!("{folder}/{path}"), &bytes[..])?;
        }
    }
    archive.into_inner()?.finish()?.sync_all()?;
    std::fs::rename(&part, place)
}

/// Unpacks an archive into the folder and opens its grades.
fn unpack(file: &Path, folder: &Path) -> Result<Store, CliError> {
    let unreadable = |why: std::io::Error| {
        CliError::usage(format!(
            "{} is not an archive written by `cargo grade archive`: {why}",
            file.display()
        ))
    };
    tar::Archive::new(GzDecoder::new(File::open(file).map_err(unreadable)?))
        .unpack(folder)
        .map_err(unreadable)?;
    Store::open(&folder.join("grades"))
        .map_err(|_| unreadable(std::io::Error::other("it contains no grades")))
}

/// Runs `rehearse`: regrades a class with the current kit and shows whose grades would change. The existing grades are
/// not modified.
///
/// # Errors
/// See [`CliError`].
pub fn rehearse(arguments: &RehearseArguments) -> Result<ExitCode, CliError> {
    let class = &arguments.file;
    let folder = tempfile::tempdir()
        .map_err(|why| CliError::failed(format!("cannot create a temporary folder: {why}")))?;
    let old = if class.is_dir() { Store::open(class)? } else { unpack(class, folder.path())? };
    if old.path.canonicalize().is_ok_and(|old| arguments.out.canonicalize().is_ok_and(|new| old == new)) {
        return Err(CliError::usage(
            "a rehearsal must not overwrite the existing grades. Choose a different folder with --out",
        ));
    }
    let new = Store::create(&arguments.out)?;
    // Only the kit should differ from the original run.
    for name in [PEOPLE, RUBRIC, people::ADJUSTMENTS, decisions::FILE] {
        let file = naming::find_file(&old.path, name).map_err(CliError::usage)?;
        if let Some(Ok(bytes)) = file.map(std::fs::read) {
            new.write(&new.path.join(name), &bytes)?;
        }
    }
    let options = Options {
        parts: arguments.part.clone(),
        jobs: arguments.jobs,
        sandbox: arguments.sandbox,
        ..Options::default()
    };
    let book = Regrade::load(&old, &old.students()?)?.grade(&new, options)?;
    summary::report(&new, &book);
    let mut before = Gradebook::load(&old)?;
    if !arguments.part.is_empty() {
        before.rows.iter_mut().for_each(|row| row.keep_parts(&arguments.part));
    }
    let (text, falls) = diff::changes(&before.rows, &book.rows);
    say!("\nCompared with {}:\n{text}", class.display());
    Ok(ExitCode::from(u8::from(falls)))
}
