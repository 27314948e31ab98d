//! The HTTP API of a server: keys, cluster management and health checks, for `curl` and other
//! programs.
//!
//! ```text
//! listen (sockets) ─▶ server (connections) ─▶ guard (browsers) ─▶ keys · store · services · transfer · cluster · health ─▶ forwarder ─▶ the node
//! ```
//!
//! Invariants
//! - It runs on a separate thread and never blocks the server's thread.
//! - Every error is JSON with a message that explains what to do. Responses contain the applied
//!   index, or the store's revision.
//! - Stored data is always returned as text or JSON, never as a web page.
//!
//! This crate contains no store logic. It sends requests to the server like any other client.

mod answer;
mod auth;
mod batching;
mod body;
mod classify;
mod cluster;
mod conditions;
mod connections;
mod deprecated;
mod forwarder;
mod guard;
mod health;
mod keys;
mod large;
mod listen;
pub mod metrics;
mod pages;
mod query;
mod server;
mod services;
mod store;
mod transfer;
mod update;
mod watch;
mod write;

pub use forwarder::{Forwarder, Node, Sessions};
pub use listen::{ListenAddress, listen_on};
pub use server::{Backend, HttpServer, Limits, ServerOptions};

use axum::Router;
use axum::routing::{any, delete, get, post, put};

#[doc(hidden)]
#[allow(deprecated, reason = "former names")]
pub use deprecated::{Ask, Behind, Doors, Entry, Place};

/// The state of a request. Handlers extract it, which [identifies the client](auth).
#[derive(Clone)]
struct App {
    /// The server, as the request's client sees it.
    node: Node,
    backend: std::sync::Arc<Backend>,
    limits: Limits,
    /// The available import slots.
    imports: std::sync::Arc<tokio::sync::Semaphore>,
    /// The bytes that are available for large request bodies.
    large_bodies: std::sync::Arc<tokio::sync::Semaphore>,
    result_memory: large::ResultMemory,
}

/// Whether a router runs [`conditions::check`] before its handlers.
#[derive(Clone, Copy)]
enum Checks {
    Run,
    /// Only for requests that [cannot fail the check](conditions::can_skip_check).
    Skip,
}

/// Returns all routes.
fn router(app: App, checks: Checks) -> Router {
    let conditions = axum::middleware::from_fn_with_state(app.clone(), conditions::check);
    let routes = Router::new()
        .route("/", get(health::welcome))
        .route("/openapi.json", get(health::openapi))
        .route("/kv", get(keys::list))
        .route("/kv/", get(keys::list))
        .route(
            "/kv/{*key}",
            get(keys::read).put(keys::write).post(keys::write).delete(keys::delete),
        )
        .route("/pairs", get(store::pairs))
        .route("/txn", post(store::txn))
        .route("/watch", get(watch::watch))
        .route("/leases", get(store::leases).post(store::grant))
        .route("/leases/{lease}", get(store::remaining).post(store::renew).delete(store::revoke))
        .route("/services", get(services::list_all))
        .route("/services/{name}", get(services::list_one))
        .route("/services/{name}/{*address}", get(services::health).put(services::register))
        .route("/services/{name}/{*address}", post(services::renew).delete(services::deregister))
        .route("/export", get(transfer::export))
        .route("/import", post(transfer::import))
        .route("/cluster/status", get(cluster::status))
        .route("/admin/status", get(cluster::status))
        .route("/cluster/leader", get(cluster::leader))
        .route("/cluster/peers", get(cluster::peers))
        .route("/cluster/snapshot", post(cluster::snapshot))
        .route("/cluster/join", post(cluster::join))
        .route("/admin/nodes", post(cluster::join))
        .route("/cluster/token", post(cluster::token))
        .route("/cluster/transfer", post(cluster::transfer))
        .route("/cluster/leave/{server}", delete(cluster::leave))
        .route("/auth", get(auth::overview))
        .route("/auth/enable", post(auth::enable))
        .route("/auth/disable", post(auth::disable))
        .route("/auth/token", post(auth::token))
        .route(
            "/auth/users/{user}",
            put(auth::add_user).post(auth::set_password).delete(auth::delete_user),
        )
        .route("/auth/users/{user}/roles/{role}", put(auth::grant_role).delete(auth::revoke_role))
        .route("/auth/roles/{role}", put(auth::add_role).delete(auth::delete_role))
        .route("/auth/roles/{role}/permissions", post(auth::grant).delete(auth::revoke));
    let routes = match checks {
        Checks::Run => routes.route_layer(conditions),
        Checks::Skip => routes,
    };
    health_routes()
        .merge(routes)
        .fallback(health::not_found)
        .method_not_allowed_fallback(health::method_not_allowed)
        .with_state(app)
}

/// Returns the routes that are available without a certificate.
fn health_router(app: App) -> Router {
    health_routes()
        .fallback(health::health_only_fallback)
        .method_not_allowed_fallback(health::health_only_fallback)
        .with_state(app)
}

/// Returns the health check routes, which give no access to keys.
fn health_routes() -> Router<App> {
    Router::new()
        .route("/metrics", get(health::metrics))
        .route("/health", get(health::health))
        .route("/livez", any(health::alive))
        .route("/readyz", get(health::ready))
}
