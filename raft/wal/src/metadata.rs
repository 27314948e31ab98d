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
use raft::core::{Durable, Entry, Hard, Index, Saved, Term, Write};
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
    hard: Hard,
    kept: KeptSnapshots,
    /// The index and term of the last entry that a snapshot covers.
    base: (Index, Term),
    /// For each term among the entries after `base`, its first index and the term itself.
    terms: VecDeque<(Index, Term)>,
    /// The size of each of these entries in the log, in bytes.
    sizes: VecDeque<u32>,
    /// The sum of `sizes`.
    bytes: u64,
}

impl LogMetadata {
    pub(crate) fn new(saved: &Saved, snapshots: KeptSnapshots) -> LogMetadata {
        let mut metadata = LogMetadata {
            hard: saved.hard,
            kept: snapshots,
            base: saved.log.base(),
            ..LogMetadata::default()
        };
        for entry in saved.log.entries() {
            metadata.push(entry);
        }
        metadata
    }

    /// Returns the total size in bytes of the entries that no snapshot covers.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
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
                self.hard = *hard;
                Record::Hard(*hard).encode(out);
            }
            Write::Log(change) => {
                let from = change.from.clamp(self.base.0 + 1, self.last().0 + 1);
                // An entry replaces everything from its index on, so a separate record is needed
                // only if there is no new entry.
                if change.entries.is_empty() {
                    Record::Truncate { from }.encode(out);
                }

                self.truncate(from);
                for (entry, index) in change.entries.iter().zip(from..) {
                    Record::Entry { index, term: entry.term, command: entry.command.as_deref() }
                        .encode(out);
                    self.push(entry);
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
                    self.compact(last_entry.0);
                } else {
                    Record::Reset { index: last_entry.0, term: last_entry.1 }.encode(out);
                    (self.sizes, self.terms, self.bytes) = (VecDeque::new(), VecDeque::new(), 0);
                }
                self.base = last_entry;
            }
            // The snapshot's record already excluded the covered entries. Their segments can now be
            // deleted.
            Write::Compact { .. } => {}
        }

        Ok(())
    }

    fn push(&mut self, entry: &Entry) {
        let index = self.base.0 + self.sizes.len() as Index + 1;
        if self.terms.back().is_none_or(|(_, term)| *term != entry.term) {
            self.terms.push_back((index, entry.term));
        }

        // An entry's record has a one-byte kind and three 8-byte fields before the command.
        let size = 25 + entry.command.as_ref().map_or(0, Vec::len);
        self.sizes.push_back(u32::try_from(size).unwrap_or(u32::MAX));
        self.bytes += u64::from(*self.sizes.back().unwrap_or(&0));
    }

    /// Truncates the log at index `from`, inclusive.
    fn truncate(&mut self, from: Index) {
        let keep = (from - self.base.0 - 1) as usize;
        self.bytes -= self.sizes.drain(keep..).map(u64::from).sum::<u64>();
        while self.terms.back().is_some_and(|(first, _)| *first >= from) {
            self.terms.pop_back();
        }
    }

    /// Removes the entries up to `index`.
    fn compact(&mut self, index: Index) {
        let covered = (index - self.base.0) as usize;
        self.bytes -= self.sizes.drain(..covered).map(u64::from).sum::<u64>();
        while self.terms.get(1).is_some_and(|(first, _)| *first <= index + 1) {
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
