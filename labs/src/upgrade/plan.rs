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
    /// The student's file is replaced with the released solution, on request.
    AdoptSolution,
}

/// What the decision for each file is based on.
struct Upgrade<'a> {
    local: &'a Starter,
    new: &'a Starter,
    /// The record of the new starter's actual files, which may have been edited since it was
    /// created.
    record: KitRecord,
    /// The files that students own in the old or the new kit.
    student_files: BTreeSet<&'a str>,
    /// The files of the parts whose solution the student has requested.
    requested_files: BTreeSet<&'a str>,
    /// The files of the parts whose solution the new starter releases, or no longer has.
    solution_files: BTreeSet<&'a str>,
}

/// Plans the upgrade of the tree `local` to the starter `new`. For the parts in `requested`, the
/// released solution replaces the student's files.
///
/// # Errors
/// Returns an error if the solution of a requested part is not released.
pub fn plan(local: &Starter, new: &Starter, requested: &[String]) -> anyhow::Result<Plan> {
    check_released(new, requested)?;
    let new_solutions: Vec<&String> =
        new.record.solved.iter().filter(|lab| !local.record.solved.contains(lab)).collect();
    let mut solution_files = new.files_of(|lab| new_solutions.contains(&lab));
    solution_files.extend(
        local.files_of(|lab| local.record.solved.contains(lab) && !new.record.solved.contains(lab)),
    );
    let upgrade = Upgrade {
        local,
        new,
        record: KitRecord::from_files(&new.files, new.record.solved.clone()),
        student_files: new.list.files().into_iter().chain(local.list.files()).collect(),
        requested_files: new.files_of(|lab| requested.contains(lab)),
        solution_files,
    };

    // Decide on every file of the tree, the old kit and the new kit.
    let mut plan = Plan::default();
    let mut record = upgrade.record.clone();
    let paths: BTreeSet<&String> =
        local.files.keys().chain(new.files.keys()).chain(local.record.files.keys()).collect();
    for path in paths.into_iter().filter(|path| *path != kit_record::PATH) {
        match upgrade.decide(path) {
            // If `new` is the student's own repository, it has these edits too. Recording them as
            // the original would let the next upgrade replace them, so use the hash that it states.
            Decision::Keep if upgrade.is_edited(path) && path != LOCK_FILE => {
                match new.record.files.get(path) {
                    Some(hash) => record.files.insert(path.clone(), hash.clone()),
                    None => record.files.remove(path),
                };
                continue;
            }
            Decision::Keep => continue,
            Decision::KeepEdited => {
                plan.kept_edits.push(path.clone());
                continue;
            }
            Decision::Write => {}
            Decision::Overwrite => plan.replaced_files.push(path.clone()),
            Decision::AdoptSolution => plan.adopted_solutions.push(path.clone()),
        }
        plan.changes.insert(path.clone(), new.files.get(path).cloned());
    }

    // For the same reason, work that arrives from that repository is not recorded as a stub.
    for (path, hash) in &mut record.files {
        if upgrade.student_files.contains(path.as_str())
            && let Some(stated) = new.record.files.get(path)
        {
            hash.clone_from(stated);
        }
    }
    if local.record != record {
        plan.changes.insert(kit_record::PATH.to_owned(), Some(record.to_text().into_bytes()));
    }

    // Add the notes for the student.
    let is_new = |lab: &String| local.list.parts.iter().all(|part| part.lab != *lab);
    plan.parts = new.list.parts.iter().map(|part| part.lab.clone()).filter(is_new).collect();
    plan.solutions =
        new_solutions.into_iter().filter(|lab| !requested.contains(lab)).cloned().collect();
    plan.missing_items = find_missing_items(local, new, &plan);
    Ok(plan)
}

impl Upgrade<'_> {
    fn decide(&self, path: &str) -> Decision {
        let current = self.local.files.get(path);
        let incoming = self.new.files.get(path);
        if current == incoming || self.record.matches(path, current) {
            return Decision::Keep;
        }

        // Keep all files of a lab that the new starter drops. Without its manifest, the student's
        // files would make the workspace invalid.
        if incoming.is_none() && self.is_in_dropped_lab(path) {
            return Decision::Keep;
        }
        if self.requested_files.contains(path) {
            return Decision::AdoptSolution;
        }
        if !self.student_files.contains(path) {
            return self.decide_for_kit(path);
        }

        // Write a student's file only if it is missing or unedited. Solutions are installed only on
        // request, even in files that were never edited, and are never taken away.
        let is_protected = self.is_edited(path) || self.solution_files.contains(path);
        if incoming.is_none() || (current.is_some() && is_protected) {
            return Decision::Keep;
        }
        Decision::Write
    }

    /// Decides what to do with a kit file that differs from the new kit.
    fn decide_for_kit(&self, path: &str) -> Decision {
        if path.starts_with(kit_record::VENDOR_DIR) {
            return Decision::Write;
        }

        // A file that has never been part of a kit is the student's own.
        let old_hash = self.local.record.files.get(path);
        let new_hash = self.record.files.get(path);
        if old_hash.is_none() && new_hash.is_none() {
            return Decision::Keep;
        }

        // Cargo edits the lock file, so the student is not told about changes to it.
        if path == LOCK_FILE {
            return if old_hash == new_hash { Decision::Keep } else { Decision::Write };
        }

        if old_hash == new_hash {
            Decision::KeepEdited
        } else if self.is_edited(path) {
            Decision::Overwrite
        } else {
            Decision::Write
        }
    }

    /// Returns whether the tree has this file, but not as it was handed out.
    fn is_edited(&self, path: &str) -> bool {
        let current = self.local.files.get(path);
        current.is_some() && !self.local.record.matches(path, current)
    }

    fn is_in_dropped_lab(&self, path: &str) -> bool {
        project_of_file(path).is_some_and(|name| {
            self.local.list.projects().contains(name) && !self.new.list.projects().contains(name)
        })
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
    let mut missing_items = BTreeMap::new();
    for path in new.list.files().into_iter().filter(|path| !plan.changes.contains_key(*path)) {
        let Some(required) = interface_of(new, path) else { continue };
        let Some(actual) = interface_of(local, path) else { continue };
        let messages = signatures::missing(&required, &actual);
        if !messages.is_empty() {
            missing_items.insert(path.to_owned(), messages);
        }
    }
    missing_items
}

/// Returns the interface of a file, or `None` if it is missing or not valid Rust.
fn interface_of(starter: &Starter, path: &str) -> Option<signatures::Interface> {
    signatures::interface(&String::from_utf8_lossy(starter.files.get(path)?)).ok()
}
