//! Decides whether a caller may make a request.
//!
//! Invariant: the decision for a key depends only on the permissions, not on whether the key
//! exists. A transaction needs the permissions for both of its branches.

use crate::auth::{Access, AuthError, Caller, ROOT, User};
use crate::grants::Grants;
use crate::store::LeaseState;
use crate::{Bytes, Command, Keys, LeaseId, Operation, Store};
use std::sync::Arc;

/// What a request needs.
#[derive(Clone, Copy, Debug)]
pub enum Requirement<'a> {
    /// Any user.
    Login,
    /// The role `root`.
    Root,
    /// The role `root`, or being this user.
    RootOrUser(&'a str),
    /// The role `root`, or this role.
    RootOrRole(&'a str),
    /// Access to these keys.
    Keys(Access, &'a Keys),
    /// Access to all keys that are attached to these leases.
    Leases(Access, &'a [LeaseId]),
    /// Reading all keys that are attached to a lease.
    AllLeases,
    /// Whatever this operation needs.
    Operation(&'a Operation),
    /// Whatever this command needs.
    Command(&'a Command),
}

impl Requirement<'_> {
    /// Whether the request is a transaction without any key, which etcd accepts from anyone.
    fn is_empty_transaction(self) -> bool {
        fn is_empty(operation: &Operation) -> bool {
            let Operation::Txn(txn) = operation else { return false };
            txn.compare.is_empty() && txn.success.iter().chain(&txn.failure).all(is_empty)
        }
        matches!(self, Requirement::Operation(operation) | Requirement::Command(Command::Do(operation)) if is_empty(operation))
    }
}

impl Store {
    /// Checks that a caller meets a requirement. Every caller does while authentication is
    /// disabled.
    ///
    /// # Errors
    /// Returns an error if the caller is not logged in, or lacks a permission.
    pub fn authorize(
        &self,
        caller: &Caller,
        requirement: Requirement<'_>,
    ) -> Result<(), AuthError> {
        let (name, login) = match caller {
            _ if !self.auth.enabled => return Ok(()),
            Caller::Server => return Ok(()),
            Caller::Anonymous if requirement.is_empty_transaction() => return Ok(()),
            Caller::Anonymous => return Err(AuthError::LoginRequired),
            Caller::User { name, password_revision } => (name, password_revision),
        };
        let user = self.auth.users.get(name);
        let user = match login {
            Some(login) => user
                .filter(|user| user.password_revision == *login)
                .ok_or(AuthError::InvalidToken)?,
            None => user.ok_or(AuthError::UnknownCertificate)?,
        };
        let rights =
            || Rights { store: self, name, user, grants: self.grants.get(&self.auth, name, user) };
        let is_allowed = user.roles.contains(ROOT) || rights().satisfies(requirement);
        if is_allowed { Ok(()) } else { Err(AuthError::PermissionDenied) }
    }
}

/// The rights of a user who lacks the role `root`.
struct Rights<'a> {
    store: &'a Store,
    name: &'a str,
    user: &'a User,
    grants: Arc<Grants>,
}

impl Rights<'_> {
    fn satisfies(&self, requirement: Requirement<'_>) -> bool {
        match requirement {
            Requirement::Login => true,
            Requirement::Root => false,
            Requirement::RootOrUser(name) => name == self.name,
            Requirement::RootOrRole(role) => self.user.roles.contains(role),
            Requirement::Keys(access, keys) => self.covers(access, keys),
            Requirement::Leases(access, leases) => {
                leases.iter().all(|lease| self.covers_lease(access, *lease))
            }
            Requirement::AllLeases => {
                self.store.leases().all(|(lease, _)| self.covers_lease(Access::Read, lease))
            }
            Requirement::Operation(operation) => self.allows(operation),
            Requirement::Command(command) => match command {
                Command::Do(operation) | Command::DoOverlapping(operation) => {
                    self.allows(operation)
                }
                Command::Grant { .. } | Command::GrantNegative { .. } => true,
                Command::Revoke(lease) => self.covers_lease(Access::Write, *lease),
                Command::Compact(_) | Command::SetMetadata { .. } | Command::Auth(_) => false,
            },
        }
    }

    fn allows(&self, operation: &Operation) -> bool {
        let write_access =
            |returns_previous| if returns_previous { Access::ReadWrite } else { Access::Write };
        match operation {
            Operation::Read(read) => self.covers(Access::Read, &read.keys),
            Operation::Put(put) => {
                // A foreign key on a lease would stop its holder from renewing it.
                self.covers_key(write_access(put.previous), &put.key)
                    && put.lease.is_none_or(|lease| self.covers_lease(Access::Write, lease))
            }
            Operation::Delete(delete) => self.covers(write_access(delete.previous), &delete.keys),
            Operation::Txn(txn) => {
                txn.compare.iter().all(|compare| self.covers(Access::Read, &compare.keys))
                    && txn
                        .success
                        .iter()
                        .chain(&txn.failure)
                        .all(|operation| self.allows(operation))
            }
        }
    }

    fn covers_lease(&self, access: Access, lease: LeaseId) -> bool {
        if access == Access::ReadWrite {
            return self.covers_lease(Access::Read, lease)
                && self.covers_lease(Access::Write, lease);
        }
        let Some(LeaseState { keys, .. }) = self.store.leases.get(&lease) else { return true };
        // Every put with a lease gets here, so skip all keys that are in the same range.
        let mut next = keys.first();
        while let Some(key) = next {
            let Some(end) = self.end_of_range(access, key) else { return false };
            next = end.and_then(|end| keys.range::<Bytes, _>(end..).next());
        }
        true
    }

    /// Returns the end of the granted range that has this key, or `None` if no range has it.
    fn end_of_range(&self, access: Access, key: &Bytes) -> Option<Option<&Bytes>> {
        let ranges = &self.grants[usize::from(access == Access::Write)];
        let (_, end) = ranges[..ranges.partition_point(|(start, _)| start <= key)].last()?;
        end.as_ref().is_none_or(|end| key < end).then_some(end.as_ref())
    }

    fn covers_key(&self, access: Access, key: &Bytes) -> bool {
        self.covers(access, &Keys::One(key.clone()))
    }

    /// Whether every one of these keys is covered by a permission. Adjacent permissions add up,
    /// even across roles.
    fn covers(&self, access: Access, keys: &Keys) -> bool {
        if access == Access::ReadWrite {
            return self.covers(Access::Read, keys) && self.covers(Access::Write, keys);
        }
        let end = self.end_of_range(access, keys.first());
        end.is_some_and(|end| end.is_none_or(|end| !keys.contains(end)))
    }
}
