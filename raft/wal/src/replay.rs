//! Replays log records to restore the term, the vote, the entries and the snapshots.
//!
//! Invariants
//! - `entries` contains the entries after `prev_entry`, without a gap.
//! - Entries that the newest snapshot covers are kept until the end, because the older snapshot
//!   needs them if the newest one is damaged.
//!
//! This module reads no files. The caller checks the snapshots.

use crate::record::{KeptSnapshots, Record};
use crate::{Descriptor, Fault};
use raft::core::{Entry, Hard, Index, Log, Saved, Term};

/// The state after the records processed so far.
#[derive(Debug, Default)]
pub struct Replay {
    hard: Hard,
    kept: KeptSnapshots,
    /// The index and term of the entry before the first of `entries`. The term is 0 if it is
    /// unknown.
    prev_entry: (Index, Term),
    entries: Vec<Entry>,
    has_records: bool,
}

/// A server's starting state, and the snapshots that it retains.
#[derive(Default)]
pub struct RecoveredState {
    pub(crate) saved: Saved,
    pub(crate) kept: KeptSnapshots,
}

impl Replay {
    pub(crate) fn hard(&self) -> Hard {
        self.hard
    }

    pub(crate) fn kept(&self) -> KeptSnapshots {
        self.kept.clone()
    }

    pub(crate) fn last_index(&self) -> Index {
        self.prev_entry.0 + self.entries.len() as Index
    }

    /// Applies the next record. Returns an error if it is inconsistent with the preceding ones.
    pub fn apply(&mut self, record: Record<'_>) -> Result<(), Fault> {
        match record {
            Record::SegmentStart { index, term } if !self.has_records => {
                self.prev_entry = (index, term)
            }
            Record::SegmentStart { index, .. } if index != self.last_index() => {
                let last = self.last_index();
                return Err(format!(
                    "the log ends at index {last}, but should end at index {index}"
                )
                .into());
            }
            Record::SegmentStart { .. } | Record::Continues => {}
            Record::Hard(hard) => self.hard = hard,
            Record::Entry { index, term, command } => {
                self.truncate(index)?;
                self.entries.push(Entry { term, command: command.map(<[u8]>::to_vec) });
            }
            Record::Truncate { from } => self.truncate(from)?,
            Record::Snapshots(snapshots) => self.kept = snapshots,
            Record::Reset { index, term } => {
                self.prev_entry = (index, term);
                self.entries.clear();
            }
        }

        self.has_records = true;
        Ok(())
    }

    /// Truncates the log at index `from`, inclusive.
    fn truncate(&mut self, from: Index) -> Result<(), Fault> {
        if from == 0 || from - 1 > self.last_index() {
            return Err(format!("entry {from} does not follow entry {}", self.last_index()).into());
        }

        if from <= self.prev_entry.0 {
            // The preceding entry was in a deleted segment, so a snapshot covers it.
            self.prev_entry = (from - 1, 0);
            self.entries.clear();
        }
        self.entries.truncate((from - 1 - self.prev_entry.0) as usize);
        Ok(())
    }

    /// Returns the state based on the newest snapshot that `check` accepts. If it has to fall back
    /// to an older state, calls `warn` with the reason.
    pub fn finish(
        self,
        mut check: impl FnMut(&Descriptor) -> Result<(), String>,
        mut warn: impl FnMut(&str),
    ) -> Result<RecoveredState, String> {
        let mut rejection = String::new();
        let KeptSnapshots { newest, older } = self.kept.clone();
        // Without an older snapshot, the fallback works only if the log is complete from index 1.
        let fallbacks = [
            (newest, self.kept.clone()),
            (older.clone(), KeptSnapshots { newest: older, older: None }),
        ];

        for (index, (snapshot, snapshots)) in fallbacks.into_iter().enumerate() {
            let base = snapshot.as_ref().map_or((0, 0), |snapshot| (snapshot.index, snapshot.term));
            if self.prev_entry.0 > base.0 {
                let reason =
                    format!("the log is missing entries {} to {}", base.0 + 1, self.prev_entry.0);
                return Err(if rejection.is_empty() {
                    reason
                } else {
                    format!("{rejection}, and {reason}")
                });
            }

            match snapshot.as_ref().map_or(Ok(()), &mut check) {
                Ok(()) => {
                    if !rejection.is_empty() {
                        warn(&rejection);
                    }
                    return Ok(self.into_state(base, snapshots));
                }
                Err(error) if index == 0 => rejection = error,
                Err(error) => return Err(format!("{rejection}, and {error}")),
            }
        }
        Err(rejection)
    }

    fn into_state(mut self, base: (Index, Term), snapshots: KeptSnapshots) -> RecoveredState {
        let covered = (base.0 - self.prev_entry.0).min(self.entries.len() as Index);
        self.entries.drain(..covered as usize);
        let snap = snapshots.newest.as_ref().map(Descriptor::to_snap);
        RecoveredState {
            saved: Saved { hard: self.hard, snap, log: Log::after(base, self.entries) },
            kept: snapshots,
        }
    }
}
