//! Read-only operations that are executed in steps, with commands in between.
//!
//! A read of a large range would block the server if it ran at once. A [`Scan`] does a limited
//! amount of work per step, its *budget*, which is counted in keys. It reads at the revision at
//! which it started, so commands between the steps do not change its result.

use crate::growth::limit_growth;
use crate::read::{Collector, satisfies};
use crate::record::VersionRef;
use crate::{Answer, Bytes, CommandError, Compare, Done, Keys, Operation, Pair, Revision, Store};
use std::mem::take;
use std::sync::{Arc, Weak};

/// Comparing this many bytes of a value costs about as much as visiting a key.
const BYTES_PER_KEY: usize = 4 << 10;

/// While it exists, the store frees no version that was readable when it was created, even if that
/// version is compacted.
#[derive(Debug)]
pub struct Hold(Arc<Revision>);

impl Store {
    /// Keeps the available history in memory until the result is dropped.
    pub fn hold(&mut self) -> Hold {
        self.readers.retain(|reader| reader.strong_count() > 0);

        // Share the last reader's entry if it has the same revision, because every command checks
        // the whole list.
        if let Some(floor) = self.readers.last().and_then(Weak::upgrade)
            && *floor == self.compacted
        {
            return Hold(floor);
        }

        let floor = Arc::new(self.compacted);
        self.readers.push(Arc::downgrade(&floor));
        Hold(floor)
    }

    /// Whether `hold` belongs to this store, and not to one that this store has replaced.
    pub fn has_hold(&self, hold: &Hold) -> bool {
        self.readers.iter().any(|reader| reader.as_ptr() == Arc::as_ptr(&hold.0))
    }

    /// Calls `visit` for the keys in a range that exist at `revision`, until the budget is used up.
    /// Shrinks `keys` to the part that remains, and returns whether the end was reached.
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
        // All keys have been visited, so leave an empty range.
        *keys = Keys::Range(Bytes::default(), Bytes::default());
        true
    }
}

/// A read-only operation in progress. Its answer is the one that [`Store::execute_read_only`] would
/// have given at the start, provided that the caller takes a [`Hold`] before the store changes.
#[derive(Debug)]
pub struct Scan {
    /// A store without keys that has the revision, compaction and gaps of the real one at the
    /// start. It only serves to check whether a read's revision was available then.
    start: Store,
    /// What remains to be done, in reverse order.
    pending: Vec<Task>,
    /// The transactions whose branches are being executed, innermost last.
    transactions: Vec<OpenTransaction>,
    /// The result of the current read so far.
    collector: Collector,
    /// The result of the current condition so far.
    condition: ConditionProgress,
    /// The number of pairs that earlier reads have returned.
    pair_count: usize,
}

#[derive(Debug)]
enum Task {
    /// Executes an operation. Its keys and conditions shrink as they are processed.
    Run(Operation),
    /// Completes the innermost open transaction.
    EndTransaction,
}

/// A transaction whose conditions have been checked.
#[derive(Debug)]
struct OpenTransaction {
    succeeded: bool,
    /// The answers of the operations that its branch has completed.
    answers: Vec<Answer>,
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
            pending: vec![Task::Run(operation)],
            transactions: Vec::new(),
            collector: Collector::default(),
            condition: ConditionProgress::NoKeys,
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

    /// Keeps the next step, with this budget, from growing the current list far past `max_bytes`.
    /// Finished lists count by their length, although they keep their unused capacity.
    pub fn limit_growth(&mut self, budget: usize, max_bytes: usize) {
        let bytes_left = max_bytes.saturating_sub(self.pair_count * size_of::<Pair>());
        limit_growth(&mut self.collector.result.pairs, budget, bytes_left);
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

            // The task is complete. Its answer belongs to the enclosing transaction, if any.
            self.pending.pop();
            let answer = Answer { revision: self.start.revision, done };
            match self.transactions.last_mut() {
                Some(transaction) => transaction.answers.push(answer),
                None => return Ok(Some(answer)),
            }
        }
        Ok(None)
    }

    /// Works on the next pending operation, and returns its result once it has one.
    fn advance(&mut self, store: &Store, budget: &mut usize) -> Result<Option<Done>, CommandError> {
        let Scan { start, pending, transactions, collector, condition, pair_count } = self;
        match pending.last_mut().expect("the operation has not been answered") {
            Task::Run(Operation::Read(read)) => {
                // Collect the next keys, and remember where to resume.
                start.check_revision(read)?;
                let revision = read.revision.unwrap_or(start.revision);
                let mut keys = read.keys.clone();
                let is_done = store.visit(&mut keys, revision, budget, |key, version| {
                    collector.add(read, key, version);
                });
                read.keys = keys;

                // With the budget that is left, move the pairs of a sorted read to the result.
                *budget -= collector.move_sorted(*budget);
                if is_done && collector.sorted.is_empty() {
                    *pair_count += collector.result.pairs.len();
                    return Ok(Some(Done::Read(take(collector).result)));
                }
            }
            Task::Run(Operation::Txn(txn)) => {
                // Check one condition per call, and remove it if it holds.
                if let Some(compare) = txn.compare.last_mut() {
                    match check_condition(store, start.revision, compare, condition, budget) {
                        ConditionState::Undecided => return Ok(None),
                        ConditionState::Holds => {
                            txn.compare.pop();
                            return Ok(None);
                        }
                        ConditionState::Fails => {}
                    }
                }

                // All conditions hold, or one has failed: replace the transaction with a branch.
                let succeeded = txn.compare.is_empty();
                let branch =
                    if succeeded { take(&mut txn.success) } else { take(&mut txn.failure) };
                transactions.push(OpenTransaction { succeeded, answers: Vec::new() });
                pending.pop();
                pending.push(Task::EndTransaction);
                pending.extend(branch.into_iter().rev().map(Task::Run));
            }
            Task::Run(_) => panic!("operations that write must be executed as commands"),
            Task::EndTransaction => {
                let OpenTransaction { succeeded, answers } =
                    transactions.pop().expect("each open transaction has one such task");
                return Ok(Some(Done::Txn(succeeded, answers)));
            }
        }
        Ok(None)
    }
}

/// What the keys that a condition has been checked against say about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ConditionProgress {
    NoKeys,
    AllSatisfy,
    Violated,
}

enum ConditionState {
    Holds,
    Fails,
    /// It holds for the keys so far, but the budget is used up.
    Undecided,
}

/// Checks a condition against its next keys, and removes them from it. `progress` carries the
/// result for the earlier keys, and is reset once the condition is decided.
fn check_condition(
    store: &Store,
    revision: Revision,
    compare: &mut Compare,
    progress: &mut ConditionProgress,
    budget: &mut usize,
) -> ConditionState {
    let mut keys = compare.keys.clone();
    let is_done = store.visit(&mut keys, revision, budget, |_, version| {
        if *progress != ConditionProgress::Violated {
            *progress = if satisfies(compare, version) {
                ConditionProgress::AllSatisfy
            } else {
                ConditionProgress::Violated
            };
        }
    });
    compare.keys = keys;

    let holds = match *progress {
        ConditionProgress::Violated => false,
        _ if !is_done => return ConditionState::Undecided,
        ConditionProgress::AllSatisfy => true,
        // A condition on a range without keys is compared with a missing key.
        ConditionProgress::NoKeys => satisfies(compare, VersionRef::default()),
    };
    *progress = ConditionProgress::NoKeys;
    if holds { ConditionState::Holds } else { ConditionState::Fails }
}
