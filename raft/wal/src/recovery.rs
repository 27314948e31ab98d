//! The kit's side of `recover.rs`: records which batches recovery has accepted and where the log
//! ends.
//!
//! Invariant: `tail` is the position after the last accepted batch.
//!
//! This module does not decide whether a batch is valid.

use crate::Fault;
use crate::segment::{Batch, HEAD, Segment};
use serde::{Deserialize, Serialize};

/// No log reaches this batch number. The limit leaves the writer room to keep counting.
const MAX_BATCH_NUMBER: u64 = u64::MAX / 2;

/// The end of the log, and the information that the writer needs to resume there.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tail {
    /// The number of the segment that the next batch is written to.
    pub segment: u64,
    /// The offset of the next batch in that segment.
    pub at: usize,
    /// The number of the next batch; 0 until a batch has been accepted.
    pub next: u64,
    /// The segment and offset of the first batch whose sync is not known to have completed. That
    /// batch is readable, but might not have reached the disk.
    pub unproven: (u64, usize),
    /// The offsets of leftover batches in this segment. They must be erased; otherwise one of them
    /// could be mistaken for the successor of a newly written batch.
    pub leftovers: Vec<usize>,
    /// The highest commit index recorded in the log.
    pub committed: u64,
}

/// Durable data is missing, or the log contains data that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Damage {
    /// The segment number.
    pub segment: u64,
    /// The offset in the segment.
    pub at: usize,
    /// The kind of damage.
    pub what: Fault,
}

/// Processes the records of a valid batch. Returns an error if they are invalid.
type BatchHandler<'a> = dyn FnMut(&Segment, &Batch<'_>) -> Result<(), Fault> + 'a;

/// The state of a recovery in progress.
pub struct Recovery<'a> {
    /// The end of the accepted part of the log.
    pub tail: Tail,
    on_batch: &'a mut BatchHandler<'a>,
}

impl<'a> Recovery<'a> {
    /// Creates a recovery positioned before the first segment. `on_batch` is called with each
    /// accepted batch.
    pub fn new(on_batch: &'a mut BatchHandler<'a>) -> Recovery<'a> {
        Recovery { tail: Tail::default(), on_batch }
    }

    /// Moves to a segment in which the log continues. The next batch is expected at its start.
    pub fn enter(&mut self, segment: &Segment) {
        self.tail.segment = segment.number;
        self.tail.at = HEAD;
    }

    /// Accepts a valid batch. The next one is expected after it.
    ///
    /// # Errors
    /// Returns an error if the batch's numbers are out of range, or if its records are invalid or
    /// inconsistent with the preceding ones.
    pub fn accept(&mut self, segment: &Segment, batch: &Batch<'_>) -> Result<(), Damage> {
        if batch.number.max(batch.durable) > MAX_BATCH_NUMBER {
            return Err(self.damage("a batch number is out of range"));
        }
        (self.on_batch)(segment, batch).map_err(|fault| self.damage(fault))?;
        let tail = &mut self.tail;
        // If this batch was written after its predecessor was durable, it proves that all earlier
        // batches are, and becomes the first unproven one.
        if batch.durable + 1 == batch.number {
            tail.unproven = (segment.number, batch.begin);
        }
        tail.at = batch.end;
        tail.next = batch.number + 1;
        tail.committed = tail.committed.max(batch.committed);
        Ok(())
    }

    /// Reports damage at the position where the next batch is expected.
    pub fn damage(&self, fault: impl Into<Fault>) -> Damage {
        Damage { segment: self.tail.segment, at: self.tail.at, what: fault.into() }
    }
}
