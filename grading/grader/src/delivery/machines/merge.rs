//! `cargo grade merge`: merges the grades from several machines into one folder.
//!
//! Invariant: nothing is written unless every submission is present exactly once and all were
//! graded under the same conditions.
//!
//! A large class can be split into *shards*, each graded on its own machine into its own grades
//! folder. Besides the results, the folders hold what staff have decided, and a *ledger* of the
//! work that has counted so far. These are merged too.

use super::{SHARD_FILE, Shard, ShardRecord};
use crate::delivery::cli::MergeArguments;
use crate::grades::choices::Choices;
use crate::grades::decisions::Decisions;
use crate::grades::equal_parts::EqualParts;
use crate::grades::gradebook::{Member, PEOPLE_FILE, RUBRIC_FILE};
use crate::grades::ledger::Ledger;
use crate::grades::record::Student;
use crate::grades::released::Releases;
use crate::grades::run_notes::RunNotes;
use crate::grades::run_state::RunState;
use crate::grades::store::Store;
use crate::people::Adjustments;
use crate::report::summary;
use crate::report::summary::report;
use crate::runner::kit::Kit;
use crate::runner::seeds::{self, ImportOutcome};
use labs::error::CliError;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

/// The results of one submission, and the grades folder that contains them.
struct Graded<'a> {
    student: Student,
    folder: &'a Store,
}

type ResultsById<'a> = BTreeMap<String, Graded<'a>>;

/// Runs the command.
///
/// # Errors
/// Returns an error if results are missing, duplicated or inconsistent. The message says what to
/// do.
pub fn merge(arguments: &MergeArguments) -> Result<ExitCode, CliError> {
    let folders: Vec<Store> =
        arguments.folders.iter().map(|folder| Store::open(folder)).collect::<Result<_, _>>()?;

    // Check everything before the first write.
    let results = read_results(&folders)?;
    check_complete(&folders, &results)?;
    check_conditions(&results)?;
    let rubric = read_common_file(&folders, RUBRIC_FILE, "rubrics")?;
    let secret_seeds = read_common_file(&folders, seeds::FILE, "secret seeds")?;
    let out = Store::create(&arguments.out)?;
    check_same_class(&out, &results)?;

    // Copy the results, and the class list, rules and seeds that they are based on.
    for graded in results.values() {
        copy_results(graded, &out)?;
    }
    out.write_json(&out.path.join(PEOPLE_FILE), &merge_members(&folders)?)?;
    if let Some(rubric) = rubric {
        out.write_json(&out.path.join(RUBRIC_FILE), &rubric)?;
    }
    if let Some(secret_seeds) = secret_seeds {
        copy_seeds(&folders, &secret_seeds, &out)?;
    }
    copy_staff_records(&folders, &out)?;

    // Look for copies of released solutions, which some machines may not have known about.
    let has_releases = out.released()?.is_some() || Releases::load(&out)?.parts().next().is_some();
    if has_releases && let Ok(kit) = Kit::discover() {
        kit.compare_with_releases(&out)?;
    }
    report(&out, &summary::write(&out)?);
    Ok(ExitCode::SUCCESS)
}

/// Reads the results in all folders. Fails if a run is unfinished or a submission occurs twice.
fn read_results(folders: &[Store]) -> Result<ResultsById<'_>, CliError> {
    let mut results = ResultsById::new();
    for folder in folders {
        if !RunState::load(folder)?.unfinished.is_empty() {
            return Err(CliError::usage(format!(
                "the run in {} has not finished. Wait for it, or start it again",
                folder.path.display()
            )));
        }
        for student in folder.students()? {
            if let Some(other) = results.get(&student.id) {
                return Err(CliError::usage(format!(
                    "{} was graded in both {} and {}. Leave one of them out",
                    student.id,
                    other.folder.path.display(),
                    folder.path.display()
                )));
            }
            results.insert(student.id.clone(), Graded { student, folder });
        }
    }
    Ok(results)
}

/// Fails if `out` has results that the merge would not replace. It need not be empty, because it
/// may contain adjustments and published grades.
fn check_same_class(out: &Store, results: &ResultsById<'_>) -> Result<(), CliError> {
    for student in out.students()? {
        if !results.contains_key(&student.id) {
            return Err(CliError::usage(format!(
                "{} contains grades for {}, who is not in any of the input folders. Choose a \
                 different folder with --out",
                out.path.display(),
                student.id
            )));
        }
    }
    Ok(())
}

/// Copies a submission's results and attempts, with the files that were graded.
fn copy_results(graded: &Graded<'_>, out: &Store) -> Result<(), CliError> {
    let Graded { student, folder } = graded;
    let attempts = folder.attempts(&student.id)?;
    out.save_attempts(&student.id, &attempts)?;

    let versions = attempts.iter().map(|attempt| &attempt.results).chain([student]);
    for part in versions.flat_map(|version| version.parts.values()) {
        out.save_files(&folder.load_files(&part.files)?)?;
    }
    out.save(student)
}

/// Copies the machines' secret seeds. Seeds that `out` has published stay published, unless they
/// differ from these.
fn copy_seeds(folders: &[Store], secret_seeds: &Value, out: &Store) -> Result<(), CliError> {
    let mut paths = folders.iter().map(|folder| folder.path.join(seeds::FILE));
    let Some(path) = paths.find(|path| path.is_file()) else { return Ok(()) };
    let outcome = seeds::import(out, &path)?;
    if outcome == ImportOutcome::Conflict {
        out.write_json(&out.path.join(seeds::FILE), secret_seeds)?;
    }
    Ok(())
}

/// Copies the decisions, choices, ledgers, releases and adjustments of all folders.
fn copy_staff_records(folders: &[Store], out: &Store) -> Result<(), CliError> {
    // Find the last part whose solution any folder knows to be released. Do so before the first
    // ledger is copied, so that the order of the folders does not decide which ones are skipped.
    let mut last_released = out.released()?;
    for folder in folders {
        last_released = last_released.max(folder.released()?);
    }
    RunState::reset(out, last_released.clone())?;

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
    Ok(())
}

/// Fails if any machine saw a submission for which there are no results.
fn check_complete(folders: &[Store], results: &ResultsById<'_>) -> Result<(), CliError> {
    // Group the missing IDs by the shard that should have graded them.
    let mut missing: BTreeMap<Shard, BTreeSet<String>> = BTreeMap::new();
    for folder in folders {
        let Some(ShardRecord { shard, submissions }) =
            folder.read_json::<ShardRecord>(SHARD_FILE)?
        else {
            continue;
        };
        for id in submissions.into_iter().filter(|id| !results.contains_key(id)) {
            let shard = Shard::for_submission(&id, shard.total);
            missing.entry(shard).or_default().insert(id);
        }
    }

    // Report the first machine whose submissions are missing.
    let Some((Shard { number, total }, ids)) = missing.first_key_value() else { return Ok(()) };
    let examples: Vec<&str> = ids.iter().take(3).map(String::as_str).collect();
    let more_suffix = if ids.len() > examples.len() {
        format!(" and {} more", ids.len() - examples.len())
    } else {
        String::new()
    };
    Err(CliError::usage(format!(
        "not graded: {}{more_suffix}. Run the machine with --shard {number}/{total} again, and add \
         its folder to this command",
        examples.join(", ")
    )))
}

/// Fails if two submissions were graded under different conditions or on different parts.
fn check_conditions(results: &ResultsById<'_>) -> Result<(), CliError> {
    let Some(Graded { student: first, folder: first_folder }) = results.values().next() else {
        return Err(CliError::usage("these folders contain no grades"));
    };
    for Graded { student, folder } in results.values() {
        let mismatch_error = |difference: String| {
            CliError::usage(format!(
                "{} (in {}) and {} (in {}) {difference}. Grade them again with the same settings",
                first.id,
                first_folder.path.display(),
                student.id,
                folder.path.display()
            ))
        };
        if !student.parts.keys().eq(first.parts.keys()) {
            return Err(mismatch_error("were not graded on the same parts".to_owned()));
        }
        for ((part, left), right) in first.parts.iter().zip(student.parts.values()) {
            if let Some(description) = left.conditions.difference(&right.conditions) {
                return Err(mismatch_error(format!(
                    "were graded with different {description} in {part}"
                )));
            }
        }
    }
    Ok(())
}

/// Returns the contents of a file, which must be the same in all folders that contain it.
fn read_common_file(
    folders: &[Store],
    name: &str,
    description: &str,
) -> Result<Option<Value>, CliError> {
    let mut common: Option<(Value, &Store)> = None;
    for folder in folders {
        let Some(value) = folder.read_json::<Value>(name)? else { continue };
        match &common {
            Some((other, first_folder)) if *other != value => {
                return Err(CliError::usage(format!(
                    "{} and {} have different {description}. Grade them again with the same \
                     settings",
                    first_folder.path.display(),
                    folder.path.display()
                )));
            }
            _ => common = Some((value, folder)),
        }
    }
    Ok(common.map(|(value, _)| value))
}

/// Returns all members of the class. A student who submitted after one machine started is known
/// only to machines that started later.
fn merge_members(folders: &[Store]) -> Result<Vec<Member>, CliError> {
    let mut members: Vec<Member> = Vec::new();
    for folder in folders {
        let folder_members: Vec<Member> = folder.read_json(PEOPLE_FILE)?.unwrap_or_default();
        for member in folder_members {
            match members.iter_mut().find(|existing| existing.id == member.id) {
                Some(existing) if existing.submission.is_none() => *existing = member,
                Some(_) => {}
                None => members.push(member),
            }
        }
    }
    Ok(members)
}
