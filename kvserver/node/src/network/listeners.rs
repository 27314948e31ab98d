//! The listeners for peers and clients. More can be added at run time, because the server's host name may later resolve
//! to a different address.

use crate::etcd::EtcdServer;
use crate::network::acceptor::Acceptor;
use crate::network::etcd_listener;
use crate::requests::node_service::NodeService;
use futures::future::join_all;
use labrpc::tcp::{Listener, Server, serve_sockets};
use std::convert::Infallible;
use std::net::TcpListener;
use std::rc::Rc;
use tokio::sync::mpsc;

/// Sockets that are added while a server is running.
pub(crate) struct AddedSockets {
    pub(crate) new: mpsc::UnboundedReceiver<TcpListener>,
    /// The sockets added so far. They are reused if the server restarts within the process.
    pub(crate) received: Vec<TcpListener>,
}

impl AddedSockets {
    pub(crate) fn channel() -> (mpsc::UnboundedSender<TcpListener>, AddedSockets) {
        let (to, new) = mpsc::unbounded_channel();
        (to, AddedSockets { new, received: Vec::new() })
    }
}

pub(crate) struct Listeners {
    acceptor: Rc<Acceptor>,
    servers: Vec<Server>,
    etcd: Vec<(EtcdServer, Server)>,
}

impl Listeners {
    pub(crate) fn open(first: Listener, acceptor: Rc<Acceptor>) -> Listeners {
        let mut listeners = Listeners { acceptor, servers: Vec::new(), etcd: Vec::new() };
        listeners.serve(first);
        listeners
    }

    fn serve(&mut self, listener: Listener) {
        let acceptor = self.acceptor.clone();
        self.servers.push(serve_sockets(listener, move |socket, _| {
            let acceptor = acceptor.clone();
            Box::pin(async move { acceptor.serve(socket).await })
        }));
    }

    /// Accepts connections on this socket. The socket stays open after serving stops.
    pub(crate) fn serve_at(&mut self, socket: &TcpListener) {
        match socket.try_clone().and_then(Listener::take) {
            Ok(listener) => self.serve(listener),
            Err(why) => tracing::error!("cannot listen on a new address: {why}"),
        }
    }

    /// Serves etcd clients on this socket. The socket stays open after serving stops.
    pub(crate) fn serve_etcd_at(&mut self, socket: &TcpListener, node: &NodeService) {
        match etcd_listener::serve_at(socket, node) {
            Ok(server) => self.etcd.push(server),
            Err(why) => tracing::error!("cannot serve etcd clients: {why}"),
        }
    }

    /// Serves on each socket that is added at run time, and keeps it for reuse.
    pub(crate) async fn serve_added(
        &mut self,
        sockets: &mut AddedSockets,
        etcd: &mut AddedSockets,
        node: &NodeService,
    ) -> Infallible {
        loop {
            tokio::select! {
                Some(socket) = sockets.new.recv() => {
                    self.serve_at(&socket);
                    sockets.received.push(socket);
                }
                Some(socket) = etcd.new.recv() => {
                    self.serve_etcd_at(&socket, node);
                    etcd.received.push(socket);
                }
                else => return std::future::pending().await,
            }
        }
    }

    /// Turns new clients away, and asks etcd clients to leave. Completes when their calls have been answered.
    pub(crate) async fn drain_clients(&self) {
        self.acceptor.is_stopping.set(true);
        self.etcd.iter().for_each(|(service, _)| service.shut_down());
        join_all(self.etcd.iter().map(|(_, sockets)| sockets.drain())).await;
    }

    /// Closes the sockets, and completes when all connections have ended.
    pub(crate) async fn stop(self) {
        for server in self.servers.into_iter().chain(self.etcd.into_iter().map(|(_, sockets)| sockets)) {
            server.stop().await;
        }
    }
}
