//! etcd's Auth service: logins, users and roles.
//!
//! Reads are answered from this server's store once it has caught up with the leader. Changes are
//! converted to the [`AuthRequest`] of the native protocol, and handled by the client's session.

use crate::access::audit::Attempt;
use crate::etcd::context::ServerContext;
use crate::etcd::convert::{parse_keys, parse_permission, permission_message};
use crate::etcd::exchange::{RequestStream, ResponseStream, run_cancellable, unary};
use crate::etcd::messages::{
    AuthNameRequest, AuthResponse as EmptyResponse, AuthRoleGetResponse,
    AuthRoleGrantPermissionRequest, AuthRoleRequest, AuthRoleRevokePermissionRequest,
    AuthRolesResponse, AuthStatusResponse, AuthUserAddRequest, AuthUserChangePasswordRequest,
    AuthUserGrantRoleRequest, AuthUserRevokeRoleRequest, AuthUsersResponse, AuthenticateRequest,
    AuthenticateResponse,
};
use crate::etcd::status::{Code, Status};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kv_cluster::auth::{AuthRequest, AuthResponse, Credentials};
use kv_cluster::protocol::NodeRpc;
use kv_store::Requirement;
use kv_store::auth::{Auth, AuthChange, AuthError, Secret};
use labrpc::context;
use std::pin::pin;

impl ServerContext {
    /// Handles a method of the Auth service.
    pub(crate) async fn auth(
        &self,
        method: &str,
        mut requests: impl RequestStream,
        responses: &mut impl ResponseStream,
    ) -> Result<(), Status> {
        match method {
            "Authenticate" => {
                unary(requests, responses, async |login| self.authenticate(login).await).await
            }
            "AuthStatus" => responses.send(self.auth_status().await?).await,
            "UserList" => responses.send(self.list_users().await?).await,
            "RoleList" => responses.send(self.list_roles().await?).await,
            "UserGet" => {
                let AuthNameRequest { name } = requests.single_message().await?;
                responses.send(self.get_user(&name).await?).await
            }
            "RoleGet" => {
                let AuthRoleRequest { role } = requests.single_message().await?;
                responses.send(self.get_role(&role).await?).await
            }
            // All other methods change users or roles.
            _ => {
                let request = read_change(method, requests).await;
                if request.is_err() {
                    // A denial takes precedence. The session authorizes a valid request.
                    let action = format!("call {method}");
                    self.authorize(Attempt::new(&action, Requirement::Root)).await?;
                }
                let request = request?;
                let write =
                    pin!(async { Ok(self.session.clone().auth(context(), request).await?) });
                run_cancellable(responses, write).await?;
                responses.send(EmptyResponse { header: self.current_header() }).await
            }
        }
    }

    async fn auth_status(&self) -> Result<AuthStatusResponse, Status> {
        let attempt = Attempt::new("call AuthStatus", Requirement::Root);
        let (revision, enabled) = self.read_auth(attempt, Auth::version).await?;
        Ok(AuthStatusResponse { header: self.current_header(), enabled, authRevision: revision })
    }

    async fn list_users(&self) -> Result<AuthUsersResponse, Status> {
        let attempt = Attempt::new("list users", Requirement::Root);
        let users = self.read_auth(attempt, |auth| auth.users.keys().cloned().collect()).await?;
        Ok(AuthUsersResponse { header: self.current_header(), users })
    }

    async fn list_roles(&self) -> Result<AuthRolesResponse, Status> {
        let attempt = Attempt::new("list roles", Requirement::Root);
        let roles = self.read_auth(attempt, |auth| auth.roles.keys().cloned().collect()).await?;
        Ok(AuthRolesResponse { header: self.current_header(), roles })
    }

    async fn get_user(&self, name: &str) -> Result<AuthRolesResponse, Status> {
        let requirement = Requirement::RootOrUser(name);
        let user = self.read_auth(requirement.into(), |auth| auth.users.get(name).cloned()).await?;
        let roles = user.ok_or(AuthError::UserNotFound)?.roles.into_iter().collect();
        Ok(AuthRolesResponse { header: self.current_header(), roles })
    }

    async fn get_role(&self, name: &str) -> Result<AuthRoleGetResponse, Status> {
        let requirement = Requirement::RootOrRole(name);
        let role = self.read_auth(requirement.into(), |auth| auth.roles.get(name).cloned()).await?;
        let perm = role.ok_or(AuthError::RoleNotFound)?.iter().map(permission_message).collect();
        Ok(AuthRoleGetResponse { header: self.current_header(), perm })
    }

    /// Checks the requirement, and calls `read` with the latest users and roles.
    async fn read_auth<T>(
        &self,
        attempt: Attempt<'_>,
        read: impl FnOnce(&Auth) -> T,
    ) -> Result<T, Status> {
        self.catch_up().await?;
        self.authorize(attempt).await?;
        self.with_store(|store| read(store.auth()))
    }

    async fn authenticate(
        &self,
        login: AuthenticateRequest,
    ) -> Result<AuthenticateResponse, Status> {
        let session = self
            .session
            .with_credentials(Credentials::Password(login.name, Secret(login.password)));
        let AuthResponse::Token(Secret(token)) =
            session.auth(context(), AuthRequest::Login).await?
        else {
            return Err(AuthError::LoginFailed.into());
        };
        Ok(AuthenticateResponse { header: self.current_header(), token })
    }
}

/// Reads the request of a method that changes users or roles.
async fn read_change(
    method: &str,
    mut requests: impl RequestStream,
) -> Result<AuthRequest, Status> {
    // Reads the request. A macro, because the message has a different type in each arm below.
    macro_rules! request {
        () => {
            requests.single_message().await?
        };
    }

    Ok(AuthRequest::Change(match method {
        "AuthEnable" => return Ok(AuthRequest::Enable),
        "AuthDisable" => AuthChange::Disable,
        "UserAdd" => {
            let AuthUserAddRequest { name, password, options } = request!();
            let has_password = options.is_none_or(|options| !options.no_password);
            let password = if has_password { Some(Secret(password)) } else { None };
            return Ok(AuthRequest::AddUser(name, password));
        }
        "UserChangePassword" => match request!() {
            AuthUserChangePasswordRequest { name, password, .. } if !password.is_empty() => {
                return Ok(AuthRequest::SetPassword(name, Secret(password)));
            }
            AuthUserChangePasswordRequest { name, hashedPassword: hash, .. } => {
                let hash = STANDARD.decode(hash).map_err(|_| AuthError::NoPassword)?;
                AuthChange::SetPassword { user: name, hash: Secret(hash.into()) }
            }
        },
        "UserDelete" => {
            let AuthNameRequest { name } = request!();
            AuthChange::DeleteUser { user: name }
        }
        "UserGrantRole" => {
            let AuthUserGrantRoleRequest { user, role } = request!();
            AuthChange::GrantRole { user, role }
        }
        "UserRevokeRole" => {
            let AuthUserRevokeRoleRequest { name, role } = request!();
            AuthChange::RevokeRole { user: name, role }
        }
        "RoleAdd" => {
            let AuthNameRequest { name } = request!();
            AuthChange::AddRole { role: name }
        }
        "RoleDelete" => {
            let AuthRoleRequest { role } = request!();
            AuthChange::DeleteRole { role }
        }
        "RoleGrantPermission" => {
            let AuthRoleGrantPermissionRequest { name, perm } = request!();
            let parsed = perm.as_ref().and_then(parse_permission);
            let permission = parsed.ok_or(Status::invalid("etcdserver: permission not given"))?;
            AuthChange::GrantPermission { role: name, permission }
        }
        "RoleRevokePermission" => {
            let AuthRoleRevokePermissionRequest { role, key, range_end } = request!();
            AuthChange::RevokePermission { role, keys: parse_keys(&key, &range_end) }
        }
        _ => {
            let message = format!("unknown method {method} for service etcdserverpb.Auth");
            return Err(Status::new(Code::Unimplemented, message));
        }
    }))
}
