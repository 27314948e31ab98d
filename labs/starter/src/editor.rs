//! `.vscode/settings.json`: VS Code shows the students' files, the files next to them, the graded
//! tests and the book. It hides the rest of the kit, and opens the kit's files read-only.
//!
//! - Choice: the settings name the kit's paths, and are the same for each part of a course.
//! - Reason: files that students add next to theirs, and new folders, are visible and writable, and
//!   the next part does not replace their edits.
//! - Rejected: locking whole crates, with exceptions. Students could not add a file next to theirs,
//!   because VS Code creates none in a read-only folder.

use crate::course::Course;
use crate::search::RUNS_DIR;
use labs::files::Files;
use labs::kit_files::folders_of;
use labs::student_files::{self, Part, StudentFiles, project_of_file};
use labs::syllabus;
use labs::upgrade::{handed_out, kit_record};
use std::collections::BTreeSet;

const PATH: &str = ".vscode/settings.json";
/// What a starter may get after these settings are made.
const LATER_PATHS: [&str; 6] = [
    "clippy.toml",
    handed_out::PATH,
    kit_record::PATH,
    kit_record::VENDOR_DIR,
    student_files::SOLVED_PARTS_PATH,
    syllabus::PATH,
];
/// The files that stay visible and writable, like the settings whose names start with a dot.
/// rust-analyzer starts only if it finds the manifest.
const TOP_FILES: [&str; 3] = [crate::added::AGENTS, "Cargo.toml", "README.md"];
/// The folders to which students add their scripts and projects.
const OWN_DIRS: [&str; 2] = ["raft/tests/labs/mine", scenario::PROJECTS_DIR];
/// The prefixes of the paths that every course shows.
const SHARED_PATHS: [&str; 5] = [
    "labs/HABITS.md",
    "labs/PLATFORMS.md",
    "labs/book/src/",
    "raft/tests/labs/scripts/",
    scenario::PROJECTS_DIR,
];

/// Adds the file, unless the course has its own. `files` and `list` have all parts of the kit.
pub(crate) fn add(files: &mut Files, list: &StudentFiles, course: Option<&Course>) {
    let (parts, omitted): (Vec<&Part>, Vec<&Part>) =
        list.all().partition(|part| course.is_none_or(|course| course.parts.contains(&part.lab)));

    // Students may give their own project the name of one that the course omits.
    let mut kit = BTreeSet::from_iter(files.keys().map(String::as_str).chain(LATER_PATHS));
    kit.retain(|path| {
        let project = folders_of(path).next().and_then(project_of_file);
        project.is_none() || parts.iter().any(|part| part.project() == project)
    });

    let mut writable = BTreeSet::from(OWN_DIRS);
    writable.extend(parts.iter().flat_map(|part| &part.files).map(String::as_str));
    writable.extend(kit.iter().filter(|path| path.starts_with('.') || TOP_FILES.contains(path)));
    let mut visible = writable.clone();
    visible.extend(kit.iter().filter(|path| is_worth_reading(path, &parts, &omitted)));

    // Searches inherit `files.exclude`, unless `search.exclude` sets the same pattern to `false`.
    let hidden = outermost_others(&kit, &visible, "");
    let text = include_str!("added/settings.json")
        .replace("@HIDDEN@", &members(&hidden, true))
        .replace("@SEARCHED@", &members(&hidden, false))
        .replace("@LOCKED@", &members(&outermost_others(&kit, &writable, "/**"), true));
    files.entry(PATH.to_owned()).or_insert(text.into_bytes());
}

/// Returns whether students read this file of the kit in a course with these `parts`.
fn is_worth_reading(path: &str, parts: &[&Part], omitted: &[&Part]) -> bool {
    if folders_of(path).any(|folder| folder == RUNS_DIR) {
        return false;
    }
    if SHARED_PATHS.iter().any(|prefix| path.starts_with(prefix)) {
        return true;
    }

    // Graded tests are named after their part, such as `lab2a.rs`, or their lab, such as `lab6/`.
    if let Some((_, test)) = path.split_once("/tests/labs/") {
        let name = test.split(['/', '.']).next();
        let lab = |part| str::strip_suffix(part, char::is_alphabetic);
        return parts.iter().any(|part| name == Some(&part.lab) || name == lab(&part.lab));
    }

    // The files next to the students' code declare its types.
    let folder = folders_of(path).next();
    let mut code =
        parts.iter().filter(|part| part.scripts_for.is_none()).flat_map(|part| &part.files);
    let is_unused_stub = omitted.iter().flat_map(|part| &part.files).any(|file| file == path);
    !is_unused_stub && code.any(|file| folders_of(file).next() == folder)
}

/// Returns patterns for all of the `kit` but the `kept` paths. A folder without any of those is one
/// pattern, which ends with `folder_suffix`.
fn outermost_others(
    kit: &BTreeSet<&str>,
    kept: &BTreeSet<&str>,
    folder_suffix: &str,
) -> BTreeSet<String> {
    let mut kept = kept.clone();
    kept.extend(Vec::from_iter(kept.iter().flat_map(|path| folders_of(path))));

    let mut patterns = BTreeSet::new();
    for path in kit.difference(&kept) {
        match folders_of(path).filter(|folder| !kept.contains(folder)).last() {
            Some(folder) => patterns.insert(format!("{folder}{folder_suffix}")),
            None => patterns.insert((*path).to_owned()),
        };
    }
    patterns
}

/// Returns the members of a JSON object that sets each pattern to `value`.
fn members(patterns: &BTreeSet<String>, value: bool) -> String {
    let member = |pattern: &String| format!("{}: {value}", serde_json::json!(pattern));
    Vec::from_iter(patterns.iter().map(member)).join(",\n    ")
}
