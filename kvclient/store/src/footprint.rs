//! Estimates the results of a write before it is executed.
//!
//! Other writes may change what its conditions find, so both branches of a transaction count.

use crate::{Operation, Read, Revision, Store};

/// What the size of an operation's results depends on.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Footprint {
    /// The reads whose pairs it may return, including those of previous values in deletions.
    pub reads: Vec<Read>,
    put_count: usize,
}

impl Footprint {
    /// Returns the footprint of an operation.
    pub fn of(operation: &Operation) -> Footprint {
        let mut footprint = Footprint::default();
        footprint.add(operation);
        footprint
    }

    fn add(&mut self, operation: &Operation) {
        match operation {
            Operation::Read(read) if !read.only_count => self.reads.push(read.clone()),
            Operation::Delete(delete) if delete.previous => {
                self.reads.push(Read::of(delete.keys.clone()));
            }
            Operation::Read(_) | Operation::Delete(_) => {}
            Operation::Put(_) => self.put_count += 1,
            Operation::Txn(txn) => {
                for operation in txn.success.iter().chain(&txn.failure) {
                    self.add(operation);
                }
            }
        }
    }

    /// Returns about how many pairs a similar write adds to the results if it is executed first.
    pub fn growth(&self) -> usize {
        self.put_count.max(self.reads.len())
    }

    /// Returns an upper bound on the pairs that the reads find in this store. It visits at most
    /// `budget` keys, and then assumes that a range contains the whole store.
    pub fn max_pairs_in(&self, store: &Store, mut budget: usize) -> usize {
        let mut total: usize = 0;
        for read in &self.reads {
            let limit = read.max_pairs().min(store.version_count() as u64) as usize;
            let keys = store.keys.range(&read.keys, read.revision.unwrap_or(Revision::MAX));
            let count = keys.take(limit.min(budget)).count();
            budget -= count;
            total = total.saturating_add(if budget == 0 { limit } else { count });
        }
        total
    }
}
