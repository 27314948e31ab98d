//! The student's recovery, as a program. The disks and the expected results stay with the scenario.

use raft_wal::recover::recover;
use raft_wal::recovery::{Damage, Recovery, Tail};
use raft_wal::segment::{Batch, Segment, batches_read};
use scenario::program::{Entry, Function, Start};
use scenario::total_allocated;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

pub(crate) const ENTRIES: &[&dyn Entry] = &[&START, &RECOVER, &MEASURE];

pub(crate) const START: Start<(), ()> = Start { name: "start a recovery", run: |_, ()| () };

/// The result of recovering a disk.
#[derive(Serialize, Deserialize)]
pub(crate) struct RecoveryResult {
    /// The accepted batches: their numbers and records.
    pub(crate) accepted_batches: Vec<(u64, ByteBuf)>,
    pub(crate) result: Result<(), Damage>,
    pub(crate) tail: Tail,
}

/// Recovers these segments. If there is a number, the records in that batch are rejected.
pub(crate) const RECOVER: Function<(), (Vec<Segment>, Option<u64>), RecoveryResult> = Function {
    name: "recover",
    run: |(), (segments, invalid_batch)| {
        let mut accepted_batches = Vec::new();
        let mut accept = |_: &Segment, batch: &Batch<'_>| {
            if invalid_batch == Some(batch.number) {
                return Err("the batch contains an unknown kind of record".into());
            }
            accepted_batches.push((batch.number, ByteBuf::from(batch.records)));
            Ok(())
        };
        let mut log = Recovery::new(&mut accept);
        let result = recover(segments.into_iter(), &mut log);
        let tail = log.tail;
        RecoveryResult { accepted_batches, result, tail }
    },
};

/// What a recovery has cost.
#[derive(Serialize, Deserialize)]
pub(crate) struct Cost {
    /// How many times it read a batch.
    pub(crate) reads: u64,
    pub(crate) allocated_bytes: u64,
}

pub(crate) type Measure = Function<(), Vec<Segment>, Cost>;

pub(crate) const MEASURE: Measure = Function {
    name: "measure a recovery",
    run: |(), segments| {
        let mut accept = |_: &Segment, _: &Batch<'_>| Ok(());
        let mut log = Recovery::new(&mut accept);
        let before = (batches_read(), total_allocated());
        // Other checks cover the result.
        let _ = recover(segments.into_iter(), &mut log);
        Cost { reads: batches_read() - before.0, allocated_bytes: total_allocated() - before.1 }
    },
};
