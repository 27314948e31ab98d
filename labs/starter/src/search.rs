//! `.ignore`: limits searches to the students' files, the types that they use, the graded tests and
//! the book. ripgrep and VS Code read the file; git and Cargo do not.
//!
//! - Choice: it lists the kit's other folders, and is the same for each part of a course.
//! - Reason: whatever students add is searched, and the next part does not replace their edits.
//! - Rejected: `search.exclude` in VS Code's settings, which other tools do not read.

use crate::course::Course;
use labs::files::Files;
use labs::fingerprint::EXCLUDED_PATHS;
use labs::kit_files::{folders_of, library_dependencies};
use labs::student_files::StudentFiles;
use labs::upgrade::kit_record::VENDOR_DIR;
use std::collections::BTreeSet;

const PATH: &str = ".ignore";
const HEADER: &str = "\
# ripgrep and VS Code do not search these folders of the kit. README.md says how to search everything.
# Put your own patterns in .rgignore, which takes precedence. For example, `!/labrpc/sim/` adds that folder.
";
/// The folders that every course searches: the book, the graded tables, and students' projects.
const SHARED_DIRS: [&str; 3] = ["labs/book/src", "raft/tables", scenario::PROJECTS_DIR];
/// The traces from which the book's figures are drawn.
pub(crate) const RUNS_DIR: &str = "labs/book/src/runs";

/// Adds the file, unless the course has its own. `list` has all parts of the kit.
pub(crate) fn add(
    files: &mut Files,
    list: &StudentFiles,
    course: Option<&Course>,
) -> anyhow::Result<()> {
    let mut student_files = Vec::new();
    for part in list.all() {
        if course.is_none_or(|course| course.parts.contains(&part.lab)) {
            student_files.extend(part.files.iter().map(String::as_str));
        }
    }
    let used = used_folders(files, &student_files)?;
    let unused = unused_folders(list, &student_files);

    // A folder is searched if it has a useful file at any depth. Hidden folders have settings.
    let mut searched = BTreeSet::new();
    for path in files.keys() {
        let is_in = |folders: &BTreeSet<String>| folders_of(path).any(|f| folders.contains(f));
        if path.starts_with('.') || (is_in(&used) && !is_in(&unused)) {
            searched.extend(folders_of(path));
        }
    }

    // List the outermost of the other folders.
    let mut lines = BTreeSet::from([format!("/{VENDOR_DIR}\n")]);
    for path in files.keys() {
        if let Some(folder) = folders_of(path).filter(|folder| !searched.contains(folder)).last() {
            lines.insert(format!("/{folder}/\n"));
        }
    }
    let text = format!("{HEADER}{}", String::from_iter(lines));
    files.entry(PATH.to_owned()).or_insert(text.into_bytes());
    Ok(())
}

/// Returns the folders with these files, the types that they can use, their tests, and the book.
fn used_folders(files: &Files, student_files: &[&str]) -> anyhow::Result<BTreeSet<String>> {
    let mut folders = BTreeSet::from(SHARED_DIRS.map(str::to_owned));
    let libraries = library_dependencies(files)?;
    let dependencies_of = |package: &str| libraries.get(package).cloned().unwrap_or_default();
    let mut crates = Vec::new();
    for path in student_files {
        folders.extend(folders_of(path).next().map(str::to_owned));
        let Some((package, _)) = path.split_once("/src/") else { continue };
        folders.insert(format!("{package}/tests/labs"));
        if path.ends_with(".rs") {
            crates.push(package.to_owned());
            crates.extend(dependencies_of(package).into_values());
        }
    }

    // Add the sources of those crates, and of the crates that they re-export.
    let mut seen = BTreeSet::new();
    while let Some(package) = crates.pop() {
        if !seen.insert(package.clone()) {
            continue;
        }
        folders.insert(format!("{package}/src"));
        let Some(root) = files.get(&format!("{package}/src/lib.rs")) else { continue };
        for (name, dependency) in dependencies_of(&package) {
            let reexports = [format!("pub use {name}::"), format!("pub use {name} as ")];
            if reexports.iter().any(|text| String::from_utf8_lossy(root).contains(text)) {
                crates.push(dependency);
            }
        }
    }
    Ok(folders)
}

/// Returns the folders that are only for real servers, other labs, another language or figures.
fn unused_folders(list: &StudentFiles, student_files: &[&str]) -> BTreeSet<String> {
    let mut folders = BTreeSet::from(EXCLUDED_PATHS.map(str::to_owned));
    folders.insert(RUNS_DIR.to_owned());
    for path in list.all().chain(list.for_python_style().all()).flat_map(|part| &part.files) {
        folders.extend(folders_of(path).next().map(str::to_owned));
    }
    for folder in student_files.iter().flat_map(|path| folders_of(path)) {
        folders.remove(folder);
    }
    folders
}
