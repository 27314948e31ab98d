//! HTTP responses: JSON with a matching status code.
//!
//! Invariant: an error is `{"success":false,"error":"message"}`, possibly with additional fields.

use crate::App;
use axum::body::Body;
use axum::http::header::{
    CACHE_CONTROL, CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use kv_cluster::protocol::{Consistency, NodeError, ReadInfo};
use kv_store::auth::AuthError;
use serde::Serialize;
use std::future::Future;
use tarpc::client::RpcError;

/// Response header with the applied index.
const INDEX: HeaderName = HeaderName::from_static("x-kv-index");
/// Response header with the consistency level of a read.
const CONSISTENCY: HeaderName = HeaderName::from_static("x-kv-consistency");
/// Response header with the maximum staleness of a read in milliseconds; omitted if it is unknown.
const AGE: HeaderName = HeaderName::from_static("x-kv-max-age-ms");

/// Returns a JSON response.
pub(crate) fn json(status: StatusCode, value: &impl Serialize) -> Response {
    let mut body = serde_json::to_vec(value).expect("responses are always serializable");
    body.push(b'\n');
    let mut response = Response::new(Body::from(body));
    *response.status_mut() = status;
    set_content_headers(&mut response, "application/json");
    response
}

/// Sets the content type, and prevents browsers from MIME-sniffing or caching the response.
pub(crate) fn set_content_headers(response: &mut Response, content_type: &'static str) {
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
}

/// Adds headers that describe how the data was read.
pub(crate) fn add_read_headers(response: &mut Response, read_info: &ReadInfo) {
    let headers = response.headers_mut();
    headers.insert(INDEX, read_info.index.into());
    headers.insert(CONSISTENCY, HeaderValue::from_static(consistency_name(read_info.consistency)));
    if let Some(age) = read_info.age_ms {
        headers.insert(AGE, age.into());
    }
}

/// Adds a header with the applied index.
pub(crate) fn add_index_header(response: &mut Response, index: u64) {
    response.headers_mut().insert(INDEX, index.into());
}

/// Returns the name of a consistency level.
pub(crate) fn consistency_name(consistency: Consistency) -> &'static str {
    match consistency {
        Consistency::Strong => "strong",
        Consistency::Leader => "leader",
        Consistency::Stale => "stale",
    }
}

/// Response fields that describe how the data was read.
#[derive(Serialize)]
pub(crate) struct ReadFields {
    index: u64,
    consistency: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_age_ms: Option<u64>,
}

impl From<&ReadInfo> for ReadFields {
    fn from(read_info: &ReadInfo) -> ReadFields {
        ReadFields {
            index: read_info.index,
            consistency: consistency_name(read_info.consistency),
            max_age_ms: read_info.age_ms,
        }
    }
}

/// An error response.
#[derive(Debug)]
pub(crate) struct ApiError {
    status: StatusCode,
    message: String,
    /// The number of keys that an import had written before the error.
    imported: Option<u64>,
}

impl ApiError {
    pub(crate) fn new(status: StatusCode, message: impl Into<String>) -> ApiError {
        ApiError { status, message: message.into(), imported: None }
    }

    pub(crate) fn bad_request(message: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::BAD_REQUEST, message)
    }

    /// Reports why the client's input cannot be parsed.
    pub(crate) fn invalid(error: impl std::fmt::Display) -> ApiError {
        ApiError::bad_request(error.to_string())
    }

    /// Appends text to the message.
    pub(crate) fn with_suffix(self, suffix: &str) -> ApiError {
        ApiError { message: self.message + suffix, ..self }
    }

    /// Adds the number of keys that were written before the error.
    pub(crate) fn with_imported(self, imported: u64) -> ApiError {
        ApiError { imported: Some(imported), ..self }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        #[derive(Serialize)]
        struct Error<'a> {
            success: bool,
            error: &'a str,
            #[serde(skip_serializing_if = "Option::is_none")]
            imported: Option<u64>,
        }
        let error = Error { success: false, error: &self.message, imported: self.imported };
        let mut response = json(self.status, &error);
        if self.status == StatusCode::SERVICE_UNAVAILABLE {
            response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("1"));
        }
        if self.status == StatusCode::UNAUTHORIZED {
            let challenge = HeaderValue::from_static(r#"Basic realm="kv", charset="UTF-8""#);
            response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
        }
        response
    }
}

impl From<NodeError> for ApiError {
    fn from(error: NodeError) -> ApiError {
        let status = match &error {
            NodeError::NoLeader
            | NodeError::Busy
            | NodeError::UnderWay
            | NodeError::Removed
            | NodeError::Stopping => StatusCode::SERVICE_UNAVAILABLE,
            NodeError::Unknown => StatusCode::GATEWAY_TIMEOUT,
            NodeError::Invalid(_) => StatusCode::BAD_REQUEST,
            NodeError::TooLarge(_) => StatusCode::PAYLOAD_TOO_LARGE,
            NodeError::NoSpace => StatusCode::INSUFFICIENT_STORAGE,
            NodeError::Auth(AuthError::TooManyAttempts) => StatusCode::TOO_MANY_REQUESTS,
            NodeError::Auth(error) if error.needs_login() => StatusCode::UNAUTHORIZED,
            NodeError::Auth(error) if error.is_denial() => StatusCode::FORBIDDEN,
            NodeError::Auth(AuthError::UserExists | AuthError::RoleExists) => StatusCode::CONFLICT,
            NodeError::Auth(AuthError::UserNotFound | AuthError::RoleNotFound) => {
                StatusCode::NOT_FOUND
            }
            NodeError::Auth(_) => StatusCode::BAD_REQUEST,
        };
        ApiError::new(status, error.to_string())
    }
}

impl App {
    /// Waits for the server's response until the timeout expires.
    pub(crate) async fn await_response<T>(
        &self,
        call: impl Future<Output = Result<T, RpcError>>,
    ) -> Result<T, ApiError> {
        match tokio::time::timeout(self.limits.answer, call).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(RpcError::Send(_))) => Err(NodeError::Stopping.into()),
            Ok(Err(_)) | Err(_) => Err(ApiError::new(
                StatusCode::GATEWAY_TIMEOUT,
                "the server did not respond in time, so the outcome is unknown. Check whether the \
                 request was applied before you retry",
            )),
        }
    }
}
