//! Validates operations without access to the store.

use crate::{Bytes, Keys, Operation, Refusal, Txn};
use std::collections::BTreeSet;

/// The maximum number of conditions in a transaction, and of operations in each of its branches. A nested transaction
/// can use only the remainder of its parent's allowance.
pub const MAX_OPERATIONS: usize = 128;

impl Operation {
    /// Validates everything that does not depend on the store's content, in both branches of a transaction.
    ///
    /// # Errors
    /// Returns an error if the operation is invalid.
    pub fn check(&self) -> Result<(), Refusal> {
        check(self, MAX_OPERATIONS)?;
        // A single put or delete cannot change a key twice.
        if let Operation::Txn(_) = self { changes(std::slice::from_ref(self)).map(drop) } else { Ok(()) }
    }
}

fn check(operation: &Operation, most: usize) -> Result<(), Refusal> {
    match operation {
        Operation::Read(read) => check_key(read.keys.first()),
        Operation::Put(put) => check_key(&put.key),
        Operation::Delete(delete) => check_key(delete.keys.first()),
        Operation::Txn(Txn { compare, success, failure }) => {
            let count = compare.len().max(success.len()).max(failure.len());
            let left = most.checked_sub(count).ok_or(Refusal::TooManyOperations)?;
            compare.iter().try_for_each(|one| check_key(one.keys.first()))?;
            success.iter().chain(failure).try_for_each(|one| check(one, left))
        }
    }
}

fn check_key(key: &Bytes) -> Result<(), Refusal> {
    if key.is_empty() { Err(Refusal::NoKey) } else { Ok(()) }
}

/// The keys changed by a list of operations.
#[derive(Default)]
struct Changes<'a> {
    written: BTreeSet<&'a Bytes>,
    deleted: Vec<&'a Keys>,
}

impl<'a> Changes<'a> {
    /// Whether these deletions include one of the written keys.
    fn overlaps(written: &BTreeSet<&Bytes>, deleted: &[&Keys]) -> bool {
        deleted.iter().any(|keys| match keys {
            Keys::One(key) => written.contains(key),
            // If the first written key at or after the start of the range is outside the range, so are all the others.
            keys => written.range::<&Bytes, _>(keys.first()..).next().is_some_and(|key| keys.contains(key)),
        })
    }

    /// Adds the changes of a later operation in the same branch. Deleting a key twice is allowed, because the second
    /// deletion has no effect.
    fn append(&mut self, mut next: Changes<'a>) -> Result<(), Refusal> {
        let twice = !self.written.is_disjoint(&next.written)
            || Changes::overlaps(&self.written, &next.deleted)
            || Changes::overlaps(&next.written, &self.deleted);
        if twice {
            return Err(Refusal::ChangedTwice);
        }
        self.written.append(&mut next.written);
        self.deleted.append(&mut next.deleted);
        Ok(())
    }
}

/// Returns the changes made by these operations, executed in order.
fn changes(operations: &[Operation]) -> Result<Changes<'_>, Refusal> {
    let mut all = Changes::default();
    for operation in operations {
        all.append(match operation {
            Operation::Read(_) => Changes::default(),
            Operation::Put(put) => Changes { written: [&put.key].into(), deleted: Vec::new() },
            Operation::Delete(delete) => Changes { written: BTreeSet::new(), deleted: vec![&delete.keys] },
            Operation::Txn(txn) => {
                // Only one of the branches is executed, so both may change the same keys.
                let (mut one, mut other) = (changes(&txn.success)?, changes(&txn.failure)?);
                one.written.append(&mut other.written);
                one.deleted.append(&mut other.deleted);
                one
            }
        })?;
    }
    Ok(all)
}
