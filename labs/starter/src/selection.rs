//! Selects the course files that students get.
//!
//! Students get what they need to run and read. Files for instructors stay in the course's own
//! tree, as does everything that only kit developers need: the kit's own tests, examples and
//! benchmarks, this package, and their documentation.

use crate::course;
use labs::files::Files;

/// Folders and files that stay in the course's own tree.
const COURSE_ONLY_PATHS: [&str; 13] = [
    course::PATH,
    course::secret::DIR,
    "grading/",
    "kvserver/lesson/",
    "kvserver/operator/",
    "tracecheck/testkit/",
    ".ci/",
    ".github/",
    "labs/book/instructors/",
    "labs/starter/",
    "ARCHITECTURE.md",
    "CONTRIBUTING.md",
    "labs/COMMANDS.md",
];
/// The packages among the kit's own tests that students run, as `cargo labs chaos`.
const CHAOS_DIRS: [&str; 2] = ["kvserver/tests/chaos/", "kvserver/tests/workload/"];
/// The production store, with its programs, tests and pages. A course can leave it out.
const STORE_PATHS: [&str; 14] = [
    "kvclient/cluster/",
    "kvclient/kv/",
    "kvclient/load/",
    "kvclient/store/",
    "kvserver/README.md",
    "kvserver/http/",
    "kvserver/manual/",
    "kvserver/metrics/",
    "kvserver/node/",
    "kvserver/program/",
    CHAOS_DIRS[0],
    CHAOS_DIRS[1],
    "COMPATIBILITY.md",
    "SECURITY.md",
];
/// The directory that holds a package's graded tests.
const GRADED_TESTS: &str = "tests/labs/";
/// (text, replacement) pairs for text in the graded tests that refers to the kit's own tests, which
/// are in modules named `kit`.
const REPLACEMENTS: [(&str, &str); 3] =
    [("\npub(crate) mod kit;\n", ""), ("\nmod kit;\n", "\n"), ("kit::tests()", "Vec::new()")];

/// Returns the files that students get, unchanged except for [`REPLACEMENTS`].
pub(crate) fn select(course: &Files, has_store: bool) -> Files {
    let packages = course.keys().filter_map(|path| path.strip_suffix("Cargo.toml"));
    let packages: Vec<&str> = packages.filter(|package| !package.is_empty()).collect();
    let is_selected = |path: &str| {
        if !has_store && STORE_PATHS.iter().any(|prefix| path.starts_with(prefix)) {
            return false;
        }
        if let Some(relative_path) = CHAOS_DIRS.iter().find_map(|folder| path.strip_prefix(folder))
        {
            return !is_for_developers(relative_path);
        }
        let mut relative_paths = packages.iter().filter_map(|package| path.strip_prefix(package));
        // Instructors name some of these files themselves, in any letter case.
        let path = path.to_lowercase();
        !COURSE_ONLY_PATHS.iter().any(|prefix| path.starts_with(&prefix.to_lowercase()))
            && !relative_paths.any(is_for_developers)
    };
    let selected = course.iter().filter(|(path, _)| is_selected(path)).map(|(path, bytes)| {
        if !path.contains(GRADED_TESTS) || !path.ends_with(".rs") {
            return (path.clone(), bytes.clone());
        }
        let text = String::from_utf8_lossy(bytes).into_owned();
        let text = REPLACEMENTS.iter().fold(text, |text, (old, new)| text.replace(old, new));
        (path.clone(), text.into_bytes())
    });
    selected.collect()
}

/// Returns whether only kit developers need this file. The path is relative to its package.
fn is_for_developers(path: &str) -> bool {
    let Some(graded_path) = path.strip_prefix(GRADED_TESTS) else {
        return ["tests/", "benches/", "examples/"].iter().any(|folder| path.starts_with(folder));
    };
    graded_path.ends_with(".golden")
        || graded_path.split('/').any(|part| part == "kit" || part == "kit.rs")
}

/// Turns links to pages that stay in the course's own tree into plain text.
pub(crate) fn remove_dead_links(starter: &mut Files, course: &Files) {
    let missing: Vec<&String> = course.keys().filter(|path| !starter.contains_key(*path)).collect();
    for (page, bytes) in starter.iter_mut().filter(|(path, _)| path.ends_with(".md")) {
        let mut text = String::from_utf8_lossy(bytes).into_owned();
        let separators: Vec<usize> = text.rmatch_indices("](").map(|(index, _)| index).collect();
        for separator in separators {
            let (Some(start), Some(length)) =
                (text[..separator].rfind('['), text[separator..].find(')'))
            else {
                continue;
            };
            if missing.contains(&&resolve(page, &text[separator + 2..separator + length])) {
                text.replace_range(separator..=separator + length, "");
                text.remove(start);
            }
        }
        *bytes = text.into_bytes();
    }
}

/// Returns the path that a link on a page refers to.
fn resolve(page: &str, link: &str) -> String {
    let mut path: Vec<&str> = page.split('/').collect();
    path.pop();
    for name in link.split('#').next().unwrap_or_default().split('/') {
        match name {
            ".." => drop(path.pop()),
            _ => path.push(name),
        }
    }
    path.join("/")
}
