//! Rejects unsupported conditional headers and unexpected bodies.
//!
//! Invariant: every condition is either checked or causes the request to be rejected. Ignoring one
//! could delete a key that should have been kept.

use crate::App;
use crate::answer::ApiError;
use axum::body::{Body, HttpBody};
use axum::extract::{FromRequest, Request};
use axum::http::header::{IF_MATCH, IF_MODIFIED_SINCE, IF_NONE_MATCH, IF_UNMODIFIED_SINCE};
use axum::http::{HeaderMap, HeaderName, Method};
use axum::middleware::Next;
use axum::response::Response;

const CONDITIONS: [HeaderName; 4] =
    [IF_MATCH, IF_NONE_MATCH, IF_MODIFIED_SINCE, IF_UNMODIFIED_SINCE];

/// Returns whether [`check`] would pass the request on unchanged. Skipping it saves several
/// allocations.
pub(crate) fn can_skip_check(request: &Request) -> bool {
    !CONDITIONS.iter().any(|name| request.headers().contains_key(name))
        && !is_read_with_body(request)
}

fn is_read_with_body(request: &Request) -> bool {
    matches!(*request.method(), Method::GET | Method::HEAD) && !request.body().is_end_stream()
}

/// Rejects requests with unsupported conditions, and passes on the rest.
pub(crate) async fn check(app: App, request: Request, next: Next) -> Result<Response, ApiError> {
    let method = request.method();
    let headers = request.headers();
    let is_write = (method == Method::PUT || method == Method::POST)
        && request.uri().path().starts_with("/kv/");
    // The only supported condition is `If-None-Match: *` on a write.
    let is_supported =
        |name: &HeaderName| name == IF_NONE_MATCH && is_write && only_if_absent(headers);
    let unsupported =
        CONDITIONS.iter().find(|name| headers.contains_key(*name) && !is_supported(name));
    if let Some(name) = unsupported {
        return Err(ApiError::bad_request(format!(
            "`{name}` is not supported, because keys have no ETags or dates. To write or delete a \
             key only if its value is `old`, use {{\"if\":\"old\"}} in the body; to create it only \
             if it does not exist, use {{\"if\":null}}"
        )));
    }

    // A read may declare a body, but the body must be empty.
    if !is_read_with_body(&request) {
        return Ok(next.run(request).await);
    }
    let (parts, body) = request.into_parts();
    require_empty_body(&app, body).await?;
    Ok(next.run(Request::from_parts(parts, Body::empty())).await)
}

/// Returns whether a write requires the key to be absent.
pub(crate) fn only_if_absent(headers: &HeaderMap) -> bool {
    headers.get(IF_NONE_MATCH).is_some_and(|value| value.as_bytes() == b"*")
}

/// Marks a handler that accepts no body.
pub(crate) struct NoBody;

impl FromRequest<App> for NoBody {
    type Rejection = ApiError;

    async fn from_request(request: Request, app: &App) -> Result<NoBody, ApiError> {
        require_empty_body(app, request.into_body()).await.map(|()| NoBody)
    }
}

/// Rejects a body that would otherwise be ignored. Some clients always send one, so it may be empty
/// JSON.
async fn require_empty_body(app: &App, body: Body) -> Result<(), ApiError> {
    const MAX_BYTES: usize = 16;
    match tokio::time::timeout(app.limits.body, axum::body::to_bytes(body, MAX_BYTES)).await {
        Ok(Ok(body)) if matches!(body.trim_ascii(), b"" | b"{}" | b"{ }" | b"null") => Ok(()),
        _ => Err(ApiError::bad_request(
            "this request does not accept a body. GET / lists the supported requests",
        )),
    }
}
