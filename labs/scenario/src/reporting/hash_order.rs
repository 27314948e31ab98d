//! Finds the `HashMap`s in a student's code, on systems where the seed does not determine their
//! order.
//!
//! - Choice: the report of a run that is not reproducible names the lines, found by a text search.
//! - Reason: the standard library has no way to seed `RandomState`, except through the C library's
//!   hooks.
//! - Rejected: forbidding `HashMap`, which is correct Rust and works on Linux, where submissions
//!   are graded.

use crate::packages::{PROJECTS_DIR, packages_with_part};
use crate::running::guarantee;
use std::fs;
use std::path::Path;

/// The list of the students' files, relative to the workspace root.
const STUDENT_FILES: &str = "labs/student-files.toml";
/// The maximum number of lines to report.
const MAX_LINES: usize = 8;
/// Each hashed collection, with its ordered counterpart.
const REPLACEMENTS: [(&str, &str); 2] = [("HashMap", "BTreeMap"), ("HashSet", "BTreeSet")];

/// Explains the lines that [`replacements`] returns.
pub(crate) const ADVICE: &str = "On this system, a HashMap or HashSet is iterated in a different \
                                 order in every run. Using them is allowed, and on Linux, where \
                                 your work is graded, the seed determines their order. To run the \
                                 tests here, replace these types with their ordered counterparts \
                                 from std::collections:";

/// Returns a line of advice for each use of a type whose order the seed does not determine here.
/// `part` is the part whose test has failed.
pub(crate) fn replacements(part: &str) -> Vec<String> {
    if guarantee::line().hash_order {
        return Vec::new();
    }

    // Search each student's file once. The manifest has their paths in quotes.
    let current_dir = std::env::current_dir().unwrap_or_default();
    let Some(root) = current_dir.ancestors().find(|folder| folder.join(STUDENT_FILES).is_file())
    else {
        return Vec::new();
    };
    let manifest = fs::read_to_string(root.join(STUDENT_FILES)).unwrap_or_default();
    let packages = packages_with_part(root, part);
    let mut seen = Vec::new();
    let mut lines = Vec::new();
    for file in manifest.split('"').filter(|word| word.ends_with(".rs")) {
        if !seen.contains(&file) && !is_in_other_project(file, &packages) {
            seen.push(file);
            lines.extend(replacements_in(root, file));
        }
    }

    if lines.len() > MAX_LINES {
        let omitted = lines.len() - MAX_LINES;
        lines.truncate(MAX_LINES);
        lines.push(format!("and {omitted} more"));
    }
    lines
}

/// Whether a file belongs to a project that the tests of these packages do not run.
fn is_in_other_project(file: &str, packages: &[String]) -> bool {
    let project = Path::new(file).strip_prefix(PROJECTS_DIR);
    project.is_ok_and(|project| !packages.iter().any(|package| project.starts_with(package)))
}

fn replacements_in(root: &Path, file: &str) -> Vec<String> {
    let source = fs::read(root.join(file)).unwrap_or_default();
    let mut lines = Vec::new();
    for (number, line) in (1..).zip(String::from_utf8_lossy(&source).lines()) {
        let code = line.split("//").next().unwrap_or(line);
        let identifiers: Vec<&str> = code
            .split(|character: char| !character.is_alphanumeric() && character != '_')
            .collect();
        for (hashed, ordered) in REPLACEMENTS {
            if identifiers.contains(&hashed) {
                lines.push(format!("{file}:{number}: replace {hashed} with {ordered}"));
            }
        }
    }
    lines
}
