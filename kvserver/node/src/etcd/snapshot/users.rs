//! Users and roles in etcd's snapshots.

use super::bolt::{Bucket, Database};
use crate::etcd::convert::{parse_permission, permission_message};
use crate::etcd::messages::{Role, User, UserAddOptions};
use bytes::Bytes;
use kv_store::auth::{self, Auth, Permission, Secret};
use prost::Message;

const ENABLED_KEY: &[u8] = b"authEnabled";
const REVISION_KEY: &[u8] = b"authRevision";
/// A lower revision means that there have never been any users or roles.
const FIRST_USED_REVISION: u64 = 2;
/// Higher revisions are lowered to this, which leaves room for further changes.
const MAX_REVISION: u64 = 1 << 62;

/// Returns etcd's buckets for these users and roles, sorted by name.
pub(super) fn buckets(auth: &Auth) -> Vec<(&'static str, Bucket)> {
    let state = [
        (ENABLED_KEY, vec![auth.enabled.into()]),
        (REVISION_KEY, auth.revision.to_be_bytes().to_vec()),
    ];

    let roles = auth.roles.iter().map(|(name, permissions)| role_entry(name, permissions));
    let users = auth.users.iter().map(|(name, user)| user_entry(name, user));
    vec![
        ("auth", state.into_iter().map(|(name, value)| (name.to_vec(), value)).collect()),
        ("authRoles", roles.collect()),
        ("authUsers", users.collect()),
    ]
}

/// Returns the key and the value with which etcd stores a role.
fn role_entry(name: &str, permissions: &[Permission]) -> (Vec<u8>, Vec<u8>) {
    let permissions = permissions.iter().map(permission_message).collect();
    let record = Role { name: name.to_owned(), keyPermission: permissions };
    (name.as_bytes().to_vec(), record.encode_to_vec())
}

/// Returns the key and the value with which etcd stores a user.
fn user_entry(name: &str, user: &auth::User) -> (Vec<u8>, Vec<u8>) {
    let password = match &user.password {
        Some(Secret(hash)) => Bytes::from_owner(hash.clone()),
        None => Bytes::new(),
    };
    let record = User {
        name: name.to_owned(),
        password,
        roles: user.roles.iter().cloned().collect(),
        options: Some(UserAddOptions { no_password: user.password.is_none() }),
    };
    (name.as_bytes().to_vec(), record.encode_to_vec())
}

/// Reads the users and roles. Returns `None` if they are corrupted.
pub(super) fn read(database: &Database<'_>) -> Option<Auth> {
    let mut auth = Auth::default();
    for (name, value) in database.bucket("auth")? {
        match name {
            ENABLED_KEY => auth.enabled = value == [1],
            REVISION_KEY => {
                auth.revision = u64::from_be_bytes(value.try_into().ok()?).min(MAX_REVISION)
            }
            _ => {}
        }
    }

    for (_, value) in database.bucket("authRoles")? {
        let role = Role::decode(value).ok()?;
        auth.roles
            .insert(role.name, role.keyPermission.iter().filter_map(parse_permission).collect());
    }

    for (_, value) in database.bucket("authUsers")? {
        let User { name, password, roles, options } = User::decode(value).ok()?;
        let has_password = options.is_none_or(|options| !options.no_password);
        let password = if has_password { Some(Secret((&password).into())) } else { None };
        auth.users.insert(
            name,
            auth::User { password, password_revision: 1, roles: roles.into_iter().collect() },
        );
    }

    if auth.enabled || !auth.users.is_empty() || !auth.roles.is_empty() {
        auth.revision = auth.revision.max(FIRST_USED_REVISION);
    }
    Some(auth)
}
