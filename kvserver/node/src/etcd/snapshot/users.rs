//! Users and roles in etcd's snapshots.

use super::bolt::{Bucket, Database};
use crate::etcd::convert::{permission, permission_message};
use crate::etcd::messages::{Role, User, UserAddOptions};
use bytes::Bytes;
use kv_store::auth::{self, Auth, Permission, Secret};
use prost::Message;

const ENABLED_KEY: &[u8] = b"authEnabled";
const REVISION_KEY: &[u8] = b"authRevision";

/// Returns etcd's buckets for these users and roles, sorted by name.
pub(super) fn buckets(auth: &Auth) -> Vec<(&'static str, Bucket)> {
    let state = [
        (ENABLED_KEY, vec![auth.enabled.into()]),
        (REVISION_KEY, auth.revision.to_be_bytes().to_vec()),
    ];

    let role = |(name, permissions): (&String, &Vec<Permission>)| {
        let role = Role {
            name: name.clone(),
            keyPermission: permissions.iter().map(permission_message).collect(),
        };
        (name.clone().into_bytes(), role.encode_to_vec())
    };

    let user = |(name, user): (&String, &auth::User)| {
        let record = User {
            name: name.clone(),
            password: user
                .password
                .clone()
                .map(|hash| Bytes::from_owner(hash.0))
                .unwrap_or_default(),
            roles: user.roles.iter().cloned().collect(),
            options: Some(UserAddOptions { no_password: user.password.is_none() }),
        };
        (name.clone().into_bytes(), record.encode_to_vec())
    };

    vec![
        ("auth", state.into_iter().map(|(name, value)| (name.to_vec(), value)).collect()),
        ("authRoles", auth.roles.iter().map(role).collect()),
        ("authUsers", auth.users.iter().map(user).collect()),
    ]
}

/// Reads the users and roles. Returns `None` if they are corrupted.
pub(super) fn read(database: &Database<'_>) -> Option<Auth> {
    let mut auth = Auth::default();
    for (name, value) in database.bucket("auth")? {
        match name {
            ENABLED_KEY => auth.enabled = value == [1],
            REVISION_KEY => auth.revision = u64::from_be_bytes(value.try_into().ok()?).min(1 << 62),
            _ => {}
        }
    }

    for (_, value) in database.bucket("authRoles")? {
        let role = Role::decode(value).ok()?;
        auth.roles.insert(role.name, role.keyPermission.iter().filter_map(permission).collect());
    }

    for (_, value) in database.bucket("authUsers")? {
        let User { name, password, roles, options } = User::decode(value).ok()?;
        let password =
            options.is_none_or(|options| !options.no_password).then(|| Secret((&password).into()));
        auth.users.insert(
            name,
            auth::User { password, password_revision: 1, roles: roles.into_iter().collect() },
        );
    }

    if auth.enabled || !auth.users.is_empty() || !auth.roles.is_empty() {
        // A lower revision means that there have never been any.
        auth.revision = auth.revision.max(2);
    }
    Some(auth)
}
