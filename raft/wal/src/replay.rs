//! Replays log records to restore the term, the vote, the snapshots, and the terms and sizes of the
//! entries. Their commands stay on disk.
//!
//! Invariants
//! - The entries follow the log's base without a gap.
//! - Entries that the newest snapshot covers are kept until the end, because the older snapshot
//!   needs them if the newest one is damaged.
//!
//! This module reads no files. The caller checks the snapshots.

use crate::metadata::{LogMetadata, Position};
use crate::record::{KeptSnapshots, Record};
use crate::{Descriptor, Fault};
use raft::core::{Hard, Index, Log, Saved};

/// The state after the records processed so far.
#[derive(Debug, Default)]
pub struct Replay {
    /// The log so far. The term of its base is 0 if that entry was in a deleted segment.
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
        self.log.last_index()
    }

    /// Applies the next record. Returns an error if it is inconsistent with the preceding ones.
    pub fn apply(&mut self, record: Record<'_>) -> Result<(), Fault> {
        match record {
            // The oldest segment says where the log begins. Each later one must continue it.
            Record::SegmentStart { index, term } if !self.has_records => {
                self.log.reset(Position { index, term })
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
            Record::Reset { index, term } => self.log.reset(Position { index, term }),
        }

        self.has_records = true;
        Ok(())
    }

    /// Truncates the log at index `from`, inclusive.
    fn truncate(&mut self, from: Index) -> Result<(), Fault> {
        if from == 0 || from - 1 > self.last_index() {
            return Err(format!("entry {from} does not follow entry {}", self.last_index()).into());
        }

        if from <= self.log.base.index {
            // The preceding entry was in a deleted segment, so a snapshot covers it.
            self.log.reset(Position { index: from - 1, term: 0 });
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
        let kept = self.log.kept.clone();
        self.check_log_follows(kept.newest.as_ref())?;
        let Some(newest) = &kept.newest else { return Ok(self.into_state(kept)) };
        let Err(rejection) = check(newest) else { return Ok(self.into_state(kept)) };

        // Fall back to the older snapshot. Without one, the log must be complete from index 1.
        let older = kept.older;
        let add_rejection = |reason| format!("{rejection}, and {reason}");
        self.check_log_follows(older.as_ref()).map_err(add_rejection)?;
        if let Some(older) = &older {
            check(older).map_err(add_rejection)?;
        }
        warn(&rejection);
        Ok(self.into_state(KeptSnapshots { newest: older, older: None }))
    }

    /// Checks that no entries are missing between a snapshot and the start of the log.
    fn check_log_follows(&self, snapshot: Option<&Descriptor>) -> Result<(), String> {
        let covered = last_covered(snapshot).index;
        let base = self.log.base.index;
        if base > covered {
            return Err(format!("the log is missing entries {} to {base}", covered + 1));
        }
        Ok(())
    }

    /// Returns the state that starts from the newest of these snapshots.
    fn into_state(mut self, snapshots: KeptSnapshots) -> RecoveredState {
        let base = last_covered(snapshots.newest.as_ref());
        self.log.compact(base);
        let snap = snapshots.newest.as_ref().map(Descriptor::to_snap);
        self.log.kept = snapshots;
        let saved = Saved { hard: self.log.hard, snap, log: Log::after(base.into(), Vec::new()) };
        RecoveredState { saved, metadata: self.log }
    }
}

/// Returns the last entry that a snapshot covers, or the position before the log if there is none.
fn last_covered(snapshot: Option<&Descriptor>) -> Position {
    match snapshot {
        Some(snapshot) => Position { index: snapshot.index, term: snapshot.term },
        None => Position::default(),
    }
}
