//! Reads request bodies, enforcing the size and time limits.

use crate::App;
use crate::answer::ApiError;
use crate::query::Query;
use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::http::header::CONTENT_LENGTH;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use futures::StreamExt;
use kv_cluster::protocol::MAX_REQUEST_BYTES;
use tokio::sync::OwnedSemaphorePermit;

/// Maximum size of a body. JSON can escape each byte of a value as six characters.
const MAX_BODY_BYTES: usize = 6 * MAX_REQUEST_BYTES + 1024;
/// Bodies of more than this size share [`LARGE_BODIES_BYTES`], and wait until there is space.
const SMALL_BODY_BYTES: usize = 64 << 10;
pub(crate) const LARGE_BODIES_BYTES: usize = 48 << 20;

/// A body, and its share of [`LARGE_BODIES_BYTES`].
struct Buffer(Vec<u8>, Option<OwnedSemaphorePermit>);

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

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
    let limit = declared_length.unwrap_or(MAX_BODY_BYTES as u64);
    if limit > MAX_BODY_BYTES as u64 {
        return Err(too_large_error());
    }
    let read = async {
        let mut buffer = Buffer(Vec::new(), None);
        let mut chunks = body.into_data_stream();
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.map_err(|_| {
                ApiError::bad_request("the request body is incomplete. Send the request again")
            })?;
            let length = buffer.0.len() + chunk.len();
            if length > MAX_BODY_BYTES {
                return Err(too_large_error());
            }
            // Reserved all at once, so that two bodies never wait for each other.
            if length > SMALL_BODY_BYTES && buffer.1.is_none() {
                buffer.1 = app.large_bodies.clone().acquire_many_owned(limit as u32).await.ok();
                buffer.0.reserve_exact(limit as usize - buffer.0.len());
            }
            buffer.0.extend_from_slice(&chunk);
        }
        Ok(Bytes::from_owner(buffer))
    };
    let timed_out = "timed out while reading the request body. Send the request again";
    let result = tokio::time::timeout(app.limits.body, read).await;
    result.map_err(|_| ApiError::new(StatusCode::REQUEST_TIMEOUT, timed_out))?
}
