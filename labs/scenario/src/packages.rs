//! Finds the package that has a part's tests, without building anything.

use std::fs;
use std::path::Path;

/// The folder for users' own protocols. Each of its folders is a member of the workspace.
pub const PROJECTS_DIR: &str = "labs/projects";

/// Returns the packages whose scenarios include the part that `name` starts with, in order. `name`
/// is a test, a part or a prefix: `lab6a_01`, `lab6a`, `lab6`. A package's name is that of its
/// folder, directly below `root` or in [`PROJECTS_DIR`].
///
/// This searches the sources for names in quotes, so it finds no package for a name that is
/// computed.
pub fn packages_with_part(root: &Path, name: &str) -> Vec<String> {
    let pattern = format!("\"{}", name.split('_').next().unwrap_or(name));
    // List both directories, skipping whatever cannot be read.
    let entries = [root.to_owned(), root.join(PROJECTS_DIR)]
        .into_iter()
        .flat_map(fs::read_dir)
        .flatten()
        .flatten();
    let has_part = |folder: &Path| {
        ["tests/labs", "tests/labs.rs"].iter().any(|tests| mentions(&folder.join(tests), &pattern))
    };
    let mut packages: Vec<String> = entries
        .filter(|folder| has_part(&folder.path()))
        .map(|folder| folder.file_name().to_string_lossy().into_owned())
        .collect();
    raftlab_types::sorted::sort_short(&mut packages);
    packages
}

/// Returns whether the Rust file at `path`, or any Rust file below it, contains `text`.
fn mentions(path: &Path, text: &str) -> bool {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| mentions(&entry.path(), text)),
        Err(_) => {
            path.extension().is_some_and(|extension| extension == "rs")
                && fs::read_to_string(path).is_ok_and(|source| source.contains(text))
        }
    }
}
