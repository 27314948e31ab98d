//! `/services`: service discovery, using the same keys as `kv service`.

use crate::App;
use crate::answer::{ApiError, json};
use crate::body::collect_for_write;
use crate::conditions::NoBody;
use crate::large;
use crate::query::{Names, Query};
use crate::store::{execute, find, parse_seconds};
use crate::update::read_pair;
use axum::extract::Request;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use kv_cluster::protocol::{Consistency, NodeError};
use kv_cluster::services;
use kv_store::{Command, Done, LeaseId, Read};
use labrpc::context;
use serde_json::{Value, json as object};

/// The default time until a registration expires.
const DEFAULT_TTL_SECONDS: i64 = 30;

fn service_json(name: &str, address: &str) -> Value {
    object!({ "name": name, "address": address })
}

fn not_registered_error(name: &str, address: &str) -> ApiError {
    ApiError::new(StatusCode::NOT_FOUND, services::not_registered_message(name, address))
}

/// The name of a service, and one of its addresses.
type AddressPath = Names<(String, String)>;

fn parse_address(Names((name, address)): AddressPath) -> Result<(String, String), ApiError> {
    Ok((services::validate_name(&name).map_err(ApiError::invalid)?, address))
}

/// Returns the lease attached to a registered address.
async fn find_lease(app: &App, name: &str, address: &str) -> Result<LeaseId, ApiError> {
    let pair = read_pair(app, &services::key(name, address).as_str().into()).await?;
    pair.map(|pair| pair.lease).ok_or_else(|| not_registered_error(name, address))
}

async fn list(app: &App, name: Option<&str>) -> Result<Response, ApiError> {
    let read = || find(app, Read::of(services::keys(name)), Consistency::Strong);
    let (answer, reservation) = app.result_memory.read(read, kv_store::Answer::pair_bytes).await?;

    let before = format!(r#"{{"revision":{},"services":["#, answer.revision);
    let Done::Read(result) = answer.done else { unreachable!("a read returns pairs") };
    let entries = result.pairs.into_iter().filter_map(|pair| services::parse_key(&pair.key));
    let entries = entries.map(|(name, address)| large::to_json(&service_json(&name, &address)));
    Ok(reservation.into_json_response(large::list(before, entries, "]}\n")))
}

pub(crate) async fn list_all(app: App, uri: Uri) -> Result<Response, ApiError> {
    Query::parse(&uri, &[])?;
    list(&app, None).await
}

pub(crate) async fn list_one(app: App, Names(name): Names<String>) -> Result<Response, ApiError> {
    list(&app, Some(&services::validate_name(&name).map_err(ApiError::invalid)?)).await
}

pub(crate) async fn register(
    app: App,
    path: AddressPath,
    request: Request,
) -> Result<Response, ApiError> {
    let (name, address) = parse_address(path)?;
    let (_, body) = collect_for_write(&app, request).await?;
    let seconds = if body.is_empty() { DEFAULT_TTL_SECONDS } else { parse_seconds(&body)? };

    let lease = rand::random_range(1..=LeaseId::MAX);
    execute(&app, Command::Grant { lease, seconds }).await?;
    for command in services::register(&name, std::slice::from_ref(&address), lease) {
        execute(&app, command).await?;
    }

    let mut response = service_json(&name, &address);
    response["seconds"] = seconds.into();
    Ok(json(StatusCode::OK, &response))
}

pub(crate) async fn renew(app: App, path: AddressPath) -> Result<Response, ApiError> {
    let (name, address) = parse_address(path)?;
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
pub(crate) async fn health(app: App, path: AddressPath) -> Result<Response, ApiError> {
    let (name, address) = parse_address(path)?;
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
    path: AddressPath,
    _: NoBody,
) -> Result<Response, ApiError> {
    let (name, address) = parse_address(path)?;
    let announcement = services::announce_deregistration(&name, &address);
    match app.await_response(app.node.execute(context(), announcement)).await? {
        // A full store still accepts the deletion, and a denial should name the deletion.
        Ok(_) | Err(NodeError::NoSpace | NodeError::Auth(_)) => {}
        Err(error) => return Err(error.into()),
    }

    let answer = execute(&app, services::deregister(&name, &address)).await?;
    match answer.done {
        Done::Delete(0, _) => Err(not_registered_error(&name, &address)),
        _ => Ok(json(StatusCode::OK, &service_json(&name, &address))),
    }
}
