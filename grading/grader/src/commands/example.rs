//! `cargo grade example`: creates a small class for trying out the grader.
//!
//! The submissions are derived from the course's own solution, so they always match the kit. Each planted bug replaces
//! a fragment that occurs exactly once; a test checks this.

use crate::cli::ExampleArguments;
use crate::disk::ensure_empty;
use crate::planted_bugs::PLANTED_BUGS;
use crate::runner::kit::Kit;
use anyhow::bail;
use labs::error::CliError;
use labs::files::{self, Files};
use std::process::ExitCode;

/// The last part that the half-finished submission solves.
const HALF_SOLVED_PART: &str = "lab2b";

/// Runs the command.
///
/// # Errors
/// Returns an error if the folder is not empty or cannot be written.
pub fn main(arguments: &ExampleArguments) -> Result<ExitCode, CliError> {
    let folder = &arguments.out;
    ensure_empty(folder, "Choose a different folder with --out")?;
    let kit = Kit::discover()?;
    let class = submissions(&kit)?;
    for (name, files) in &class {
        let folder = folder.join(name);
        std::fs::create_dir_all(&folder)
            .map_err(|error| CliError::usage(format!("cannot create {}: {error}", folder.display())))?;
        files::write(files, &folder)?;
    }
    say!(
        "{} contains {} submissions. To grade them:\n\n  cargo grade run {0} --out grades",
        folder.display(),
        class.len()
    );
    Ok(ExitCode::SUCCESS)
}

/// Returns the names and files of the submissions.
///
/// # Errors
/// Returns an error if a planted bug no longer applies to the solution.
pub fn submissions(kit: &Kit) -> anyhow::Result<Vec<(String, Files)>> {
    let stubs = kit.stubs();
    let half_solved_index = kit.student_files.position(HALF_SOLVED_PART)?;
    let mut half_solved_files = stubs.clone();
    for path in kit.student_files.parts[..=half_solved_index].iter().flat_map(|part| &part.files) {
        half_solved_files.extend(kit.reference.get(path).map(|bytes| (path.clone(), bytes.clone())));
    }
    let mut class = vec![
        ("reference".to_owned(), kit.reference.clone()),
        ("bare-starter".to_owned(), stubs),
        ("half-done".to_owned(), half_solved_files),
    ];
    for &(name, path, old, new) in PLANTED_BUGS {
        let text = kit.reference.get(path).map(|bytes| String::from_utf8_lossy(bytes)).unwrap_or_default();
        if text.matches(old).count() != 1 {
            bail!("the example {name} replaces `{old}`, which must occur exactly once in {path}");
        }
        let mut files = kit.reference.clone();
        files.insert(path.to_owned(), text.replacen(old, new, 1).into_bytes());
        class.push((name.to_owned(), files));
    }
    Ok(class)
}
