//! The log metadata that the writer keeps in memory: the terms and sizes of the entries, without
//! the commands.
//!
//! Invariants
//! - It reports the same durable state as [`raft::storage::durable`] would for the complete
//!   contents.
//! - Both the terms and the indexes in `term_starts` increase.
//!
//! The metadata contains no commands.

use crate::Descriptor;
use crate::Fault;
use crate::record::{KeptSnapshots, Record};
use raft::core::{Change, Durable, Hard, Index, Term, Write};
use std::collections::VecDeque;

/// The size of an entry's record without its command: a one-byte kind and three 8-byte fields.
const ENTRY_OVERHEAD_BYTES: usize = 25;

/// The index and term of a log entry. The default is the position before the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Position {
    pub(crate) index: Index,
    pub(crate) term: Term,
}

impl From<Position> for (Index, Term) {
    fn from(Position { index, term }: Position) -> (Index, Term) {
        (index, term)
    }
}

/// The state at the start of a segment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Summary {
    pub(crate) hard: Hard,
    pub(crate) last: Position,
    pub(crate) kept: KeptSnapshots,
}

impl Summary {
    /// Appends the summary's records to `out`.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        Record::SegmentStart { index: self.last.index, term: self.last.term }.encode(out);
        Record::Hard(self.hard).encode(out);
        Record::Snapshots(self.kept.clone()).encode(out);
    }
}

/// A server's log metadata after all writes so far, durable or not.
#[derive(Debug, Default)]
pub(crate) struct LogMetadata {
    pub(crate) hard: Hard,
    pub(crate) kept: KeptSnapshots,
    /// The last entry that a snapshot covers.
    pub(crate) base: Position,
    /// The first entry of each term among the entries after `base`.
    term_starts: VecDeque<Position>,
    /// The size of each of these entries in the log, in bytes.
    sizes: VecDeque<u32>,
    /// The sum of `sizes`.
    bytes: u64,
}

impl LogMetadata {
    /// Returns the total size in bytes of the entries that no snapshot covers.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the total size in bytes of the entries after `index`.
    pub(crate) fn bytes_after(&self, index: Index) -> u64 {
        let count = self.last_index().saturating_sub(index) as usize;
        self.sizes.iter().rev().take(count).copied().map(u64::from).sum()
    }

    /// Returns the lowest index after which the entries total at most `bytes`.
    pub(crate) fn tail_start(&self, bytes: u64) -> Index {
        let mut start = self.last_index();
        let mut total = 0;
        for size in self.sizes.iter().rev() {
            total += u64::from(*size);
            if total > bytes {
                break;
            }
            start -= 1;
        }
        start
    }

    pub(crate) fn last_index(&self) -> Index {
        self.base.index + self.sizes.len() as Index
    }

    fn last(&self) -> Position {
        let index = self.last_index();
        Position { index, term: self.term_at(index).unwrap_or(self.base.term) }
    }

    pub(crate) fn summary(&self) -> Summary {
        Summary { hard: self.hard, last: self.last(), kept: self.kept.clone() }
    }

    /// Returns the state that will be durable once all writes so far are synced.
    pub(crate) fn durable(&self) -> Durable {
        let snap = self.kept.newest.as_ref().map_or(0, |newest| newest.index);
        Durable { hard: self.hard, last: self.last().into(), snap }
    }

    /// Applies a write and appends its records to `out`. Returns an error if the write is invalid.
    pub(crate) fn write(&mut self, write: &Write, out: &mut Vec<u8>) -> Result<(), Fault> {
        match write {
            Write::Hard(hard) => self.write_hard(*hard, out),
            Write::Log(change) => self.write_entries(change, out),
            Write::Snapshot(snap) => self.write_snapshot(Descriptor::from_snap(snap)?, out),
            // The snapshot's record already excluded the covered entries. Their segments can now be
            // deleted.
            Write::Compact { .. } => Ok(()),
        }
    }

    fn write_hard(&mut self, hard: Hard, out: &mut Vec<u8>) -> Result<(), Fault> {
        // The term never decreases, and a vote never changes within its term.
        let Hard { term, vote } = self.hard;
        if hard.term < term || (hard.term == term && vote.is_some() && hard.vote != vote) {
            return Err(format!("{hard:?} cannot follow {:?}", self.hard).into());
        }
        self.hard = hard;
        Record::Hard(hard).encode(out);
        Ok(())
    }

    fn write_entries(&mut self, change: &Change, out: &mut Vec<u8>) -> Result<(), Fault> {
        self.check(change)?;
        let from = change.from;
        // An entry replaces everything from its index on, so a separate record is needed only if
        // there is no new entry.
        if change.entries.is_empty() {
            Record::Truncate { from }.encode(out);
        }

        self.truncate(from);
        for (entry, index) in change.entries.iter().zip(from..) {
            Record::Entry { index, term: entry.term, command: entry.command.as_deref() }
                .encode(out);
            self.push(entry.term, entry.command.as_deref());
        }
        Ok(())
    }

    fn write_snapshot(&mut self, newest: Descriptor, out: &mut Vec<u8>) -> Result<(), Fault> {
        let Descriptor { index, term, .. } = newest;
        if self.kept.newest.as_ref().is_some_and(|current| current.index >= index) {
            let reason =
                format!("the snapshot at index {index} is not newer than the previous one");
            return Err(Fault::Damaged(reason));
        }
        self.kept = KeptSnapshots { newest: Some(newest), older: self.kept.newest.take() };
        Record::Snapshots(self.kept.clone()).encode(out);

        // From now on, a restart begins with this snapshot. Keep the later entries only if the log
        // agrees with it.
        if self.term_at(index) == Some(term) {
            self.compact(Position { index, term });
        } else {
            Record::Reset { index, term }.encode(out);
            self.reset(Position { index, term });
        }
        Ok(())
    }

    /// Checks that a change leaves no gap, spares the snapshot, and keeps the terms in order.
    fn check(&self, Change { from, entries }: &Change) -> Result<(), Fault> {
        let Some(previous) = from.checked_sub(1).and_then(|index| self.term_at(index)) else {
            let first = self.base.index + 1;
            let last = self.last_index();
            return Err(format!("cannot write entry {from} to a log of {first} to {last}").into());
        };
        if !std::iter::once(previous).chain(entries.iter().map(|entry| entry.term)).is_sorted() {
            return Err(format!("the terms of the entries from index {from} on decrease").into());
        }
        Ok(())
    }

    /// Removes all entries. The log continues after `base`.
    pub(crate) fn reset(&mut self, base: Position) {
        self.base = base;
        self.term_starts = VecDeque::new();
        self.sizes = VecDeque::new();
        self.bytes = 0;
    }

    /// Appends an entry.
    pub(crate) fn push(&mut self, term: Term, command: Option<&[u8]>) {
        if self.term_starts.back().is_none_or(|start| start.term != term) {
            self.term_starts.push_back(Position { index: self.last_index() + 1, term });
        }

        let size = ENTRY_OVERHEAD_BYTES + command.map_or(0, <[u8]>::len);
        let size = u32::try_from(size).unwrap_or(u32::MAX);
        self.sizes.push_back(size);
        self.bytes += u64::from(size);
    }

    /// Truncates the log at index `from`, inclusive.
    pub(crate) fn truncate(&mut self, from: Index) {
        let keep = (from - self.base.index - 1) as usize;
        self.bytes -= self.sizes.drain(keep..).map(u64::from).sum::<u64>();
        while self.term_starts.back().is_some_and(|start| start.index >= from) {
            self.term_starts.pop_back();
        }
    }

    /// Removes the entries up to `base`.
    pub(crate) fn compact(&mut self, base: Position) {
        let covered = self.sizes.len().min((base.index - self.base.index) as usize);
        self.base = base;
        self.bytes -= self.sizes.drain(..covered).map(u64::from).sum::<u64>();

        // Drop a term once its last entry, the one before the next term's start, is covered.
        while self.term_starts.get(1).is_some_and(|next| next.index - 1 <= base.index) {
            self.term_starts.pop_front();
        }
    }

    /// Returns the term of the base or of an entry after it; `None` for any other index.
    fn term_at(&self, index: Index) -> Option<Term> {
        if index == self.base.index {
            return Some(self.base.term);
        }
        if index < self.base.index || index > self.last_index() {
            return None;
        }
        // Find the last term that starts at or before the index.
        let started_terms = self.term_starts.partition_point(|start| start.index <= index);
        self.term_starts.range(..started_terms).next_back().map(|start| start.term)
    }
}
