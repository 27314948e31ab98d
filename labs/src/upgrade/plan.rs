//! Plans an upgrade: decides whether each file changes, based on the old kit's record, the new starter and the files in
//! this tree.
//!
//! A student's file is written only if the student has not edited it or has requested the released solution. A kit file
//! is written only if it differs between the old and the new kit. A second upgrade to the same starter therefore
//! changes nothing.

use super::kit_record::{self, KitRecord};
use crate::files::Files;
use crate::signatures;
use crate::student_files::{self, StudentFiles};
use anyhow::{Context, anyhow, bail, ensure};
use std::collections::{BTreeMap, BTreeSet};

/// A kit file that cargo modifies and can always regenerate.
const LOCK: &str = "Cargo.lock";

/// A starter, or a student's tree that was created from one.
#[derive(Clone, Debug)]
pub struct Starter {
    /// Its files.
    pub files: Files,
    /// The record of its original files.
    pub record: KitRecord,
    /// The list of student files.
    pub list: StudentFiles,
}

impl Starter {
    /// Creates a starter from its files.
    ///
    /// # Errors
    /// On error, returns a phrase to follow the starter's name, for example "is not a starter: …".
    pub fn from_files(files: Files) -> anyhow::Result<Starter> {
        let text = |path: &str| {
            let bytes = files.get(path).with_context(|| format!("is not a starter: it has no {path}"))?;
            anyhow::Ok(String::from_utf8_lossy(bytes).into_owned())
        };
        let record = KitRecord::parse(&text(kit_record::PATH)?)
            .map_err(|why| anyhow!("cannot be used: its {} {why}", kit_record::PATH))?;
        let list = StudentFiles::parse(&text(student_files::PATH)?).context("cannot be used")?;
        Ok(Starter { files, record, list })
    }

    /// Returns the files of the `wanted` parts.
    fn files_of(&self, wanted: impl Fn(&String) -> bool) -> BTreeSet<&str> {
        let parts = self.list.parts.iter().filter(|part| wanted(&part.lab));
        parts.flat_map(|part| &part.files).map(String::as_str).collect()
    }
}

/// The changes that an upgrade makes, plus notes for the student.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The new contents of each changed file; `None` deletes the file.
    pub changes: BTreeMap<String, Option<Vec<u8>>>,
    /// Student files that are replaced with the released solution on request.
    pub taken: Vec<String>,
    /// Student-edited kit files that are replaced with the new kit's version.
    pub replaced: Vec<String>,
    /// Student-edited kit files that are kept because the new kit did not change them.
    pub edited: Vec<String>,
    /// Parts that the new starter adds.
    pub parts: Vec<String>,
    /// Parts whose solution is in the new starter but was not requested.
    pub solutions: Vec<String>,
    /// For each student file, messages about items that the new kit needs and the file lacks.
    pub missing_items: BTreeMap<String, Vec<String>>,
}

/// The decision for a file.
enum Decision {
    /// The file stays as it is.
    Keep,
    /// The file stays as it is, even though it belongs to the kit and the student has edited it.
    KeepEdited,
    /// The file is replaced by the new starter's version.
    Write,
    /// The file is replaced with the new starter's version, even though the student has edited it.
    Overwrite,
}

/// Plans the upgrade of the tree `here` to the starter `new`. For the parts in `take`, the released solution replaces
/// the student's files.
///
/// # Errors
/// Returns an error if the solution of a requested part is not released.
pub fn plan(here: &Starter, new: &Starter, take: &[String]) -> anyhow::Result<Plan> {
    check_released(new, take)?;
    let taken = new.files_of(|lab| take.contains(lab));
    let new_solutions: Vec<&String> =
        new.record.solved.iter().filter(|lab| !here.record.solved.contains(lab)).collect();
    // Solutions are installed only on request, even in files that were never edited.
    let with_solution = new.files_of(|lab| new_solutions.contains(&lab));
    let students: BTreeSet<&str> = new.list.files().into_iter().chain(here.list.files()).collect();
    // Computed from the current files, because the starter may have been edited after it was created.
    let record = KitRecord::from_files(&new.files, new.record.solved.clone());
    let mut plan = Plan::default();
    let paths: BTreeSet<&String> =
        here.files.keys().chain(new.files.keys()).chain(here.record.files.keys()).collect();
    for path in paths.into_iter().filter(|path| *path != kit_record::PATH) {
        let (current, wanted) = (here.files.get(path), new.files.get(path));
        let (old_hash, new_hash) = (here.record.files.get(path), record.files.get(path));
        let is_edited = current.map(|bytes| kit_record::hash(bytes)).as_ref() != old_hash;
        let decision = if current == wanted {
            Decision::Keep
        } else if taken.contains(path.as_str()) {
            plan.taken.push(path.clone());
            Decision::Write
        } else if students.contains(path.as_str()) {
            let is_free = current.is_none() || !(is_edited || with_solution.contains(path.as_str()));
            if is_free && wanted.is_some() { Decision::Write } else { Decision::Keep }
        } else {
            decide_for_kit(path, old_hash, new_hash, is_edited && current.is_some())
        };
        match decision {
            Decision::Keep => continue,
            Decision::KeepEdited => {
                plan.edited.push(path.clone());
                continue;
            }
            Decision::Write => {}
            Decision::Overwrite => plan.replaced.push(path.clone()),
        }
        plan.changes.insert(path.clone(), wanted.cloned());
    }
    if here.record != record {
        plan.changes.insert(kit_record::PATH.to_owned(), Some(record.to_text().into_bytes()));
    }
    let is_new = |lab: &String| here.list.parts.iter().all(|part| part.lab != *lab);
    plan.parts = new.list.parts.iter().map(|part| part.lab.clone()).filter(is_new).collect();
    plan.solutions = new_solutions.into_iter().filter(|lab| !take.contains(lab)).cloned().collect();
    plan.missing_items = find_missing_items(here, new, &plan);
    Ok(plan)
}

/// Decides what to do with a kit file that differs from the new kit. `old` and `new` are its hashes in the old and the
/// new kit.
fn decide_for_kit(path: &str, old: Option<&String>, new: Option<&String>, is_edited: bool) -> Decision {
    match (old, new) {
        _ if path.starts_with(kit_record::VENDOR) => Decision::Write,
        // The file has never been part of a kit, so it is the student's own.
        (None, None) => Decision::Keep,
        _ if path == LOCK => {
            if old == new {
                Decision::Keep
            } else {
                Decision::Write
            }
        }
        _ if old == new => Decision::KeepEdited,
        _ if is_edited => Decision::Overwrite,
        _ => Decision::Write,
    }
}

/// Rejects requests for solutions that the new starter does not contain.
fn check_released(new: &Starter, take: &[String]) -> anyhow::Result<()> {
    for lab in take {
        new.list.position(lab)?;
        if new.record.solved.is_empty() {
            bail!("the new starter contains no solutions");
        }
        ensure!(
            new.record.solved.contains(lab),
            "the new starter does not contain the solution to {lab}; available solutions: {}",
            new.record.solved.join(", ")
        );
    }
    Ok(())
}

/// Finds items that the new kit needs but the student's files lack.
fn find_missing_items(here: &Starter, new: &Starter, plan: &Plan) -> BTreeMap<String, Vec<String>> {
    let offered = |files: &Files, path: &str| {
        files.get(path).and_then(|bytes| signatures::interface(&String::from_utf8_lossy(bytes)).ok())
    };
    let stay = new.list.files().into_iter().filter(|path| !plan.changes.contains_key(*path));
    let needs = stay.filter_map(|path| {
        let missing = signatures::missing(&offered(&new.files, path)?, &offered(&here.files, path)?);
        (!missing.is_empty()).then(|| (path.to_owned(), missing))
    });
    needs.collect()
}
