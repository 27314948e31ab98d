//! The main function of a real server's thread.
//!
//! A server may restart within its thread, for example after a migration. Each round of `run` opens
//! the data directory again and uses a new runtime, so that all tasks of the previous round are
//! gone. Only the `Process` and the `Channels` from other threads outlive a round.

use crate::access::session::Sessions;
use crate::error::{StartError, failed_to};
use crate::lifecycle::open::OpenedState;
use crate::lifecycle::process::{Process, RunningServer};
use crate::node::trace_files::TraceFiles;
use crate::peers::admission::Admission;
use crate::settings::Settings;
use crate::storage::directory::DataDir;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use kv_cluster::auth::Client;
use kv_cluster::protocol::{NodeRpc, NodeRpcRequest, NodeRpcResponse};
use kv_http::metrics::Metrics;
use labrpc::tcp::Listener;
use labrpc::{Host, Recorder, context, real};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::Duration;
use tarpc::server::Serve;
use tokio::sync::{Mutex, mpsc, oneshot};
use tokio::time::sleep;

/// The interval at which a traced server checks whether it knows its cluster's ID.
const IDENTIFY_INTERVAL: Duration = Duration::from_millis(20);

/// A request from another thread.
pub(super) struct LocalRequest {
    pub(super) client: Client,
    pub(super) request: NodeRpcRequest,
    pub(super) reply_sender: oneshot::Sender<NodeRpcResponse>,
}

type LocalRequests = Rc<Mutex<mpsc::UnboundedReceiver<LocalRequest>>>;
type StartupSender = Sender<Result<SocketAddr, StartError>>;

/// The channels from other threads to a server's thread.
pub(super) struct Channels {
    pub(super) requests: LocalRequests,
    /// Additional sockets for servers and clients.
    pub(super) sockets: AddedSockets,
    /// Sockets for etcd clients.
    pub(super) etcd: AddedSockets,
    pub(super) stop_receiver: oneshot::Receiver<()>,
}

/// Sockets that are added while a server is running. They stay open if it restarts within the
/// process.
pub(super) struct AddedSockets {
    receiver: mpsc::UnboundedReceiver<TcpListener>,
    listeners: Vec<TcpListener>,
    /// How many of the `listeners` the running server uses.
    used_count: usize,
}

impl AddedSockets {
    pub(super) fn channel() -> (mpsc::UnboundedSender<TcpListener>, AddedSockets) {
        let (sender, receiver) = mpsc::unbounded_channel();
        (sender, AddedSockets { receiver, listeners: Vec::new(), used_count: 0 })
    }

    /// Returns the next socket that the server does not use yet. Cancel-safe.
    async fn next(&mut self) -> Option<Listener> {
        loop {
            if self.used_count == self.listeners.len() {
                self.listeners.push(self.receiver.recv().await?);
            }
            let unused = &self.listeners[self.used_count];
            self.used_count += 1;
            match unused.try_clone().and_then(Listener::take) {
                Ok(listener) => return Some(listener),
                Err(error) => tracing::error!("cannot listen on a new address: {error}"),
            }
        }
    }
}

/// Runs a server until it fails or is stopped. `startup_sender` receives the listen address, or the
/// startup error.
pub(super) fn run(
    settings: &Settings,
    metrics: Arc<Metrics>,
    mut channels: Channels,
    startup_sender: &StartupSender,
) -> Result<(), StartError> {
    let mut process = Process::new(settings.clone(), metrics);
    let dir = DataDir::real(&settings.data);
    loop {
        match run_once(&mut process, &dir, settings, &mut channels, startup_sender) {
            Ok(true) => {}
            Ok(false) => return Ok(()),
            Err(error) => {
                let message = error.to_string();
                // If the server had already started, the receiver no longer exists.
                let _ = startup_sender.send(Err(error));
                return Err(StartError::Other(message));
            }
        }
    }
}

/// Opens the data directory, and runs the server until it exits. Returns whether it should start
/// again.
fn run_once(
    process: &mut Process,
    dir: &DataDir,
    settings: &Settings,
    channels: &mut Channels,
    startup_sender: &StartupSender,
) -> Result<bool, StartError> {
    dir.check_access()?;
    let opened = real::run(process.open(dir)).map_err(failed_to("start the server's thread"))??;
    warn_if_shared(&settings.data);
    let trace = open_trace(settings, &opened)?;

    let server = serve(process, opened, trace.clone(), channels, startup_sender);
    let result = real::run(server).map_err(failed_to("start the server's thread"))?;
    // A failed trace has been logged. It must neither prevent a restart nor hide another error.
    if let (Some(trace), Ok(false)) = (trace, &result) {
        trace.finish().map_err(failed_to("write the trace"))?;
    }
    result
}

/// Starts the server and waits for its exit. Returns whether it should start again.
async fn serve(
    process: &mut Process,
    opened: OpenedState,
    trace: Option<Rc<TraceFiles>>,
    channels: &mut Channels,
    startup_sender: &StartupSender,
) -> Result<bool, StartError> {
    let Channels { requests, sockets, etcd, stop_receiver } = channels;
    let me = opened.address_book.me().into();
    let recorder = trace.clone().map(|trace| Recorder::new(trace, me, opened.wal.incarnation()));
    let mut server: RunningServer = process.start(opened, recorder).await?;
    if let Some(trace) = trace {
        server.host.spawn(Box::pin(add_cluster_id(trace, server.sessions.node.admission.clone())));
    }
    server.host.spawn(Box::pin(serve_local_requests(server.sessions.clone(), requests.clone())));
    // Sending fails if the caller is no longer waiting.
    let _ = startup_sender.send(Ok(server.address));

    // Listen on the added sockets, including those from before a restart, until the server exits.
    sockets.used_count = 0;
    etcd.used_count = 0;
    let exit = loop {
        tokio::select! {
            exit = server.wait_for_exit() => break exit,
            // An error means that the handle was dropped, which also stops the server.
            _ = &mut *stop_receiver => {
                // Close the spare handles of the etcd sockets. Otherwise new connections would
                // wait in their queues until the process exits.
                etcd.listeners.clear();
                break server.drain().await;
            }
            Some(listener) = sockets.next() => server.listen(listener),
            Some(listener) = etcd.next() => server.listen_for_etcd(listener),
        }
    };

    process.stop(server, exit).await
}

/// Handles requests from other threads.
async fn serve_local_requests(sessions: Sessions, requests: LocalRequests) {
    let mut requests = requests.lock().await;
    let mut in_flight = FuturesUnordered::new();
    loop {
        tokio::select! {
            request = requests.recv() => {
                let Some(LocalRequest { client, request, reply_sender }) = request else { return };
                let service = NodeRpc::serve(sessions.open(client));
                let response_future = service.serve(context(), request);
                in_flight.push(async move {
                    if let Ok(response) = response_future.await {
                        // Sending fails if the caller has given up.
                        let _ = reply_sender.send(response);
                    }
                });
            }
            Some(()) = in_flight.next() => {}
        }
    }
}

/// Creates the trace of this start, if the settings ask for one.
fn open_trace(
    settings: &Settings,
    opened: &OpenedState,
) -> Result<Option<Rc<TraceFiles>>, StartError> {
    let Some(prefix) = &settings.trace else { return Ok(None) };
    let book = &opened.address_book;
    let incarnation = opened.wal.incarnation();
    // `add_cluster_id` replaces this once the ID is known.
    let unknown_cluster_id = 0;
    let header = kv_cluster::trace::header(
        &settings.cluster,
        unknown_cluster_id,
        book.initial_members.clone(),
        book.servers(),
    );

    let trace = TraceFiles::create(prefix, incarnation, settings.trace_bytes, header);
    Ok(Some(Rc::new(trace.map_err(failed_to(format!("create the trace {}", prefix.display())))?)))
}

/// Adds the cluster's ID to the trace's headers as soon as it is known.
async fn add_cluster_id(trace: Rc<TraceFiles>, admission: Rc<Admission>) {
    loop {
        if let Some(id) = admission.cluster_id() {
            return trace.set_cluster_id(id);
        }
        sleep(IDENTIFY_INTERVAL).await;
    }
}

/// Warns if other accounts can look into the data directory. Earlier versions created its files for
/// everybody.
fn warn_if_shared(folder: &Path) {
    // The mask has the permissions of the group and of others to read and to enter a directory.
    #[cfg(unix)]
    if folder
        .metadata()
        .is_ok_and(|metadata| std::os::unix::fs::MetadataExt::mode(&metadata) & 0o055 != 0)
    {
        tracing::warn!(
            "other accounts can open the data directory, which holds all values and password \
             hashes. Run `chmod 700 {}`",
            shlex::try_quote(&folder.to_string_lossy()).unwrap_or_default()
        );
    }
    #[cfg(not(unix))]
    let _ = folder;
}
