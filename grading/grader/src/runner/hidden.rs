//! Publishes the results of hidden tests, and the secret tests among them.
//!
//! A grades folder records the names of the published tests, so one that is added later stays
//! hidden until it is published too.

use crate::grades::record::is_selected;
use crate::grades::store::{PUBLISHED_TESTS_FILE, Store};
use crate::people::Rubric;
use crate::runner::kit::Kit;
use labs::error::CliError;
use starter::course::secret;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// The file for `cargo labs add-tests`.
const SECRET_TESTS_FILE: &str = "secret-tests.json";

/// Publishes the hidden tests that have results in the parts with these prefixes, and returns
/// them. `rubric` is that of the last run.
///
/// # Errors
/// Returns an error if the grades folder cannot be read or written.
pub fn publish(
    store: &Store,
    rubric: &Rubric,
    prefixes: &[String],
) -> Result<BTreeSet<String>, CliError> {
    let mut tests = BTreeSet::new();
    for (part, result) in store.students()?.into_iter().flat_map(|student| student.parts) {
        if !prefixes.is_empty() && is_selected(&part, prefixes) {
            tests.extend(result.results.into_iter().map(|result| result.test));
        }
    }
    tests.retain(|test| rubric.hidden.contains(test) && !rubric.dropped.contains(test));
    if !tests.is_empty() {
        let all: BTreeSet<String> = store.published_tests()?.union(&tests).cloned().collect();
        store.write_json(&store.path.join(PUBLISHED_TESTS_FILE), &all)?;
    }
    Ok(tests)
}

/// Writes all published secret tests to a file for students. Returns its path, if there are any.
///
/// # Errors
/// Returns an error if the grades folder cannot be read or written.
pub fn write_secret_tests(store: &Store, kit: &Kit) -> Result<Option<PathBuf>, CliError> {
    let published = store.published_tests()?;
    let mut tests = kit.secret_tests.clone();
    tests.retain(|test| published.contains(&test.listed.name));
    if tests.is_empty() {
        return Ok(None);
    }

    let mut texts = BTreeMap::new();
    for (path, bytes) in secret::program_files(&tests) {
        texts.insert(path, String::from_utf8_lossy(&bytes).into_owned());
    }
    let path = store.path.join(SECRET_TESTS_FILE);
    store.write_json(&path, &texts)?;
    Ok(Some(path))
}
