//! Logins, and requests that read or change users and roles.

use crate::access::audit;
use crate::access::session::Session;
use crate::secrets;
use kv_cluster::auth::{AuthRequest, AuthResponse, Credentials, Overview, UserInfo};
use kv_cluster::protocol::NodeError;
use kv_store::auth::{Auth, AuthChange, AuthError, Caller, User};
use kv_store::{Command, Requirement};

/// The longest name of a new user or role. It must fit into a handshake and into a header.
const MAX_NAME_BYTES: usize = 255;

/// Checks a new name. The store accepts any, because logs and snapshots from earlier versions may
/// contain it.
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
    pub(super) async fn manage(&self, request: AuthRequest) -> Result<AuthResponse, NodeError> {
        let logins = &self.logins;
        let requirement = match request {
            AuthRequest::WhoAmI | AuthRequest::Login | AuthRequest::Overview => Requirement::Login,
            _ => Requirement::Root,
        };
        if request != AuthRequest::WhoAmI {
            self.catch_up().await?;
        }
        let caller = self.authorize(requirement).await?;

        if let AuthRequest::AddUser(name, _)
        | AuthRequest::Change(
            AuthChange::AddUser { user: name, .. } | AuthChange::AddRole { role: name },
        ) = &request
        {
            check_name(name)?;
        }

        let change = match request {
            AuthRequest::WhoAmI => {
                return Ok(AuthResponse::Caller(
                    caller.name().filter(|_| self.is_auth_enabled()).map(str::to_owned),
                ));
            }
            AuthRequest::Login if !self.is_auth_enabled() => {
                return Err(AuthError::NotEnabled.into());
            }
            // A token that could be exchanged for a new one would never expire.
            AuthRequest::Login
                if !matches!(self.client.credentials, Some(Credentials::Password(..))) =>
            {
                return Err(NodeError::Invalid(
                    "cannot create a token: specify a user name and a password".to_owned(),
                ));
            }
            AuthRequest::Login => {
                let token = self.with_store(|store| logins.issue_token(store.auth(), &caller));
                return Ok(AuthResponse::Token(token.unwrap_or_default()));
            }
            AuthRequest::Overview => {
                let user_filter =
                    self.permits(&caller, Requirement::Root).is_err().then_some(&caller);
                let overview = self.with_store(|store| overview(store.auth(), user_filter));
                return Ok(AuthResponse::Overview(overview.unwrap_or_default()));
            }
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

        let action = audit::describe_change(&change);
        let request = self.node.router.execute_as(&caller, Command::Auth(change));
        let result = self.normalize_auth_error(
            audit::unless_cancelled(&self.client, &caller, Some(&action), request).await,
        );
        audit::record(&self.client, &caller, &action, &result);
        result.map(|_| AuthResponse::Done)
    }
}

/// Returns all users and roles, or only those of `user_filter`.
fn overview(auth: &Auth, user_filter: Option<&Caller>) -> Overview {
    let info = |(name, user): (&String, &User)| {
        (name.clone(), UserInfo { roles: user.roles.clone(), password: user.password.is_some() })
    };
    let enabled = auth.enabled;
    let Some(caller) = user_filter else {
        let users = auth.users.iter().map(info).collect();
        return Overview { enabled, users, roles: auth.roles.clone() };
    };
    let user = caller.name().and_then(|name| auth.users.get_key_value(name));
    let roles = user.iter().flat_map(|(_, user)| &user.roles);
    let roles = roles.filter_map(|role| Some((role.clone(), auth.roles.get(role)?.clone())));
    Overview { enabled, users: user.map(info).into_iter().collect(), roles: roles.collect() }
}
