//! `kvserver run`: runs one server until it is stopped.
//!
//! Invariant: a clean shutdown waits for in-flight requests and for the disk, but only for a
//! limited time.

use crate::open::{Event, open};
use crate::settings::{Plan, Settings};
use crate::{Failure, identity, log, stop, system};
use kv_cluster::auth::Client;
use kv_http::{Backend, Forwarder, Sessions};
use kv_node::ServerThread;
use std::io::{self, Read, Write};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

/// Timeout for a clean shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(12);

pub(crate) fn main(
    load: impl Fn() -> Result<Settings, Failure>,
    until_stdin_closes: bool,
) -> Result<(), Failure> {
    let mut settings = load()?;
    if settings.needs_identity() {
        settings.plan().map_err(Failure::usage_errors)?;
        identity::create(&settings)?;
        settings = load()?;
    }

    identity::Certificates::new(&settings).map_or(Ok(()), identity::Certificates::start_renewal)?;

    if settings.has_identity() {
        // This is how `kv` finds the server on its machine. It is only a convenience.
        let address = settings.text_or("cluster.address", "127.0.0.1:7001");
        let _ = std::fs::write(
            settings.identity_folder().with_file_name("servers"),
            format!("{address}\n"),
        );
    }

    let plan = settings.plan().map_err(Failure::usage_errors)?;
    let mut log = log::start(&plan.log)?;

    let result = serve(plan, until_stdin_closes);
    result.inspect_err(|error| log.log_failure(error))
}

fn serve(mut plan: Plan, until_stdin_closes: bool) -> Result<(), Failure> {
    let (connections, file_limit_warning) = system::reserve_connections(plan.limits.connections);
    plan.limits.connections = connections;

    for warning in plan.warnings.iter().chain(&file_limit_warning) {
        tracing::warn!("{warning}");
    }
    if let Some(quota) = plan.server.memory_quota {
        tracing::info!("the memory quota is {}", bytesize::ByteSize(quota).display().iec());
    }
    if let Some(name) = &plan.alias {
        tracing::info!("{name} is known as {} to the other servers and to `kv`", plan.server.me);
    }

    let (sender, events) = mpsc::channel();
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

    // Open the sockets first, so nothing is written to disk if a port is in use.
    let Some(mut listeners) = open(&plan, &sender, &events)? else { return Ok(()) };

    // With `kvserver dev`, the user is in the same container.
    let http = listeners.http.as_ref().filter(|_| !until_stdin_closes);
    let container_warning = http.and_then(|server| system::container_warning(server.address()));
    if let Some(warning) = &container_warning {
        tracing::warn!("{warning}");
    }

    let Plan { server: mut settings, http_addresses, tls, sockets, .. } = plan;
    let me = settings.me;
    let data = settings.data.display().to_string();
    settings.listen = listeners.cluster.to_string();
    let node = ServerThread::start(settings)
        .map_err(|error| Failure::failed(format!("{me} cannot start: {error}")))?;

    let dns_watcher =
        sockets.cluster.listen_address.watch_dns(vec![node.address()], node.sockets());
    dns_watcher.map_err(|error| Failure::failed(format!("cannot start a thread: {error}")))?;

    if let (Some(socket), Some(setting)) = (&listeners.etcd, &sockets.etcd) {
        let opened = socket.try_clone().and_then(|socket| Ok((socket.local_addr()?, socket)));
        let (address, socket) =
            opened.map_err(|error| Failure::failed(format!("{}: {error}", setting.name)))?;
        // This fails if the server has already stopped.
        let _ = node.etcd_sockets().send(socket);
        let dns_watcher =
            setting.listen_address.clone().watch_dns(vec![address], node.etcd_sockets());
        dns_watcher.map_err(|error| Failure::failed(format!("cannot start a thread: {error}")))?;
    }

    let handle = node.handle();
    let sessions: Sessions = Arc::new(move |client: Client| {
        let handle = handle.clone();
        Forwarder::with(move |_, request| {
            let handle = handle.clone();
            let client = client.clone();
            Box::pin(async move { handle.call_for(client, request).await })
        })
    });
    let server = sessions(Client::SERVER);
    let sessions = Some(sessions);
    let backend = Backend { node: server, sessions, metrics: node.metrics(), http_addresses, tls };

    for server in listeners.http_servers() {
        server.set_backend(backend.clone());
    }

    // The reader may have closed standard output.
    let _ = writeln!(
        io::stdout(),
        "{me} is listening on {}; {}; data: {data}",
        node.address(),
        listeners.describe_addresses()
    );
    notify(true);

    while matches!(events.recv_timeout(Duration::from_millis(100)), Err(RecvTimeoutError::Timeout))
        && !node.has_stopped()
    {}
    notify(false);

    thread::spawn(move || {
        // A second signal cuts the wait short.
        let _ = events.recv_timeout(SHUTDOWN_TIMEOUT);
        let message = format!(
            "{me} did not shut down cleanly in time and is exiting now. Acknowledged writes are on \
             disk"
        );
        log::error(&message);
        std::process::exit(1)
    });

    // The port closes once the server has dropped its copy of the socket, too.
    drop(listeners.etcd.take());
    for server in listeners.http.into_iter().chain(listeners.health) {
        server.stop();
    }
    node.stop().map_err(|error| Failure::failed(format!("{me} failed: {error}")))
}

/// Notifies systemd that the server is ready or stopping.
fn notify(is_ready: bool) {
    #[cfg(target_os = "linux")]
    {
        let state =
            if is_ready { sd_notify::NotifyState::Ready } else { sd_notify::NotifyState::Stopping };
        // This has no effect without systemd.
        let _ = sd_notify::notify(&[state]);
    }
    #[cfg(not(target_os = "linux"))]
    let _ = is_ready;
}
