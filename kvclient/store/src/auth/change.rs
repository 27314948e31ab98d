//! Changes to users and roles.

use super::{Auth, AuthError, Permission, ROOT, Secret, User};
use crate::{Bytes, Keys};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A change to users and roles.
///
/// Invariant: the encoding never changes, because logs contain it. New variants are added at the
/// end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the fields are named after what they hold")]
pub enum AuthChange {
    /// Enforces permissions from now on. The key is random, so earlier tokens become invalid.
    Enable { token_key: Secret<Bytes> },
    /// Lets every client do everything.
    Disable,
    /// Adds a user without roles.
    AddUser { user: String, hash: Option<Secret<Bytes>> },
    /// Deletes a user.
    DeleteUser { user: String },
    /// Replaces a user's password, which ends the user's logins. A user without a password does not
    /// get one.
    SetPassword { user: String, hash: Secret<Bytes> },
    /// Gives a role to a user.
    GrantRole { user: String, role: String },
    /// Takes a role from a user.
    RevokeRole { user: String, role: String },
    /// Adds a role without permissions.
    AddRole { role: String },
    /// Deletes a role, and takes it from all users.
    DeleteRole { role: String },
    /// Adds a permission to a role, or replaces the one for the same keys.
    GrantPermission { role: String, permission: Permission },
    /// Removes the permission for exactly these keys.
    RevokePermission { role: String, keys: Keys },
}

/// The users who have each role, so that deleting a role does not visit the others. Snapshots do
/// not contain it, so it is built when it is first needed.
#[derive(Clone, Debug, Default)]
pub(crate) struct RoleHolders {
    /// `None` until the first role is deleted.
    users_by_role: Option<BTreeMap<String, BTreeSet<String>>>,
}

impl RoleHolders {
    fn add(&mut self, role: &str, user: &str) {
        if let Some(holders) = &mut self.users_by_role {
            holders.entry(role.to_owned()).or_default().insert(user.to_owned());
        }
    }

    fn remove(&mut self, role: &str, user: &str) {
        if let Some(holders) = &mut self.users_by_role {
            holders.entry(role.to_owned()).or_default().remove(user);
        }
    }

    /// Removes a role and returns the names of its users. The first call builds the map.
    fn take(&mut self, role: &str, users: &BTreeMap<String, User>) -> BTreeSet<String> {
        let holders = self.users_by_role.get_or_insert_with(|| {
            let mut holders = BTreeMap::<String, BTreeSet<String>>::new();
            for (name, user) in users {
                for role in &user.roles {
                    holders.entry(role.clone()).or_default().insert(name.clone());
                }
            }
            holders
        });
        holders.remove(role).unwrap_or_default()
    }
}

fn require(condition: bool, error: AuthError) -> Result<(), AuthError> {
    if condition { Ok(()) } else { Err(error) }
}

impl Auth {
    fn user(&mut self, name: &str) -> Result<&mut User, AuthError> {
        self.users.get_mut(name).ok_or(AuthError::UserNotFound)
    }

    fn role(&mut self, name: &str) -> Result<&mut Vec<Permission>, AuthError> {
        self.roles.get_mut(name).ok_or(AuthError::RoleNotFound)
    }

    /// Makes a change, or nothing at all.
    pub(crate) fn apply(
        &mut self,
        change: &AuthChange,
        holders: &mut RoleHolders,
    ) -> Result<(), AuthError> {
        // The arms that return early leave the revision unchanged.
        let revision = self.revision + 1;
        match change {
            AuthChange::Enable { .. } if self.enabled => return Ok(()),
            AuthChange::Enable { token_key } => {
                let root = self.users.get(ROOT).ok_or(AuthError::NoRootUser)?;
                require(root.roles.contains(ROOT), AuthError::NoRootRole)?;
                self.enabled = true;
                self.token_key = token_key.clone();
                return Ok(());
            }
            AuthChange::Disable if !self.enabled => return Ok(()),
            AuthChange::Disable => self.enabled = false,

            AuthChange::AddUser { user, hash } => {
                require(!user.is_empty(), AuthError::EmptyUser)?;
                require(!self.users.contains_key(user), AuthError::UserExists)?;
                let new_user = User {
                    password: hash.clone(),
                    password_revision: revision,
                    roles: BTreeSet::new(),
                };
                self.users.insert(user.clone(), new_user);
            }
            AuthChange::DeleteUser { user } => {
                require(!self.enabled || user != ROOT, AuthError::RootRequired)?;
                let deleted = self.users.remove(user).ok_or(AuthError::UserNotFound)?;
                for role in deleted.roles {
                    holders.remove(&role, user);
                }
            }
            AuthChange::SetPassword { user, hash } => {
                let user = self.user(user)?;
                if user.password.is_some() {
                    user.password = Some(hash.clone());
                }
                user.password_revision = revision;
            }
            AuthChange::GrantRole { user, role } => {
                let exists = role == ROOT || self.roles.contains_key(role);
                let roles = &mut self.user(user)?.roles;
                require(exists, AuthError::RoleNotFound)?;
                let is_new = roles.insert(role.clone());
                if !is_new {
                    return Ok(());
                }
                holders.add(role, user);
            }
            AuthChange::RevokeRole { user, role } => {
                if self.enabled && user == ROOT && role == ROOT {
                    return Err(AuthError::RootRequired);
                }
                let had_role = self.user(user)?.roles.remove(role);
                require(had_role, AuthError::RoleNotGranted)?;
                holders.remove(role, user);
            }

            AuthChange::AddRole { role } => {
                require(!role.is_empty(), AuthError::EmptyRole)?;
                require(!self.roles.contains_key(role), AuthError::RoleExists)?;
                self.roles.insert(role.clone(), Vec::new());
            }
            AuthChange::DeleteRole { role } => {
                require(!self.enabled || role != ROOT, AuthError::RootRequired)?;
                self.roles.remove(role).ok_or(AuthError::RoleNotFound)?;
                for name in holders.take(role, &self.users) {
                    self.users.get_mut(&name).expect("only users have roles").roles.remove(role);
                }
            }
            AuthChange::GrantPermission { role, permission } => {
                self.grant_permission(role, permission)?;
            }
            AuthChange::RevokePermission { role, keys } => self.revoke_permission(role, keys)?,
        }
        self.revision = revision;
        Ok(())
    }

    fn grant_permission(&mut self, role: &str, permission: &Permission) -> Result<(), AuthError> {
        let first = permission.keys.first();
        require(!first.is_empty() && permission.keys.contains(first), AuthError::EmptyRange)?;

        let permissions = self.role(role)?;
        match permissions.iter_mut().find(|existing| existing.keys == permission.keys) {
            Some(existing) => existing.access = permission.access,
            None => {
                // Permissions are sorted by their first key.
                let index = permissions.partition_point(|existing| existing.keys.first() <= first);
                permissions.insert(index, permission.clone());
            }
        }
        Ok(())
    }

    fn revoke_permission(&mut self, role: &str, keys: &Keys) -> Result<(), AuthError> {
        let permissions = self.role(role)?;
        let is_granted = permissions.iter().any(|existing| existing.keys == *keys);
        require(is_granted, AuthError::PermissionNotGranted)?;
        permissions.retain(|existing| existing.keys != *keys);
        Ok(())
    }
}
