//! Identifies the client of every request, and serves `/auth`: users, roles and tokens.

use crate::App;
use crate::answer::{ApiError, json};
use crate::body::collect;
use axum::extract::{FromRequestParts, Path, Request};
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
async fn read_password(app: &App, request: Request) -> Result<Option<Secret<String>>, ApiError> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Body {
        #[serde(deserialize_with = "Option::deserialize")]
        password: Option<String>,
    }
    let (parts, body) = request.into_parts();
    // The parser's message could quote the password.
    match serde_json::from_slice(&collect(app, &parts.headers, body).await?) {
        Ok(Body { password }) if password.as_deref() != Some("") => Ok(password.map(Secret)),
        _ => Err(ApiError::bad_request(
            r#"expected {"password":"…"}, or {"password":null} for a new user who logs in with a certificate"#,
        )),
    }
}

pub(crate) async fn add_user(
    app: App,
    Path(user): Path<String>,
    request: Request,
) -> Result<Response, ApiError> {
    send(&app, AuthRequest::AddUser(user, read_password(&app, request).await?)).await
}

pub(crate) async fn set_password(
    app: App,
    Path(user): Path<String>,
    request: Request,
) -> Result<Response, ApiError> {
    let password = read_password(&app, request)
        .await?
        .ok_or(ApiError::bad_request("the password must not be null"))?;
    send(&app, AuthRequest::SetPassword(user, password)).await
}

pub(crate) async fn delete_user(app: App, Path(user): Path<String>) -> Result<Response, ApiError> {
    change(&app, AuthChange::DeleteUser { user }).await
}

pub(crate) async fn grant_role(
    app: App,
    Path((user, role)): Path<(String, String)>,
) -> Result<Response, ApiError> {
    change(&app, AuthChange::GrantRole { user, role }).await
}

pub(crate) async fn revoke_role(
    app: App,
    Path((user, role)): Path<(String, String)>,
) -> Result<Response, ApiError> {
    change(&app, AuthChange::RevokeRole { user, role }).await
}

pub(crate) async fn add_role(app: App, Path(role): Path<String>) -> Result<Response, ApiError> {
    change(&app, AuthChange::AddRole { role }).await
}

pub(crate) async fn delete_role(app: App, Path(role): Path<String>) -> Result<Response, ApiError> {
    change(&app, AuthChange::DeleteRole { role }).await
}

async fn read_permission(app: &App, request: Request) -> Result<(Option<Access>, Keys), ApiError> {
    let (parts, body) = request.into_parts();
    parse_permission(&collect(app, &parts.headers, body).await?).map_err(ApiError::invalid)
}

pub(crate) async fn grant(
    app: App,
    Path(role): Path<String>,
    request: Request,
) -> Result<Response, ApiError> {
    let (access, keys) = read_permission(&app, request).await?;
    let access = access
        .ok_or(ApiError::bad_request("`access` is missing; expected read, write or readwrite"))?;
    change(&app, AuthChange::GrantPermission { role, permission: Permission { access, keys } })
        .await
}

pub(crate) async fn revoke(
    app: App,
    Path(role): Path<String>,
    request: Request,
) -> Result<Response, ApiError> {
    let (_, keys) = read_permission(&app, request).await?;
    change(&app, AuthChange::RevokePermission { role, keys }).await
}
