//! Executes the commands in the log.
//!
//! Commands are fully validated before anything is written: first the operations to execute are selected, then all of
//! them are checked.

use crate::store::Lease;
use crate::versions::{Version, Versions};
use crate::{
    Answer, Bytes, Command, Delete, Done, LeaseId, Operation, Pair, Put, Read, Refusal, Revision, Store,
};

/// An operation to execute. For a transaction, contains only the selected branch.
enum Planned<'a> {
    Read(&'a Read),
    Put(&'a Put),
    Delete(&'a Delete),
    Txn(bool, Vec<Planned<'a>>),
}

impl Planned<'_> {
    /// Calls `look` for each operation to execute, in order.
    fn try_for_each(&self, look: &mut impl FnMut(&Self) -> Result<(), Refusal>) -> Result<(), Refusal> {
        match self {
            Planned::Txn(_, branch) => branch.iter().try_for_each(|one| one.try_for_each(look)),
            one => look(one),
        }
    }

    /// Checks that no put preserves the value or lease of a key that an earlier operation deletes. etcd crashes if one
    /// does.
    fn check_preserved_keys(&self) -> Result<(), Refusal> {
        let mut deletes: Vec<&Delete> = Vec::new();
        self.try_for_each(&mut |one| {
            match one {
                Planned::Delete(delete) => deletes.push(delete),
                Planned::Put(put)
                    if put.preserves() && deletes.iter().any(|one| one.keys.contains(&put.key)) =>
                {
                    return Err(Refusal::NothingToKeep);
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
    changes: u32,
}

impl PendingRevision {
    /// Returns the current revision of the store.
    fn current_revision(&self) -> Revision {
        if self.changes > 0 { self.revision } else { self.revision - 1 }
    }
}

impl Store {
    /// Executes a command.
    ///
    /// # Errors
    /// Returns an error, and changes nothing, if the command is invalid.
    pub fn execute(&mut self, command: &Command) -> Result<Answer, Refusal> {
        let mut writing = PendingRevision { revision: self.revision + 1, changes: 0 };
        let done = match command {
            Command::Do(operation) => {
                operation.check()?;
                self.perform(&self.plan_and_check(operation)?, &mut writing).done
            }
            Command::DoOverlapping(operation) => {
                operation.check_like_etcd()?;
                let planned = self.plan_and_check(operation)?;
                planned.check_preserved_keys()?;
                self.perform(&planned, &mut writing).done
            }
            Command::SetMetadata { name, from, to } => {
                let holds = self.metadata.get(name) == from.as_ref();
                match to {
                    _ if !holds => None,
                    Some(value) => self.metadata.insert(name.clone(), value.clone()),
                    None => self.metadata.remove(name),
                };
                Done::Txn(holds, Vec::new())
            }
            Command::Auth(change) => {
                self.auth.apply(change)?;
                Done::Settled
            }
            Command::Compact(revision) => {
                if *revision <= self.compacted {
                    return Err(Refusal::Compacted(self.compacted));
                }
                if *revision > self.revision {
                    return Err(Refusal::Future(self.revision));
                }
                self.compact(*revision);
                Done::Settled
            }
            Command::Grant { lease, seconds } | Command::GrantNegative { lease, seconds } => {
                // ID 0 stands for "no lease".
                let is_valid = if matches!(command, Command::Grant { .. }) { *lease > 0 } else { *lease < 0 };
                if !is_valid || self.leases.contains_key(lease) {
                    return Err(Refusal::LeaseExists);
                }
                self.leases.insert(*lease, Lease { seconds: *seconds, ..Lease::default() });
                Done::Settled
            }
            Command::Revoke(lease) => {
                let ended = self.leases.remove(lease).ok_or(Refusal::NoLease)?;
                for key in &ended.keys {
                    self.delete_key(key, &mut writing);
                }
                Done::Settled
            }
        };
        self.revision = writing.current_revision();
        self.finish_command(writing.changes);
        Ok(Answer { revision: self.revision, done })
    }

    /// Executes a read-only operation.
    ///
    /// # Errors
    /// Returns an error if a revision is not available.
    ///
    /// # Panics
    /// Panics if the operation [can write](Operation::only_reads).
    pub fn execute_read_only(&self, operation: &Operation) -> Result<Answer, Refusal> {
        Ok(self.evaluate(&self.plan_and_check(operation)?))
    }

    fn evaluate(&self, planned: &Planned<'_>) -> Answer {
        let done = match planned {
            Planned::Read(read) => Done::Read(self.execute_read(read)),
            Planned::Txn(holds, branch) => {
                Done::Txn(*holds, branch.iter().map(|one| self.evaluate(one)).collect())
            }
            Planned::Put(_) | Planned::Delete(_) => {
                panic!("operations that write must be executed as commands")
            }
        };
        Answer { revision: self.revision, done }
    }

    /// Selects the operations to execute. Conditions are evaluated against the state before the command.
    fn plan<'a>(&self, operation: &'a Operation) -> Planned<'a> {
        match operation {
            Operation::Read(read) => Planned::Read(read),
            Operation::Put(put) => Planned::Put(put),
            Operation::Delete(delete) => Planned::Delete(delete),
            Operation::Txn(txn) => {
                let holds = txn.compare.iter().all(|one| self.holds(one));
                let branch = if holds { &txn.success } else { &txn.failure };
                Planned::Txn(holds, branch.iter().map(|one| self.plan(one)).collect())
            }
        }
    }

    fn plan_and_check<'a>(&self, operation: &'a Operation) -> Result<Planned<'a>, Refusal> {
        let planned = self.plan(operation);
        // If both a write and a read are invalid, etcd reports the write error.
        planned.try_for_each(&mut |one| {
            if let Planned::Put(put) = one { self.check_put(put) } else { Ok(()) }
        })?;
        planned.try_for_each(&mut |one| {
            if let Planned::Read(read) = one { self.check_revision(read) } else { Ok(()) }
        })?;
        Ok(planned)
    }

    fn check_put(&self, put: &Put) -> Result<(), Refusal> {
        if put.preserves() && self.current(&put.key).is_none() {
            return Err(Refusal::NothingToKeep);
        }
        let is_known = put.lease.is_none_or(|lease| lease == 0 || self.leases.contains_key(&lease));
        if is_known { Ok(()) } else { Err(Refusal::NoLease) }
    }

    fn perform(&mut self, planned: &Planned<'_>, writing: &mut PendingRevision) -> Answer {
        let done = match planned {
            Planned::Read(read) => Done::Read(self.execute_read(read)),
            Planned::Put(put) => Done::Put(self.put(put, writing)),
            Planned::Delete(delete) => {
                let exists = |(key, versions): (&Bytes, &Versions)| {
                    versions.last().value.is_some().then(|| key.clone())
                };
                let keys: Vec<Bytes> = self.in_range(&delete.keys).filter_map(exists).collect();
                let deleted: Vec<Pair> =
                    keys.iter().filter_map(|key| self.delete_key(key, writing)).collect();
                Done::Delete(keys.len() as u64, if delete.previous { deleted } else { Vec::new() })
            }
            Planned::Txn(holds, branch) => {
                Done::Txn(*holds, branch.iter().map(|one| self.perform(one, writing)).collect())
            }
        };
        Answer { revision: writing.current_revision(), done }
    }

    /// Returns the current version of a key, if the key exists.
    fn current(&self, key: &Bytes) -> Option<&Version> {
        self.keys.get(key).map(Versions::last).filter(|last| last.value.is_some())
    }

    /// Writes a key. Returns the previous pair if it was requested.
    fn put(&mut self, put: &Put, writing: &mut PendingRevision) -> Option<Pair> {
        // Finding the key is most of the cost, so it is done once.
        let versions = self.keys.get_mut(&put.key);
        let old = versions.as_deref().map(Versions::last).filter(|last| last.value.is_some());
        let (old_lease, is_new) = (old.map_or(0, |old| old.lease), old.is_none());
        let previous = old.filter(|_| put.previous).and_then(|old| old.pair(&put.key));
        let new = Version {
            modified: writing.revision,
            order: writing.changes,
            value: put.value.clone().or_else(|| old?.value.clone()),
            created: old.map_or(writing.revision, |old| old.created),
            version: old.map_or(0, |old| old.version) + 1,
            lease: put.lease.unwrap_or(old_lease),
        };
        let lease = new.lease;
        writing.changes += 1;
        self.count += u64::from(is_new);
        self.bytes += new.bytes(&put.key);
        self.changes.push((new.modified, new.order), &put.key, new.value.as_deref().map_or(0, <[u8]>::len));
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
    fn delete_key(&mut self, key: &Bytes, writing: &mut PendingRevision) -> Option<Pair> {
        let versions = self.keys.get_mut(key)?;
        let old = versions.last().pair(key)?;
        let (modified, order) = (writing.revision, writing.changes);
        let gone = Version { modified, order, value: None, created: 0, version: 0, lease: 0 };
        writing.changes += 1;
        self.count -= 1;
        self.bytes += gone.bytes(key);
        self.changes.push((modified, order), key, 0);
        versions.push(gone);
        self.detach(key, old.lease);
        Some(old)
    }

    fn detach(&mut self, key: &Bytes, lease: LeaseId) {
        if let Some(lease) = self.leases.get_mut(&lease) {
            lease.keys.remove(key);
        }
    }
}
