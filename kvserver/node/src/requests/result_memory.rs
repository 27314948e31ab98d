//! The memory that writes reserve for their results.
//!
//! A write with large results runs as one of the pacer's few collectors. Any other reserves the
//! memory that it expects to need, so that many share a sync. Writes that are applied before it may
//! enlarge its results beyond that; this is its *excess*.

use crate::replication::{EntryResult, Executor};
use crate::requests::node_machine::NodeMachine;
use kv_store::Pair;
use std::cell::Cell;
use std::rc::Rc;
use tokio::sync::{Semaphore, SemaphorePermit};

/// The memory for the small results of writes.
pub(super) struct SmallResults {
    /// One permit stands for one pair.
    pub(super) pairs: Semaphore,
    /// The excess of all writes so far. It never decreases.
    excess_bytes: Cell<u64>,
}

impl SmallResults {
    pub(super) fn new(bytes: usize) -> SmallResults {
        SmallResults {
            pairs: Semaphore::new(bytes / size_of::<Pair>()),
            excess_bytes: Cell::new(0),
        }
    }

    /// Returns the executor for a write that has reserved memory. Its excess, together with that of
    /// all writes that are applied while it waits, may be as large as one result.
    pub(super) fn executor(self: Rc<Self>, reserved_bytes: usize) -> Executor<NodeMachine> {
        let excess_before = self.excess_bytes.get();
        Rc::new(move |machine, entry, command| {
            let used_bytes = self.excess_bytes.get() - excess_before;
            let spare_bytes = (machine.max_result_bytes as u64).saturating_sub(used_bytes) as usize;
            let limit = machine.max_result_bytes.min(reserved_bytes + spare_bytes);

            let result = machine.execute_within(entry, command, limit);
            if let EntryResult::Store(Ok(answer)) = &result {
                let excess = answer.pair_bytes().saturating_sub(reserved_bytes);
                self.excess_bytes.set(self.excess_bytes.get() + excess as u64);
            }
            result
        })
    }
}

/// The memory for the results of one write. Dropping it frees the memory.
#[derive(Default)]
pub(super) struct ResultMemory<'a> {
    pub(super) _permit: Option<SemaphorePermit<'a>>,
    /// Set if the results may not take all the memory for a response.
    pub(super) executor: Option<Executor<NodeMachine>>,
}
