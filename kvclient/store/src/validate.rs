//! Checks everything about an operation that does not depend on the store's content: no key is
//! empty, a transaction is not too large, and it does not change a key twice.

use crate::{Bytes, CommandError, Delete, Keys, MAX_OPERATIONS, Operation, Txn};
use std::collections::BTreeSet;

impl Operation {
    /// Validates everything that does not depend on the store's content, in both branches of a
    /// transaction.
    ///
    /// # Errors
    /// Returns an error if the operation is invalid.
    pub fn check(&self) -> Result<(), CommandError> {
        self.check_within(MAX_OPERATIONS)
    }

    /// Like [`check`](Self::check), with another limit than [`MAX_OPERATIONS`].
    ///
    /// # Errors
    /// Returns an error if the operation is invalid.
    pub fn check_within(&self, max_operations: usize) -> Result<(), CommandError> {
        check_keys_and_size(self, max_operations)?;
        if !self.has_one_step() {
            // Collecting the changes fails if a key is changed twice.
            collect_changes(std::slice::from_ref(self))?;
        }
        Ok(())
    }

    /// Whether this is a transaction with more conditions or operations than [`MAX_OPERATIONS`].
    pub fn is_large(&self) -> bool {
        check_keys_and_size(self, MAX_OPERATIONS) == Err(CommandError::TooManyOperations)
    }

    /// Whether at most one operation is executed, which cannot change a key twice.
    fn has_one_step(&self) -> bool {
        let Operation::Txn(txn) = self else { return true };
        [&txn.success, &txn.failure]
            .into_iter()
            .all(|branch| branch.len() <= 1 && branch.iter().all(Operation::has_one_step))
    }

    /// Like [`check`](Self::check), but with the two flaws in etcd's search for keys that are
    /// changed twice: it ignores deletions without an upper bound, and those in a nested
    /// transaction that follows the one with the put.
    ///
    /// # Errors
    /// Returns an error if etcd refuses the operation.
    pub fn check_like_etcd(&self) -> Result<(), CommandError> {
        self.check_like_etcd_within(MAX_OPERATIONS)
    }

    /// Like [`check_like_etcd`](Self::check_like_etcd), with another limit than [`MAX_OPERATIONS`].
    ///
    /// # Errors
    /// Returns an error if etcd refuses the operation.
    pub fn check_like_etcd_within(&self, max_operations: usize) -> Result<(), CommandError> {
        check_keys_and_size(self, max_operations)?;
        collect_changes_like_etcd(std::slice::from_ref(self))?;
        Ok(())
    }
}

fn check_keys_and_size(operation: &Operation, max_operations: usize) -> Result<(), CommandError> {
    match operation {
        Operation::Read(read) => check_key(read.keys.first()),
        Operation::Put(put) => check_key(&put.key),
        Operation::Delete(delete) => check_key(delete.keys.first()),
        Operation::Txn(Txn { compare, success, failure }) => {
            let count = compare.len().max(success.len()).max(failure.len());
            let remaining =
                max_operations.checked_sub(count).ok_or(CommandError::TooManyOperations)?;
            compare.iter().try_for_each(|item| check_key(item.keys.first()))?;
            success.iter().chain(failure).try_for_each(|item| check_keys_and_size(item, remaining))
        }
    }
}

fn check_key(key: &Bytes) -> Result<(), CommandError> {
    if key.is_empty() { Err(CommandError::NoKey) } else { Ok(()) }
}

/// The keys changed by a list of operations.
#[derive(Default)]
struct Changes<'a> {
    written_keys: BTreeSet<&'a Bytes>,
    /// Kept apart from the ranges, each of which must be compared with every later put.
    deleted_keys: BTreeSet<&'a Bytes>,
    deleted_ranges: Vec<&'a Keys>,
}

impl<'a> Changes<'a> {
    fn add_deletion(&mut self, keys: &'a Keys) {
        if let Keys::One(key) = keys {
            self.deleted_keys.insert(key);
        } else {
            self.deleted_ranges.push(keys);
        }
    }

    /// Whether these changes delete one of the written keys.
    fn deletes_any(&self, written_keys: &BTreeSet<&'a Bytes>) -> bool {
        // If the first written key at or after the start of a range is outside the range, so are
        // all the others.
        let has_written_key = |keys: &&Keys| {
            let first_written = written_keys.range::<&Bytes, _>(keys.first()..).next();
            first_written.is_some_and(|key| keys.contains(key))
        };
        !written_keys.is_empty()
            && (!self.deleted_keys.is_disjoint(written_keys)
                || self.deleted_ranges.iter().any(has_written_key))
    }

    /// Adds the changes of a later operation in the same branch. Deleting a key twice is allowed,
    /// because the second deletion has no effect.
    fn append(&mut self, next: Changes<'a>) -> Result<(), CommandError> {
        if self.conflicts_with_writes(&next) || next.deletes_any(&self.written_keys) {
            return Err(CommandError::ChangedTwice);
        }
        self.merge(next);
        Ok(())
    }

    /// Whether `next` writes a key that these changes write or delete.
    fn conflicts_with_writes(&self, next: &Changes<'a>) -> bool {
        !self.written_keys.is_disjoint(&next.written_keys) || self.deletes_any(&next.written_keys)
    }

    fn merge(&mut self, mut other: Changes<'a>) {
        // `append` would rebuild the whole set for every operation.
        self.written_keys.extend(other.written_keys);
        self.deleted_keys.extend(other.deleted_keys);
        self.deleted_ranges.append(&mut other.deleted_ranges);
    }
}

/// Returns the changes made by these operations, executed in order. Fails if they change a key
/// twice.
fn collect_changes(operations: &[Operation]) -> Result<Changes<'_>, CommandError> {
    let mut total = Changes::default();
    for operation in operations {
        let mut next = Changes::default();
        match operation {
            Operation::Read(_) => {}
            Operation::Put(put) => next.written_keys = [&put.key].into(),
            Operation::Delete(delete) => next.add_deletion(&delete.keys),
            Operation::Txn(txn) => {
                // Only one of the branches is executed, so both may change the same keys.
                next = collect_changes(&txn.success)?;
                next.merge(collect_changes(&txn.failure)?);
            }
        }
        total.append(next)?;
    }
    Ok(total)
}

/// Like [`collect_changes`], but in etcd's order: a branch's own deletions, then its nested
/// transactions, then its own puts.
fn collect_changes_like_etcd(operations: &[Operation]) -> Result<Changes<'_>, CommandError> {
    let mut sorted: Vec<&Operation> = operations.iter().collect();
    sorted.sort_by_key(|operation| match operation {
        Operation::Read(_) | Operation::Delete(_) => 0,
        Operation::Txn(_) => 1,
        Operation::Put(_) => 2,
    });

    let mut total = Changes::default();
    for operation in sorted {
        let mut next = Changes::default();
        match operation {
            Operation::Read(_) | Operation::Delete(Delete { keys: Keys::From(_), .. }) => {}
            Operation::Delete(delete) => next.add_deletion(&delete.keys),
            Operation::Put(put) => next.written_keys = [&put.key].into(),
            Operation::Txn(txn) => {
                for branch in [&txn.success, &txn.failure] {
                    next.merge(collect_changes_like_etcd(branch)?);
                }
            }
        }
        if total.conflicts_with_writes(&next) {
            return Err(CommandError::ChangedTwice);
        }
        total.merge(next);
    }
    Ok(total)
}
