//! `kvserver run`: runs one server until it is stopped.
//!
//! Invariant: a clean shutdown waits for in-flight requests and for the disk, but only for a
//! limited time.

use crate::open::{Event, open};
use crate::open_files::limit_connections;
use crate::settings::{Plan, Settings};
use crate::sockets::Socket;
use crate::{Failure, identity, log, lost_data, stop, system, systemd};
use kv_cluster::auth::Client;
use kv_http::{Backend, Forwarder, Sessions};
use kv_node::ServerThread;
use raftlab_types::Server;
use std::io::{self, Read};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread;
use std::time::Duration;

/// Timeout for a clean shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(12);
/// Interval between checks whether the server has stopped on its own.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) fn main(
    load: impl Fn() -> Result<Settings, Failure>,
    until_stdin_closes: bool,
) -> Result<(), Failure> {
    let mut settings = load()?;
    lost_data::check_identity(&settings)?;
    if settings.needs_identity() {
        // Check the settings before a token is used up. Load them again afterwards, because the
        // identity adds to them.
        let plan = settings.plan().map_err(Failure::usage_errors)?;
        lost_data::check(&settings, &plan.server)?;
        identity::create(&settings, &plan.server)?;
        settings = load()?;
    }

    if let Some(certificates) = identity::Certificates::new(&settings) {
        certificates.start_renewal()?;
    }

    let plan = settings.plan().map_err(Failure::usage_errors)?;
    let mut log = log::start(&plan.log)?;

    let result =
        lost_data::check(&settings, &plan.server).and_then(|()| serve(plan, until_stdin_closes));
    result.inspect_err(|error| log.log_failure(error))
}

/// Starts the server, waits for a reason to stop, and shuts the server down.
fn serve(mut plan: Plan, until_stdin_closes: bool) -> Result<(), Failure> {
    let file_limit_warning = limit_connections(&mut plan);
    log_plan(&plan, file_limit_warning);

    let (sender, events) = mpsc::channel();
    listen_for_shutdown(&sender, until_stdin_closes);

    // Open the sockets first, so nothing is written to disk if a port is in use.
    let Some(mut listeners) = open(&plan, &sender, &events)? else { return Ok(()) };

    // Warn if HTTP is unreachable outside a container. Users of `kvserver dev` are inside.
    let is_dev_server = until_stdin_closes;
    if !is_dev_server
        && let Some(server) = &listeners.http
        && let Some(warning) = system::container_warning(server.address())
    {
        tracing::warn!("{warning}");
    }

    // Start the server, and connect the sockets to it.
    let Plan { server: mut settings, http_addresses, tls, sockets, .. } = plan;
    let me = settings.me;
    let data = settings.data.display().to_string();
    settings.listen = listeners.cluster.to_string();
    let address = settings.members[&me].clone();
    let node = ServerThread::start(settings)
        .map_err(|error| Failure::failed(format!("{me} cannot start: {error}")))?;
    // This is only a convenience, so ignore an error.
    if let Some(path) = plan.servers_file {
        let _ = std::fs::write(path, address + "\n");
    }

    sockets
        .cluster
        .listen_address
        .watch_dns(vec![node.address()], node.sockets())
        .map_err(thread_failure)?;
    if let (Some(socket), Some(setting)) = (&listeners.etcd, &sockets.etcd) {
        serve_etcd(&node, socket, setting)?;
    }

    let sessions = sessions(&node);
    let backend = Backend {
        node: sessions(Client::SERVER),
        sessions: Some(sessions),
        metrics: node.metrics(),
        http_addresses,
        tls,
    };
    for server in listeners.http_servers() {
        server.set_backend(backend.clone());
    }

    log::print_line(&format!(
        "{me} {} {}; {}; data: {data}",
        labrpc::process::SERVER_STARTED,
        node.address(),
        listeners.describe_addresses()
    ));
    systemd::notify("READY=1");

    wait_for_stop(&node, &events);
    systemd::notify("STOPPING=1");
    limit_shutdown_time(me, events);

    // Stop serving clients, and then stop the server. The etcd port closes once the server has
    // dropped its copy of the socket, too.
    drop(listeners.etcd.take());
    for server in listeners.http.into_iter().chain(listeners.health) {
        server.stop();
    }
    node.stop().map_err(|error| Failure::failed(format!("{me} failed: {error}")))
}

/// Logs the warnings, and the settings that the user may not have chosen explicitly.
fn log_plan(plan: &Plan, file_limit_warning: Option<String>) {
    for warning in plan.warnings.iter().chain(&file_limit_warning) {
        tracing::warn!("{warning}");
    }
    if let Some(quota) = plan.server.memory_quota {
        tracing::info!("the memory quota is {}", bytesize::ByteSize(quota).display().iec());
    }
    if let Some(name) = &plan.alias {
        tracing::info!("{name} is known as {} to the other servers and to `kv`", plan.server.me);
    }
}

/// Sends [`Event::Shutdown`] on each signal, and optionally when standard input ends.
fn listen_for_shutdown(sender: &Sender<Event>, until_stdin_closes: bool) {
    let signal_sender = sender.clone();
    // If the receiver is gone, the program is already exiting.
    stop::on_signal(move || drop(signal_sender.send(Event::Shutdown)));

    if until_stdin_closes {
        let stdin_sender = sender.clone();
        thread::spawn(move || {
            let mut buffer = [0; 64];
            while io::stdin().lock().read(&mut buffer).is_ok_and(|count| count > 0) {}
            stdin_sender.send(Event::Shutdown)
        });
    }
}

fn thread_failure(error: io::Error) -> Failure {
    Failure::failed(format!("cannot start a thread: {error}"))
}

/// Gives the server a copy of the etcd socket, and later one for each new address of its host name.
fn serve_etcd(node: &ServerThread, socket: &TcpListener, setting: &Socket) -> Result<(), Failure> {
    let to_failure = |error| Failure::failed(format!("{}: {error}", setting.name));
    let socket = socket.try_clone().map_err(to_failure)?;
    let address = socket.local_addr().map_err(to_failure)?;

    // This fails if the server has already stopped.
    let _ = node.etcd_sockets().send(socket);
    setting
        .listen_address
        .clone()
        .watch_dns(vec![address], node.etcd_sockets())
        .map_err(thread_failure)
}

/// Returns the function through which the HTTP API calls the server on behalf of a client.
fn sessions(node: &ServerThread) -> Sessions {
    let handle = node.handle();
    Arc::new(move |client: Client| {
        let handle = handle.clone();
        Forwarder::with(move |_, request| {
            let handle = handle.clone();
            let client = client.clone();
            Box::pin(async move { handle.call_for(client, request).await })
        })
    })
}

/// Waits until a shutdown is requested, or the server stops on its own.
fn wait_for_stop(node: &ServerThread, events: &Receiver<Event>) {
    while let Err(RecvTimeoutError::Timeout) = events.recv_timeout(POLL_INTERVAL) {
        if node.has_stopped() {
            return;
        }
    }
}

/// Starts a thread that ends the process if the shutdown takes too long, or at a second signal.
fn limit_shutdown_time(me: Server, events: Receiver<Event>) {
    thread::spawn(move || {
        let _ = events.recv_timeout(SHUTDOWN_TIMEOUT);
        let message = format!(
            "{me} did not shut down cleanly in time and is exiting now. Acknowledged writes are on \
             disk"
        );
        log::error(&message);
        std::process::exit(1)
    });
}
