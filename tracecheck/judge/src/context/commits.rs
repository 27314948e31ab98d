//! The run's commits, as recorded by the leaders (CoordCommit).
//!
//! Rules ask whether an entry was committed, and whether a server could have known it. An index can
//! be committed more than once, because a new leader may commit it again. A commit is dropped as a
//! duplicate if a commit of the same entry, in the same or an earlier term, happened before it.

use crate::order::Order;
use rustc_hash::FxHashMap;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use tracecheck_schema::{Index, Server, Stamp, Term};

/// A CoordCommit record.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Commit {
    pub(crate) at: Stamp,
    pub(crate) server: Server,
    /// The leader's term.
    pub(crate) term: Term,
    pub(crate) index: Index,
    pub(crate) entry_term: Term,
    pub(crate) operation: u64,
}

/// The commits, keyed by index. Most indexes are committed once, so additional commits are stored
/// separately.
#[derive(Clone, Debug, Default)]
pub(crate) struct Commits {
    first_commits: BTreeMap<Index, Commit>,
    other_commits: FxHashMap<Index, Vec<Commit>>,
    /// Entries up to this index may have been committed before the trace began, so their commits
    /// are not recorded.
    initial: Index,
}

impl Commits {
    /// Adds a commit. Duplicates of earlier commits are ignored, so that memory use is proportional
    /// to the log.
    pub(crate) fn add(&mut self, commit: Commit, order: &Order) {
        let is_duplicate = self.at(commit.index).any(|other| {
            (other.entry_term, other.operation) == (commit.entry_term, commit.operation)
                && other.term <= commit.term
                && order.happens_before(other.at, commit.at)
        });
        if is_duplicate {
            return;
        }

        match self.first_commits.entry(commit.index) {
            Entry::Vacant(slot) => {
                slot.insert(commit);
            }
            Entry::Occupied(_) => self.other_commits.entry(commit.index).or_default().push(commit),
        }
    }

    /// Notes that entries up to this index may have been committed before the trace began.
    pub(super) fn add_initial(&mut self, index: Index) {
        self.initial = self.initial.max(index);
    }

    /// Whether this index may have been committed before the trace began.
    pub(crate) fn predates_trace(&self, index: Index) -> bool {
        index <= self.initial
    }

    /// Iterates over the commits at an index.
    pub(crate) fn at(&self, index: Index) -> impl Iterator<Item = &Commit> {
        let others =
            if self.other_commits.is_empty() { None } else { self.other_commits.get(&index) };
        self.first_commits.get(&index).into_iter().chain(others.into_iter().flatten())
    }

    /// Iterates over the commits at or after an index, in index order.
    pub(crate) fn starting_at(&self, index: Index) -> impl Iterator<Item = &Commit> {
        self.first_commits.range(index..).flat_map(|(index, _)| self.at(*index))
    }

    /// Whether this index or a later one was committed before the record `at`.
    pub(crate) fn committed_before(&self, index: Index, at: Stamp, order: &Order) -> bool {
        self.starting_at(index).any(|commit| order.happens_before(commit.at, at))
    }

    /// Returns the highest committed index, or 0 if there is none.
    pub(crate) fn last(&self) -> Index {
        self.first_commits.last_key_value().map_or(0, |(index, _)| *index)
    }
}
