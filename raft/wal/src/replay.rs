//! Replays log records to restore the term, the vote, the snapshots, and the terms and sizes of the
//! entries. Their commands stay on disk.
//!
//! Invariants
//! - The entries follow the log's base without a gap.
//! - Entries that the newest snapshot covers are kept until the end, because the older snapshot
//!   needs them if the newest one is damaged.
//!
//! This module reads no files. The caller checks the snapshots.

use crate::metadata::LogMetadata;
use crate::record::{KeptSnapshots, Record};
use crate::{Descriptor, Fault};
use raft::core::{Hard, Index, Log, Saved, Term};

/// The state after the records processed so far.
#[derive(Debug, Default)]
pub struct Replay {
    /// The term of its base is 0 if it is unknown.
    log: LogMetadata,
    has_records: bool,
}

/// A server's starting state, without its entries.
#[derive(Default)]
pub struct RecoveredState {
    pub(crate) saved: Saved,
    pub(crate) metadata: LogMetadata,
}

impl Replay {
    pub(crate) fn hard(&self) -> Hard {
        self.log.hard
    }

    pub(crate) fn kept(&self) -> KeptSnapshots {
        self.log.kept.clone()
    }

    pub(crate) fn last_index(&self) -> Index {
        self.log.last().0
    }

    /// Applies the next record. Returns an error if it is inconsistent with the preceding ones.
    pub fn apply(&mut self, record: Record<'_>) -> Result<(), Fault> {
        match record {
            Record::SegmentStart { index, term } if !self.has_records => {
                self.log.reset((index, term))
            }
            Record::SegmentStart { index, .. } if index != self.last_index() => {
                let last = self.last_index();
                return Err(format!(
                    "the log ends at index {last}, but should end at index {index}"
                )
                .into());
            }
            Record::SegmentStart { .. } | Record::Continues => {}
            Record::Hard(hard) => self.log.hard = hard,
            Record::Entry { index, term, command } => {
                self.truncate(index)?;
                self.log.push(term, command);
            }
            Record::Truncate { from } => self.truncate(from)?,
            Record::Snapshots(snapshots) => self.log.kept = snapshots,
            Record::Reset { index, term } => self.log.reset((index, term)),
        }

        self.has_records = true;
        Ok(())
    }

    /// Truncates the log at index `from`, inclusive.
    fn truncate(&mut self, from: Index) -> Result<(), Fault> {
        if from == 0 || from - 1 > self.last_index() {
            return Err(format!("entry {from} does not follow entry {}", self.last_index()).into());
        }

        if from <= self.log.base.0 {
            // The preceding entry was in a deleted segment, so a snapshot covers it.
            self.log.reset((from - 1, 0));
        }
        self.log.truncate(from);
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
        let KeptSnapshots { newest, older } = self.log.kept.clone();
        // Without an older snapshot, the fallback works only if the log is complete from index 1.
        let fallbacks = [
            (newest, self.log.kept.clone()),
            (older.clone(), KeptSnapshots { newest: older, older: None }),
        ];

        for (index, (snapshot, snapshots)) in fallbacks.into_iter().enumerate() {
            let base = snapshot.as_ref().map_or((0, 0), |snapshot| (snapshot.index, snapshot.term));
            if self.log.base.0 > base.0 {
                let reason =
                    format!("the log is missing entries {} to {}", base.0 + 1, self.log.base.0);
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
        self.log.compact(base);
        let snap = snapshots.newest.as_ref().map(Descriptor::to_snap);
        self.log.kept = snapshots;
        let saved = Saved { hard: self.log.hard, snap, log: Log::after(base, Vec::new()) };
        RecoveredState { saved, metadata: self.log }
    }
}
