//! Handles a client's [`AuthRequest`]: a login, or a request that reads or changes users and roles.
//! Changes go through the Raft log like any other write.

use crate::access::audit::{self, Attempt};
use crate::access::session::Session;
use crate::secrets;
use kv_cluster::auth::{AuthRequest, AuthResponse, Credentials, Overview, UserInfo};
use kv_cluster::protocol::NodeError;
use kv_store::auth::{Auth, AuthChange, AuthError, Caller, User};
use kv_store::{Command, Requirement};

/// The longest name of a new user or role. It must fit into a handshake and into a header.
const MAX_NAME_BYTES: usize = 255;

/// Checks the name of a new user or role. The store itself accepts any name, because logs and
/// snapshots from earlier versions may contain names that are refused here.
fn check_name(name: &str) -> Result<(), NodeError> {
    let cause = if name.len() > MAX_NAME_BYTES {
        format!("is longer than {MAX_NAME_BYTES} bytes")
    } else if name.contains(char::is_control) {
        "contains a control character, such as a line break".to_owned()
    } else {
        return Ok(());
    };
    Err(NodeError::Invalid(format!("invalid name: it {cause}. Choose another one")))
}

impl Session {
    /// Handles a request about users, roles or the client's own login.
    pub(super) async fn manage(&self, request: AuthRequest) -> Result<AuthResponse, NodeError> {
        // Authorize the caller. Only `WhoAmI` may be answered from a stale state.
        let requirement = match request {
            AuthRequest::WhoAmI | AuthRequest::Login | AuthRequest::Overview => Requirement::Login,
            _ => Requirement::Root,
        };
        if request != AuthRequest::WhoAmI {
            self.catch_up().await?;
        }
        let action = audit::describe_auth_request(&request);
        let caller = self.authorize(Attempt::new(&action, requirement)).await?;

        if let AuthRequest::AddUser(name, _)
        | AuthRequest::Change(
            AuthChange::AddUser { user: name, .. } | AuthChange::AddRole { role: name },
        ) = &request
        {
            check_name(name)?;
        }

        // Answer the requests that change nothing. Turn the others into changes for the log, with
        // hashes instead of passwords.
        let logins = &self.logins;
        let change = match request {
            AuthRequest::WhoAmI => return Ok(self.who_am_i(&caller)),
            AuthRequest::Login => return self.log_in(&caller),
            AuthRequest::Overview => return Ok(self.overview_for(&caller)),
            AuthRequest::Enable | AuthRequest::Change(AuthChange::Enable { .. }) => {
                AuthChange::Enable { token_key: secrets::token_key() }
            }
            AuthRequest::AddUser(user, None) => AuthChange::AddUser { user, hash: None },
            AuthRequest::AddUser(user, Some(password)) => {
                AuthChange::AddUser { user, hash: Some(logins.hash(password).await?) }
            }
            AuthRequest::SetPassword(user, password) => {
                AuthChange::SetPassword { user, hash: logins.hash(password).await? }
            }
            AuthRequest::Change(change) => change,
        };

        // Execute the change, and record it in the audit log.
        let write = self.node.router.execute_as(&caller, Command::Auth(change));
        let write = async { self.normalize_auth_error(write.await).map(|_| AuthResponse::Done) };
        self.run_and_record(&caller, &action, write).await
    }

    fn who_am_i(&self, caller: &Caller) -> AuthResponse {
        let name = if self.is_auth_enabled() { caller.name() } else { None };
        AuthResponse::Caller(name.map(str::to_owned))
    }

    /// Issues a token to a caller whose password has been verified.
    fn log_in(&self, caller: &Caller) -> Result<AuthResponse, NodeError> {
        if !self.is_auth_enabled() {
            return Err(AuthError::NotEnabled.into());
        }
        // A token that could be exchanged for a new one would never expire.
        if !matches!(self.client.credentials, Some(Credentials::Password(..))) {
            return Err(NodeError::Invalid(
                "cannot create a token: specify a user name and a password".to_owned(),
            ));
        }
        let token = self.with_store(|store| self.logins.issue_token(store.auth(), caller));
        Ok(AuthResponse::Token(token.unwrap_or_default()))
    }

    /// Lists all users and roles for an administrator, and only their own for other callers.
    fn overview_for(&self, caller: &Caller) -> AuthResponse {
        let overview = if self.permits(caller, Requirement::Root).is_ok() {
            self.with_store(|store| full_overview(store.auth()))
        } else {
            self.with_store(|store| own_overview(store.auth(), caller))
        };
        AuthResponse::Overview(overview.unwrap_or_default())
    }
}

fn user_info(user: &User) -> UserInfo {
    UserInfo { roles: user.roles.clone(), password: user.password.is_some() }
}

fn full_overview(auth: &Auth) -> Overview {
    let users = auth.users.iter().map(|(name, user)| (name.clone(), user_info(user))).collect();
    Overview { enabled: auth.enabled, users, roles: auth.roles.clone() }
}

fn own_overview(auth: &Auth, caller: &Caller) -> Overview {
    let mut overview = Overview { enabled: auth.enabled, ..Overview::default() };
    let Some(name) = caller.name() else { return overview };
    let Some(user) = auth.users.get(name) else { return overview };

    overview.users.insert(name.to_owned(), user_info(user));
    for role in &user.roles {
        if let Some(permissions) = auth.roles.get(role) {
            overview.roles.insert(role.clone(), permissions.clone());
        }
    }
    overview
}
