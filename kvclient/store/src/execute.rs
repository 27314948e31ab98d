//! Executes the commands in the log.
//!
//! Commands are fully validated before anything is written: first the operations to execute are
//! selected, then all of them are checked.

use crate::growth::limit_growth;
use crate::history::Change;
use crate::record::{Version, VersionRef};
use crate::request::NO_LEASE;
use crate::store::LeaseState;
use crate::{
    Answer, Bytes, Command, CommandError, Delete, Done, LeaseId, MAX_OPERATIONS, Operation, Pair,
    Put, Read, ReadResult, Revision, Store,
};

/// The number of keys that a deletion looks up at a time.
const DELETE_BATCH: usize = 1_024;

/// An operation to execute. For a transaction, contains only the selected branch.
enum PlannedOperation<'a> {
    Read(&'a Read),
    Put(&'a Put),
    Delete(&'a Delete),
    Txn { succeeded: bool, branch: Vec<PlannedOperation<'a>> },
}

impl PlannedOperation<'_> {
    /// Calls `visit` for each operation to execute, in order.
    fn try_for_each(
        &self,
        visit: &mut impl FnMut(&Self) -> Result<(), CommandError>,
    ) -> Result<(), CommandError> {
        match self {
            PlannedOperation::Txn { branch, .. } => {
                branch.iter().try_for_each(|step| step.try_for_each(visit))
            }
            step => visit(step),
        }
    }

    /// Checks that no put preserves the value or lease of a key that an earlier operation deletes.
    /// etcd crashes if one does.
    fn check_preserved_keys(&self) -> Result<(), CommandError> {
        let mut deletes: Vec<&Delete> = Vec::new();
        self.try_for_each(&mut |step| {
            match step {
                PlannedOperation::Delete(delete) => deletes.push(delete),
                PlannedOperation::Put(put)
                    if put.requires_existing_key()
                        && deletes.iter().any(|delete| delete.keys.contains(&put.key)) =>
                {
                    return Err(CommandError::NothingToKeep);
                }
                _ => {}
            }
            Ok(())
        })
    }
}

/// The revision being written, and the number of changes in it.
struct PendingRevision {
    revision: Revision,
    change_count: u32,
    /// The memory that is left for results; `None` if they are omitted.
    result_bytes: Option<usize>,
}

impl PendingRevision {
    /// Subtracts `bytes` from the memory for results. Returns false if they do not fit, after which
    /// all of the command's results are omitted.
    fn reserve(&mut self, bytes: usize) -> bool {
        self.result_bytes = self.result_bytes.and_then(|left| left.checked_sub(bytes));
        self.result_bytes.is_some()
    }

    /// Returns the current revision of the store.
    fn current_revision(&self) -> Revision {
        if self.change_count > 0 { self.revision } else { self.revision - 1 }
    }
}

impl Store {
    /// Executes a command.
    ///
    /// # Errors
    /// Returns an error, and changes nothing, if the command is invalid.
    pub fn execute(&mut self, command: &Command) -> Result<Answer, CommandError> {
        self.execute_within(command, usize::MAX)
    }

    /// Like [`execute`](Self::execute), but the result of an operation is [`Done::Settled`] if its
    /// pairs would take more than `max_result_bytes`, or if that limit is 0. The limit never changes
    /// what the command does.
    ///
    /// # Errors
    /// Returns an error, and changes nothing, if the command is invalid.
    pub fn execute_within(
        &mut self,
        command: &Command,
        max_result_bytes: usize,
    ) -> Result<Answer, CommandError> {
        self.execute_with_limits(command, MAX_OPERATIONS, max_result_bytes)
    }

    /// Like [`execute_within`](Self::execute_within), with another limit than [`MAX_OPERATIONS`].
    /// All servers in a cluster must use the same one for a command.
    ///
    /// # Errors
    /// Returns an error, and changes nothing, if the command is invalid.
    pub fn execute_with_limits(
        &mut self,
        command: &Command,
        max_operations: usize,
        max_result_bytes: usize,
    ) -> Result<Answer, CommandError> {
        let bytes_before = self.total_bytes();
        let mut pending = PendingRevision {
            revision: self.revision + 1,
            change_count: 0,
            result_bytes: if max_result_bytes == 0 { None } else { Some(max_result_bytes) },
        };

        let done = match command {
            Command::Do(operation) => {
                operation.check_within(max_operations)?;
                self.perform(&self.plan_and_check(operation)?, &mut pending).done
            }
            Command::DoOverlapping(operation) => {
                operation.check_like_etcd_within(max_operations)?;
                let plan = self.plan_and_check(operation)?;
                plan.check_preserved_keys()?;
                self.perform(&plan, &mut pending).done
            }
            Command::SetMetadata { name, from, to } => {
                self.set_metadata(name, from.as_ref(), to.as_ref())
            }
            Command::Auth(change) => {
                self.auth.apply(change, &mut self.role_holders)?;
                Done::Settled
            }
            Command::Compact(revision) => self.check_and_compact(*revision)?,
            // Each of the two commands accepts only its own sign. ID 0 stands for "no lease".
            Command::Grant { lease, seconds } if *lease > 0 => self.grant(*lease, *seconds)?,
            Command::GrantNegative { lease, seconds } if *lease < 0 => {
                self.grant(*lease, *seconds)?
            }
            Command::Grant { .. } | Command::GrantNegative { .. } => {
                return Err(CommandError::LeaseExists);
            }
            Command::Revoke(lease) => self.revoke(*lease, &mut pending)?,
        };

        self.revision = pending.current_revision();
        self.finish_command(self.total_bytes().saturating_sub(bytes_before));
        Ok(Answer { revision: self.revision, done })
    }

    /// Sets or removes a metadata value if it equals `from`.
    fn set_metadata(&mut self, name: &str, from: Option<&Bytes>, to: Option<&Bytes>) -> Done {
        let succeeded = self.metadata.get(name) == from;
        if succeeded {
            match to {
                Some(value) => self.metadata.insert(name.to_owned(), value.clone()),
                None => self.metadata.remove(name),
            };
        }
        Done::Txn(succeeded, Vec::new())
    }

    fn check_and_compact(&mut self, revision: Revision) -> Result<Done, CommandError> {
        if revision <= self.compacted {
            return Err(CommandError::Compacted(self.compacted));
        }
        if revision > self.revision {
            return Err(CommandError::Future(self.revision));
        }
        self.compact(revision);
        Ok(Done::Settled)
    }

    fn grant(&mut self, lease: LeaseId, ttl_seconds: i64) -> Result<Done, CommandError> {
        if self.leases.contains_key(&lease) {
            return Err(CommandError::LeaseExists);
        }
        self.leases.insert(lease, LeaseState { ttl_seconds, ..LeaseState::default() });
        Ok(Done::Settled)
    }

    /// Removes a lease and deletes its keys.
    fn revoke(
        &mut self,
        lease: LeaseId,
        pending: &mut PendingRevision,
    ) -> Result<Done, CommandError> {
        let revoked_lease = self.leases.remove(&lease).ok_or(CommandError::NoLease)?;
        self.attached_count -= revoked_lease.keys.len();
        for key in revoked_lease.keys {
            let old = self.delete_key(&key, pending);
            assert_eq!(old.lease, lease, "a lease lists a key of another lease");
        }
        Ok(Done::Settled)
    }

    /// Executes a read-only operation.
    ///
    /// # Errors
    /// Returns an error if a revision is not available.
    ///
    /// # Panics
    /// Panics if the operation [can write](Operation::only_reads).
    pub fn execute_read_only(&self, operation: &Operation) -> Result<Answer, CommandError> {
        Ok(self.evaluate(&self.plan_and_check(operation)?))
    }

    /// Like `perform`, for a plan that only reads.
    fn evaluate(&self, plan: &PlannedOperation<'_>) -> Answer {
        let done = match plan {
            PlannedOperation::Read(read) => Done::Read(self.read_all(read)),
            PlannedOperation::Txn { succeeded, branch } => {
                Done::Txn(*succeeded, branch.iter().map(|step| self.evaluate(step)).collect())
            }
            PlannedOperation::Put(_) | PlannedOperation::Delete(_) => {
                panic!("operations that write must be executed as commands")
            }
        };
        Answer { revision: self.revision, done }
    }

    /// Selects the operations to execute. Conditions are evaluated against the state before the
    /// command.
    fn plan<'a>(&self, operation: &'a Operation) -> PlannedOperation<'a> {
        match operation {
            Operation::Read(read) => PlannedOperation::Read(read),
            Operation::Put(put) => PlannedOperation::Put(put),
            Operation::Delete(delete) => PlannedOperation::Delete(delete),
            Operation::Txn(txn) => {
                let succeeded = txn.compare.iter().all(|compare| self.condition_holds(compare));
                let branch = if succeeded { &txn.success } else { &txn.failure };
                let branch = branch.iter().map(|operation| self.plan(operation)).collect();
                PlannedOperation::Txn { succeeded, branch }
            }
        }
    }

    fn plan_and_check<'a>(
        &self,
        operation: &'a Operation,
    ) -> Result<PlannedOperation<'a>, CommandError> {
        let plan = self.plan(operation);
        // If both a write and a read are invalid, etcd reports the write error.
        plan.try_for_each(&mut |step| {
            if let PlannedOperation::Put(put) = step { self.check_put(put) } else { Ok(()) }
        })?;
        plan.try_for_each(&mut |step| {
            if let PlannedOperation::Read(read) = step { self.check_revision(read) } else { Ok(()) }
        })?;
        Ok(plan)
    }

    /// Checks that the put's lease exists, and its key too if the put preserves something of it.
    fn check_put(&self, put: &Put) -> Result<(), CommandError> {
        if put.requires_existing_key() && self.keys.live.get(&put.key).is_none() {
            return Err(CommandError::NothingToKeep);
        }
        let is_lease_known =
            put.lease.is_none_or(|lease| lease == NO_LEASE || self.leases.contains_key(&lease));
        if is_lease_known { Ok(()) } else { Err(CommandError::NoLease) }
    }

    /// Executes a plan that has been checked, so nothing can fail any more.
    fn perform(&mut self, plan: &PlannedOperation<'_>, pending: &mut PendingRevision) -> Answer {
        let done = match plan {
            PlannedOperation::Read(read) => Done::Read(self.read_pending(read, pending)),
            PlannedOperation::Put(put) => Done::Put(self.put(put, pending)),
            PlannedOperation::Delete(delete) => self.delete(delete, pending),
            PlannedOperation::Txn { succeeded, branch } => Done::Txn(
                *succeeded,
                branch.iter().map(|step| self.perform(step, pending)).collect(),
            ),
        };
        let done = if pending.result_bytes.is_some() { done } else { Done::Settled };
        Answer { revision: pending.current_revision(), done }
    }

    /// Reads during a command. The result is empty if the command's results are omitted.
    fn read_pending(&self, read: &Read, pending: &mut PendingRevision) -> ReadResult {
        let Some(bytes_left) = pending.result_bytes else { return ReadResult::default() };
        let Some(result) = self.read_within(read, bytes_left) else {
            // The result does not fit, so omit all results from now on.
            pending.result_bytes = None;
            return ReadResult::default();
        };
        pending.reserve(size_of_val(&result.pairs[..]));
        result
    }

    /// Deletes the keys in a range, without ever listing all of them.
    fn delete(&mut self, delete: &Delete, pending: &mut PendingRevision) -> Done {
        let mut count = 0;
        let mut previous = Vec::new();
        let max_bytes = pending.result_bytes.unwrap_or(0);
        loop {
            let existing = self.keys.range(&delete.keys, Revision::MAX).take(DELETE_BATCH);
            let batch: Vec<Bytes> = existing.map(|(key, _)| key.clone()).collect();
            for key in &batch {
                let pair = self.delete_key(key, pending);
                if delete.previous {
                    let has_memory = pending.reserve(size_of::<Pair>());
                    if has_memory {
                        limit_growth(&mut previous, 1, max_bytes);
                        previous.push(pair);
                    }
                }
            }
            count += batch.len() as u64;
            if batch.len() < DELETE_BATCH {
                return Done::Delete(count, previous);
            }
        }
    }

    /// Writes a key. Returns the previous pair if it was requested.
    fn put(&mut self, put: &Put, pending: &mut PendingRevision) -> Option<Pair> {
        // The closure sees the key's current version, so the key is looked up only once.
        let mut previous = None;
        let change = self.add_version(&put.key, |old| {
            if put.previous {
                previous = old.and_then(|old| old.pair(&put.key));
            }
            let value = put.value.as_ref().or(old.and_then(|old| old.value));
            Version {
                modified: pending.revision,
                order: pending.change_count,
                value: Some(value.expect("a preserved value has been checked to exist").clone()),
                created: old.map_or(pending.revision, |old| old.created),
                version: old.map_or(0, |old| old.version).saturating_add(1),
                lease: put.lease.unwrap_or(old.map_or(NO_LEASE, |old| old.lease)),
            }
        });
        pending.change_count += 1;
        self.changes.push(change);
        previous
    }

    /// Deletes a key that exists, and returns the previous pair.
    fn delete_key(&mut self, key: &Bytes, pending: &mut PendingRevision) -> Pair {
        let mut previous = None;
        let change = self.add_version(key, |old| {
            previous = old.and_then(|old| old.pair(key));
            Version {
                modified: pending.revision,
                order: pending.change_count,
                value: None,
                created: 0,
                version: 0,
                lease: NO_LEASE,
            }
        });
        pending.change_count += 1;
        self.changes.push(change);
        previous.expect("only existing keys are deleted")
    }

    /// Adds the version that `next` derives from the key's current one, and moves the key to the
    /// new version's lease. Returns the change for the history.
    pub(crate) fn add_version(
        &mut self,
        key: &Bytes,
        next: impl FnOnce(Option<VersionRef<'_>>) -> Version,
    ) -> Change {
        let mut old_lease = NO_LEASE;
        let (key, new) = self.keys.push(key, |old| {
            old_lease = old.map_or(NO_LEASE, |old| old.lease);
            next(old)
        });
        let new_lease = if new.value.is_some() { new.lease } else { NO_LEASE };
        if old_lease != new_lease {
            self.move_key(&key, old_lease, new_lease);
        }
        Change::new(key, &new)
    }

    /// Moves a key from one lease's list to another's. Either may be [`NO_LEASE`]. The old lease is
    /// already gone if it is being revoked.
    fn move_key(&mut self, key: &Bytes, from: LeaseId, to: LeaseId) {
        if let Some(lease) = self.leases.get_mut(&from) {
            let was_attached = lease.keys.remove(key);
            if was_attached {
                self.attached_count -= 1;
            }
        }
        if to != NO_LEASE
            && let Some(lease) = self.leases.get_mut(&to)
        {
            let is_new = lease.keys.insert(key.clone());
            if is_new {
                self.attached_count += 1;
            }
        }
    }
}
