//! Reads request bodies, enforcing the size and time limits.

use crate::answer::ApiError;
use crate::query::Query;
use crate::{App, Limits};
use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::request::Parts;
use futures::StreamExt;
use tokio::sync::OwnedSemaphorePermit;

/// Bodies of more than this size share [`Limits::large_bodies_bytes`], and wait until there is space.
const SMALL_BODY_BYTES: usize = 64 << 10;
/// A body that is declared as large already waits after this many bytes.
const FIRST_BYTES: usize = 4 << 10;
const MAX_LARGE_BODIES_BYTES: usize = 48 << 20;

impl Limits {
    /// Returns the maximum size of a body. JSON can escape each byte of a value as six characters.
    fn max_body_bytes(&self) -> usize {
        6 * self.request_bytes + 1024
    }

    /// Returns the memory for large bodies; `quota` is 0 if the server has none. It commits only a
    /// part of its quota at a time, and a write takes less memory if it waits here, still unread.
    pub(crate) fn large_bodies_bytes(&self, quota: usize) -> usize {
        let bytes = if quota == 0 { MAX_LARGE_BODIES_BYTES } else { quota / 8 };
        bytes.min(MAX_LARGE_BODIES_BYTES).max(2 * self.max_body_bytes())
    }
}

/// A body, and its share of [`Limits::large_bodies_bytes`].
struct Buffer {
    bytes: Vec<u8>,
    /// `None` while the body is small.
    permit: Option<OwnedSemaphorePermit>,
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

pub(crate) fn too_large_error(app: &App) -> ApiError {
    let message = format!(
        "a key and its value must not exceed {} bytes (limits.max-request-bytes). Split the value",
        app.limits.request_bytes
    );
    ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, message)
}

/// Reads the body of a write, which must not have parameters.
pub(crate) async fn collect_for_write(
    app: &App,
    request: Request,
) -> Result<(Parts, Bytes), ApiError> {
    let (parts, body) = request.into_parts();
    Query::parse_for_write(&parts.uri)?;
    let body = collect(app, body).await?;
    Ok((parts, body))
}

/// Reads a complete body, enforcing the size and time limits.
pub(crate) async fn collect(app: &App, body: Body) -> Result<Bytes, ApiError> {
    let max_bytes = app.limits.max_body_bytes() as u64;
    let limit = body.size_hint().exact().unwrap_or(max_bytes);
    if limit > max_bytes {
        return Err(too_large_error(app));
    }

    let timed_out = "timed out while reading the request body. Send the request again";
    match tokio::time::timeout(app.limits.body, read_chunks(app, body, limit as usize)).await {
        Ok(result) => result,
        Err(_) => Err(ApiError::new(StatusCode::REQUEST_TIMEOUT, timed_out)),
    }
}

/// Reads a body into memory. `limit` is its declared length, or else the maximum.
async fn read_chunks(app: &App, body: Body, limit: usize) -> Result<Bytes, ApiError> {
    let max_bytes = app.limits.max_body_bytes();
    let is_declared_large = SMALL_BODY_BYTES < limit && limit < max_bytes;
    let unreserved_bytes = if is_declared_large { FIRST_BYTES } else { SMALL_BODY_BYTES };

    let mut buffer = Buffer { bytes: Vec::new(), permit: None };
    let mut chunks = body.into_data_stream();
    while let Some(chunk) = chunks.next().await {
        let chunk = chunk.map_err(|_| {
            ApiError::bad_request("the request body is incomplete. Send the request again")
        })?;
        let length = buffer.bytes.len() + chunk.len();
        if length > max_bytes {
            return Err(too_large_error(app));
        }

        // When the body becomes large, reserve memory for all of it at once, so that two bodies
        // never wait for each other.
        if length > unreserved_bytes && buffer.permit.is_none() {
            buffer.permit = app.large_bodies.clone().acquire_many_owned(limit as u32).await.ok();
            buffer.bytes.reserve_exact(limit - buffer.bytes.len());
        }
        buffer.bytes.extend_from_slice(&chunk);
    }

    // A body without a declared length has reserved the maximum. Free what it does not need.
    if let Some(permit) = &mut buffer.permit {
        buffer.bytes.shrink_to_fit();
        drop(permit.split(limit - buffer.bytes.len()));
    }
    Ok(Bytes::from_owner(buffer))
}
