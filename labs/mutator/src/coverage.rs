//! Finds the blocks of code that a test enters. A change in any other block cannot affect the test.

use crate::program::{COVERAGE_VAR, MUTANT_VAR, PROBE};
use anyhow::Context;
use labs::error::CliError;
use labs::targets::{Binary, Request, Seeds, Traces};
use std::collections::BTreeSet;

/// Returns the names of the blocks that this scenario enters with these seeds.
///
/// # Errors
/// Returns an error if the program cannot be started or the list of blocks cannot be read.
pub fn covered_blocks(
    binary: &Binary,
    name: &str,
    seeds: Seeds,
) -> Result<BTreeSet<String>, CliError> {
    let request = Request { names: vec![name.to_owned()], seeds, jobs: 1, traces: Traces::Never };
    blocks_covered_by(binary, |binary| binary.run(&request, |_| {}).map(drop))
}

/// Returns the names of the blocks that `run` enters.
///
/// # Errors
/// Returns an error if `run` fails or the list of blocks cannot be read.
pub fn blocks_covered_by(
    binary: &Binary,
    run: impl FnOnce(&Binary) -> Result<(), CliError>,
) -> Result<BTreeSet<String>, CliError> {
    let dir = tempfile::tempdir().context("cannot create a temporary file")?;
    let file = dir.path().join("marks");
    // The program creates no file if it enters none of the blocks.
    std::fs::write(&file, "").with_context(|| format!("cannot write {}", file.display()))?;
    let binary = binary.with_results(dir.path()).with_variable(MUTANT_VAR, &PROBE.to_string());
    run(&binary.with_variable(COVERAGE_VAR, &file.to_string_lossy()))?;
    let blocks = std::fs::read_to_string(&file)
        .with_context(|| format!("cannot read {}", file.display()))?;
    Ok(blocks.lines().map(str::to_owned).collect())
}
