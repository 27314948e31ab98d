//! `/services`: service discovery, using the same keys as `kv service`.

use crate::App;
use crate::answer::{ApiError, json};
use crate::body::collect;
use crate::large;
use crate::query::Query;
use crate::store::{execute, find};
use axum::extract::{Path, Request};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use kv_cluster::protocol::Consistency;
use kv_cluster::services;
use kv_store::{Answer, Command, Done, Keys, LeaseId, Pair, Read};
use labrpc::context;
use serde::Deserialize;
use serde_json::{Value, json as object};

/// The default time until a registration expires.
const DEFAULT_TTL_SECONDS: u32 = 30;

fn service_json(name: &str, address: &str) -> Value {
    object!({ "name": name, "address": address })
}

fn not_registered_error(name: &str, address: &str) -> ApiError {
    ApiError::new(StatusCode::NOT_FOUND, services::not_registered_message(name, address))
}

fn into_pairs(answer: Answer) -> Vec<Pair> {
    let Done::Read(read_result) = answer.done else { unreachable!("a read returns pairs") };
    read_result.pairs
}

/// Returns the lease attached to a registered address.
async fn find_lease(app: &App, name: &str, address: &str) -> Result<LeaseId, ApiError> {
    let key = Keys::One(services::key(name, address).as_str().into());
    let pairs = into_pairs(find(app, Read::of(key), Consistency::Strong).await?);
    pairs.first().map(|pair| pair.lease).ok_or_else(|| not_registered_error(name, address))
}

async fn list(app: &App, uri: &Uri, name: Option<&str>) -> Result<Response, ApiError> {
    Query::parse(uri, &[])?;
    let read = || find(app, Read::of(services::keys(name)), Consistency::Strong);
    let (answer, reservation) = app.result_memory.read(read, kv_store::Answer::pair_bytes).await?;

    let before = format!(r#"{{"revision":{},"services":["#, answer.revision);
    let entries = into_pairs(answer).into_iter().filter_map(|pair| services::parse_key(&pair.key));
    let entries = entries.map(|(name, address)| large::to_json(&service_json(&name, &address)));
    Ok(reservation.into_json_response(large::list(before, entries, "]}\n")))
}

pub(crate) async fn list_all(app: App, uri: Uri) -> Result<Response, ApiError> {
    list(&app, &uri, None).await
}

pub(crate) async fn list_one(
    app: App,
    Path(name): Path<String>,
    uri: Uri,
) -> Result<Response, ApiError> {
    list(&app, &uri, Some(&services::validate_name(&name).map_err(ApiError::invalid)?)).await
}

pub(crate) async fn register(
    app: App,
    Path((name, address)): Path<(String, String)>,
    request: Request,
) -> Result<Response, ApiError> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct RegisterRequest {
        seconds: u32,
    }

    let (parts, body) = request.into_parts();
    Query::parse_for_write(&parts.uri)?;
    let name = services::validate_name(&name).map_err(ApiError::invalid)?;
    let body = collect(&app, &parts.headers, body).await?;
    let seconds = if body.is_empty() {
        DEFAULT_TTL_SECONDS
    } else {
        let RegisterRequest { seconds } = serde_json::from_slice(&body).map_err(|error| {
            ApiError::bad_request(format!(r#"expected {{"seconds":30}}: {error}"#))
        })?;
        seconds.max(1)
    };

    let lease = rand::random_range(1..=LeaseId::MAX);
    execute(&app, Command::Grant { lease, seconds: seconds.into() }).await?;
    for command in services::register(&name, std::slice::from_ref(&address), lease) {
        execute(&app, command).await?;
    }

    let mut response = service_json(&name, &address);
    response["seconds"] = seconds.into();
    Ok(json(StatusCode::OK, &response))
}

pub(crate) async fn renew(
    app: App,
    Path((name, address)): Path<(String, String)>,
    uri: Uri,
) -> Result<Response, ApiError> {
    Query::parse_for_write(&uri)?;
    let lease = find_lease(&app, &name, &address).await?;
    let ttls = app.await_response(app.node.renew(context(), vec![lease])).await??;
    // A TTL of 0 means that the lease has ended since the lookup.
    let seconds = match ttls.first() {
        Some(&seconds) if seconds > 0 => seconds,
        _ => return Err(not_registered_error(&name, &address)),
    };
    let mut response = service_json(&name, &address);
    response["seconds"] = seconds.into();
    Ok(json(StatusCode::OK, &response))
}

/// Returns whether the service is registered at the address, and its remaining TTL.
pub(crate) async fn health(
    app: App,
    Path((name, address)): Path<(String, String)>,
    uri: Uri,
) -> Result<Response, ApiError> {
    Query::parse(&uri, &[])?;
    let lease = find_lease(&app, &name, &address).await?;
    let ttl = app.await_response(app.node.remaining(context(), lease)).await??;
    let (seconds_left, seconds_granted) =
        ttl.ok_or_else(|| not_registered_error(&name, &address))?;
    let mut response = service_json(&name, &address);
    response["seconds"] = seconds_granted.into();
    response["left"] = seconds_left.into();
    Ok(json(StatusCode::OK, &response))
}

pub(crate) async fn deregister(
    app: App,
    Path((name, address)): Path<(String, String)>,
    uri: Uri,
) -> Result<Response, ApiError> {
    Query::parse_for_write(&uri)?;
    let answer = execute(&app, services::deregister(&name, &address)).await?;
    match answer.done {
        Done::Delete(0, _) => Err(not_registered_error(&name, &address)),
        _ => Ok(json(StatusCode::OK, &service_json(&name, &address))),
    }
}
