//! Finds the results that are already known for some files, so that no test runs twice.
//!
//! A result is a fact about a part, the files that are compiled for it, and the conditions. Only
//! one that needed staff's approval, or is incomplete, belongs to a submission.
//!
//! - Choice: this is an index of the students' stored results.
//! - Reason: a merge gets the union by indexing several folders, including those of earlier kits.
//! - Rejected: a separate cache on disk, which could disagree with the grades.

use crate::grades::decisions::Decisions;
use crate::grades::ledger::Ledger;
use crate::grades::record::{GradingConditions, PartResult, Status, TestResult};
use crate::grades::store::{Store, hash};
use crate::runner::kit::Kit;
use labs::error::CliError;
use labs::files::Files;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Condvar, Mutex, MutexGuard};

/// The stored cause of a test whose runs disagree.
const CONFLICT: &str = "different verdicts";

/// What was tested, apart from the conditions.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Input {
    pub(super) part: String,
    /// The hash of the compiled files.
    files: String,
    /// The submission, if staff have lifted the restrictions for it.
    pub(super) approved_for: Option<String>,
}

/// Which results may replace a run of the tests.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reuse {
    /// Only those that this command has produced.
    Fresh,
    /// Those in which no test was prevented.
    Complete,
    /// Also a submission's own incomplete ones.
    All,
}

struct Fact {
    submission: String,
    result: PartResult,
    is_fresh: bool,
}

#[derive(Default)]
struct State {
    facts: BTreeMap<Input, Vec<Fact>>,
    /// The inputs that some thread is testing.
    claimed: BTreeSet<Input>,
}

/// The known results that hold under a run's conditions.
pub(super) struct Results<'a> {
    /// Without a kit, all of a version's files count as compiled.
    kit: Option<&'a Kit>,
    state: Mutex<State>,
    released: Condvar,
}

/// The exclusive right to test some inputs.
pub(super) struct Claim<'a> {
    results: &'a Results<'a>,
    inputs: &'a [Input],
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.results.state().claimed.retain(|input| !self.inputs.contains(input));
        self.results.released.notify_all();
    }
}

impl<'a> Results<'a> {
    pub(super) fn new(kit: Option<&'a Kit>) -> Results<'a> {
        Results { kit, state: Mutex::default(), released: Condvar::new() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no thread panics while it holds the lock")
    }

    /// Adds the results in a grades folder that are `accepted` for their part.
    pub(super) fn load(
        &self,
        store: &Store,
        accepted: impl Fn(&str, &GradingConditions) -> bool,
    ) -> Result<(), CliError> {
        let decisions = Decisions::load(store)?;
        let mut versions = Vec::new();
        for student in store.students()? {
            versions.extend(store.versions(&student.id)?);
        }
        versions.extend(Ledger::load(store)?.into_versions());

        let mut seen = BTreeSet::new();
        for version in versions {
            for (part, result) in version.parts {
                let PartResult { files, notes, .. } = &result;
                if accepted(&part, &result.conditions)
                    && seen.insert((version.id.clone(), part.clone(), files.clone()))
                {
                    let mut input = self.stored_input(&part, files, store);
                    if decisions.is_approved(&version.id, &part, files, notes) {
                        input.approved_for = Some(version.id.clone());
                    }
                    let fact = Fact { submission: version.id.clone(), result, is_fresh: false };
                    self.state().facts.entry(input).or_default().push(fact);
                }
            }
        }
        Ok(())
    }

    pub(super) fn input(&self, part: &str, files: &Files) -> Input {
        let files =
            self.kit.map_or_else(|| hash(files), |kit| hash(&kit.compiled_files(part, files)));
        Input { part: part.to_owned(), files, approved_for: None }
    }

    /// Like [`Results::input`]. Files that are damaged equal no others.
    pub(super) fn stored_input(&self, part: &str, files: &str, store: &Store) -> Input {
        match store.load_intact_files(files) {
            Ok(files) => self.input(part, &files),
            Err(_) => Input { part: part.to_owned(), files: files.to_owned(), approved_for: None },
        }
    }

    /// Waits until no other thread is testing one of these inputs.
    pub(super) fn claim<'c>(&'c self, inputs: &'c [Input]) -> Claim<'c> {
        let is_busy = |state: &mut State| inputs.iter().any(|input| state.claimed.contains(input));
        let state = self.released.wait_while(self.state(), is_busy);
        state.expect("no thread panics while it holds the lock").claimed.extend(inputs.to_vec());
        Claim { results: self, inputs }
    }

    /// Adds what a run of the tests has found.
    pub(super) fn add(&self, input: &Input, submission: &str, result: PartResult) {
        let mut state = self.state();
        let facts = state.facts.entry(input.clone()).or_default();
        // The run that staff have approved settles a disagreement.
        if input.approved_for.is_some() {
            facts.retain(|old| !result.conditions.covers(&old.result.conditions));
        }
        facts.push(Fact { submission: submission.to_owned(), result, is_fresh: true });
    }

    /// Returns the result of the strongest runs. A test on which they disagree is not graded.
    pub(super) fn get(&self, input: &Input, submission: &str, reuse: Reuse) -> Option<PartResult> {
        let state = self.state();
        let (complete, incomplete): (Vec<&Fact>, Vec<&Fact>) =
            state.facts.get(input)?.iter().partition(|fact| is_complete(&fact.result, input));
        if complete.is_empty() {
            let own = incomplete.into_iter().rfind(|fact| fact.submission == submission)?;
            return (own.is_fresh || reuse == Reuse::All).then(|| own.result.clone());
        }
        if reuse == Reuse::Fresh && !complete.iter().any(|fact| fact.is_fresh) {
            return None;
        }

        let results = complete.iter().map(|fact| &fact.result);
        let mut best = results.clone().max_by_key(|result| result.conditions.strength())?.clone();
        for other in results.filter(|other| other.conditions.covers(&best.conditions)) {
            for test in &mut best.results {
                let same = other.results.iter().find(|other| other.test == test.test);
                if same.is_some_and(|same| {
                    same.status != test.status || same.loses_data != test.loses_data
                }) {
                    mark_conflict(test);
                }
            }
        }
        Some(best)
    }
}

/// Returns whether running the tests again would be pointless. A disagreement stays until staff
/// decide, because a third run could not tell which was right.
fn is_complete(result: &PartResult, input: &Input) -> bool {
    let is_waiting =
        |test: &TestResult| test.cause.as_deref() == Some(CONFLICT) && input.approved_for.is_none();
    result.results.iter().all(|test| test.status != Status::NotGraded || is_waiting(test))
}

fn mark_conflict(test: &mut TestResult) {
    test.status = Status::NotGraded;
    test.cause = Some(CONFLICT.to_owned());
    test.reason =
        Some("Two runs of this test under the same conditions had different verdicts.".to_owned());
    test.seed = None;
    test.report = None;
    test.loses_data = false;
}
