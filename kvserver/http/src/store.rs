//! `/txn`, `/pairs`, `/watch` and `/leases`, which require the store. The JSON format is defined in
//! [`kv_cluster::json`].

use crate::App;
use crate::answer::{ApiError, json, set_content_headers};
use crate::body::collect_for_write;
use crate::query::Query;
use axum::body::{Body, Bytes};
use axum::extract::{Path, Request};
use axum::http::{HeaderValue, StatusCode, Uri};
use axum::response::Response;
use kv_cluster::json;
use kv_cluster::protocol::{Consistency, Events};
use kv_store::{Answer, Command, CommandError, Done, Keys, LeaseId, Operation, Read, Revision};
use labrpc::context;
use serde::Deserialize;
use serde_json::{Value, json as object};
use std::io;

/// Maximum time that the server may hold a watch request. After that, the stream sends a keep-alive
/// line.
const WATCH_TIMEOUT_MS: u64 = 4_000;

impl From<CommandError> for ApiError {
    fn from(error: CommandError) -> ApiError {
        let status = match error {
            CommandError::Compacted(_) => StatusCode::GONE,
            CommandError::NoLease => StatusCode::NOT_FOUND,
            CommandError::LeaseExists => StatusCode::CONFLICT,
            _ => StatusCode::BAD_REQUEST,
        };
        ApiError::new(status, error.to_string())
    }
}

pub(crate) async fn execute(app: &App, command: Command) -> Result<Answer, ApiError> {
    Ok(app.await_response(app.node.execute(context(), command)).await???)
}

pub(crate) async fn find(
    app: &App,
    read: Read,
    consistency: Consistency,
) -> Result<Answer, ApiError> {
    Ok(app.await_response(app.node.find(context(), read, consistency)).await???)
}

pub(crate) async fn txn(app: App, request: Request) -> Result<Response, ApiError> {
    let (_, body) = collect_for_write(&app, request).await?;
    let text = std::str::from_utf8(&body)
        .map_err(|_| ApiError::bad_request("the transaction must be JSON text"))?;
    let txn = json::parse_transaction(text).map_err(ApiError::invalid)?;
    let answer = execute(&app, Command::Do(Operation::Txn(txn))).await?;
    Ok(json(StatusCode::OK, &json::answer(&answer)))
}

/// Returns the keys selected by the parameters: a single key, all keys with a prefix, or all keys.
fn keys(query: &Query) -> Keys {
    match &query.key {
        Some(key) => Keys::One(key.clone()),
        None if query.prefix.is_empty() => Keys::all(),
        None => Keys::with_prefix(&query.prefix),
    }
}

pub(crate) async fn pairs(app: App, uri: Uri) -> Result<Response, ApiError> {
    let query = Query::parse(&uri, &["key", "prefix", "limit", "revision", "consistency"])?;
    let limit = Some(query.limit.unwrap_or(1_000).into());
    let read = Read { revision: query.revision, limit, ..Read::of(keys(&query)) };
    let answer = find(&app, read, query.consistency).await?;
    debug_assert!(matches!(answer.done, Done::Read(_)));
    Ok(json(StatusCode::OK, &json::answer(&answer)))
}

/// Returns the next events for these keys.
async fn events(
    app: &App,
    keys: &Keys,
    from: Option<Revision>,
    timeout_ms: u64,
) -> Result<Events, ApiError> {
    Ok(app.await_response(app.node.events(context(), keys.clone(), from, timeout_ms)).await???)
}

/// Streams events, one per line, until the client disconnects. Empty lines serve as keep-alives.
pub(crate) async fn watch(app: App, uri: Uri) -> Result<Response, ApiError> {
    let query = Query::parse(&uri, &["key", "prefix", "revision"])?;
    let keys = keys(&query);
    // Errors must be detected before the header is sent.
    let first_batch = events(&app, &keys, query.revision, 0).await?;
    let lines = futures::stream::try_unfold((first_batch, true), move |(batch, is_first)| {
        let app = app.clone();
        let keys = keys.clone();
        async move {
            let batch = if is_first {
                batch
            } else {
                let next = events(&app, &keys, Some(batch.next), WATCH_TIMEOUT_MS).await;
                next.map_err(|error| io::Error::other(format!("{error:?}")))?
            };
            let to_line =
                |event| serde_json::to_string(&json::event(event)).unwrap_or_default() + "\n";
            let mut text: String = batch.events.iter().map(to_line).collect();
            if text.is_empty() && !is_first {
                text.push('\n');
            }
            Ok::<_, io::Error>(Some((Bytes::from(text), (batch, false))))
        }
    });
    let mut response = Response::new(Body::from_stream(lines));
    set_content_headers(&mut response, "application/x-ndjson");
    // nginx would otherwise buffer events.
    response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    Ok(response)
}

fn parse_lease(text: &str) -> Result<LeaseId, ApiError> {
    json::parse_lease_id(text).map_err(ApiError::invalid)
}

fn lease_json(lease: LeaseId, seconds: i64) -> Value {
    object!({ "lease": json::format_lease_id(lease), "seconds": seconds })
}

pub(crate) async fn grant(app: App, request: Request) -> Result<Response, ApiError> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct GrantRequest {
        seconds: u32,
    }
    let (_, body) = collect_for_write(&app, request).await?;
    let GrantRequest { seconds } = serde_json::from_slice(&body)
        .map_err(|error| ApiError::bad_request(format!(r#"expected {{"seconds":60}}: {error}"#)))?;
    let seconds = i64::from(seconds.max(1));
    let lease = rand::random_range(1..=LeaseId::MAX);
    execute(&app, Command::Grant { lease, seconds }).await?;
    Ok(json(StatusCode::CREATED, &lease_json(lease, seconds)))
}

pub(crate) async fn leases(app: App, uri: Uri) -> Result<Response, ApiError> {
    Query::parse(&uri, &[])?;
    let leases = app.await_response(app.node.leases(context())).await??;
    let leases: Vec<Value> =
        leases.into_iter().map(|(lease, seconds)| lease_json(lease, seconds)).collect();
    Ok(json(StatusCode::OK, &object!({ "leases": leases })))
}

pub(crate) async fn renew(app: App, Path(name): Path<String>) -> Result<Response, ApiError> {
    let lease = parse_lease(&name)?;
    let seconds = app.await_response(app.node.renew(context(), vec![lease])).await??;
    match seconds.first() {
        Some(seconds) if *seconds > 0 => Ok(json(StatusCode::OK, &lease_json(lease, *seconds))),
        _ => Err(CommandError::NoLease.into()),
    }
}

pub(crate) async fn remaining(app: App, Path(name): Path<String>) -> Result<Response, ApiError> {
    let lease = parse_lease(&name)?;
    let remaining = app.await_response(app.node.remaining(context(), lease)).await??;
    let (remaining, granted) = remaining.ok_or(CommandError::NoLease)?;
    let mut response = lease_json(lease, granted);
    response["left"] = remaining.into();
    Ok(json(StatusCode::OK, &response))
}

pub(crate) async fn revoke(app: App, Path(name): Path<String>) -> Result<Response, ApiError> {
    let answer = execute(&app, Command::Revoke(parse_lease(&name)?)).await?;
    Ok(json(StatusCode::OK, &json::answer(&answer)))
}
