//! Read-only operations that are executed in steps, with commands in between.

use crate::read::{Collector, satisfies};
use crate::record::VersionRef;
use crate::{Answer, Bytes, CommandError, Done, Keys, Operation, Pair, Revision, Store};
use std::mem::take;
use std::sync::{Arc, Weak};

/// Comparing this many bytes of a value costs about as much as visiting a key.
const BYTES_PER_KEY: usize = 4 << 10;

/// Keeps the history that was available when it was created in memory, even if it is compacted.
#[derive(Debug)]
pub struct Hold(Arc<Revision>);

impl Store {
    /// Keeps the available history in memory until the result is dropped.
    pub fn hold(&mut self) -> Hold {
        self.readers.retain(|reader| reader.strong_count() > 0);
        // Every command checks the list, so readers share an entry if they can.
        let last = self.readers.last().and_then(Weak::upgrade);
        Hold(last.filter(|floor| **floor == self.compacted).unwrap_or_else(|| {
            let floor = Arc::new(self.compacted);
            self.readers.push(Arc::downgrade(&floor));
            floor
        }))
    }

    /// Whether `hold` belongs to this store, and not to one that this store has replaced.
    pub fn has_hold(&self, hold: &Hold) -> bool {
        self.readers.iter().any(|reader| reader.as_ptr() == Arc::as_ptr(&hold.0))
    }

    /// Visits the keys that exist at `revision`, and removes them from `keys`. Returns false if it
    /// has used up the budget.
    fn visit(
        &self,
        keys: &mut Keys,
        revision: Revision,
        budget: &mut usize,
        mut visit: impl FnMut(&Bytes, VersionRef<'_>),
    ) -> bool {
        for (key, versions) in self.keys.range(keys, revision) {
            *budget -= 1;
            if let Some(version) = versions.at(revision)
                && let Some(value) = version.value
            {
                *budget = budget.saturating_sub(value.len() / BYTES_PER_KEY);
                visit(key, version);
            }
            if *budget == 0 {
                *keys = keys.after(key);
                return false;
            }
        }
        *keys = Keys::Range(Bytes::default(), Bytes::default());
        true
    }
}

/// A read-only operation in progress. Its answer is the one that [`Store::execute_read_only`] would
/// have given at the start, provided that the caller takes a [`Hold`] before the store changes.
#[derive(Debug)]
pub struct Scan {
    /// An empty store with the revisions that were available at the start.
    start: Store,
    /// What remains to be done, in reverse order. `None` ends a transaction.
    pending: Vec<Option<Operation>>,
    /// The outcome and the answers of each transaction that has not ended, innermost last.
    transactions: Vec<(bool, Vec<Answer>)>,
    collector: Collector,
    /// Whether the current condition holds so far; `None` until it has met a key.
    holds: Option<bool>,
    /// The number of pairs that earlier reads have returned.
    pair_count: usize,
}

impl Scan {
    /// Starts an operation at the store's current revision.
    pub fn new(store: &Store, operation: Operation) -> Scan {
        let start = Store {
            revision: store.revision,
            compacted: store.compacted,
            gaps: store.gaps.clone(),
            ..Store::default()
        };
        Scan {
            start,
            pending: vec![Some(operation)],
            transactions: Vec::new(),
            collector: Collector::default(),
            holds: None,
            pair_count: 0,
        }
    }

    /// Returns the number of pairs collected so far.
    pub fn pair_count(&self) -> usize {
        self.pair_count + self.collector.result.pairs.len() + self.collector.sorted.len()
    }

    /// Returns the memory of the pairs collected so far. Their keys and values are shared with the
    /// store.
    pub fn bytes(&self) -> usize {
        self.pair_count * size_of::<Pair>() + self.collector.bytes()
    }

    /// Examines or sorts up to `budget` keys. Returns the answer once it is complete.
    ///
    /// # Errors
    /// Returns an error if a revision was not available at the start.
    ///
    /// # Panics
    /// Panics if the operation [can write](Operation::only_reads), or has been answered.
    pub fn step(
        &mut self,
        store: &Store,
        mut budget: usize,
    ) -> Result<Option<Answer>, CommandError> {
        while budget > 0 {
            let Some(done) = self.advance(store, &mut budget)? else { continue };
            self.pending.pop();
            let answer = Answer { revision: self.start.revision, done };
            let Some((_, answers)) = self.transactions.last_mut() else { return Ok(Some(answer)) };
            answers.push(answer);
        }
        Ok(None)
    }

    /// Works on the next pending operation, and returns its result once it has one.
    fn advance(&mut self, store: &Store, budget: &mut usize) -> Result<Option<Done>, CommandError> {
        let Scan { start, pending, transactions, collector, holds, pair_count } = self;
        match pending.last_mut().expect("the operation has not been answered") {
            Some(Operation::Read(read)) => {
                start.check_revision(read)?;
                let revision = read.revision.unwrap_or(start.revision);
                let mut keys = read.keys.clone();
                let is_done = store.visit(&mut keys, revision, budget, |key, version| {
                    collector.add(read, key, version);
                });
                read.keys = keys;

                *budget -= collector.move_sorted(*budget);
                if is_done && collector.sorted.is_empty() {
                    *pair_count += collector.result.pairs.len();
                    return Ok(Some(Done::Read(take(collector).result)));
                }
            }
            Some(Operation::Txn(txn)) => {
                // Check one condition per call, and remove it if it holds.
                if let Some(compare) = txn.compare.last_mut() {
                    let mut keys = compare.keys.clone();
                    let is_done = store.visit(&mut keys, start.revision, budget, |_, version| {
                        *holds = Some(*holds != Some(false) && satisfies(compare, version));
                    });
                    compare.keys = keys;
                    if !is_done && *holds != Some(false) {
                        return Ok(None);
                    }
                    // A condition that has met no key is compared with a missing key.
                    if holds.take().unwrap_or_else(|| satisfies(compare, VersionRef::default())) {
                        txn.compare.pop();
                        return Ok(None);
                    }
                }

                // All conditions hold, or one has failed: replace the transaction with a branch.
                let succeeded = txn.compare.is_empty();
                let branch = take(if succeeded { &mut txn.success } else { &mut txn.failure });
                transactions.push((succeeded, Vec::new()));
                pending.pop();
                pending.push(None);
                pending.extend(branch.into_iter().rev().map(Some));
            }
            Some(_) => panic!("operations that write must be executed as commands"),
            None => {
                return Ok(transactions.pop().map(|(holds, answers)| Done::Txn(holds, answers)));
            }
        }
        Ok(None)
    }
}
