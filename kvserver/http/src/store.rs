//! `/txn`, `/pairs`, `/watch` and `/leases`, which require the store. The JSON format is defined in
//! [`kv_cluster::json`].

use crate::App;
use crate::answer::{ApiError, json, set_content_headers};
use crate::body::collect;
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

/// Maximum time that the server may hold a watch request. After that, the stream sends a keep-alive line.
const WATCH_TIMEOUT_MS: u64 = 4_000;

/// Converts an error from the store.
fn store_error(why: &CommandError) -> ApiError {
    let status = match why {
        CommandError::Compacted(_) => StatusCode::GONE,
        CommandError::NoLease => StatusCode::NOT_FOUND,
        CommandError::LeaseExists => StatusCode::CONFLICT,
        _ => StatusCode::BAD_REQUEST,
    };
    ApiError::new(status, why.to_string())
}

pub(crate) async fn execute(app: &App, command: Command) -> Result<Answer, ApiError> {
    let answer = app.await_response(app.node.execute(context(), command)).await??;
    answer.map_err(|why| store_error(&why))
}

pub(crate) async fn find(app: &App, read: Read, how: Consistency) -> Result<Answer, ApiError> {
    let answer = app.await_response(app.node.find(context(), read, how)).await??;
    answer.map_err(|why| store_error(&why))
}

pub(crate) async fn txn(app: App, request: Request) -> Result<Response, ApiError> {
    let (parts, body) = request.into_parts();
    Query::parse_for_write(&parts.uri)?;
    let body = collect(&app, &parts.headers, body).await?;
    let text =
        std::str::from_utf8(&body).map_err(|_| ApiError::bad_request("the transaction must be JSON text"))?;
    let txn = json::parse_transaction(text).map_err(ApiError::bad_request)?;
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
async fn events(app: &App, keys: &Keys, from: Option<Revision>, within_ms: u64) -> Result<Events, ApiError> {
    let told = app.await_response(app.node.events(context(), keys.clone(), from, within_ms)).await??;
    told.map_err(|why| store_error(&why))
}

/// Streams events, one per line, until the client disconnects. Empty lines serve as keep-alives.
pub(crate) async fn watch(app: App, uri: Uri) -> Result<Response, ApiError> {
    let query = Query::parse(&uri, &["key", "prefix", "revision"])?;
    let keys = keys(&query);
    // Errors must be detected before the header is sent.
    let first = events(&app, &keys, query.revision, 0).await?;
    let lines = futures::stream::try_unfold((first, true), move |(told, is_first)| {
        let (app, keys) = (app.clone(), keys.clone());
        async move {
            let told = if is_first {
                told
            } else {
                let next = events(&app, &keys, Some(told.next), WATCH_TIMEOUT_MS).await;
                next.map_err(|why| io::Error::other(format!("{why:?}")))?
            };
            let line = |event| serde_json::to_string(&json::event(event)).unwrap_or_default() + "\n";
            let mut text: String = told.events.iter().map(line).collect();
            if text.is_empty() && !is_first {
                text.push('\n');
            }
            Ok::<_, io::Error>(Some((Bytes::from(text), (told, false))))
        }
    });
    let mut response = Response::new(Body::from_stream(lines));
    set_content_headers(&mut response, "application/x-ndjson");
    // nginx would otherwise buffer events.
    response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    Ok(response)
}

fn parse_lease(text: &str) -> Result<LeaseId, ApiError> {
    json::parse_lease_id(text).map_err(ApiError::bad_request)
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
    let (parts, body) = request.into_parts();
    Query::parse_for_write(&parts.uri)?;
    let body = collect(&app, &parts.headers, body).await?;
    let GrantRequest { seconds } = serde_json::from_slice(&body)
        .map_err(|why| ApiError::bad_request(format!(r#"expected {{"seconds":60}}: {why}"#)))?;
    let seconds = i64::from(seconds.max(1));
    let lease = rand::random_range(1..=LeaseId::MAX);
    execute(&app, Command::Grant { lease, seconds }).await?;
    Ok(json(StatusCode::CREATED, &lease_json(lease, seconds)))
}

pub(crate) async fn leases(app: App, uri: Uri) -> Result<Response, ApiError> {
    Query::parse(&uri, &[])?;
    let leases = app.await_response(app.node.leases(context())).await??;
    let leases: Vec<Value> = leases.into_iter().map(|(lease, seconds)| lease_json(lease, seconds)).collect();
    Ok(json(StatusCode::OK, &object!({ "leases": leases })))
}

pub(crate) async fn renew(app: App, Path(name): Path<String>) -> Result<Response, ApiError> {
    let lease = parse_lease(&name)?;
    let seconds = app.await_response(app.node.renew(context(), vec![lease])).await??;
    match seconds.first() {
        Some(seconds) if *seconds > 0 => Ok(json(StatusCode::OK, &lease_json(lease, *seconds))),
        _ => Err(store_error(&CommandError::NoLease)),
    }
}

pub(crate) async fn remaining(app: App, Path(name): Path<String>) -> Result<Response, ApiError> {
    let lease = parse_lease(&name)?;
    let left = app.await_response(app.node.remaining(context(), lease)).await??;
    let (left, granted) = left.ok_or_else(|| store_error(&CommandError::NoLease))?;
    let mut told = lease_json(lease, granted);
    told["left"] = left.into();
    Ok(json(StatusCode::OK, &told))
}

pub(crate) async fn revoke(app: App, Path(name): Path<String>) -> Result<Response, ApiError> {
    let answer = execute(&app, Command::Revoke(parse_lease(&name)?)).await?;
    Ok(json(StatusCode::OK, &json::answer(&answer)))
}
