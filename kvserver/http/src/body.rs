//! Reads request bodies, enforcing the size and time limits.

use crate::App;
use crate::answer::ApiError;
use crate::query::Query;
use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::http::header::CONTENT_LENGTH;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use kv_cluster::protocol::MAX_REQUEST_BYTES;

/// Maximum size of a body. JSON can escape each byte of a value as six characters.
const MAX_BODY_BYTES: usize = 6 * MAX_REQUEST_BYTES + 1024;

pub(crate) fn too_large_error() -> ApiError {
    let message =
        format!("a key and its value must not exceed {MAX_REQUEST_BYTES} bytes. Split the value");
    ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, message)
}

/// Reads the body of a write, which must not have parameters.
pub(crate) async fn collect_for_write(
    app: &App,
    request: Request,
) -> Result<(Parts, Bytes), ApiError> {
    let (parts, body) = request.into_parts();
    Query::parse_for_write(&parts.uri)?;
    let body = collect(app, &parts.headers, body).await?;
    Ok((parts, body))
}

/// Reads a complete body, enforcing the size and time limits.
pub(crate) async fn collect(app: &App, headers: &HeaderMap, body: Body) -> Result<Bytes, ApiError> {
    let declared_length =
        headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
    if declared_length.is_some_and(|length: u64| length > MAX_BODY_BYTES as u64) {
        return Err(too_large_error());
    }
    match tokio::time::timeout(app.limits.body, axum::body::to_bytes(body, MAX_BODY_BYTES)).await {
        Ok(Ok(bytes)) => Ok(bytes),
        Ok(Err(error)) => {
            let is_too_large = std::error::Error::source(&error)
                .is_some_and(|source| source.is::<http_body_util::LengthLimitError>());
            Err(if is_too_large {
                too_large_error()
            } else {
                ApiError::bad_request("the request body is incomplete. Send the request again")
            })
        }
        Err(_) => Err(ApiError::new(
            StatusCode::REQUEST_TIMEOUT,
            "timed out while reading the request body. Send the request again",
        )),
    }
}
