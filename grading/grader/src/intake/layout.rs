//! Finds the level of a class at which the students are.
//!
//! The grader may be given one student's work, a class, or a folder or archive around a class. Only
//! names tell these apart, so a doubtful answer comes with a note. A *candidate* is an entry that
//! may be a student's. Other files, such as staff's notes, never change the answer.

use super::class_entries::{
    Entry, children, has_platform_name, inner_entries, is_archive, is_auxiliary, is_metadata,
    is_repository,
};
use super::collect::is_skipped_folder;
use super::names::{self, display_name};
use super::numbered::SETTINGS_FILE;

/// How many levels of folders are searched for a class or for code.
const MAX_DEPTH: usize = 12;
/// The packages that have lab files.
const PACKAGES: [&str; 3] = ["raft", "kvserver", "kvclient"];
/// Other folders that suggest one student's work: those of a package and of a bare repository.
const WORK_FOLDERS: [&str; 4] = ["src", "core", "objects", "refs"];
/// Folders that accompany a student's work, but suggest nothing by themselves.
const KIT_FOLDERS: [&str; 7] =
    ["labs", "labrpc", "tracecheck", "grading", "tests", "benches", "examples"];
/// The files that staff put next to the submissions.
const CLASS_FILES: [&str; 3] = ["class.csv", "times.csv", "rubric.toml"];

/// Returns the entries among which the students are; `None` if these are one student's work.
pub(super) fn find_students(entries: Vec<Entry>, notes: &mut Vec<String>) -> Option<Vec<Entry>> {
    if is_single_submission(&entries) {
        let others = other_work(&entries);
        if !others.is_empty() {
            notes.push(format!(
                "Everything was read as one student's work, including {}. If this is a class, \
                 rename or move the entries that are named like the kit's, such as `raft` or `src`.",
                names::list(&others.iter().map(|entry| display_name(&entry.name)).collect())
            ));
        }
        return None;
    }

    let students = candidates(&entries);
    if let [wrapper] = students[..]
        && let Some(mut class) = class_inside(wrapper, MAX_DEPTH)
    {
        notes.append(&mut class.notes);
        if !is_download(&class.entries) {
            let name = display_name(&wrapper.name);
            notes.push(format!("{name} was read as the class, not as one student's work."));
        }
        class.entries.extend(entries.iter().filter(|entry| !is_candidate(entry)).cloned());
        return Some(class.entries);
    }
    if students.len() < 2 && is_student_repository(&entries) {
        return None;
    }

    // Next to other students, a download is not opened: one of them could have made it, to hand in
    // files under another's name.
    for entry in students.iter().filter(|entry| !has_platform_name(entry)) {
        let may_be_class = match class_inside(entry, MAX_DEPTH) {
            Some(class) => is_download(&class.entries),
            None => students.len() == 1 && inner_entries(entry, &mut Vec::new()).is_none(),
        };
        if may_be_class {
            notes.push(format!(
                "{} was read as one student's work. If it contains a class, move the submissions \
                 out of it, or pass it to `cargo grade run` by itself.",
                display_name(&entry.name)
            ));
        }
    }
    Some(entries)
}

/// A class that an export or an archiver has put in a folder or an archive.
struct NestedClass {
    entries: Vec<Entry>,
    notes: Vec<String>,
}

/// Returns the class inside an entry; `None` if the entry seems to be one student's work.
fn class_inside(entry: &Entry, levels: usize) -> Option<NestedClass> {
    // Students choose the names inside anything that a platform has named after them.
    if levels == 0 || is_upload(entry) {
        return None;
    }
    let mut notes = Vec::new();
    let entries = inner_entries(entry, &mut notes)?;
    if is_single_submission(&entries) || is_student_repository(&entries) {
        return None;
    }

    let students = candidates(&entries);
    if let [only] = students[..]
        && let Some(class) = class_inside(only, levels - 1)
    {
        return Some(class);
    }
    let is_class = students.len() > 1 || is_download(&entries);
    if is_class { Some(NestedClass { entries, notes }) } else { None }
}

/// Returns whether a platform has named an entry after a student. A download's own name can look
/// like that too, as in `cs_425_2026_submissions.zip`, but it then has several uploads inside.
fn is_upload(entry: &Entry) -> bool {
    if !has_platform_name(entry) {
        return false;
    }
    let inner = inner_entries(entry, &mut Vec::new()).unwrap_or_default();
    !is_download(&inner) || candidates(&inner).len() < 2
}

fn is_candidate(entry: &Entry) -> bool {
    !is_auxiliary(entry)
        && (entry.is_folder || is_metadata(entry) || has_platform_name(entry) || is_archive(entry))
}

fn candidates(entries: &[Entry]) -> Vec<&Entry> {
    entries.iter().filter(|entry| is_candidate(entry)).collect()
}

/// Returns whether these entries come from a platform.
fn is_download(entries: &[Entry]) -> bool {
    let is_work = |entry: &Entry| has_platform_name(entry) && has_code(entry, MAX_DEPTH);
    candidates(entries).into_iter().any(|entry| is_metadata(entry) || is_work(entry))
}

/// Returns whether these entries are the work of one student. The majority decides, so that a stray
/// source file or a team called `raft` does not turn a class into one submission.
fn is_single_submission(entries: &[Entry]) -> bool {
    if contains(entries, &[SETTINGS_FILE]) {
        return true;
    }
    if !entries.iter().any(suggests_one_student) {
        return false;
    }

    // A wrapped class counts with all its students.
    let mut other_count = other_work(entries).len();
    if let [wrapper] = candidates(entries)[..]
        && other_count == 1
    {
        let inner = inner_entries(wrapper, &mut Vec::new()).unwrap_or_default();
        other_count = other_work(&inner).len();
    }

    // A folder with a whole workspace in it is not a package, whatever its name.
    let parts = entries.iter().filter(|entry| is_part_of_work(entry) && !is_workspace(entry));
    parts.count() >= other_count
}

fn suggests_one_student(entry: &Entry) -> bool {
    if entry.is_folder {
        let is_lab_0 = is_named(entry, &["labs"]) && contains(&children(entry), &["projects"]);
        is_named(entry, &PACKAGES) || is_named(entry, &WORK_FOLDERS) || is_lab_0
    } else {
        is_named(entry, &["cargo.toml"]) || (is_source(entry) && !has_platform_name(entry))
    }
}

fn is_part_of_work(entry: &Entry) -> bool {
    suggests_one_student(entry) || is_named(entry, &KIT_FOLDERS)
}

/// Returns the entries with code that are not an ordinary part of one student's work.
fn other_work(entries: &[Entry]) -> Vec<&Entry> {
    if contains(entries, &[SETTINGS_FILE]) {
        return Vec::new();
    }
    let has_manifest = contains(entries, &["cargo.toml"]);
    let is_package = |entry: &Entry| {
        let inner = children(entry);
        has_manifest && contains(&inner, &["cargo.toml"]) && contains(&inner, &["src"])
    };
    let mut others = candidates(entries);
    others.retain(|entry| {
        !is_part_of_work(entry) && !is_package(entry) && has_code(entry, MAX_DEPTH)
    });
    others
}

fn is_workspace(entry: &Entry) -> bool {
    is_repository(entry) || contains(&children(entry), &PACKAGES)
}

/// Returns whether an entry may contain a student's code.
fn has_code(entry: &Entry, levels: usize) -> bool {
    if !entry.is_folder {
        return is_source(entry) || is_archive(entry);
    }
    if levels == 0 || is_skipped_folder(&entry.name) {
        return false;
    }
    is_repository(entry) || children(entry).iter().any(|child| has_code(child, levels - 1))
}

fn is_source(entry: &Entry) -> bool {
    let name = names::canonical_name(&entry.name);
    !name.starts_with('.') && (name.ends_with(".rs") || name.ends_with("raft.py"))
}

/// Returns whether these entries are one student's repository, although the workspace is not at its
/// top. Instructors keep classes in repositories too, and those have a class's files, a download or
/// a student's repository in them.
fn is_student_repository(entries: &[Entry]) -> bool {
    contains(entries, &[".git"])
        && !contains(entries, &CLASS_FILES)
        && !is_download(entries)
        && !candidates(entries).into_iter().any(is_repository)
}

fn is_named(entry: &Entry, names: &[&str]) -> bool {
    names.iter().any(|name| entry.name.eq_ignore_ascii_case(name))
}

fn contains(entries: &[Entry], names: &[&str]) -> bool {
    entries.iter().any(|entry| is_named(entry, names))
}
