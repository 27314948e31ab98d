//! Parts that are not included yet, or that the course leaves out.
//!
//! - Choice: their stubs are included, but their tests are not. Until a newer starter adds the
//!   part, its files belong to the kit.
//! - Reason: the kit calls the stubs, and would not compile without them.
//! - Rejected: Cargo features in the kit.
//!
//! Nothing calls the stubs of a part in `labs/projects`, so its whole package is left out.

use crate::insert_below_docs;
use anyhow::Context;
use labs::files::Files;
use labs::student_files::{self, Part, project_of_file};
use std::collections::HashSet;
use toml_edit::{ArrayOfTables, DocumentMut, Item, Table};

/// Inserted at the root of a test program that lacks some of its scenarios.
const UNUSED_CODE_NOTE: &str =
    "// This starter does not include all tests, so parts of the harness are unused.";

/// Inserted above the first of these parts in the list of students' files.
const LATER_PARTS_NOTE: &str = "
# This starter does not include these parts. Their functions are stubs, and their scenarios are missing.
";

/// The code that replaces the script player of lab 6.
const NO_SCRIPTS: &str = "
pub(crate) fn play(_: &str) -> anyhow::Result<scenario::Run> {
    anyhow::bail!(\"cannot play this script: this starter does not include lab 6\")
}
";

/// Removes the tests of the `withheld` parts, and records in the list of students' files that the
/// parts come later.
pub(crate) fn withhold_tests(
    files: &mut Files,
    withheld: &[Part],
    included: &[Part],
) -> anyhow::Result<()> {
    if withheld.is_empty() {
        return Ok(());
    }

    // Remove the withheld parts' projects, unless an included part shares them.
    let is_removable = |part: &&Part| {
        part.project().is_some() && included.iter().all(|other| other.project() != part.project())
    };
    let removed: Vec<&Part> = withheld.iter().filter(is_removable).collect();
    files.retain(|path, _| removed.iter().all(|part| part.project() != project_of_file(path)));

    for Part { lab, .. } in withheld {
        // The parts of lab 6 share a module, whose helpers need the first part.
        if lab == "lab6a" {
            empty_test_module(files, "lab6", NO_SCRIPTS);
        } else {
            empty_test_module(files, lab, "");
        }
    }
    remove_unused_scripts(files);

    let list = files
        .get_mut(student_files::PATH)
        .with_context(|| format!("{} does not exist", student_files::PATH))?;
    *list = with_later_parts(&String::from_utf8_lossy(list), withheld, &removed)?.into_bytes();
    Ok(())
}

/// Replaces the test module `lab` with one that has no scenarios, followed by `extra_code`.
fn empty_test_module(files: &mut Files, lab: &str, extra_code: &str) {
    let declaration = format!("mod {lab};");
    files.retain(|path, _| !path.contains(&format!("/tests/labs/{lab}/")));
    for (path, bytes) in files.iter_mut().filter(|(path, _)| is_test_source(path)) {
        if path.contains("/tests/labs/") && path.ends_with(&format!("/{lab}.rs")) {
            *bytes = (module_without_scenarios(lab) + extra_code).into_bytes();
            continue;
        }

        // In the file that declares the module, remove the part's other tests, and allow the code
        // that is now unused.
        let text = String::from_utf8_lossy(bytes);
        if text.lines().any(|line| line == declaration) {
            let text =
                text.replace(&format!("{lab}::with_process_tests(Vec::new())"), "Vec::new()");
            *bytes = allow_unused(&text).into_bytes();
        }
    }
}

fn is_test_source(path: &str) -> bool {
    path.ends_with(".rs") && path.contains("/tests/")
}

/// Removes the tests that start the production store's servers.
pub(crate) fn withhold_process_tests(files: &mut Files) {
    if let Some(bytes) = files.get_mut("kvserver/tests/labs/lib.rs") {
        let text = String::from_utf8_lossy(bytes);
        let text = text.replace("lab5::with_process_tests(Vec::new())", "Vec::new()");
        *bytes = allow_unused(&text).into_bytes();
    }
}

/// Returns the root of a test program with its warnings about unused code turned off.
fn allow_unused(text: &str) -> String {
    if text.contains(UNUSED_CODE_NOTE) {
        return text.to_owned();
    }
    let dead_code = if text.contains("#![allow(dead_code") { "" } else { "dead_code, " };
    let lines =
        format!("{UNUSED_CODE_NOTE}\n#![allow({dead_code}unused_imports, unused_macros)]\n");
    insert_below_docs(text, &lines)
}

fn module_without_scenarios(lab: &str) -> String {
    format!(
        "//! This starter does not include the scenarios of {lab}.\n\npub(crate) fn scenarios() -> \
         Vec<scenario::Scenario> {{\n    Vec::new()\n}}\n"
    )
}

/// Removes scripts that are no longer referenced because their scenarios were removed.
fn remove_unused_scripts(files: &mut Files) {
    let sources = files.iter().filter(|(path, _)| path.ends_with(".rs"));
    let sources: String = sources.map(|(_, bytes)| String::from_utf8_lossy(bytes)).collect();
    let quoted: HashSet<&str> = sources.split('"').collect();
    files.retain(|path, _| {
        let script = path
            .rsplit_once("/tests/labs/scripts/")
            .and_then(|(_, file)| file.strip_suffix(".script"));
        script.is_none_or(|name| quoted.contains(name))
    });
}

/// Returns the list of students' files with these parts marked as `later`, and without the
/// `removed` ones.
fn with_later_parts(list: &str, later: &[Part], removed: &[&Part]) -> anyhow::Result<String> {
    let context = || format!("cannot read {}", student_files::PATH);
    let mut list: DocumentMut = list.parse().with_context(context)?;
    let parts = list.get_mut("part").and_then(Item::as_array_of_tables_mut);
    let parts = parts.context("it has no parts").with_context(context)?;

    // Take the parts out. Preserve the comments at the top of the file, which belong to its first
    // table.
    let header = parts.get(0).and_then(|first| first.decor().prefix().cloned());
    parts.retain(|table| removed.iter().all(|part| table["lab"].as_str() != Some(&part.lab)));
    let is_later =
        |table: &Table| later.iter().any(|part| table["lab"].as_str() == Some(part.lab.as_str()));
    let mut later_parts: ArrayOfTables =
        parts.iter().filter(|table| is_later(table)).cloned().collect();
    parts.retain(|table| !is_later(table));
    if let (Some(first), Some(header)) = (parts.get_mut(0), header) {
        first.decor_mut().set_prefix(header);
    }

    // Append the later parts. A table is written at its original position, unless it has none.
    for table in later_parts.iter_mut() {
        table.set_position(None);
    }
    if let Some(first) = later_parts.get_mut(0) {
        first.decor_mut().set_prefix(LATER_PARTS_NOTE);
    }
    list.insert("later", Item::ArrayOfTables(later_parts));
    Ok(list.to_string())
}
