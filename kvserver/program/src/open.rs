//! Opens all sockets before the server starts, so that health checks can reach the process while it
//! is waiting.

use crate::Failure;
use crate::settings::Plan;
use crate::sockets::Socket;
use kv_http::{HttpServer, ServerOptions};
use std::net::{SocketAddr, TcpListener};
use std::sync::mpsc::{Receiver, Sender};
use std::thread;

/// An event for the thread that runs the server.
pub(crate) enum Event {
    /// A shutdown was requested.
    Shutdown,
    /// A socket was opened, or failed to open.
    Opened(Socket, Result<TcpListener, Failure>),
}

/// The sockets that are open before the server starts.
pub(crate) struct Listeners {
    /// The address at which the server will listen for other servers.
    pub(crate) cluster: SocketAddr,
    pub(crate) http: Option<HttpServer>,
    pub(crate) health: Option<HttpServer>,
    /// The socket for etcd clients.
    pub(crate) etcd: Option<TcpListener>,
    is_encrypted: bool,
}

impl Listeners {
    pub(crate) fn http_servers(&self) -> impl Iterator<Item = &HttpServer> {
        self.http.iter().chain(&self.health)
    }

    /// Describes the addresses for the log.
    pub(crate) fn describe_addresses(&self) -> String {
        let scheme = if self.is_encrypted { "https" } else { "http" };
        let http = self.http.as_ref().map(|server| format!("{scheme}://{}", server.address()));
        let health =
            self.health.as_ref().map(|server| format!("; health: http://{}", server.address()));
        let etcd = self.etcd.as_ref().and_then(|socket| socket.local_addr().ok());
        let etcd = etcd.map(|address| format!("; etcd: {scheme}://{address}"));
        let http = http.unwrap_or_else(|| "off".to_owned());
        format!("HTTP: {http}{}{}", health.unwrap_or_default(), etcd.unwrap_or_default())
    }
}

/// Opens all sockets, each as soon as possible. Until the last one is open, the HTTP sockets report
/// that the process is alive. Returns `None` if the program is stopped first.
pub(crate) fn open(
    plan: &Plan,
    sender: &Sender<Event>,
    events: &Receiver<Event>,
) -> Result<Option<Listeners>, Failure> {
    for socket in plan.sockets.all() {
        let socket = socket.clone();
        let sender = sender.clone();
        // Name resolution can block, and must not delay shutdown.
        thread::spawn(move || {
            let result = socket.listen();
            sender.send(Event::Opened(socket, result))
        });
    }
    let mut cluster = None;
    let mut http = None;
    let mut health = None;
    let mut etcd = None;
    for _ in plan.sockets.all() {
        let Ok(Event::Opened(Socket { name, listen_address, .. }, result)) = events.recv() else {
            return Ok(None);
        };
        let socket = result?;
        let is_health = plan.sockets.health.as_ref().is_some_and(|health| health.name == name);
        if name == plan.sockets.cluster.name {
            let mut local_address =
                socket.local_addr().map_err(|error| Failure::failed(format!("{name}: {error}")))?;
            // The server reopens this socket, so with port 0 it may get a different port.
            if listen_address.address.ends_with(":0") {
                local_address.set_port(0);
            }
            cluster = Some(local_address);
            continue;
        }
        if plan.sockets.etcd.as_ref().is_some_and(|etcd| etcd.name == name) {
            etcd = Some(socket);
            continue;
        }
        let options = ServerOptions {
            listen_address: Some(listen_address),
            tls: plan.tls.clone().filter(|_| !is_health),
            hosts: plan.hosts.clone(),
            only_health: is_health,
            limits: plan.limits.clone(),
        };
        let server = HttpServer::open_early(socket, options);
        let server = server
            .map_err(|error| Failure::failed(format!("cannot start the HTTP server: {error}")))?;
        *(if is_health { &mut health } else { &mut http }) = Some(server);
    }
    Ok(cluster.map(|cluster| Listeners {
        cluster,
        http,
        health,
        etcd,
        is_encrypted: plan.tls.is_some(),
    }))
}
