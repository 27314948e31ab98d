//! The HTTP server: accepts connections within limits, on a separate thread.
//!
//! Invariants
//! - The number of connections never exceeds the limit by more than a small margin: see
//!   `connections`.
//! - A connection is closed if a request header takes too long to arrive, or if the connection
//!   stays idle for the same length of time.
//! - [`HttpServer::stop`] waits for in-flight requests, up to a timeout, but not for watches.

use crate::connections::{Connections, Slot};
use crate::guard::{Guard, Hosts};
use crate::listen::{ListenAddress, Listener};
use crate::metrics::{Metrics, RequestKind};
use crate::{
    App, Checks, Node, Sessions, batching, classify, conditions, health, health_router, router,
};
use axum::Router;
use axum::body::Body;
use axum::http::HeaderValue;
use axum::http::header::CONNECTION;
use axum::response::{IntoResponse, Response};
use futures::{StreamExt, stream};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::graceful::{GracefulShutdown, Watcher};
use kv_cluster::Tls;
use kv_cluster::auth::{Channel, Client};
use kv_cluster::tls::{AcceptOptions, PeerCertificate, Trust, log_refused_certificate};
use raftlab_types::Server;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::{Arc, PoisonError, RwLock};
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, watch};
use tracing::Instrument;

/// The server behind the HTTP API, and additional information about the cluster.
#[derive(Clone)]
pub struct Backend {
    /// The server.
    pub node: Node,
    /// The server as each client sees it. Without this, all clients have the rights of `node`, and
    /// cannot log in.
    pub sessions: Option<Sessions>,
    /// Its metrics.
    pub metrics: Arc<Metrics>,
    /// The known HTTP addresses of the servers.
    pub http_addresses: BTreeMap<Server, String>,
    /// The TLS configuration. If set, every connection is encrypted and requires a client
    /// certificate or a login.
    pub tls: Option<Tls>,
}

impl From<Node> for Backend {
    /// Creates a backend without any additional cluster information.
    fn from(node: Node) -> Backend {
        Backend {
            node,
            sessions: None,
            metrics: Arc::default(),
            http_addresses: BTreeMap::new(),
            tls: None,
        }
    }
}

/// The limits of the HTTP server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum number of connections.
    pub connections: usize,
    /// Extra connections allowed beyond the limit, for health checks and queued requests.
    pub reserved_connections: usize,
    /// Timeout for a request header, and for an idle connection.
    pub header: Duration,
    /// Timeout for a request body. For an import, it applies to each chunk.
    pub body: Duration,
    /// Timeout for the server's response. It must be longer than it takes the server to detect that
    /// there is no leader.
    pub answer: Duration,
    /// Maximum number of concurrent imports.
    pub imports: usize,
    /// Maximum size of a key and its value, in bytes.
    pub request_bytes: usize,
}

impl Default for Limits {
    /// 1,000 connections and 64 in reserve, 30 s for each timeout, 4 imports, and 1.5 MiB.
    fn default() -> Self {
        let timeout = Duration::from_secs(30);
        Limits {
            connections: 1_000,
            reserved_connections: 64,
            header: timeout,
            body: timeout,
            answer: timeout,
            imports: 4,
            request_bytes: kv_cluster::protocol::MAX_REQUEST_BYTES,
        }
    }
}

/// Per-socket options.
#[derive(Clone, Debug, Default)]
pub struct ServerOptions {
    /// The address of the socket, if it may change.
    pub listen_address: Option<ListenAddress>,
    /// The TLS configuration. If set, every connection is encrypted and requires a client
    /// certificate or a login.
    pub tls: Option<Tls>,
    /// The accepted host names. If empty, this machine's names are accepted, or any name if the
    /// socket is reachable from other machines.
    pub hosts: Vec<String>,
    /// Whether to serve only health checks.
    pub only_health: bool,
    /// The limits.
    pub limits: Limits,
}

/// The current routes.
type Routes = Arc<RwLock<Routers>>;

#[derive(Debug)]
struct Routers {
    /// Handles any request.
    checked: Router,
    /// Handles ordinary requests from clients that need no login to connect.
    unchecked: Router,
    /// The backend's metrics, which count requests and say whether authentication is enabled.
    /// `None` if there is no backend yet, it has no sessions, or the socket is for health checks.
    metrics: Option<Arc<Metrics>>,
}

/// A running HTTP server. Dropping it stops it without waiting for requests.
#[derive(Debug)]
pub struct HttpServer {
    address: SocketAddr,
    only_health: bool,
    limits: Limits,
    /// The current routes.
    routes: Routes,
    /// Dropping it stops the server.
    stop: watch::Sender<()>,
    thread: JoinHandle<()>,
}

impl HttpServer {
    /// Starts serving on this socket, forwarding requests to `backend`.
    ///
    /// # Errors
    /// Returns an error if the thread cannot be started or the socket is invalid.
    pub fn open(
        socket: TcpListener,
        backend: impl Into<Backend>,
        limits: Limits,
    ) -> io::Result<HttpServer> {
        let backend = backend.into();
        let server = HttpServer::open_early(
            socket,
            ServerOptions { tls: backend.tls.clone(), limits, ..ServerOptions::default() },
        )?;
        server.set_backend(backend);
        Ok(server)
    }

    /// Starts serving before the backend is available. In the meantime, it reports that the process
    /// is alive.
    ///
    /// # Errors
    /// Fails in the same cases as [`HttpServer::open`].
    pub fn open_early(socket: TcpListener, options: ServerOptions) -> io::Result<HttpServer> {
        let address = socket.local_addr()?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let listener = {
            let _runtime_guard = runtime.enter();
            Listener::new(socket, options.listen_address.clone())?
        };

        let (stop, stopped) = watch::channel(());
        let startup = health::startup_router();
        let routes = Arc::new(RwLock::new(Routers {
            checked: startup.clone(),
            unchecked: startup,
            metrics: None,
        }));

        let only_health = options.only_health;
        let limits = options.limits.clone();
        let current_routes = routes.clone();
        let thread = std::thread::Builder::new()
            .name("http".to_owned())
            .spawn(move || runtime.block_on(serve(listener, options, current_routes, stopped)))?;
        Ok(HttpServer { address, only_health, limits, routes, stop, thread })
    }

    /// Forwards requests to this backend from now on.
    pub fn set_backend(&self, backend: impl Into<Backend>) {
        let imports = Arc::new(Semaphore::new(self.limits.imports));
        let backend: Arc<Backend> = Arc::new(backend.into());
        let node = backend.node.clone();
        let serves_clients = backend.sessions.is_some() && !self.only_health;
        let metrics = if serves_clients { Some(backend.metrics.clone()) } else { None };
        let quota = backend.metrics.memory_quota.get() as usize;
        let large_bodies = Arc::new(Semaphore::new(self.limits.large_bodies_bytes(quota)));
        let result_memory = crate::large::ResultMemory::new(quota);
        let limits = self.limits.clone();
        let app = App { node, backend, limits, imports, large_bodies, result_memory };

        let routes = |checks| {
            if self.only_health { health_router(app.clone()) } else { router(app.clone(), checks) }
        };
        *self.routes.write().unwrap_or_else(PoisonError::into_inner) =
            Routers { checked: routes(Checks::Run), unchecked: routes(Checks::Skip), metrics };
    }

    /// Returns the listening address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Stops accepting requests and waits up to a few seconds for those in flight.
    pub fn stop(self) {
        drop(self.stop);
        // A panic in the thread has already been printed.
        let _ = self.thread.join();
    }
}

/// Grace period for in-flight requests at shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay before accepting connections again after hitting the open file limit.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// Accepts connections, and serves each in a task, until `stopped` is closed.
async fn serve(
    mut listener: Listener,
    options: ServerOptions,
    routes: Routes,
    mut stopped: watch::Receiver<()>,
) {
    let ServerOptions { tls, limits, hosts, only_health, .. } = options;
    let connections = Connections::new(limits.connections, limits.reserved_connections);
    let graceful = GracefulShutdown::new();
    batching::start();
    let hosts = Arc::new(Hosts::new(&hosts));

    loop {
        let accept = async {
            let (stream, local_address) = listener.accept().await?;
            io::Result::Ok((stream, local_address, connections.admit().await))
        };
        let accepted = tokio::select! {
            biased;
            _ = stopped.changed() => break,
            accepted = accept => accepted,
        };
        let (stream, local_address, slot) = match accepted {
            Ok(accepted) => accepted,
            // The process has probably reached its open file limit, so free a descriptor.
            Err(error) => {
                connections.evict_one(&error);
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            }
        };

        // This fails if the client has already disconnected.
        let _ = labrpc::tcp::configure(&stream);
        let context = ConnectionContext {
            client: Client {
                address: stream.peer_addr().ok(),
                channel: Channel::Plain,
                credentials: None,
            },
            slot: Arc::new(slot),
            routes: routes.clone(),
            guard: Guard::for_socket(local_address, hosts.clone(), only_health),
            stopped: stopped.clone(),
            header_timeout: limits.header,
        };
        tokio::spawn(serve_until_evicted(stream, tls.clone(), context, graceful.watcher()));
    }

    // Refuse new connections, and give the requests in flight time to finish.
    drop(listener);
    let _ = tokio::time::timeout(SHUTDOWN_TIMEOUT, graceful.shutdown()).await;
}

/// Serves a connection until it ends or its slot is needed for another one.
async fn serve_until_evicted(
    stream: TcpStream,
    tls: Option<Tls>,
    context: ConnectionContext,
    watcher: Watcher,
) {
    let slot = context.slot.clone();
    let serve = async {
        match tls {
            None => serve_connection(stream, context, watcher).await,
            Some(tls) => serve_tls(stream, &tls, context, watcher).await,
        }
    };
    tokio::select! {
        biased;
        () = slot.evicted() => {}
        () = serve => {}
    }
}

/// Performs the TLS handshake, and serves the connection for as long as its CA is trusted.
async fn serve_tls(stream: TcpStream, tls: &Tls, mut context: ConnectionContext, watcher: Watcher) {
    let handshake = tls.accept_allowing_tls12(stream, context.accept_options());
    let (stream, certificate) = match tokio::time::timeout(context.header_timeout, handshake).await
    {
        Ok(Ok(accepted)) => accepted,
        Ok(Err(error)) => {
            log_refused_certificate(context.client.address, &error);
            return;
        }
        Err(_) => return,
    };

    context.client.channel = PeerCertificate::channel(certificate.as_ref());
    tokio::select! {
        () = serve_connection(stream, context, watcher) => {}
        () = Trust::new(tls, certificate).ended() => {}
    }
}

/// The state of a connection.
struct ConnectionContext {
    slot: Arc<Slot>,
    routes: Routes,
    client: Client,
    guard: Guard,
    stopped: watch::Receiver<()>,
    header_timeout: Duration,
}

impl ConnectionContext {
    /// Makes the client certificate optional while authentication is enabled, because clients can
    /// then log in instead.
    fn accept_options(&self) -> AcceptOptions {
        let Routers { metrics, .. } = &*self.routes.read().unwrap_or_else(PoisonError::into_inner);
        let can_log_in = metrics.as_ref().is_some_and(|metrics| metrics.auth_enabled.get() > 0);
        AcceptOptions { http2: false, optional_certificate: can_log_in }
    }

    /// Answers a request, and counts and times it.
    async fn handle(&self, request: hyper::Request<Incoming>) -> Response {
        // Choose the routes without checks if the request cannot fail them. The checks also make
        // clients without a certificate log in, whichever route they request.
        let request = request.map(Body::new);
        let can_skip_checks =
            conditions::can_skip_check(&request) && !self.client.channel.is_unproven();
        let (routes, metrics) = {
            let routers = self.routes.read().unwrap_or_else(PoisonError::into_inner);
            let routes = if can_skip_checks { &routers.unchecked } else { &routers.checked };
            (routes.clone(), routers.metrics.clone())
        };

        let kind = classify::kind(request.method(), request.uri().path());
        let ticket = metrics.as_ref().zip(kind).map(|(metrics, kind)| metrics.requests.begin(kind));
        let response = self.respond(routes, request).await;
        if let Some(ticket) = ticket {
            classify::finish(ticket, &response);
        }
        if kind == Some(RequestKind::Watch) && response.status().is_success() {
            return response.map(|events| self.abort_at_stop(events));
        }
        response
    }

    /// Breaks off an endless body when the server stops, so that it does not delay the shutdown.
    fn abort_at_stop(&self, body: Body) -> Body {
        let mut stopped = self.stopped.clone();
        let chunks = body.into_data_stream().take_until(async move { stopped.changed().await });
        Body::from_stream(chunks.chain(stream::iter([Err(axum::Error::new("server stopped"))])))
    }

    async fn respond(&self, mut routes: Router, mut request: hyper::Request<Body>) -> Response {
        request.extensions_mut().insert(self.client.clone());
        let rejection = self.guard.check(&request).err();

        // Wait for a request permit. Health checks and rejected requests do not need one.
        let skip_queue = rejection.is_some() || health::is_health_path(request.uri().path());
        let in_flight = match self.slot.begin_request(skip_queue).await {
            Ok(in_flight) => in_flight,
            Err(error) => {
                let mut response = error.into_response();
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
                return response;
            }
        };

        let response = match rejection {
            Some(error) => error.into_response(),
            None => match tower_service::Service::call(&mut routes, request).await {
                Ok(response) => response,
                Err(never) => match never {},
            },
        };
        response.map(|body| in_flight.wrap_body(body))
    }
}

/// Handles the requests of one connection.
async fn serve_connection(
    stream: impl AsyncRead + AsyncWrite + Unpin + 'static,
    context: ConnectionContext,
    watcher: Watcher,
) {
    let stream = context.slot.watch(stream);
    let header_timeout = context.header_timeout;
    let context = Arc::new(context);
    let service = hyper::service::service_fn(move |request: hyper::Request<Incoming>| {
        let context = context.clone();
        // The path is left out, because keys can be confidential.
        let span = tracing::debug_span!("request", method = request.method().as_str());
        async move { Ok::<_, Infallible>(context.handle(request).await) }.instrument(span)
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(header_timeout)
        .serve_connection(TokioIo::new(stream), service);
    // An error means that the client disconnected, was too slow or sent invalid HTTP. It has
    // already received a response.
    let _ = watcher.watch(connection).await;
}
