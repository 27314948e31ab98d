//! Identifies the client of every request, and serves `/auth`: users, roles and tokens.

use crate::App;
use crate::answer::{ApiError, json};
use crate::body::collect;
use crate::conditions::NoBody;
use crate::query::Names;
use axum::body::Body;
use axum::extract::FromRequestParts;
use axum::http::StatusCode;
use axum::http::header::AUTHORIZATION;
use axum::http::request::Parts;
use axum::response::Response;
use kv_cluster::auth::{AuthRequest, AuthResponse, Client, Credentials, parse_permission};
use kv_store::Keys;
use kv_store::auth::{Access, AuthChange, Permission, Secret};
use labrpc::context;
use serde::Deserialize;
use serde_json::json as object;

impl FromRequestParts<App> for App {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, shared: &App) -> Result<App, ApiError> {
        let Some(sessions) = &shared.backend.sessions else { return Ok(shared.clone()) };
        let mut client =
            parts.extensions.get::<Client>().cloned().expect("the connection adds its client");
        client.credentials = parts
            .headers
            .get(AUTHORIZATION)
            .map(|header| Credentials::from_header(header.as_bytes()));
        let must_log_in = client.channel.is_unproven();
        let app = App { node: sessions(client), ..shared.clone() };
        if must_log_in {
            // Status and health checks need no permission, but they do need a certificate or a
            // login.
            app.await_response(app.node.auth(context(), AuthRequest::WhoAmI)).await??;
        }
        Ok(app)
    }
}

async fn send(app: &App, request: AuthRequest) -> Result<Response, ApiError> {
    let body = match app.await_response(app.node.auth(context(), request)).await?? {
        AuthResponse::Overview(overview) => overview.to_json(),
        AuthResponse::Token(Secret(token)) => object!({"token": token}),
        AuthResponse::Done | AuthResponse::Caller(_) => object!({"success": true}),
    };
    Ok(json(StatusCode::OK, &body))
}

async fn change(app: &App, change: AuthChange) -> Result<Response, ApiError> {
    send(app, AuthRequest::Change(change)).await
}

pub(crate) async fn overview(app: App) -> Result<Response, ApiError> {
    send(&app, AuthRequest::Overview).await
}

pub(crate) async fn enable(app: App) -> Result<Response, ApiError> {
    send(&app, AuthRequest::Enable).await
}

pub(crate) async fn disable(app: App) -> Result<Response, ApiError> {
    change(&app, AuthChange::Disable).await
}

pub(crate) async fn token(app: App) -> Result<Response, ApiError> {
    send(&app, AuthRequest::Login).await
}

/// Reads a new password from the body; `None` if it is `null`.
async fn read_password(app: &App, body: Body) -> Result<Option<Secret<String>>, ApiError> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct NewPassword {
        #[serde(deserialize_with = "Option::deserialize")]
        password: Option<String>,
    }
    // The parser's message could quote the password.
    match serde_json::from_slice(&collect(app, body).await?) {
        Ok(NewPassword { password }) if password.as_deref() != Some("") => Ok(password.map(Secret)),
        _ => Err(ApiError::bad_request(
            r#"expected {"password":"…"}, or {"password":null} for a new user who logs in with a certificate"#,
        )),
    }
}

pub(crate) async fn add_user(
    app: App,
    Names(user): Names<String>,
    body: Body,
) -> Result<Response, ApiError> {
    send(&app, AuthRequest::AddUser(user, read_password(&app, body).await?)).await
}

pub(crate) async fn set_password(
    app: App,
    Names(user): Names<String>,
    body: Body,
) -> Result<Response, ApiError> {
    let password = read_password(&app, body)
        .await?
        .ok_or(ApiError::bad_request("the password must not be null"))?;

    // Like etcd, the store silently ignores the password of a user who has none.
    let response = app.await_response(app.node.auth(context(), AuthRequest::Overview)).await??;
    if let AuthResponse::Overview(overview) = response
        && let Some(reason) = overview.password_refusal(&user)
    {
        return Err(ApiError::bad_request(reason));
    }
    send(&app, AuthRequest::SetPassword(user, password)).await
}

pub(crate) async fn delete_user(
    app: App,
    Names(user): Names<String>,
    _: NoBody,
) -> Result<Response, ApiError> {
    change(&app, AuthChange::DeleteUser { user }).await
}

pub(crate) async fn grant_role(
    app: App,
    Names((user, role)): Names<(String, String)>,
    _: NoBody,
) -> Result<Response, ApiError> {
    change(&app, AuthChange::GrantRole { user, role }).await
}

pub(crate) async fn revoke_role(
    app: App,
    Names((user, role)): Names<(String, String)>,
    _: NoBody,
) -> Result<Response, ApiError> {
    change(&app, AuthChange::RevokeRole { user, role }).await
}

pub(crate) async fn add_role(
    app: App,
    Names(role): Names<String>,
    _: NoBody,
) -> Result<Response, ApiError> {
    change(&app, AuthChange::AddRole { role }).await
}

pub(crate) async fn delete_role(
    app: App,
    Names(role): Names<String>,
    _: NoBody,
) -> Result<Response, ApiError> {
    change(&app, AuthChange::DeleteRole { role }).await
}

async fn read_permission(app: &App, body: Body) -> Result<(Option<Access>, Keys), ApiError> {
    parse_permission(&collect(app, body).await?).map_err(ApiError::invalid)
}

pub(crate) async fn grant(
    app: App,
    Names(role): Names<String>,
    body: Body,
) -> Result<Response, ApiError> {
    let (access, keys) = read_permission(&app, body).await?;
    let access = access
        .ok_or(ApiError::bad_request("`access` is missing; expected read, write or readwrite"))?;
    change(&app, AuthChange::GrantPermission { role, permission: Permission { access, keys } })
        .await
}

pub(crate) async fn revoke(
    app: App,
    Names(role): Names<String>,
    body: Body,
) -> Result<Response, ApiError> {
    let (_, keys) = read_permission(&app, body).await?;
    change(&app, AuthChange::RevokePermission { role, keys }).await
}
