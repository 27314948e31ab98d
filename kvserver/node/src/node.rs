//! A server's thread, and its interface for other threads.

mod thread;
mod trace_files;

use crate::error::{StartError, failed_to};
use crate::settings::Settings;
use kv_cluster::auth::Client;
use kv_cluster::protocol::{NodeRpcClient, NodeRpcRequest, NodeRpcResponse};
use kv_http::metrics::Metrics;
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener};
use std::rc::Rc;
use std::sync::Arc;
use std::thread::JoinHandle;
use tarpc::ServerError;
use tarpc::client::RpcError;
use tarpc::client::stub::Stub;
use tarpc::context::Context;
use thread::{AddedSockets, Channels, LocalRequest, run};
use tokio::sync::{Mutex, mpsc, oneshot};

/// A handle for requests from other threads. Clones refer to the same server.
#[derive(Clone, Debug)]
pub struct Handle(mpsc::UnboundedSender<LocalRequest>);

/// A client for [`NodeRpc`](kv_cluster::protocol::NodeRpc) calls to a server in this process.
pub type NodeClient = NodeRpcClient<Handle>;

/// Calls have the rights of a server.
impl Stub for Handle {
    type Req = NodeRpcRequest;
    type Resp = NodeRpcResponse;

    async fn call(&self, _: Context, request: NodeRpcRequest) -> Result<NodeRpcResponse, RpcError> {
        self.call_for(Client::SERVER, request).await
    }
}

impl Handle {
    /// Makes a call with the rights of this client.
    ///
    /// # Errors
    /// Returns an error if the server has stopped.
    pub async fn call_for(
        &self,
        client: Client,
        request: NodeRpcRequest,
    ) -> Result<NodeRpcResponse, RpcError> {
        let (reply_sender, receiver) = oneshot::channel();
        let stopped_error = || {
            RpcError::Server(ServerError::new(
                ErrorKind::NotConnected,
                "the server has stopped".into(),
            ))
        };
        self.0.send(LocalRequest { client, request, reply_sender }).map_err(|_| stopped_error())?;
        receiver.await.map_err(|_| stopped_error())
    }
}

/// A running server. Dropping it stops the server.
pub struct ServerThread {
    handle: Handle,
    metrics: Arc<Metrics>,
    address: SocketAddr,
    added_sockets: mpsc::UnboundedSender<TcpListener>,
    etcd: mpsc::UnboundedSender<TcpListener>,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<Result<(), StartError>>>,
}

impl ServerThread {
    /// Starts a server, and returns once it is listening.
    ///
    /// # Errors
    /// Returns an error if the server cannot start, as described by [`StartError`].
    pub fn start(settings: Settings) -> Result<ServerThread, StartError> {
        // Validate the settings before anything is written.
        settings.check()?;

        let (request_sender, requests) = mpsc::unbounded_channel();
        let (added_sockets, sockets) = AddedSockets::channel();
        let (etcd, etcd_sockets) = AddedSockets::channel();
        let (stop, stopped) = oneshot::channel();
        let (startup_sender, startup_receiver) = std::sync::mpsc::channel();

        let name = settings.me.to_string();
        let metrics = Arc::<Metrics>::default();
        let thread_metrics = metrics.clone();
        let thread = std::thread::Builder::new().name(name).spawn(move || {
            let requests = Rc::new(Mutex::new(requests));
            let channels =
                Channels { requests, sockets, etcd: etcd_sockets, stop_receiver: stopped };
            run(&settings, thread_metrics, channels, &startup_sender)
        });
        let thread = thread.map_err(failed_to("start the server's thread"))?;

        // Wait until the server listens. If the channel closes instead, the thread has panicked.
        match startup_receiver.recv() {
            Ok(Ok(address)) => Ok(ServerThread {
                handle: Handle(request_sender),
                metrics,
                address,
                added_sockets,
                etcd,
                stop: Some(stop),
                thread: Some(thread),
            }),
            Ok(Err(error)) => Err(error),
            Err(_) => {
                Err(thread_result(thread.join()).err().unwrap_or(StartError::Other(String::new())))
            }
        }
    }

    /// Returns a client for this server that can be used from any thread.
    pub fn client(&self) -> NodeClient {
        NodeRpcClient::from(self.handle.clone())
    }

    /// Returns a handle for requests to this server that can be used from any thread.
    pub fn handle(&self) -> Handle {
        self.handle.clone()
    }

    /// Whether the server has stopped, normally or because of an error.
    pub fn has_stopped(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }

    /// Returns the server's metrics.
    pub fn metrics(&self) -> Arc<Metrics> {
        self.metrics.clone()
    }

    /// Returns the address that the server listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns a channel for adding peer and client sockets, for example when the host name
    /// resolves to a new address.
    pub fn sockets(&self) -> mpsc::UnboundedSender<TcpListener> {
        self.added_sockets.clone()
    }

    /// Returns a channel for adding etcd client sockets.
    pub fn etcd_sockets(&self) -> mpsc::UnboundedSender<TcpListener> {
        self.etcd.clone()
    }

    /// Asks the server to stop, without waiting for it.
    pub fn request_stop(&mut self) {
        if let Some(stop) = self.stop.take() {
            // Sending fails if the server has already stopped.
            let _ = stop.send(());
        }
    }

    /// Shuts the server down cleanly. Blocks until all accepted data is durable.
    ///
    /// # Errors
    /// Returns the reason if the server had already failed.
    pub fn stop(mut self) -> Result<(), StartError> {
        self.request_stop();
        self.join()
    }

    fn join(&mut self) -> Result<(), StartError> {
        let Some(thread) = self.thread.take() else { return Ok(()) };
        thread_result(thread.join())
    }
}

impl Drop for ServerThread {
    fn drop(&mut self) {
        self.request_stop();
        let _ = self.join();
    }
}

fn thread_result(result: std::thread::Result<Result<(), StartError>>) -> Result<(), StartError> {
    result.unwrap_or_else(|panic| Err(StartError::Other(labrpc::panic_message(&*panic).to_owned())))
}
