//! Plans an upgrade: decides whether each file changes, based on the old kit's record, the new
//! starter and the files in this tree.
//!
//! A student's file is written only if the student has not edited it or has requested the released
//! solution. A kit file is written only if it differs between the old and the new kit. A second
//! upgrade to the same starter therefore changes nothing.

use super::kit_record::{self, KitRecord};
use crate::files::Files;
use crate::signatures;
use crate::student_files::{self, StudentFiles, project_of_file};
use anyhow::{Context, anyhow, ensure};
use std::collections::{BTreeMap, BTreeSet};

/// A kit file that cargo modifies and can always regenerate.
const LOCK_FILE: &str = "Cargo.lock";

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
        let read_text = |path: &str| {
            let bytes =
                files.get(path).with_context(|| format!("is not a starter: it has no {path}"))?;
            anyhow::Ok(String::from_utf8_lossy(bytes).into_owned())
        };
        let record = KitRecord::parse(&read_text(kit_record::PATH)?)
            .map_err(|error| anyhow!("cannot be used: its {} {error}", kit_record::PATH))?;
        let list =
            StudentFiles::parse(&read_text(student_files::PATH)?).context("cannot be used")?;
        Ok(Starter { files, record, list })
    }

    /// Returns the files of the `is_selected` parts.
    fn files_of(&self, is_selected: impl Fn(&String) -> bool) -> BTreeSet<&str> {
        let parts = self.list.parts.iter().filter(|part| is_selected(&part.lab));
        parts.flat_map(|part| &part.files).map(String::as_str).collect()
    }
}

/// The changes that an upgrade makes, plus notes for the student.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The new contents of each changed file; `None` deletes the file.
    pub changes: BTreeMap<String, Option<Vec<u8>>>,
    /// Student files that are replaced with the released solution on request.
    pub adopted_solutions: Vec<String>,
    /// Student-edited kit files that are replaced with the new kit's version.
    pub replaced_files: Vec<String>,
    /// Student-edited kit files that are kept because the new kit did not change them.
    pub kept_edits: Vec<String>,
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

/// Plans the upgrade of the tree `local` to the starter `new`. For the parts in `requested`, the
/// released solution replaces the student's files.
///
/// # Errors
/// Returns an error if the solution of a requested part is not released.
pub fn plan(local: &Starter, new: &Starter, requested: &[String]) -> anyhow::Result<Plan> {
    check_released(new, requested)?;
    let requested_files = new.files_of(|lab| requested.contains(lab));
    let new_solutions: Vec<&String> =
        new.record.solved.iter().filter(|lab| !local.record.solved.contains(lab)).collect();
    // Solutions are installed only on request, even in files that were never edited.
    let solution_files = new.files_of(|lab| new_solutions.contains(&lab));
    let student_files: BTreeSet<&str> =
        new.list.files().into_iter().chain(local.list.files()).collect();
    // Computed from the current files, because the starter may have been edited after it was
    // created.
    let record = KitRecord::from_files(&new.files, new.record.solved.clone());
    let mut plan = Plan::default();
    let paths: BTreeSet<&String> =
        local.files.keys().chain(new.files.keys()).chain(local.record.files.keys()).collect();
    for path in paths.into_iter().filter(|path| *path != kit_record::PATH) {
        let current = local.files.get(path);
        let incoming = new.files.get(path);
        let old_hash = local.record.files.get(path);
        let new_hash = record.files.get(path);
        let is_edited = current.map(|bytes| kit_record::hash(bytes)).as_ref() != old_hash;
        // Without its manifest, the student's files would make the workspace invalid.
        let is_dropped_lab = project_of_file(path).is_some_and(|name| {
            local.list.projects().contains(name) && !new.list.projects().contains(name)
        });
        let decision = if current == incoming || (is_dropped_lab && incoming.is_none()) {
            Decision::Keep
        } else if requested_files.contains(path.as_str()) {
            plan.adopted_solutions.push(path.clone());
            Decision::Write
        } else if student_files.contains(path.as_str()) {
            let is_replaceable =
                current.is_none() || !(is_edited || solution_files.contains(path.as_str()));
            if is_replaceable && incoming.is_some() { Decision::Write } else { Decision::Keep }
        } else {
            decide_for_kit(path, old_hash, new_hash, is_edited && current.is_some())
        };
        match decision {
            Decision::Keep => continue,
            Decision::KeepEdited => {
                plan.kept_edits.push(path.clone());
                continue;
            }
            Decision::Write => {}
            Decision::Overwrite => plan.replaced_files.push(path.clone()),
        }
        plan.changes.insert(path.clone(), incoming.cloned());
    }
    if local.record != record {
        plan.changes.insert(kit_record::PATH.to_owned(), Some(record.to_text().into_bytes()));
    }
    let is_new = |lab: &String| local.list.parts.iter().all(|part| part.lab != *lab);
    plan.parts = new.list.parts.iter().map(|part| part.lab.clone()).filter(is_new).collect();
    plan.solutions =
        new_solutions.into_iter().filter(|lab| !requested.contains(lab)).cloned().collect();
    plan.missing_items = find_missing_items(local, new, &plan);
    Ok(plan)
}

/// Decides what to do with a kit file that differs from the new kit. `old` and `new` are its hashes
/// in the old and the new kit.
fn decide_for_kit(
    path: &str,
    old: Option<&String>,
    new: Option<&String>,
    is_edited: bool,
) -> Decision {
    match (old, new) {
        _ if path.starts_with(kit_record::VENDOR_DIR) => Decision::Write,
        // The file has never been part of a kit, so it is the student's own.
        (None, None) => Decision::Keep,
        _ if path == LOCK_FILE && old == new => Decision::Keep,
        _ if path == LOCK_FILE => Decision::Write,
        _ if old == new => Decision::KeepEdited,
        _ if is_edited => Decision::Overwrite,
        _ => Decision::Write,
    }
}

/// Rejects requests for solutions that the new starter does not contain.
fn check_released(new: &Starter, requested: &[String]) -> anyhow::Result<()> {
    for lab in requested {
        new.list.position(lab)?;
        ensure!(!new.record.solved.is_empty(), "the new starter contains no solutions");
        ensure!(
            new.record.solved.contains(lab),
            "the new starter does not contain the solution to {lab}; available solutions: {}",
            new.record.solved.join(", ")
        );
    }
    Ok(())
}

/// Finds items that the new kit needs but the student's files lack.
fn find_missing_items(
    local: &Starter,
    new: &Starter,
    plan: &Plan,
) -> BTreeMap<String, Vec<String>> {
    let interface_of = |files: &Files, path: &str| {
        files
            .get(path)
            .and_then(|bytes| signatures::interface(&String::from_utf8_lossy(bytes)).ok())
    };
    let unchanged_files =
        new.list.files().into_iter().filter(|path| !plan.changes.contains_key(*path));
    let entries = unchanged_files.filter_map(|path| {
        let missing = signatures::missing(
            &interface_of(&new.files, path)?,
            &interface_of(&local.files, path)?,
        );
        (!missing.is_empty()).then(|| (path.to_owned(), missing))
    });
    entries.collect()
}
