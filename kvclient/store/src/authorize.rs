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
        match self {
            Requirement::Operation(operation) | Requirement::Command(Command::Do(operation)) => {
                is_empty(operation)
            }
            _ => false,
        }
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
        if !self.auth.enabled {
            return Ok(());
        }
        let (name, password_revision) = match caller {
            Caller::Server => return Ok(()),
            Caller::Anonymous if requirement.is_empty_transaction() => return Ok(()),
            Caller::Anonymous => return Err(AuthError::LoginRequired),
            Caller::User { name, password_revision } => (name, *password_revision),
        };

        // The user must still exist. A login with a password also ends when the password changes.
        let user = match (self.auth.users.get(name), password_revision) {
            (Some(user), None) => user,
            (None, None) => return Err(AuthError::UnknownCertificate),
            (Some(user), Some(revision)) if user.password_revision == revision => user,
            (_, Some(_)) => return Err(AuthError::InvalidToken),
        };
        if user.roles.contains(ROOT) {
            return Ok(());
        }

        let grants = self.grants.get(&self.auth, name, user);
        let rights = Rights { store: self, name, user, grants };
        if rights.satisfies(requirement) { Ok(()) } else { Err(AuthError::PermissionDenied) }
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
                // Attaching a key to a lease needs write access to the lease's other keys.
                // Otherwise, a foreign key could stop the lease's holder from renewing it.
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

    /// Whether every key that is attached to a lease is covered by a permission.
    fn covers_lease(&self, access: Access, lease: LeaseId) -> bool {
        if access == Access::ReadWrite {
            return self.covers_lease(Access::Read, lease)
                && self.covers_lease(Access::Write, lease);
        }
        let Some(LeaseState { keys, .. }) = self.store.leases.get(&lease) else { return true };

        // Check one key per granted range, and skip the others in that range. Every put with a
        // lease gets here, and a lease may have many keys.
        let mut next = keys.first();
        while let Some(key) = next {
            let Some(range) = self.grants.range_containing(access, key) else { return false };
            let Some(end) = &range.end else { return true };
            next = keys.range::<Bytes, _>(end..).next();
        }
        true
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
        // Granted ranges do not touch, so the one with the first key must contain all the others.
        let Some(range) = self.grants.range_containing(access, keys.first()) else { return false };
        range.end.as_ref().is_none_or(|end| !keys.contains(end))
    }
}
