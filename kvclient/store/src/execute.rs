//! Executes the commands in the log.
//!
//! Commands are fully validated before anything is written: first the operations to execute are
//! selected, then all of them are checked.

use crate::store::LeaseState;
use crate::versions::{Version, Versions};
use crate::{
    Answer, Bytes, Command, CommandError, Delete, Done, LeaseId, Operation, Pair, Put, Read,
    Revision, Store,
};

/// An operation to execute. For a transaction, contains only the selected branch.
enum PlannedOperation<'a> {
    Read(&'a Read),
    Put(&'a Put),
    Delete(&'a Delete),
    Txn(bool, Vec<PlannedOperation<'a>>),
}

impl PlannedOperation<'_> {
    /// Calls `visit` for each operation to execute, in order.
    fn try_for_each(
        &self,
        visit: &mut impl FnMut(&Self) -> Result<(), CommandError>,
    ) -> Result<(), CommandError> {
        match self {
            PlannedOperation::Txn(_, branch) => {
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
                        && deletes.iter().any(|step| step.keys.contains(&put.key)) =>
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
}

impl PendingRevision {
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
        let mut pending = PendingRevision { revision: self.revision + 1, change_count: 0 };
        let done = match command {
            Command::Do(operation) => {
                operation.check()?;
                self.perform(&self.plan_and_check(operation)?, &mut pending).done
            }
            Command::DoOverlapping(operation) => {
                operation.check_like_etcd()?;
                let plan = self.plan_and_check(operation)?;
                plan.check_preserved_keys()?;
                self.perform(&plan, &mut pending).done
            }
            Command::SetMetadata { name, from, to } => {
                let succeeded = self.metadata.get(name) == from.as_ref();
                match to {
                    _ if !succeeded => None,
                    Some(value) => self.metadata.insert(name.clone(), value.clone()),
                    None => self.metadata.remove(name),
                };
                Done::Txn(succeeded, Vec::new())
            }
            Command::Auth(change) => {
                self.auth.apply(change)?;
                Done::Settled
            }
            Command::Compact(revision) => {
                if *revision <= self.compacted {
                    return Err(CommandError::Compacted(self.compacted));
                }
                if *revision > self.revision {
                    return Err(CommandError::Future(self.revision));
                }
                self.compact(*revision);
                Done::Settled
            }
            Command::Grant { lease, seconds } | Command::GrantNegative { lease, seconds } => {
                // ID 0 stands for "no lease".
                let is_valid =
                    if matches!(command, Command::Grant { .. }) { *lease > 0 } else { *lease < 0 };
                if !is_valid || self.leases.contains_key(lease) {
                    return Err(CommandError::LeaseExists);
                }
                self.leases
                    .insert(*lease, LeaseState { ttl_seconds: *seconds, ..LeaseState::default() });
                Done::Settled
            }
            Command::Revoke(lease) => {
                let revoked_lease = self.leases.remove(lease).ok_or(CommandError::NoLease)?;
                for key in &revoked_lease.keys {
                    self.delete_key(key, &mut pending);
                }
                Done::Settled
            }
        };
        self.revision = pending.current_revision();
        self.finish_command(pending.change_count);
        Ok(Answer { revision: self.revision, done })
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

    fn evaluate(&self, plan: &PlannedOperation<'_>) -> Answer {
        let done = match plan {
            PlannedOperation::Read(read) => Done::Read(self.execute_read(read)),
            PlannedOperation::Txn(succeeded, branch) => {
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
                let succeeded = txn.compare.iter().all(|item| self.condition_holds(item));
                let branch = if succeeded { &txn.success } else { &txn.failure };
                PlannedOperation::Txn(
                    succeeded,
                    branch.iter().map(|item| self.plan(item)).collect(),
                )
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

    fn check_put(&self, put: &Put) -> Result<(), CommandError> {
        if put.requires_existing_key() && self.current_version(&put.key).is_none() {
            return Err(CommandError::NothingToKeep);
        }
        let is_lease_known =
            put.lease.is_none_or(|lease| lease == 0 || self.leases.contains_key(&lease));
        if is_lease_known { Ok(()) } else { Err(CommandError::NoLease) }
    }

    fn perform(&mut self, plan: &PlannedOperation<'_>, pending: &mut PendingRevision) -> Answer {
        let done = match plan {
            PlannedOperation::Read(read) => Done::Read(self.execute_read(read)),
            PlannedOperation::Put(put) => Done::Put(self.put(put, pending)),
            PlannedOperation::Delete(delete) => {
                let exists = |(key, versions): (&Bytes, &Versions)| {
                    versions.last().value.is_some().then(|| key.clone())
                };
                let keys: Vec<Bytes> = self.in_range(&delete.keys).filter_map(exists).collect();
                let deleted: Vec<Pair> =
                    keys.iter().filter_map(|key| self.delete_key(key, pending)).collect();
                Done::Delete(keys.len() as u64, if delete.previous { deleted } else { Vec::new() })
            }
            PlannedOperation::Txn(succeeded, branch) => Done::Txn(
                *succeeded,
                branch.iter().map(|step| self.perform(step, pending)).collect(),
            ),
        };
        Answer { revision: pending.current_revision(), done }
    }

    /// Returns the current version of a key, if the key exists.
    fn current_version(&self, key: &Bytes) -> Option<&Version> {
        self.keys.get(key).map(Versions::last).filter(|last| last.value.is_some())
    }

    /// Writes a key. Returns the previous pair if it was requested.
    fn put(&mut self, put: &Put, pending: &mut PendingRevision) -> Option<Pair> {
        // Finding the key is most of the cost, so it is done once.
        let versions = self.keys.get_mut(&put.key);
        let old = versions.as_deref().map(Versions::last).filter(|last| last.value.is_some());
        let old_lease = old.map_or(0, |old| old.lease);
        let is_new = old.is_none();
        let previous = old.filter(|_| put.previous).and_then(|old| old.pair(&put.key));
        let new = Version {
            modified: pending.revision,
            order: pending.change_count,
            value: put.value.clone().or_else(|| old?.value.clone()),
            created: old.map_or(pending.revision, |old| old.created),
            version: old.map_or(0, |old| old.version) + 1,
            lease: put.lease.unwrap_or(old_lease),
        };
        let lease = new.lease;
        pending.change_count += 1;
        self.count += u64::from(is_new);
        self.bytes += new.bytes(&put.key);
        self.changes.push(
            (new.modified, new.order),
            &put.key,
            new.value.as_deref().map_or(0, <[u8]>::len),
        );
        match versions {
            Some(versions) => versions.push(new),
            None => drop(self.keys.insert(put.key.clone(), Versions::new(new))),
        }
        if old_lease != lease {
            self.detach(&put.key, old_lease);
            if let Some(lease) = self.leases.get_mut(&lease) {
                lease.keys.insert(put.key.clone());
            }
        }
        previous
    }

    /// Deletes a key and returns the previous pair, or `None` if the key did not exist.
    fn delete_key(&mut self, key: &Bytes, pending: &mut PendingRevision) -> Option<Pair> {
        let versions = self.keys.get_mut(key)?;
        let old = versions.last().pair(key)?;
        let modified = pending.revision;
        let order = pending.change_count;
        let tombstone = Version { modified, order, value: None, created: 0, version: 0, lease: 0 };
        pending.change_count += 1;
        self.count -= 1;
        self.bytes += tombstone.bytes(key);
        self.changes.push((modified, order), key, 0);
        versions.push(tombstone);
        self.detach(key, old.lease);
        Some(old)
    }

    fn detach(&mut self, key: &Bytes, lease: LeaseId) {
        if let Some(lease) = self.leases.get_mut(&lease) {
            lease.keys.remove(key);
        }
    }
}
