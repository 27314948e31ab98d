//! Finds lines from the solution, or from the mutants that measure the tests, in files that
//! students receive.
//!
//! Stubs replace the solution within its regions. This module searches all other files for its
//! lines: books, hints, tests and recordings. Mutants also quote the kit, so a mutant's line that
//! occurs in the course's sources is not secret. The solutions for both Rafts are secret in every
//! starter.

use crate::{paper, regions_by_file};
use anyhow::anyhow;
use labs::files::Files;
use labs::student_files::{self, StudentFiles};
use mutator::regions::{split_solutions, stub};
use scenario::RaftMode;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// Minimum length of a secret line. Shorter lines, such as `match self.role {`, occur by
/// coincidence.
const MIN_SECRET_LENGTH: usize = 44;
/// Kit code that implements the same behaviour as a function that students write, as (file,
/// function) pairs.
const EQUIVALENT_FUNCTIONS: [(&str, &str); 4] = [
    // A single server rejects forwarded requests, like any other server that is not the
    // coordinator. The configuration server's `request` also resembles lab 1's `on_request`, but
    // shows no more than the comment of that stub says.
    ("kvserver/src/alone.rs", "on_forward"),
    ("kvserver/src/shards/config_server.rs", "on_forward"),
    ("kvserver/tests/labs/lone.rs", "on_forward"),
    // The key/value judge also executes operations.
    ("tracecheck/judge/src/rules/replay.rs", "execute"),
];
/// The mutants directory.
const MUTANTS_DIR: &str = "grading/mutants/";

/// Returns the secret lines in `starter`: where they occur, and where in the `course` they come
/// from.
///
/// # Errors
/// Returns an error if a marker or the student file list is invalid.
pub fn find(course: &Files, starter: &Files) -> anyhow::Result<Vec<String>> {
    let secrets = secret_lines_of_both_rafts(course, paper::mode_of(starter))?;
    let mut leaks = Vec::new();
    for (path, bytes) in starter {
        if path.contains(paper::DIR) {
            leaks.push(format!("{path}: contains the solution for the Raft of the paper"));
        }
        for (number, line) in (1..).zip(String::from_utf8_lossy(bytes).lines()) {
            let line = line.trim();
            if let Some(origin) = secrets.get(line)
                && !is_equivalent_code(path, origin)
            {
                leaks.push(format!("{path}:{number}: contains a line from {origin}: {line}"));
            }
        }
    }
    Ok(leaks)
}

/// Returns the secret lines for a starter in this mode.
fn secret_lines_of_both_rafts(
    course: &Files,
    mode: RaftMode,
) -> anyhow::Result<BTreeMap<String, String>> {
    // A course that has rewritten its solution may no longer have one for the paper.
    let mut converted = course.clone();
    let (own, other) = match (mode, paper::convert(&mut converted, RaftMode::Paper)) {
        (RaftMode::Paper, result) => result.map(|_| (&converted, course))?,
        (_, Ok(_)) => (course, &converted),
        (_, Err(_)) => return secret_lines(course),
    };

    // What students write for one Raft may be provided for the other.
    let mut secrets = secret_lines(other)?;
    let list = StudentFiles::parse(&text(own, student_files::PATH))?;
    for path in list.files().into_iter().chain([student_files::PYTHON_CORE]) {
        for line in long_lines(&text(own, path)) {
            secrets.remove(&line);
        }
    }
    secrets.extend(secret_lines(own)?);
    Ok(secrets)
}

/// Returns each line that students must not get, with a description of its origin.
fn secret_lines(course: &Files) -> anyhow::Result<BTreeMap<String, String>> {
    let list = StudentFiles::parse(&text(course, student_files::PATH))?;
    let regions =
        regions_by_file(course, &list).map_err(|problems| anyhow!(problems.join("\n")))?;
    let mut secrets = BTreeMap::new();

    // The lines of the mutants, except for those that they quote from the sources.
    let mut source_lines = BTreeSet::new();
    for path in course.keys().filter(|path| path.ends_with(".rs")) {
        source_lines.extend(long_lines(&text(course, path)));
    }
    for path in course.keys().filter(|path| path.starts_with(MUTANTS_DIR)) {
        let mutant = text(course, path);
        let lines = long_lines(&mutant).filter(|line| !source_lines.contains(line));
        secrets.extend(lines.map(|line| (line, path.clone())));
    }

    // The solution in Rust: the bodies of its regions, and its other blocks.
    for (path, regions) in &regions {
        let source = text(course, path);
        for region in regions {
            let stub = stub(region);
            let lines = long_lines(region.body(&source)).filter(|line| !stub.contains(line));
            secrets.extend(lines.map(|line| (line, solution_of(&region.function))));
            let (_, blocks) = split_solutions(&source, &region.lab).unwrap_or_default();
            let origin = format!("the solution to {}", region.lab);
            secrets.extend(long_lines(&blocks).map(|line| (line, origin.clone())));
        }
    }

    // Every project begins as a copy of the template, which students have too.
    for template in labs::new::files("").values() {
        for line in long_lines(&String::from_utf8_lossy(template)) {
            secrets.remove(&line);
        }
    }

    // The solution in Python.
    let solution = text(course, student_files::PYTHON_CORE);
    for region in crate::python::regions(&solution)? {
        let lines = long_lines(&solution[region.body]);
        secrets.extend(lines.map(|line| (line, solution_of(region.function))));
    }
    Ok(secrets)
}

/// Whether this file may share lines with this origin; see [`EQUIVALENT_FUNCTIONS`].
fn is_equivalent_code(path: &str, origin: &str) -> bool {
    EQUIVALENT_FUNCTIONS
        .iter()
        .any(|(file, function)| *file == path && origin == solution_of(function))
}

fn text<'a>(files: &'a Files, path: &str) -> Cow<'a, str> {
    files.get(path).map(|bytes| String::from_utf8_lossy(bytes)).unwrap_or_default()
}

fn solution_of(function: &str) -> String {
    format!("the solution to `{function}`")
}

/// Returns the lines of code that are too long to match by coincidence.
fn long_lines(text: &str) -> impl Iterator<Item = String> + '_ {
    let lines = text.lines().map(str::trim);
    lines
        .filter(|line| line.len() >= MIN_SECRET_LENGTH && !line.starts_with("//"))
        // Comments in Python, and attributes such as lists of derived traits.
        .filter(|line| !line.starts_with('#'))
        .map(str::to_owned)
}
