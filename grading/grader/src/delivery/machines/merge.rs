//! `cargo grade merge`: grades a class in one folder, from what several machines have recorded.
//!
//! It takes the union of the folders' inputs, and then repeats the machines' runs in the term's
//! folder (`runner::replay`).
//!
//! Invariant: nothing is written unless every submission is present exactly once and all were
//! graded under the same conditions.

use super::checks;
use super::earlier_kits;
use super::folder::Folder;
use crate::delivery::cli::MergeArguments;
use crate::grades::choices::Choices;
use crate::grades::decisions::Decisions;
use crate::grades::equal_parts::EqualParts;
use crate::grades::ledger::Ledger;
use crate::grades::member::SHARD_FILE;
use crate::grades::released::Releases;
use crate::grades::run_notes::RunNotes;
use crate::grades::run_state::RunState;
use crate::grades::store::Store;
use crate::people::{Adjustment, Adjustments};
use crate::report::summary;
use crate::runner::kit::Kit;
use crate::runner::{hidden, replay, seeds};
use labs::error::CliError;
use serde_json::Value;
use std::collections::BTreeMap;
use std::process::ExitCode;

/// The machines' adjustments that have been added once. One that staff then delete stays deleted.
const MERGED_ADJUSTMENTS: &str = "merged-adjustments.json";

/// Runs the command.
///
/// # Errors
/// Returns an error if results are missing, duplicated or inconsistent.
pub fn merge(arguments: &MergeArguments) -> Result<ExitCode, CliError> {
    // Read and check everything before the first write.
    let stores: Vec<Store> =
        arguments.folders.iter().map(|folder| Store::open(folder)).collect::<Result<_, _>>()?;
    let machines: Vec<Folder> =
        stores.iter().cloned().map(Folder::read).collect::<Result<_, _>>()?;
    let previous = Folder::read(Store::planned(&arguments.out)?)?;
    checks::check(&machines, &previous).map_err(CliError::usage)?;
    let mut readings = Vec::from_iter(machines.iter().flat_map(|machine| machine.readings.clone()));
    // Decisions are filed under the term's IDs, which the machines could not know.
    let mut renamed = BTreeMap::new();
    for reading in &mut readings {
        let renames = previous.state.names.renames(&reading.batch.submissions);
        reading.rename(&renames);
        renamed.extend(renames);
    }
    earlier_kits::add_readings(&machines, &mut readings).map_err(CliError::usage)?;

    // Record the work that counts so far. The grades of an earlier kit have no ledger yet.
    let out = Store::create(&arguments.out)?;
    Ledger::record(&out, &previous.rows)?;
    // The folder may have been one machine's, but now it gets the whole class.
    let _ = std::fs::remove_file(out.path.join(SHARD_FILE));
    RunState::merge(&stores, &out, &renamed, !previous.is_ahead_of(&machines, None))?;
    Decisions::merge(&stores, &out)?;
    for machine in &machines {
        copy_inputs(machine, &previous)?;
        copy_secrets(&machine.store, &out, |part| previous.is_ahead_of(&machines, Some(part)))?;
    }

    replay::replay(readings, &stores, &out, Kit::discover().ok().as_ref())?;
    summary::report(&out, &summary::write(&out)?);
    Ok(ExitCode::SUCCESS)
}

/// Adds a machine's files, fetches and decisions. Those of the `term` take precedence.
fn copy_inputs(machine: &Folder, term: &Folder) -> Result<(), CliError> {
    let (folder, out) = (&machine.store, &term.store);
    out.copy_files(folder)?;
    for id in machine.students.keys() {
        out.copy_fetches(folder, id)?;
    }
    Choices::copy(folder, out)?;
    Releases::copy(folder, out)?;
    EqualParts::copy(folder, out)?;
    RunNotes::copy(folder, out)?;
    // A machine that did not know about a release may have kept a copy of the solution.
    if folder.released()? == RunState::load(out)?.solved {
        Ledger::copy_kept(folder, &machine.rows, out, &term.parts())?;
    }

    let mut merged: Vec<Adjustment> = out.read_json(MERGED_ADJUSTMENTS)?.unwrap_or_default();
    for adjustment in Adjustments::load(&folder.path).map_err(CliError::usage)?.entries {
        if !merged.contains(&adjustment) {
            note!("adding the adjustment for {} from {machine}", adjustment.id);
            Adjustments::append(&out.path, adjustment.clone()).map_err(CliError::failed)?;
            merged.push(adjustment);
            out.write_json(&out.path.join(MERGED_ADJUSTMENTS), &merged)?;
        }
    }
    Ok(())
}

/// Copies the secret seeds, and which tests are published. Published seeds stay published, unless
/// the machine has graded their part with others.
fn copy_secrets(
    store: &Store,
    out: &Store,
    is_outdated: impl Fn(&String) -> bool,
) -> Result<(), CliError> {
    let read = |store: &Store| -> Result<BTreeMap<String, Value>, CliError> {
        Ok(store.read_json(seeds::FILE)?.unwrap_or_default())
    };
    let mut merged = read(out)?;
    let used = seeds::used(store, &[])?;
    for (part, new) in read(store)? {
        let old = merged.entry(part.clone()).or_insert(new.clone());
        let differs = old["first"] != new["first"] || old["count"] != new["count"];
        if used.contains(&part) && !is_outdated(&part) && (differs || new["published"] == true) {
            *old = new;
        }
    }
    hidden::publish(out, &store.published_tests()?)?;
    hidden::return_points(out, &hidden::returned(store)?)?;
    if merged.is_empty() { Ok(()) } else { out.write_json(&out.path.join(seeds::FILE), &merged) }
}
