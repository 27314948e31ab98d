//! Users, roles and their permissions, with etcd's semantics.
//!
//! The store only records them and answers whether a caller has a permission. Passwords and tokens
//! are verified by the server that receives them.
//!
//! Invariant: while authentication is enabled, the user `root` exists and has the role `root`.

mod change;
mod error;

pub use change::AuthChange;
pub(crate) use change::RoleHolders;
pub use error::AuthError;

use crate::{Bytes, Keys};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The name of the role that may do everything, and of the user who always has it.
pub const ROOT: &str = "root";

/// A value that debug output must not show.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret<T>(pub T);

impl<T> fmt::Debug for Secret<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<hidden>")
    }
}

/// All users and roles.
///
/// Invariant: the encoding never changes, because snapshots contain it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Auth {
    /// Whether permissions are enforced.
    pub enabled: bool,
    /// Increases with every change, except when authentication is enabled.
    pub revision: u64,
    /// The users, by name.
    pub users: BTreeMap<String, User>,
    /// The permissions of each role, sorted by their first key.
    pub roles: BTreeMap<String, Vec<Permission>>,
    /// The key that signs tokens. If it is empty, no token is valid.
    pub token_key: Secret<Bytes>,
}

impl Default for Auth {
    fn default() -> Auth {
        Auth {
            enabled: false,
            revision: 1,
            users: BTreeMap::new(),
            roles: BTreeMap::new(),
            token_key: Secret::default(),
        }
    }
}

impl Auth {
    /// Whether a user or role has ever been created.
    pub fn is_used(&self) -> bool {
        self.revision > 1
    }

    /// Returns a value that is different after every change.
    pub fn version(&self) -> (u64, bool) {
        (self.revision, self.enabled)
    }
}

/// A user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// The bcrypt hash of the password; `None` for a user who logs in only with a certificate.
    pub password: Option<Secret<Bytes>>,
    /// The [revision](Auth::revision) at which the password was set.
    pub password_revision: u64,
    /// The names of the user's roles.
    pub roles: BTreeSet<String>,
}

/// What a permission allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Access {
    /// Reading, comparing and watching.
    Read,
    /// Putting and deleting.
    Write,
    /// Both.
    ReadWrite,
}

/// Access to some keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Permission {
    /// What is allowed.
    pub access: Access,
    /// For which keys.
    pub keys: Keys,
}

/// The verified sender of a request.
///
/// Invariant: the encoding never changes, because logs contain it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Caller {
    /// A client that has not logged in.
    Anonymous,
    /// A user.
    User {
        /// The user's name.
        name: String,
        /// For a login with a password, its [revision](User::password_revision). A new password
        /// ends the login.
        password_revision: Option<u64>,
    },
    /// A server of the cluster, which may do everything.
    Server,
}

impl Caller {
    /// Returns the user's name, if the caller is a user.
    pub fn name(&self) -> Option<&str> {
        match self {
            Caller::User { name, .. } => Some(name),
            Caller::Anonymous | Caller::Server => None,
        }
    }
}
