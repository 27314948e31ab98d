//! Finds test programs left by earlier builds. They may be out of date. Never builds anything.

use super::{Binary, Workspace};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// The main source file of every test target with scenarios, relative to its package.
const MAIN_FILE: &str = "tests/labs/main.rs";

/// Returns the newest test program of each package, ordered from newest to oldest.
pub(crate) fn newest_binaries(workspace: &Workspace, target: &Path) -> Vec<Binary> {
    let entries =
        std::fs::read_dir(target.join("debug").join("deps")).into_iter().flatten().flatten();
    let mut programs: Vec<(SystemTime, PathBuf, PathBuf)> = entries
        .filter_map(|entry| {
            // Cargo writes the list of a program's sources to a file next to it.
            let dep_file = entry.path();
            let is_dep_file = dep_file.extension().is_some_and(|extension| extension == "d");
            if !is_dep_file || !dep_file.file_name()?.to_str()?.starts_with("labs-") {
                return None;
            }
            let package = package(&std::fs::read_to_string(&dep_file).ok()?)?;
            let program = dep_file.with_extension(std::env::consts::EXE_EXTENSION);
            let modified = program.metadata().ok()?.modified().ok()?;
            // The build directory may also have programs of deleted packages or other workspaces.
            let package = Some(workspace.root.join(package)).filter(|folder| folder.is_dir())?;
            Some((modified, program, package))
        })
        .collect();
    programs.sort();
    let mut binaries: Vec<Binary> = Vec::new();
    for (_, program, package) in programs.into_iter().rev() {
        if binaries.iter().all(|other| other.directory() != package) {
            binaries.push(Binary::at(program, package));
        }
    }
    binaries
}

/// Infers a program's package from its list of source files. Returns the package's path relative to
/// the workspace root.
fn package(sources: &str) -> Option<String> {
    let normalized = sources.replace('\\', "/");
    let main = normalized
        .split_whitespace()
        .find(|word| word.ends_with(MAIN_FILE) && !word.ends_with(':'))?;
    Some(main.strip_suffix(MAIN_FILE)?.trim_end_matches('/').to_owned())
}
