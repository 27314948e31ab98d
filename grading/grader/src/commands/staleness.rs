//! Finds out whether the kit, the lists or the submissions have changed since the last run.
//! Commands that hand grades on check this first.

use crate::grades::run_state::{Changes, Inputs, RunState};
use crate::grades::store::{Store, hash};
use crate::grades::summary;
use crate::intake;
use crate::runner::kit::Kit;
use labs::error::CliError;
use labs::upgrade::kit_record;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

impl Inputs {
    /// Records the inputs of a run. `submissions` has the hashes of their lab files.
    pub fn record(
        class: &Path,
        submissions: BTreeMap<String, String>,
        lists: &[PathBuf],
    ) -> Inputs {
        let lists = lists.iter().map(|path| (absolute(path), hash_file(path))).collect();
        Inputs { class: absolute(class), submissions, lists, ..Inputs::default() }
    }
}

/// Returns the absolute path in Unicode, because JSON can hold no other.
pub(super) fn absolute(path: &Path) -> PathBuf {
    PathBuf::from(&*std::path::absolute(path).unwrap_or_default().to_string_lossy())
}

fn hash_file(path: &Path) -> Option<String> {
    Some(kit_record::hash(&std::fs::read(path).ok()?))
}

/// Records what has changed, so that the pages say so too. Inputs that are not on this machine
/// count as unchanged. With `only`, no other submission is read.
pub(crate) fn check(store: &Store, only: Option<&str>) -> Result<(), CliError> {
    let mut state = RunState::load(store)?;
    let mut changes = Changes { shared: Vec::new(), ..state.changes.clone() };
    for (path, old) in &state.inputs.lists {
        if hash_file(path).is_some_and(|new| Some(new) != *old) {
            changes
                .shared
                .push(path.file_name().unwrap_or_default().to_string_lossy().into_owned());
        }
    }

    if let Ok(kit) = Kit::discover() {
        let students = store.students()?;
        let mut results = students.iter().flat_map(|student| student.parts.values());
        if !students.is_empty() && results.all(|result| result.conditions.kit != kit.version) {
            changes.shared.push("the kit".to_owned());
        }
        let submissions =
            intake::find(&state.inputs.class).map(|class| class.submissions).unwrap_or_default();
        for submission in
            submissions.iter().filter(|submission| only.is_none_or(|id| id == submission.id))
        {
            let files = hash(&intake::extract(submission, &kit.student_files).files);
            if state.inputs.submissions.get(&submission.id) == Some(&files) {
                changes.submissions.remove(&submission.id);
            } else {
                changes.submissions.insert(submission.id.clone());
            }
        }
    }

    if changes != state.changes {
        state.changes = changes;
        if let Err(error) = state.save(store) {
            // A read-only folder can still be exported.
            note!("the grades may be stale, but their files will not say so: {error}");
        } else if !state.inputs.submissions.is_empty() {
            // Not for the grades of an earlier release: `rehearse` compares with what that release
            // wrote.
            summary::write(&Store::create(&store.path)?)?;
        }
    }
    Ok(())
}
