//! Names the kind and the outcome of an HTTP request for the [metrics](crate::metrics::Requests).

use crate::metrics::{RequestKind, RequestOutcome, Ticket};
use axum::http::{Method, StatusCode};
use axum::response::Response;

/// Returns `None` for status and health checks, and for paths that do not exist.
pub(crate) fn kind(method: &Method, path: &str) -> Option<RequestKind> {
    let is_read = matches!(*method, Method::GET | Method::HEAD);
    Some(match path.split('/').nth(1)? {
        "kv" | "pairs" | "export" | "services" if is_read => RequestKind::Get,
        "kv" | "services" if method == Method::DELETE => RequestKind::Delete,
        "kv" | "import" => RequestKind::Put,
        "txn" => RequestKind::Txn,
        "leases" if is_read => RequestKind::LeaseRead,
        "leases" | "services" => RequestKind::Lease,
        "watch" => RequestKind::Watch,
        "auth" => RequestKind::Auth,
        "cluster" | "admin" if !is_read => RequestKind::Admin,
        _ => return None,
    })
}

/// Records a request. If its kind depends on its body, the handler has added it to the response.
pub(crate) fn finish(mut ticket: Ticket<'_>, response: &Response) {
    if let Some(kind) = response.extensions().get() {
        ticket.kind = *kind;
    }
    ticket.finish(match response.status() {
        StatusCode::NOT_FOUND | StatusCode::CONFLICT | StatusCode::GONE => RequestOutcome::Done,
        StatusCode::UNAUTHORIZED
        | StatusCode::FORBIDDEN
        | StatusCode::MISDIRECTED_REQUEST
        | StatusCode::TOO_MANY_REQUESTS => RequestOutcome::Denied,
        StatusCode::GATEWAY_TIMEOUT => RequestOutcome::Unknown,
        status if status.is_client_error() => RequestOutcome::Invalid,
        status if status.is_server_error() => RequestOutcome::Refused,
        _ => RequestOutcome::Done,
    });
}
