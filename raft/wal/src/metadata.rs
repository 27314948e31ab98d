//! The log metadata that the writer keeps in memory: the terms and sizes of the entries, without
//! the commands.
//!
//! Invariants
//! - It reports the same durable state as [`raft::storage::durable`] would for the complete
//!   contents.
//! - Both the terms and the first indexes in `terms` increase.
//!
//! The metadata contains no commands.

use crate::Descriptor;
use crate::Fault;
use crate::record::{KeptSnapshots, Record};
use raft::core::{Change, Durable, Hard, Index, Term, Write};
use std::collections::VecDeque;

/// The state at the start of a segment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Summary {
    pub(crate) hard: Hard,
    pub(crate) last: (Index, Term),
    pub(crate) kept: KeptSnapshots,
}

impl Summary {
    /// Appends the summary's records to `out`.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        Record::SegmentStart { index: self.last.0, term: self.last.1 }.encode(out);
        Record::Hard(self.hard).encode(out);
        Record::Snapshots(self.kept.clone()).encode(out);
    }
}

/// A server's log metadata after all writes so far, durable or not.
#[derive(Debug, Default)]
pub(crate) struct LogMetadata {
    pub(crate) hard: Hard,
    pub(crate) kept: KeptSnapshots,
    /// The index and term of the last entry that a snapshot covers.
    pub(crate) base: (Index, Term),
    /// For each term among the entries after `base`, its first index and the term itself.
    terms: VecDeque<(Index, Term)>,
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
        let count = self.last().0.saturating_sub(index) as usize;
        self.sizes.iter().rev().take(count).copied().map(u64::from).sum()
    }

    /// Returns the lowest index after which the entries total at most `bytes`.
    pub(crate) fn tail_start(&self, mut bytes: u64) -> Index {
        let fits =
            |size: &&u32| bytes.checked_sub((**size).into()).map(|rest| bytes = rest).is_some();
        self.last().0 - self.sizes.iter().rev().take_while(fits).count() as Index
    }

    pub(crate) fn kept(&self) -> &KeptSnapshots {
        &self.kept
    }

    pub(crate) fn last(&self) -> (Index, Term) {
        let index = self.base.0 + self.sizes.len() as Index;
        (index, self.term_at(index).unwrap_or(self.base.1))
    }

    pub(crate) fn summary(&self) -> Summary {
        Summary { hard: self.hard, last: self.last(), kept: self.kept.clone() }
    }

    /// Returns the state that will be durable once all writes so far are synced.
    pub(crate) fn durable(&self) -> Durable {
        let snap = self.kept.newest.as_ref().map_or(0, |newest| newest.index);
        Durable { hard: self.hard, last: self.last(), snap }
    }

    /// Applies a write and appends its records to `out`. Returns an error if the write is invalid.
    pub(crate) fn write(&mut self, write: &Write, out: &mut Vec<u8>) -> Result<(), Fault> {
        match write {
            Write::Hard(hard) => {
                let Hard { term, vote } = self.hard;
                if hard.term < term || (hard.term == term && vote.is_some() && hard.vote != vote) {
                    return Err(format!("{hard:?} cannot follow {:?}", self.hard).into());
                }
                self.hard = *hard;
                Record::Hard(*hard).encode(out);
            }
            Write::Log(change) => {
                self.check(change)?;
                let from = change.from;
                // An entry replaces everything from its index on, so a separate record is needed
                // only if there is no new entry.
                if change.entries.is_empty() {
                    Record::Truncate { from }.encode(out);
                }

                self.truncate(from);
                for (entry, index) in change.entries.iter().zip(from..) {
                    Record::Entry { index, term: entry.term, command: entry.command.as_deref() }
                        .encode(out);
                    self.push(entry.term, entry.command.as_deref());
                }
            }
            Write::Snapshot(snap) => {
                let newest = Descriptor::from_snap(snap)?;
                if self.kept.newest.as_ref().is_some_and(|current| current.index >= newest.index) {
                    return Err(Fault::Damaged(format!(
                        "the snapshot at index {} is not newer than the previous one",
                        snap.index
                    )));
                }

                let last_entry = (newest.index, newest.term);
                self.kept = KeptSnapshots { newest: Some(newest), older: self.kept.newest.take() };
                Record::Snapshots(self.kept.clone()).encode(out);

                // From now on, a restart begins with this snapshot.
                if self.term_at(last_entry.0) == Some(last_entry.1) {
                    self.compact(last_entry);
                } else {
                    Record::Reset { index: last_entry.0, term: last_entry.1 }.encode(out);
                    self.reset(last_entry);
                }
            }
            // The snapshot's record already excluded the covered entries. Their segments can now be
            // deleted.
            Write::Compact { .. } => {}
        }

        Ok(())
    }

    /// Checks that a change leaves no gap, spares the snapshot, and keeps the terms in order.
    fn check(&self, Change { from, entries }: &Change) -> Result<(), Fault> {
        let Some(previous) = from.checked_sub(1).and_then(|index| self.term_at(index)) else {
            let (first, last) = (self.base.0 + 1, self.last().0);
            return Err(format!("cannot write entry {from} to a log of {first} to {last}").into());
        };
        if !std::iter::once(previous).chain(entries.iter().map(|entry| entry.term)).is_sorted() {
            return Err(format!("the terms of the entries from index {from} on decrease").into());
        }
        Ok(())
    }

    /// Removes all entries. The log continues after `base`.
    pub(crate) fn reset(&mut self, base: (Index, Term)) {
        (self.base, self.sizes, self.terms, self.bytes) =
            (base, VecDeque::new(), VecDeque::new(), 0);
    }

    pub(crate) fn push(&mut self, term: Term, command: Option<&[u8]>) {
        let index = self.base.0 + self.sizes.len() as Index + 1;
        if self.terms.back().is_none_or(|(_, last)| *last != term) {
            self.terms.push_back((index, term));
        }

        // An entry's record has a one-byte kind and three 8-byte fields before the command.
        let size = 25 + command.map_or(0, <[u8]>::len);
        self.sizes.push_back(u32::try_from(size).unwrap_or(u32::MAX));
        self.bytes += u64::from(*self.sizes.back().unwrap_or(&0));
    }

    /// Truncates the log at index `from`, inclusive.
    pub(crate) fn truncate(&mut self, from: Index) {
        let keep = (from - self.base.0 - 1) as usize;
        self.bytes -= self.sizes.drain(keep..).map(u64::from).sum::<u64>();
        while self.terms.back().is_some_and(|(first, _)| *first >= from) {
            self.terms.pop_back();
        }
    }

    /// Removes the entries up to `base`.
    pub(crate) fn compact(&mut self, base: (Index, Term)) {
        let covered = self.sizes.len().min((base.0 - self.base.0) as usize);
        self.base = base;
        self.bytes -= self.sizes.drain(..covered).map(u64::from).sum::<u64>();
        while self.terms.get(1).is_some_and(|(first, _)| *first - 1 <= base.0) {
            self.terms.pop_front();
        }
    }

    fn term_at(&self, index: Index) -> Option<Term> {
        if index <= self.base.0 || index > self.base.0 + self.sizes.len() as Index {
            return (index == self.base.0).then_some(self.base.1);
        }
        let run = self.terms.partition_point(|(first, _)| *first <= index).checked_sub(1)?;
        self.terms.get(run).map(|(_, term)| *term)
    }
}
