//! The test program that each package last ran, so that `cargo labs progress` and `doctor` can query
//! it without building anything. It may be out of date.
//!
//! Rejected: searching the build directory, whose layout is Cargo's own business.

use labrpc::atomic;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::{env, fs, io};

/// The directory with one file per package, inside the trace directory.
const DIRECTORY: &str = "programs";
/// The main source file of a test target with scenarios, relative to its package.
const MAIN_FILE: &str = "tests/labs/main.rs";

/// A package's test program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LastProgram {
    /// The package's directory.
    pub package: PathBuf,
    /// The program.
    pub path: PathBuf,
}

/// Records the test program of a package in the workspace at `root`. `directory` is the trace
/// directory. Does nothing if the package is not one of the labs.
///
/// # Errors
/// Returns an error if the file cannot be written.
pub fn save(directory: &Path, root: &Path, package: &Path, program: &Path) -> io::Result<()> {
    // Relative paths stay correct if the workspace is copied or renamed.
    let Ok(package) = package.strip_prefix(root) else { return Ok(()) };
    if !is_lab(root, package) {
        return Ok(());
    }
    let last = LastProgram {
        package: package.to_owned(),
        path: program.strip_prefix(root).unwrap_or(program).to_owned(),
    };

    let directory = directory.join(DIRECTORY);
    fs::create_dir_all(&directory)?;
    let name = package.file_name().unwrap_or_default().display();
    let options = atomic::Options { is_private: false, is_shared: true };
    atomic::write(&directory.join(format!("{name}.json")), &serde_json::to_vec(&last)?, options)
}

/// Returns the recorded programs of the workspace at `root` that still exist, ordered by package.
pub fn load_all(directory: &Path, root: &Path) -> Vec<LastProgram> {
    let mut programs = Vec::new();
    for file in fs::read_dir(directory.join(DIRECTORY)).into_iter().flatten().flatten() {
        let text = fs::read_to_string(file.path()).unwrap_or_default();
        let Ok(last) = serde_json::from_str::<LastProgram>(&text) else { continue };
        if is_lab(root, &last.package) && root.join(&last.path).is_file() {
            let last = LastProgram { package: root.join(last.package), path: root.join(last.path) };
            let index =
                programs.partition_point(|other: &LastProgram| other.package < last.package);
            programs.insert(index, last);
        }
    }
    programs
}

/// Returns whether a relative path names a package with scenarios. The saved files are not trusted,
/// because students' code can write them, and an instructor's command starts the program that they
/// name.
fn is_lab(root: &Path, package: &Path) -> bool {
    // The package must be directly in the workspace, or among the projects.
    let has_valid_parent = package.parent().is_some_and(|parent| {
        parent.as_os_str().is_empty() || parent == Path::new(crate::PROJECTS_DIR)
    });
    has_valid_parent
        && package.file_name().is_some()
        && root.join(package).join(MAIN_FILE).is_file()
}

/// Records the running program, if Cargo has said which package it belongs to.
pub(crate) fn save_running() {
    if let (Some(package), Ok(program)) = (env::var_os("CARGO_MANIFEST_DIR"), env::current_exe()) {
        let root = raftlab_cargo::workspace_root();
        // The tests' results stand even if this cannot be saved.
        let _ =
            save(&crate::reporting::trace_file::directory(), root, Path::new(&package), &program);
    }
}
