//! Decides whether a caller may make a request.
//!
//! Invariant: the decision for a key depends only on the permissions, not on whether the key exists. A transaction needs
//! the permissions for both of its branches.

use crate::auth::{Access, Auth, AuthError, Caller, Permission, ROOT, User};
use crate::{Bytes, Command, Keys, LeaseId, Operation, Store};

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
    /// Checks that a caller meets a requirement. Every caller does while authentication is disabled.
    ///
    /// # Errors
    /// Returns an error if the caller is not logged in, or lacks a permission.
    pub fn authorize(&self, caller: &Caller, requirement: Requirement<'_>) -> Result<(), AuthError> {
        let (name, login) = match caller {
            _ if !self.auth.enabled => return Ok(()),
            Caller::Server => return Ok(()),
            Caller::Anonymous if requirement.is_empty_transaction() => return Ok(()),
            Caller::Anonymous => return Err(AuthError::LoginRequired),
            Caller::User { name, password_revision } => (name, password_revision),
        };
        let user = self.auth.users.get(name);
        let user = match login {
            Some(login) => {
                user.filter(|user| user.password_revision == *login).ok_or(AuthError::InvalidToken)?
            }
            None => user.ok_or(AuthError::UnknownCertificate)?,
        };
        let is_allowed = user.roles.contains(ROOT) || Rights { store: self, name, user }.meet(requirement);
        if is_allowed { Ok(()) } else { Err(AuthError::PermissionDenied) }
    }
}

/// The rights of a user who lacks the role `root`.
struct Rights<'a> {
    store: &'a Store,
    name: &'a str,
    user: &'a User,
}

impl Rights<'_> {
    fn meet(&self, requirement: Requirement<'_>) -> bool {
        match requirement {
            Requirement::Login => true,
            Requirement::Root => false,
            Requirement::RootOrUser(name) => name == self.name,
            Requirement::RootOrRole(role) => self.user.roles.contains(role),
            Requirement::Keys(access, keys) => self.cover(access, keys),
            Requirement::Leases(access, leases) => {
                leases.iter().all(|lease| self.cover_lease(access, *lease))
            }
            Requirement::AllLeases => {
                self.store.leases().all(|(lease, _)| self.cover_lease(Access::Read, lease))
            }
            Requirement::Operation(operation) => self.allow(operation),
            Requirement::Command(command) => match command {
                Command::Do(operation) | Command::DoOverlapping(operation) => self.allow(operation),
                Command::Grant { .. } | Command::GrantNegative { .. } => true,
                Command::Revoke(lease) => self.cover_lease(Access::Write, *lease),
                Command::Compact(_) | Command::SetMetadata { .. } | Command::Auth(_) => false,
            },
        }
    }

    fn allow(&self, operation: &Operation) -> bool {
        let write = |returns_previous| if returns_previous { Access::ReadWrite } else { Access::Write };
        match operation {
            Operation::Read(read) => self.cover(Access::Read, &read.keys),
            Operation::Put(put) => {
                // A foreign key on a lease would stop its holder from renewing it.
                self.cover_key(write(put.previous), &put.key)
                    && put.lease.is_none_or(|lease| self.cover_lease(Access::Write, lease))
            }
            Operation::Delete(delete) => self.cover(write(delete.previous), &delete.keys),
            Operation::Txn(txn) => {
                txn.compare.iter().all(|compare| self.cover(Access::Read, &compare.keys))
                    && txn.success.iter().chain(&txn.failure).all(|operation| self.allow(operation))
            }
        }
    }

    fn cover_lease(&self, access: Access, lease: LeaseId) -> bool {
        self.store.keys_of(lease).into_iter().flatten().all(|key| self.cover_key(access, key))
    }

    fn cover_key(&self, access: Access, key: &Bytes) -> bool {
        self.cover(access, &Keys::One(key.clone()))
    }

    /// Whether every one of these keys is covered by a permission. Adjacent permissions add up, even across roles.
    fn cover(&self, access: Access, keys: &Keys) -> bool {
        if access == Access::ReadWrite {
            return self.cover(Access::Read, keys) && self.cover(Access::Write, keys);
        }
        let mut next = keys.first().clone();
        loop {
            let mut granted = self.store.auth.permissions(self.user, access);
            let Some(found) = granted.find(|one| one.keys.contains(&next)) else { return false };
            next = match (&found.keys, keys) {
                (Keys::From(_), _) | (_, Keys::One(_)) => return true,
                (Keys::Range(_, end), _) => end.clone(),
                (Keys::One(key), _) => [key, &[0][..]].concat().into(),
            };
            if !keys.contains(&next) {
                return true;
            }
        }
    }
}

impl Auth {
    fn permissions<'a>(&'a self, user: &'a User, access: Access) -> impl Iterator<Item = &'a Permission> {
        let all = user.roles.iter().filter_map(|role| self.roles.get(role)).flatten();
        all.filter(move |one| one.access == access || one.access == Access::ReadWrite)
    }
}
