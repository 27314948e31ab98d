//! `cargo grade merge`: merges the grades from several machines into one folder.
//!
//! Invariant: nothing is written unless every submission is present exactly once and all were
//! graded under the same conditions.
//!
//! A large class can be split into *shards*, each graded on its own machine into its own grades
//! folder. Besides the results, the folders hold what staff have decided, and a *ledger* of the
//! work that has counted so far. These are merged too. Like a run, a merge replaces only the parts
//! that were graded, so one folder serves the whole term.

use super::folder::Folder;
use super::{checks, members};
use crate::delivery::cli::MergeArguments;
use crate::grades::choices::Choices;
use crate::grades::decisions::Decisions;
use crate::grades::equal_parts::EqualParts;
use crate::grades::gradebook::{Gradebook, Member, PEOPLE_FILE, RUBRIC_FILE};
use crate::grades::ledger::Ledger;
use crate::grades::member::SHARD_FILE;
use crate::grades::questions::command;
use crate::grades::record::Student;
use crate::grades::released::Releases;
use crate::grades::run_notes::RunNotes;
use crate::grades::run_state::RunState;
use crate::grades::store::Store;
use crate::people::{Adjustments, MatchedClass, MatchedStudent};
use crate::report::summary;
use crate::report::summary::report;
use crate::runner::kit::Kit;
use crate::runner::{hidden, seeds};
use crate::say::some_of;
use labs::error::CliError;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

/// Runs the command.
///
/// # Errors
/// Returns an error if results are missing, duplicated or inconsistent. The message says what to
/// do.
pub fn merge(arguments: &MergeArguments) -> Result<ExitCode, CliError> {
    // Read and check everything before the first write.
    let stores: Vec<Store> =
        arguments.folders.iter().map(|folder| Store::open(folder)).collect::<Result<_, _>>()?;
    let machines: Vec<Folder> =
        stores.iter().cloned().map(Folder::read).collect::<Result<_, _>>()?;
    let previous = Folder::read(Store::planned(&arguments.out)?)?;
    checks::check(&machines, &previous).map_err(CliError::usage)?;
    let mut members = members::merge(&machines, &previous).map_err(CliError::usage)?;
    warn_about_lists(&machines);

    // Record the work that counts so far. The grades of an earlier kit have no ledger yet.
    Ledger::record(&previous.store, &previous.rows)?;

    // The class list can have changed since the last merge.
    if !previous.members.is_empty() {
        members.retain(|member| machines.iter().any(|machine| machine.has_member(&member.id)));
        let updated = apply_class_list(&previous, &members)?;
        members = members::merge(&machines, &updated).map_err(CliError::usage)?;
    }

    // Copy the results, and the class list, rules and seeds that they are based on.
    let out = Store::create(&arguments.out)?;
    for machine in &machines {
        for student in machine.students.values() {
            copy_results(student, &machine.store, &out)?;
        }
    }
    out.write_json(&out.path.join(PEOPLE_FILE), &members)?;
    if let Some(rubric) = machines.iter().find_map(|machine| machine.rubric.as_ref()) {
        // The results of earlier parts may still contain secret tests that have been removed.
        let mut rubric = rubric.clone();
        rubric.dropped.extend(&previous.state.removed_tests - &rubric.secret);
        out.write_json(&out.path.join(RUBRIC_FILE), &rubric)?;
    }
    copy_secrets(&machines, &out)?;
    copy_staff_records(&stores, &out)?;
    update_kept(&machines, &out)?;
    // The folder may have been one machine's, but now it has the whole class.
    let _ = std::fs::remove_file(out.path.join(SHARD_FILE));

    // Look for copies of released solutions, which some machines may not have known about.
    let has_releases = out.released()?.is_some() || Releases::load(&out)?.parts().next().is_some();
    if has_releases && let Ok(kit) = Kit::discover() {
        kit.compare_with_releases(&out)?;
    }
    let gradebook = summary::write(&out)?;
    report(&out, &gradebook);
    warn_about_kept_work(&gradebook);
    Ok(ExitCode::SUCCESS)
}

/// Says how to regrade the kept work that no machine knew about. A merge runs no tests.
fn warn_about_kept_work(gradebook: &Gradebook) {
    let stale = gradebook.rows.iter().filter(|row| row.kept.values().any(|kept| kept.is_stale));
    let ids = Vec::from_iter(stale.map(|row| &row.member.id));
    if !ids.is_empty() {
        note!(
            "earlier work still counts for {}, but the machines have not graded it. Run `{}`",
            some_of(&ids, "students"),
            command(&gradebook.folder, "rerun STUDENT")
        );
    }
}

/// Assigns a folder's earlier work to today's students, as a run does. Returns the updated folder.
fn apply_class_list(folder: &Folder, members: &[Member]) -> Result<Folder, CliError> {
    let mut class = MatchedClass::default();
    for member in members {
        let submission = member.submission.clone();
        class.people.push(MatchedStudent { person: member.person(), submission });
    }
    let rubric = folder.rubric.clone().unwrap_or_default();
    Gradebook::save_class(&folder.store, &rubric, &class, &[], &[])?;
    Folder::read(folder.store.clone())
}

/// Warns if a list changed between the machines' runs, because one may have missed an extension.
fn warn_about_lists(machines: &[Folder]) {
    let Some((first, others)) = machines.split_first() else { return };
    for (path, hash) in &first.state.inputs.lists {
        let differs =
            |other: &&Folder| other.state.inputs.lists.get(path).is_some_and(|own| own != hash);
        if let Some(other) = others.iter().find(differs) {
            note!(
                "{first} and {other} were graded with different versions of {}. Run all machines \
                 again with the current one",
                path.display()
            );
        }
    }
}

/// Copies a submission's results and attempts, with the files that were graded. Its other parts
/// stay as they are.
fn copy_results(student: &Student, folder: &Store, out: &Store) -> Result<(), CliError> {
    let versions = folder.versions(&student.id)?;
    let results = versions.iter().flat_map(|version| version.parts.values());
    for hash in BTreeSet::from_iter(results.map(|result| &result.files)) {
        out.save_files(&folder.load_files(hash)?)?;
    }

    let mut attempts = out.attempts(&student.id)?;
    for attempt in &mut attempts {
        attempt.results.parts.retain(|part, _| !student.parts.contains_key(part));
    }
    attempts.retain(|attempt| !attempt.results.parts.is_empty());
    attempts.extend(folder.attempts(&student.id)?);
    attempts.sort_by_key(|attempt| attempt.submitted.time);
    out.save_attempts(&student.id, &attempts)?;
    out.copy_fetches(folder, &student.id)?;

    let mut parts = out.student(&student.id)?.unwrap_or_default().parts;
    parts.extend(student.parts.clone());
    out.save(&Student { id: student.id.clone(), parts })
}

/// Copies the secret seeds, and which tests are published. Published seeds stay published, unless
/// the machines have graded their part with others.
fn copy_secrets(machines: &[Folder], out: &Store) -> Result<(), CliError> {
    let read = |store: &Store| -> Result<BTreeMap<String, Value>, CliError> {
        Ok(store.read_json(seeds::FILE)?.unwrap_or_default())
    };
    let mut merged = read(out)?;
    for Folder { store, .. } in machines {
        let used = seeds::used(store, &[])?;
        for (part, new) in read(store)? {
            let old = merged.entry(part.clone()).or_insert(new.clone());
            let differs = old["first"] != new["first"] || old["count"] != new["count"];
            if used.contains(&part) && (differs || new["published"] == true) {
                *old = new;
            }
        }
        hidden::publish(out, &store.published_tests()?)?;
        hidden::return_points(out, &hidden::returned(store)?)?;
    }
    if merged.is_empty() { Ok(()) } else { out.write_json(&out.path.join(seeds::FILE), &merged) }
}

/// Copies the decisions, choices, ledgers, releases and adjustments of all folders.
fn copy_staff_records(folders: &[Store], out: &Store) -> Result<(), CliError> {
    // Find the last part whose solution any folder knows to be released. Do so before the first
    // ledger is copied, so that the order of the folders does not decide which ones are skipped.
    let mut last_released = out.released()?;
    for folder in folders {
        last_released = last_released.max(folder.released()?);
    }
    RunState::merge(folders, out, last_released.clone())?;

    let known_adjustments = Adjustments::load(&out.path).map_err(CliError::usage)?.entries.len();
    Decisions::merge(folders, out)?;
    for folder in folders {
        Choices::copy(folder, out)?;
        // Skip the ledger of a machine that did not know about a release. It may have recorded
        // copies of the solution.
        if folder.released()? == last_released {
            Ledger::copy(folder, out)?;
        }
        Releases::copy(folder, out)?;
        EqualParts::copy(folder, out)?;
        RunNotes::copy(folder, out)?;
        for adjustment in Adjustments::load(&folder.path).map_err(CliError::usage)?.entries {
            Adjustments::append(&out.path, adjustment).map_err(CliError::failed)?;
        }
    }

    // An adjustment that staff have edited or deleted only in `out` comes back.
    let adjustments = Adjustments::load(&out.path).map_err(CliError::usage)?.entries;
    let added = Vec::from_iter(adjustments.iter().skip(known_adjustments).map(|entry| &entry.id));
    if !added.is_empty() {
        note!("added the machines' adjustments for {}", some_of(&added, "students"));
    }
    Ok(())
}

/// Copies the machines' new results for kept work, which only their ledgers have.
fn update_kept(machines: &[Folder], out: &Store) -> Result<(), CliError> {
    for row in machines.iter().flat_map(|machine| &machine.rows) {
        for (part, _) in row.kept.iter().filter(|(_, kept)| !kept.is_stale) {
            let entry = &row.entries[part];
            let parts = [(part.clone(), entry.result.clone())].into();
            Ledger::replace_results(out, &Student { id: entry.submission.clone(), parts })?;
        }
    }
    Ok(())
}
