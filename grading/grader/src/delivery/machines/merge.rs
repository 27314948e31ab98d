//! `cargo grade merge`: merges the grades from several machines into one folder.
//!
//! Invariant: nothing is written unless every submission is present exactly once and all were
//! graded under the same conditions.

use super::{SHARD_FILE, Shard, ShardRecord};
use crate::delivery::cli::MergeArguments;
use crate::grades::choices::Choices;
use crate::grades::decisions::Decisions;
use crate::grades::gradebook::{Member, PEOPLE_FILE, RUBRIC_FILE};
use crate::grades::ledger::Ledger;
use crate::grades::record::Student;
use crate::grades::released::Releases;
use crate::grades::run_state::RunState;
use crate::grades::store::Store;
use crate::grades::summary;
use crate::grades::summary::report;
use crate::people::Adjustments;
use crate::runner::kit::Kit;
use crate::runner::seeds;
use labs::error::CliError;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

/// The results by ID, each with the index of its folder.
type ResultsById = BTreeMap<String, (Student, usize)>;

/// Runs the command.
///
/// # Errors
/// Returns an error if results are missing, duplicated or inconsistent. The message says what to
/// do.
pub fn merge(arguments: &MergeArguments) -> Result<ExitCode, CliError> {
    let folders: Vec<Store> =
        arguments.folders.iter().map(|folder| Store::open(folder)).collect::<Result<_, _>>()?;
    let mut results = ResultsById::new();
    for (number, folder) in folders.iter().enumerate() {
        if !RunState::load(folder)?.unfinished.is_empty() {
            return Err(CliError::usage(format!(
                "the run in {} has not finished. Wait for it, or start it again",
                folder.path.display()
            )));
        }
        for student in folder.students()? {
            if let Some((other, other_index)) =
                results.insert(student.id.clone(), (student, number))
            {
                return Err(CliError::usage(format!(
                    "{} was graded in both {} and {}. Leave one of them out",
                    other.id,
                    folders[other_index].path.display(),
                    folder.path.display()
                )));
            }
        }
    }
    check_complete(&folders, &results)?;
    check_conditions(&folders, &results)?;
    let rubric = read_common_file(&folders, RUBRIC_FILE, "rubrics")?;
    let secret = read_common_file(&folders, seeds::FILE, "secret seeds")?;
    let out = Store::create(&arguments.out)?;
    // The folder may contain adjustments and published grades.
    if let Some(missing) = out.students()?.iter().find(|student| !results.contains_key(&student.id))
    {
        return Err(CliError::usage(format!(
            "{} contains grades for {}, who is not in any of the input folders. Choose a different \
             folder with --out",
            out.path.display(),
            missing.id
        )));
    }
    for (student, number) in results.values() {
        let attempts = folders[*number].attempts(&student.id)?;
        out.save_attempts(&student.id, &attempts)?;
        let versions = attempts.iter().map(|attempt| &attempt.results).chain([student]);
        for part in versions.flat_map(|version| version.parts.values()) {
            out.save_files(&folders[*number].load_files(&part.files)?)?;
        }
        out.save(student)?;
    }
    out.write_json(&out.path.join(PEOPLE_FILE), &merge_members(&folders)?)?;
    if let Some(rubric) = rubric {
        out.write_json(&out.path.join(RUBRIC_FILE), &rubric)?;
    }
    let file =
        folders.iter().map(|folder| folder.path.join(seeds::FILE)).find(|file| file.is_file());
    if let (Some(secret), Some(file)) = (secret, file)
        && seeds::import(&out, &file)?
    {
        // If different seeds were published there before, they no longer apply.
        out.write_json(&out.path.join(seeds::FILE), &secret)?;
    }
    Decisions::merge(&folders, &out)?;
    for folder in &folders {
        RunState::reset(&out, out.released()?.max(folder.released()?))?;
        Choices::copy(folder, &out)?;
        // A machine that did not know about a release may have recorded copies of the solution.
        if folder.released()? >= out.released()? {
            Ledger::copy(folder, &out)?;
        }
        Releases::copy(folder, &out)?;
        for adjustment in Adjustments::load(&folder.path).map_err(CliError::usage)?.entries {
            Adjustments::append(&out.path, adjustment).map_err(CliError::failed)?;
        }
    }

    let has_releases = out.released()?.is_some() || Releases::load(&out)?.parts().next().is_some();
    if has_releases && let Ok(kit) = Kit::discover() {
        Releases::compare(&out, &kit)?;
    }
    report(&out, &summary::write(&out)?);
    Ok(ExitCode::SUCCESS)
}

/// Fails if any machine saw a submission for which there are no results.
fn check_complete(folders: &[Store], results: &ResultsById) -> Result<(), CliError> {
    let mut missing: BTreeMap<(u64, u64), BTreeSet<String>> = BTreeMap::new();
    for folder in folders {
        let Some(ShardRecord { shard, submissions }) =
            folder.read_json::<ShardRecord>(SHARD_FILE)?
        else {
            continue;
        };
        for id in submissions.into_iter().filter(|id| !results.contains_key(id)) {
            let shard = Shard::for_submission(&id, shard.total);
            missing.entry((shard.number, shard.total)).or_default().insert(id);
        }
    }
    let Some(((number, total), ids)) = missing.iter().next() else { return Ok(()) };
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
fn check_conditions(folders: &[Store], results: &ResultsById) -> Result<(), CliError> {
    let Some((first, first_folder)) = results.values().next() else {
        return Err(CliError::usage("these folders contain no grades"));
    };
    for (student, number) in results.values() {
        let mismatch_error = |difference: String| {
            CliError::usage(format!(
                "{} (in {}) and {} (in {}) {difference}. Grade them again with the same settings",
                first.id,
                folders[*first_folder].path.display(),
                student.id,
                folders[*number].path.display()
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
    for member in folders
        .iter()
        .map(|folder| folder.read_json::<Vec<Member>>(PEOPLE_FILE))
        .collect::<Result<Vec<_>, _>>()?
    {
        for member in member.into_iter().flatten() {
            match members.iter_mut().find(|existing| existing.id == member.id) {
                Some(existing) if existing.submission.is_none() => *existing = member,
                Some(_) => {}
                None => members.push(member),
            }
        }
    }
    Ok(members)
}
