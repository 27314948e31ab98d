//! Health checks, metrics, and the API description.
//!
//! - *Alive* means that the server responds. Use it to decide whether to restart a server: a
//!   missing leader does not justify a restart.
//! - *Ready* means that the server belongs to its cluster, knows the leader, has caught up and has
//!   free disk space. Use it to decide whether to route requests to the server. The server itself
//!   performs these checks.

use crate::App;
use crate::answer::{ApiError, json, set_content_headers};
use crate::metrics::Format;
use crate::query::Query;
use axum::Router;
use axum::body::Body;
use axum::http::header::ACCEPT;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::Response;
use axum::routing::any;
use kv_cluster::protocol::Check;
use labrpc::context;
use serde::Serialize;
use std::fmt::Write;

const ROUTES: &str = "\
PUT, GET, DELETE  /kv/KEY            a key: {\"value\":\"hello\"} or text; with \"if\":\"old\", only if the key has that value
GET               /kv?prefix=a       keys with a prefix
POST              /txn               a transaction: {\"if\":[{\"key\":\"a\",\"value\":\"1\"}],\"then\":[…]}
GET               /pairs?prefix=a    keys with their revisions; with &revision=7, as of that revision
GET               /watch?prefix=a    changes as a stream, one per line; with &revision=7, starting there
POST              /leases            create a lease: {\"seconds\":60}; /leases/ID: POST renews, GET shows, DELETE revokes it
GET               /services          addresses of services; /services/NAME/ADDRESS: PUT registers, POST renews, DELETE removes one
GET               /export            all keys as JSON; to import them, POST to /import
GET               /cluster/status    also /cluster/leader, /cluster/peers
POST              /cluster/snapshot  take a snapshot and compact the log
POST              /cluster/transfer  transfer leadership
POST              /cluster/join      add a server: {\"node_id\":\"s4\",\"address\":\"10.0.0.4:7001\"}
DELETE            /cluster/leave/s4  remove a server
POST              /cluster/token     create a token with which one machine can join
GET               /auth              users and roles; /auth/users/NAME and /auth/roles/NAME change them
GET               /livez, /readyz    health checks
GET               /metrics           Prometheus metrics
GET               /openapi.json      OpenAPI description
";

/// Returns an overview for people who open the address in a browser.
pub(crate) async fn welcome() -> Response {
    let version = env!("CARGO_PKG_VERSION");
    text(StatusCode::OK, format!("This is a key/value server, version {version}.\n\n{ROUTES}"))
}

/// Returns the OpenAPI description.
pub(crate) async fn openapi() -> Response {
    let mut response = Response::new(Body::from(include_str!("openapi.json")));
    set_content_headers(&mut response, "application/json");
    response
}

/// Returns whether a path belongs to a health check.
pub(crate) fn is_health_path(path: &str) -> bool {
    matches!(path, "/livez" | "/readyz" | "/health" | "/metrics")
}

/// Handles requests during startup, while the server is waiting for an address or reading its disk.
pub(crate) fn startup_router() -> Router {
    const NOT_STARTED_MESSAGE: &str =
        "the server has not started yet; check its log for the reason";
    Router::new()
        .route("/livez", any(async || text(StatusCode::OK, "ok\n".to_owned())))
        .fallback(async || ApiError::new(StatusCode::SERVICE_UNAVAILABLE, NOT_STARTED_MESSAGE))
}

/// Returns whether the server is ready. The status is always 200, because the server is alive.
pub(crate) async fn health(app: App) -> Result<Response, ApiError> {
    #[derive(Serialize)]
    struct Health {
        alive: bool,
        ready: bool,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        problems: Vec<String>,
        index: u64,
    }
    let status = app.status().await?;
    let checks = app.checks().await?;
    let ready = checks.iter().all(is_passing);
    let problems = checks.into_iter().filter_map(|check| check.problem).collect();
    Ok(json(StatusCode::OK, &Health { alive: true, ready, problems, index: status.applied_index }))
}

/// Succeeds if the server responds.
pub(crate) async fn alive(app: App) -> Result<Response, ApiError> {
    app.status().await?;
    Ok(text(StatusCode::OK, "ok\n".to_owned()))
}

/// Returns whether the server is ready for requests.
pub(crate) async fn ready(app: App, uri: Uri) -> Result<Response, ApiError> {
    let verbose = Query::parse(&uri, &["verbose"])?.verbose;
    let checks = app.checks().await?;
    let ready = checks.iter().all(is_passing);
    let status = if ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let mut report = String::new();
    for check in checks.iter().filter(|check| verbose || !is_passing(check)) {
        let sign = if is_passing(check) { '+' } else { '-' };
        let detail = check.problem.as_deref().unwrap_or("ok");
        writeln!(report, "[{sign}] {}: {detail}", check.name)
            .expect("writing to a string cannot fail");
    }
    report.push_str(if ready { "ok\n" } else { "not ready\n" });
    Ok(text(status, report))
}

/// Returns the metrics for Prometheus.
pub(crate) async fn metrics(app: App, headers: HeaderMap) -> Result<Response, ApiError> {
    let status = app.status().await?;
    let metrics = &app.backend.metrics;
    if let Some(tls) = &app.backend.tls {
        metrics.set_certificate_expiry(&tls.expiry());
    }
    let accept: Vec<_> =
        headers.get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok()).collect();
    let format = Format::from_accept_header(&accept.join(","));
    let mut response = Response::new(Body::from(metrics.render_as(format, &status)));
    set_content_headers(&mut response, format.content_type());
    Ok(response)
}

/// Returns whether this check result allows the server to serve requests.
fn is_passing(check: &Check) -> bool {
    check.problem.is_none() || check.harmless
}

impl App {
    /// Returns the results of the server's health checks.
    async fn checks(&self) -> Result<Vec<Check>, ApiError> {
        self.await_response(self.node.checks(context())).await
    }
}

pub(crate) async fn not_found(uri: Uri) -> ApiError {
    let path = uri.path().escape_debug().to_string();
    ApiError::new(StatusCode::NOT_FOUND, format!("{path} does not exist. GET / lists all paths"))
}

/// Explains that this socket serves only health checks.
pub(crate) async fn health_only_fallback() -> ApiError {
    let message = "this port serves only GET /livez, /readyz, /health and /metrics. Keys are \
                   available at the address in `api.listen`";
    ApiError::new(StatusCode::NOT_FOUND, message)
}

pub(crate) async fn method_not_allowed(method: Method, uri: Uri) -> ApiError {
    let path = uri.path().escape_debug().to_string();
    ApiError::new(
        StatusCode::METHOD_NOT_ALLOWED,
        format!("{path} does not support {method}. GET / lists the supported methods"),
    )
}

fn text(status: StatusCode, text: String) -> Response {
    let mut response = Response::new(Body::from(text));
    *response.status_mut() = status;
    set_content_headers(&mut response, "text/plain; charset=utf-8");
    response
}
