//! A breadth-first search through all states, so the first history that violates a property is a
//! shortest one.
//!
//! A state of the cluster is encoded as a *row* of numbers (see `States`). A *history* is the
//! sequence of actions that leads to a state.
//!
//! The search stores every state, along with the state from which it was first reached. States are
//! compared in full rather than by hash, so two different states are never confused.

use crate::actions::{Action, ServerAction};
use crate::bounds::Bounds;
use crate::properties::PropertyViolation;
use crate::states::States;
use hashbrown::HashTable;
use rustc_hash::{FxBuildHasher, FxHashSet};
use scenario::ExplorationProgress;
use std::hash::BuildHasher;

/// The result of a search.
pub enum SearchResult {
    /// The search visited every state within the bounds and found no violation. Contains some
    /// sample histories and the last one.
    NoViolation(Vec<Vec<Action>>),
    /// A shortest history that violates a property.
    Counterexample(Vec<Action>, PropertyViolation),
    /// The search stopped at the maximum number of states or actions without finding a violation.
    /// Contains a description of its progress.
    Unfinished(String),
}

/// The visited set. States are numbered from 0.
struct VisitedSet {
    /// The rows of the states, concatenated.
    rows: Vec<u32>,
    /// The end of each row.
    row_ends: Vec<u64>,
    /// The state from which each state was first reached.
    parents: Vec<u32>,
    /// The state numbers, indexed by row hash.
    table: HashTable<u32>,
    hasher: FxBuildHasher,
}

impl VisitedSet {
    fn new() -> VisitedSet {
        VisitedSet {
            rows: vec![],
            row_ends: vec![],
            parents: vec![],
            table: HashTable::new(),
            hasher: FxBuildHasher,
        }
    }

    fn row(&self, number: u32) -> &[u32] {
        row(&self.rows, &self.row_ends, number)
    }

    fn len(&self) -> u32 {
        self.parents.len() as u32
    }

    /// Adds a state. Returns `false` if it has been visited before.
    fn add(&mut self, new_row: &[u32], parent: u32) -> bool {
        let hash = self.hasher.hash_one(new_row);
        let VisitedSet { rows, row_ends, parents, table, hasher } = self;
        if table.find(hash, |number| row(rows, row_ends, *number) == new_row).is_some() {
            return false;
        }
        let number = parents.len() as u32;
        rows.extend_from_slice(new_row);
        row_ends.push(rows.len() as u64);
        parents.push(parent);
        table.insert_unique(hash, number, |number| hasher.hash_one(row(rows, row_ends, *number)));
        true
    }
}

/// Like [`VisitedSet::row`], for callers that have borrowed the set's other fields.
fn row<'a>(rows: &'a [u32], row_ends: &[u64], number: u32) -> &'a [u32] {
    let start = if number == 0 { 0 } else { row_ends[number as usize - 1] };
    &rows[start as usize..row_ends[number as usize] as usize]
}

/// The number of states between calls to `progress`.
const PROGRESS_INTERVAL: u32 = 1 << 15;

/// A search in progress.
struct Search<'a> {
    bounds: &'a Bounds,
    states: States,
    visited: VisitedSet,
    stats: ExplorationProgress,
    /// The hashes of the observable part of each state, if a digest is requested.
    observable_hashes: Option<FxHashSet<u64>>,
}

/// Searches within the bounds. If `digest` is set, also computes a digest of all observable
/// behaviour. If no violation is found, returns `samples` histories spread across the visited
/// states, plus the last one.
pub fn search(
    bounds: &Bounds,
    digest: bool,
    samples: u32,
    progress: &mut dyn FnMut(&ExplorationProgress),
) -> (ExplorationProgress, SearchResult) {
    let (states, initial_row) = match States::new(bounds) {
        Ok(states) => states,
        Err(violation) => {
            return (
                ExplorationProgress::default(),
                SearchResult::Counterexample(Vec::new(), violation),
            );
        }
    };

    let stats = ExplorationProgress::default();
    let observable_hashes = if digest { Some(FxHashSet::default()) } else { None };
    let mut search =
        Search { bounds, states, visited: VisitedSet::new(), stats, observable_hashes };
    search.visit(&initial_row, 0);
    let result = search.run(samples, progress);

    search.update_statistics();
    if let Some(observed) = &search.observable_hashes {
        let sum = observed.iter().fold(0, |sum, hash| sum ^ hash);
        search.stats.observed = Some((observed.len() as u64, format!("{sum:016x}")));
    }
    (search.stats, result)
}

/// Follows a single history for up to `attempts` actions, which reaches depths that a search
/// cannot. `choose` returns a number below its argument.
pub fn random_history(
    bounds: &Bounds,
    attempts: usize,
    choose: &mut dyn FnMut(usize) -> usize,
) -> Result<Vec<Action>, PropertyViolation> {
    let (mut states, mut row) = States::new(bounds)?;
    let mut path = Vec::new();
    let mut actions = Vec::new();
    let mut successor = Vec::new();
    for _ in 0..attempts {
        states.actions(&row, &mut actions);
        if actions.is_empty() {
            break;
        }

        // Prefer progress, because the budget would otherwise be spent before the first election.
        let action = actions[choose(actions.len())];
        let is_progress =
            matches!(action, Action::Deliver(_) | Action::Server(_, ServerAction::Sync(_)));
        if (is_progress || choose(4) == 0) && states.next_state(&row, action, &mut successor)? {
            path.push(action);
            std::mem::swap(&mut row, &mut successor);
        }
    }
    Ok(path)
}

impl Search<'_> {
    fn run(
        &mut self,
        samples: u32,
        progress: &mut dyn FnMut(&ExplorationProgress),
    ) -> SearchResult {
        // States are numbered in the order of discovery, so the visited set is also the queue.
        // The states before `level_end` are at most `depth` actions away from the initial one.
        let mut level_end = 1;
        let mut next = 0;
        let mut actions = Vec::new();
        let mut current = Vec::new();
        let mut successor = Vec::new();

        while next < self.visited.len() {
            if next == level_end {
                self.stats.depth += 1;
                level_end = self.visited.len();
                if let Some(reason) = self.check_depth_limit() {
                    return SearchResult::Unfinished(reason);
                }
            }

            // Visit every successor of the next state.
            current.clear();
            current.extend_from_slice(self.visited.row(next));
            self.states.actions(&current, &mut actions);
            for &action in &actions {
                match self.states.next_state(&current, action, &mut successor) {
                    // The action changes nothing.
                    Ok(false) => {}
                    Ok(true) => {
                        self.stats.steps += 1;
                        self.visit(&successor, next);
                    }
                    Err(violation) => {
                        let mut path = history(&mut self.states, &self.visited, next);
                        path.push(action);
                        self.stats.depth = path.len() as u32;
                        return SearchResult::Counterexample(path, violation);
                    }
                }
            }

            next += 1;
            scenario::report_progress();
            self.stats.open = u64::from(self.visited.len() - next);
            if next.is_multiple_of(PROGRESS_INTERVAL) {
                self.update_statistics();
                progress(&self.stats);
            }
            if let Some(reason) = self.check_state_limit() {
                return SearchResult::Unfinished(reason);
            }
        }

        SearchResult::NoViolation(self.sample_histories(samples))
    }

    /// Returns the histories of `samples` evenly spaced states, and that of the last state.
    fn sample_histories(&mut self, samples: u32) -> Vec<Vec<Action>> {
        let last = u64::from(self.visited.len() - 1);
        let count = u64::from(samples) + 1;
        (1..=count)
            .map(|sample| history(&mut self.states, &self.visited, (last * sample / count) as u32))
            .collect()
    }

    fn visit(&mut self, row: &[u32], parent: u32) {
        let is_new = self.visited.add(row, parent);
        if is_new && let Some(observed) = &mut self.observable_hashes {
            observed.insert(self.states.observable(row));
        }
    }

    fn check_depth_limit(&self) -> Option<String> {
        let depth = u64::from(self.stats.depth);
        let max_depth = self.bounds.get("depth");
        if max_depth == 0 || depth < max_depth {
            return None;
        }
        Some(format!("all histories of up to {depth} actions were covered, but not longer ones"))
    }

    fn check_state_limit(&self) -> Option<String> {
        let states = self.visited.len();
        if u64::from(states) < self.bounds.get("states") || self.stats.open == 0 {
            return None;
        }
        Some(format!(
            "the search stopped at {states} states; all histories of up to {} actions were \
             covered, but not longer ones",
            self.stats.depth
        ))
    }

    fn update_statistics(&mut self) {
        self.stats.states = u64::from(self.visited.len());
        self.states.report_counts(&mut self.stats);
    }
}

/// Returns the actions that lead to a state. Only each state's parent is stored, so this finds each
/// action again by trying all of the parent's actions.
fn history(states: &mut States, visited: &VisitedSet, mut number: u32) -> Vec<Action> {
    let mut path = Vec::new();
    let mut actions = Vec::new();
    let mut successor = Vec::new();
    while number > 0 {
        let parent = visited.parents[number as usize];
        let row = visited.row(parent).to_vec();
        states.actions(&row, &mut actions);
        for &action in &actions {
            let has_changed = states.next_state(&row, action, &mut successor) == Ok(true);
            if has_changed && successor == visited.row(number) {
                path.push(action);
                break;
            }
        }
        number = parent;
    }
    path.reverse();
    path
}
