//! The kit's version: a hash of everything in it that can change a result. It is the same in a
//! course and in its bundles.
//!
//! - Choice: the most recently computed version is stored, with a hash of its inputs.
//! - Reason: to ignore comments and formatting, all sources are tokenized. That takes longer than
//!   most commands.
//! - Rejected: comparing modification times, which a copy or a checkout can preserve.

use crate::grades::store;
use labrpc::atomic;
use labs::files::Files;
use labs::fingerprint;
use labs::upgrade::kit_record;
use starter::course::secret::{self, SecretTest};
use std::path::Path;

/// The file with the stored version, relative to the course root.
const CACHE_PATH: &str = "target/grade-version";

/// The grader's own code that decides results: how submissions are built, run and confined.
const RUNNER_PATHS: &[&str] =
    &["labs/starter/src/open.rs", "grading/grader/src/runner/", "grading/grader/src/sandbox/"];
/// The starter's code that decides results: which files are built or held for review, and how the
/// test programs' output is read.
const TOOL_PATHS: &[&str] = &[
    "labs/src/cargo.rs",
    "labs/src/forbidden/",
    "labs/src/graded/",
    "labs/src/source_text.rs",
    "labs/src/points/result.rs",
    "labs/src/targets/",
];

/// Returns the version of the kit at `root`, which has these files.
pub(super) fn of(
    root: &Path,
    kit_files: &Files,
    starter: &Files,
    cores: &Files,
    secret_tests: &[SecretTest],
) -> anyhow::Result<String> {
    let secret_files = secret::program_files(secret_tests);
    let file_hashes = [kit_files, starter, cores, &secret_files].map(store::hash).join(" ");
    // Another release of the grader may compute another version from the same files.
    let inputs = format!("{} {file_hashes} ", env!("CARGO_PKG_VERSION"));
    let cache = root.join(CACHE_PATH);
    if let Ok(text) = std::fs::read_to_string(&cache)
        && let Some(version) = text.strip_prefix(&inputs)
    {
        return Ok(version.to_owned());
    }

    let is_in = |prefixes: &'static [&str]| {
        move |path: &str| prefixes.iter().any(|prefix| path.starts_with(prefix))
    };
    let hashes = [
        fingerprint::code(starter)?,
        fingerprint::hash_files(cores, |_| true)?,
        fingerprint::hash_files(&secret_files, |_| true)?,
        fingerprint::hash_files(starter, is_in(TOOL_PATHS))?,
        fingerprint::hash_files(kit_files, is_in(RUNNER_PATHS))?,
    ];
    let version = kit_record::hash(hashes.concat().as_bytes());

    // If this fails, the next command merely computes it again.
    let options = atomic::Options { is_shared: true, ..atomic::Options::default() };
    let _ = std::fs::create_dir_all(root.join("target"))
        .and_then(|()| atomic::write(&cache, (inputs + &version).as_bytes(), options));
    Ok(version)
}
