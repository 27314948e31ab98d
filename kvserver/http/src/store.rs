//! `/txn`, `/pairs` and `/leases`, which require the store. The JSON format is defined in
//! [`kv_cluster::json`].

use crate::App;
use crate::answer::{ApiError, json, set_content_headers};
use crate::body::collect_for_write;
use crate::query::Query;
use axum::body::{Body, Bytes};
use axum::extract::{Path, Request};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use futures::{Stream, stream};
use kv_cluster::json;
use kv_cluster::protocol::Consistency;
use kv_store::{Answer, Command, CommandError, Done, Keys, LeaseId, Operation, Pair, Read};
use labrpc::context;
use serde::Deserialize;
use serde_json::{Value, json as object};
use std::io;

/// The approximate size of the parts in which pairs and events are sent.
const CHUNK_BYTES: usize = 64 << 10;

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
    Ok(stream_answer(execute(&app, Command::Do(Operation::Txn(txn))).await?))
}

/// Joins texts into chunks, which are encoded only when the client is ready for them.
pub(crate) fn chunks(
    mut texts: impl Iterator<Item = String>,
) -> impl Stream<Item = io::Result<Bytes>> {
    stream::iter(std::iter::from_fn(move || {
        let mut chunk = texts.next()?;
        while chunk.len() < CHUNK_BYTES
            && let Some(text) = texts.next()
        {
            chunk += &text;
        }
        Some(Ok(chunk.into()))
    }))
}

pub(crate) fn to_json(value: &impl serde::Serialize) -> String {
    serde_json::to_string(value).expect("responses are always serializable")
}

/// Returns an answer whose pairs share their values with the store until the client reads them.
fn stream_answer(mut answer: Answer) -> Response {
    fn take_pairs(done: &mut Done) -> Vec<Vec<Pair>> {
        match done {
            Done::Read(result) => vec![std::mem::take(&mut result.pairs)],
            Done::Txn(_, all) => all.iter_mut().flat_map(|one| take_pairs(&mut one.done)).collect(),
            _ => Vec::new(),
        }
    }
    let mut lists = take_pairs(&mut answer.done).into_iter();
    // Quotes in keys and values are escaped, so each match is the start of an emptied list.
    let outline = to_json(&json::answer(&answer)) + "\n";
    let parts: Vec<_> = outline.split_inclusive(r#""pairs":["#).map(str::to_owned).collect();
    let mut response = Response::new(outline.into());
    if lists.len() > 0 {
        *response.body_mut() = Body::from_stream(chunks(parts.into_iter().flat_map(move |part| {
            let pairs = lists.next().unwrap_or_default().into_iter().enumerate();
            let texts =
                pairs.map(|(index, pair)| ",".repeat(index.min(1)) + &to_json(&json::pair(&pair)));
            [part].into_iter().chain(texts)
        })));
    }
    set_content_headers(&mut response, "application/json");
    response
}

/// Returns the keys selected by the parameters: a single key, all keys with a prefix, or all keys.
pub(crate) fn keys(query: &Query) -> Keys {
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
    Ok(stream_answer(find(&app, read, query.consistency).await?))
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
