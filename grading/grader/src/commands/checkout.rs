//! `cargo grade checkout`: writes a student's code to a folder in which every lab command works, as
//! on the student's machine.

use crate::cli::CheckoutArguments;
use crate::disk::ensure_empty;
use crate::grades::record::{Student, TestResult};
use crate::grades::store::Store;
use crate::runner::kit::Kit;
use crate::runner::prepared::KitArtifacts;
use crate::runner::workshop::Workshop;
use crate::sandbox::Sandbox;
use crate::{commands::locked, commands::show};
use labs::error::CliError;
use labs::files::{self};
use labs::targets;
use mutants::sharing::ModifiedPackages;
use scenario::shell_word;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// Runs the command.
///
/// # Errors
/// Returns an error if the student is unknown or the folder is not empty.
pub fn main(arguments: &CheckoutArguments) -> Result<ExitCode, CliError> {
    let store = Store::open(&arguments.grades.grades)?;
    let student = show::student(&store, &arguments.student)?;
    let folder = arguments.out.clone().unwrap_or_else(|| PathBuf::from(&student.id));
    ensure_empty(&folder, "Choose a different folder with --out, or delete it")?;
    let kit = Kit::discover()?;
    if !KitArtifacts::judge_path(&kit).is_file() {
        note!("the kit has changed since the last grading run; rebuilding it first");
        let sandbox = Sandbox::best().map_err(CliError::usage)?;
        KitArtifacts::load_or_build(&kit, &Workshop::acquire(&kit.root, &sandbox)?)?;
    }
    write(&kit, &store, &student, &folder)?;
    say!(
        "{} contains the starter code with the files submitted by {}.",
        folder.display(),
        student.id
    );
    if let Some(command) = student.first_problem().and_then(TestResult::replay_command) {
        let folder = folder.to_string_lossy();
        say!("To reproduce the first failure:\n\n  cd {} && {command}", shell_word(&folder));
    }
    Ok(ExitCode::SUCCESS)
}

/// Writes the starter code and this student's files to `folder`, configured to run programs in the
/// sandbox. Reuses existing build artifacts.
pub(crate) fn write(
    kit: &Kit,
    store: &Store,
    student: &Student,
    folder: &Path,
) -> Result<(), CliError> {
    let student_files = store.load_graded_files(student)?;
    let mut tree = kit.for_files(&student_files)?.starter;
    tree.extend(student_files);
    std::fs::create_dir_all(folder)
        .map_err(|error| CliError::usage(format!("cannot create {}: {error}", folder.display())))?;
    files::mirror(&tree, folder)?;
    // Checkouts share a target directory, so the kit's crates are built only once. Cargo tells
    // builds apart only by their settings and by modification times, so without a setting of its
    // own, a checkout could run another student's code.
    let target = targets::directory(&kit.root).join("checkouts").join(&kit.version);
    let packages =
        ModifiedPackages::containing(&tree, kit.student_files.files(), "'line-tables-only'")?;
    let profile = packages.distinct_for(folder).to_config();
    let config = folder.join(".cargo/config.toml");
    let text = std::fs::read_to_string(&config).unwrap_or_default();
    let path = serde_json::to_string(&target.to_string_lossy()).unwrap_or_default();
    let runner = locked::cargo_config(&KitArtifacts::judge_path(kit))?;
    std::fs::write(&config, format!("{profile}\n{text}\n[build]\ntarget-dir = {path}\n{runner}"))
        .map_err(|error| CliError::failed(format!("cannot write {}: {error}", config.display())))
}
