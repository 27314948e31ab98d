//! Opens all sockets before the server starts, so that health checks can reach the process while it
//! is waiting.

use crate::Failure;
use crate::open_files::health_limits;
use crate::settings::Plan;
use crate::sockets::Socket;
use kv_http::{HttpServer, ListenAddress, ServerOptions};
use std::io;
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
        let mut text = match &self.http {
            Some(server) => format!("HTTP: {scheme}://{}", server.address()),
            None => "HTTP: off".to_owned(),
        };
        if let Some(server) = &self.health {
            text += &format!("; health: http://{}", server.address());
        }
        if let Some(socket) = &self.etcd
            && let Ok(address) = socket.local_addr()
        {
            text += &format!("; etcd: {scheme}://{address}");
        }
        text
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
        // Open it on a thread, because name resolution can block and must not delay shutdown.
        thread::spawn(move || {
            let result = socket.listen();
            sender.send(Event::Opened(socket, result))
        });
    }

    // Handle the sockets in the order in which they open.
    let mut cluster = None;
    let mut http = None;
    let mut health = None;
    let mut etcd = None;
    for _ in plan.sockets.all() {
        let Ok(Event::Opened(Socket { name, listen_address, .. }, result)) = events.recv() else {
            return Ok(None);
        };
        let socket = result?;

        let is_named =
            |socket: &Option<Socket>| socket.as_ref().is_some_and(|socket| socket.name == name);
        if name == plan.sockets.cluster.name {
            let address = cluster_address(&socket, &listen_address);
            let address = address.map_err(|error| Failure::failed(format!("{name}: {error}")))?;
            // Keep the socket until the others are open, so that none of them takes its address.
            cluster = Some((address, socket));
        } else if is_named(&plan.sockets.etcd) {
            etcd = Some(socket);
        } else if is_named(&plan.sockets.health) {
            let options = ServerOptions {
                tls: None,
                only_health: true,
                limits: health_limits(&plan.limits),
                ..http_options(plan, listen_address)
            };
            health = Some(start_http(socket, options)?);
        } else {
            http = Some(start_http(socket, http_options(plan, listen_address))?);
        }
    }

    Ok(cluster.map(|(cluster, _socket)| Listeners {
        cluster,
        http,
        health,
        etcd,
        is_encrypted: plan.tls.is_some(),
    }))
}

/// Returns the address at which the server will open the cluster socket again. Port 0 stays 0, so
/// the server may get a different port.
fn cluster_address(socket: &TcpListener, configured: &ListenAddress) -> io::Result<SocketAddr> {
    let mut address = socket.local_addr()?;
    if configured.address.ends_with(":0") {
        address.set_port(0);
    }
    Ok(address)
}

fn http_options(plan: &Plan, listen_address: ListenAddress) -> ServerOptions {
    ServerOptions {
        listen_address: Some(listen_address),
        tls: plan.tls.clone(),
        hosts: plan.hosts.clone(),
        only_health: false,
        limits: plan.limits.clone(),
    }
}

fn start_http(socket: TcpListener, options: ServerOptions) -> Result<HttpServer, Failure> {
    HttpServer::open_early(socket, options)
        .map_err(|error| Failure::failed(format!("cannot start the HTTP server: {error}")))
}
