//! Why a login, a request or a change to users and roles was refused.

use serde::{Deserialize, Serialize};
use thiserror::Error;

/// Why a login, a request or a change to users and roles was refused. No variant depends on whether
/// a key exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum AuthError {
    #[error(
        "authentication required. Log in with a user name and password, a token or a client \
         certificate"
    )]
    LoginRequired,
    #[error("login failed: the user name or the password is wrong")]
    LoginFailed,
    #[error("login failed: this user has no password. Use a client certificate")]
    NoPassword,
    #[error("login refused: too many failed attempts. Wait a few seconds, then retry")]
    TooManyAttempts,
    #[error(
        "the login is no longer valid: its token has expired, or the user's password has changed. \
         Log in again"
    )]
    InvalidToken,
    #[error(
        "permission denied: none of the user's roles allows this request. Ask an administrator to \
         grant access"
    )]
    PermissionDenied,
    #[error(
        "permission denied: the client certificate belongs to neither a user nor a member of the \
         cluster. Add the user, or log in"
    )]
    UnknownCertificate,
    #[error(
        "a client certificate is required, because authentication is not enabled. Create one with \
         `kv tls client`"
    )]
    CertificateRequired,
    #[error("cannot log in: authentication is not enabled. Omit the password")]
    NotEnabled,
    #[error(
        "cannot enable authentication: there is no user `root`. Run `kv user add root --role root`"
    )]
    NoRootUser,
    #[error(
        "cannot enable authentication: the user `root` lacks the role `root`. Run `kv user grant \
         root root`"
    )]
    NoRootRole,
    #[error("the user `root` and its role `root` are required while authentication is enabled")]
    RootRequired,
    #[error("the user name must not be empty")]
    EmptyUser,
    #[error("the role name must not be empty")]
    EmptyRole,
    #[error("the password is longer than 72 bytes, which is bcrypt's limit. Choose a shorter one")]
    PasswordTooLong,
    #[error("a user with this name already exists. Choose another name")]
    UserExists,
    #[error("a role with this name already exists. Choose another name")]
    RoleExists,
    #[error("no such user. List the users with `kv user list`")]
    UserNotFound,
    #[error("no such role. List the roles with `kv role list`")]
    RoleNotFound,
    #[error("the user does not have this role. List the user's roles with `kv user list`")]
    RoleNotGranted,
    #[error(
        "the role has no permission for exactly these keys. List its permissions with `kv role \
         list`"
    )]
    PermissionNotGranted,
    #[error(
        "the permission covers no keys. Specify a key that is not empty, and an end that sorts \
         after it"
    )]
    EmptyRange,
}

impl AuthError {
    /// Whether the caller's identity could not be established, as opposed to a known caller being
    /// refused.
    pub fn needs_login(self) -> bool {
        use AuthError::{
            CertificateRequired, InvalidToken, LoginFailed, LoginRequired, NoPassword,
        };
        matches!(
            self,
            LoginRequired | LoginFailed | NoPassword | InvalidToken | CertificateRequired
        )
    }

    /// Whether the request was refused because of who sent it, and not because of its content.
    pub fn is_denial(self) -> bool {
        use AuthError::{PermissionDenied, TooManyAttempts, UnknownCertificate};
        self.needs_login()
            || matches!(self, PermissionDenied | TooManyAttempts | UnknownCertificate)
    }
}
