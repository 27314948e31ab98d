//! Publishes the results of hidden tests, and the secret tests among them.
//!
//! A grades folder records the names of the published tests, so one that is added later stays
//! hidden until it is published too. A secret test can be *returned* instead: students see its
//! points and nothing else, so that it can be used again.

use crate::grades::store::{PUBLISHED_TESTS_FILE, Store};
use crate::people::Rubric;
use crate::runner::kit::Kit;
use labs::error::CliError;
use starter::course::secret;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// The file for `cargo labs add-tests`.
const SECRET_TESTS_FILE: &str = "secret-tests.json";
const RETURNED_FILE: &str = "returned-tests.json";

/// Returns the hidden tests that have results, by part. `rubric` is that of the last run.
pub(crate) fn by_part(
    store: &Store,
    rubric: &Rubric,
) -> Result<BTreeMap<String, BTreeSet<String>>, CliError> {
    let hidden = &rubric.hidden - &rubric.dropped;
    let mut tests: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (part, result) in store.students()?.into_iter().flat_map(|student| student.parts) {
        for result in result.results.into_iter().filter(|result| hidden.contains(&result.test)) {
            tests.entry(part.clone()).or_default().insert(result.test);
        }
    }
    Ok(tests)
}

/// Returns the tests that have been returned, but not published.
pub(crate) fn returned(store: &Store) -> Result<BTreeSet<String>, CliError> {
    let returned: BTreeSet<String> = store.read_json(RETURNED_FILE)?.unwrap_or_default();
    Ok(&returned - &store.published_tests()?)
}

/// Records that students may see these tests.
pub(crate) fn publish(store: &Store, tests: &BTreeSet<String>) -> Result<(), CliError> {
    add_names(store, PUBLISHED_TESTS_FILE, tests)
}

/// Records that students may see the points of these tests.
pub(crate) fn return_points(store: &Store, tests: &BTreeSet<String>) -> Result<(), CliError> {
    add_names(store, RETURNED_FILE, tests)
}

fn add_names(store: &Store, file: &str, tests: &BTreeSet<String>) -> Result<(), CliError> {
    let known: BTreeSet<String> = store.read_json(file)?.unwrap_or_default();
    if tests.is_subset(&known) {
        return Ok(());
    }
    store.write_json(&store.path.join(file), &(&known | tests))
}

/// Writes all published secret tests to a file for students. Returns its path.
///
/// # Errors
/// Returns an error if the grades folder cannot be read or written.
pub fn write_secret_tests(store: &Store, kit: &Kit) -> Result<PathBuf, CliError> {
    let published = store.published_tests()?;
    let mut tests = kit.secret_tests.clone();
    tests.retain(|test| published.contains(&test.listed.name));

    let mut texts = BTreeMap::new();
    for (path, bytes) in secret::program_files(&tests) {
        texts.insert(path, String::from_utf8_lossy(&bytes).into_owned());
    }
    let path = store.path.join(SECRET_TESTS_FILE);
    store.write_json(&path, &texts)?;
    Ok(path)
}
