//! The listeners for peers and clients. More can be added at run time, because the server's host
//! name may later resolve to a different address.

use crate::network::acceptor::Acceptor;
use crate::network::connection_limit::ConnectionLimit;
use crate::network::etcd_listener::EtcdListener;
use futures::future::join_all;
use labrpc::tcp::{Listener, Server, serve_streams};
use std::rc::Rc;

const CLUSTER_WARNING: &str = "too many connections to the port for servers and `kv`, so each new \
    one replaces an unused or recent one. Check whether a client leaks connections, or raise the \
    open file limit with `ulimit -n` or LimitNOFILE in systemd";
const ETCD_WARNING: &str = "too many connections to the etcd port, so each new one replaces an \
    unused or recent one. Check whether a client leaks connections, or raise the open file limit \
    with `ulimit -n` or LimitNOFILE in systemd";

pub(crate) struct Listeners {
    acceptor: Rc<Acceptor>,
    servers: Vec<Server>,
    etcd: Vec<EtcdListener>,
    cluster_limit: Rc<ConnectionLimit>,
    etcd_limit: Rc<ConnectionLimit>,
}

impl Listeners {
    pub(crate) fn new(acceptor: Acceptor) -> Listeners {
        let limit = acceptor.services.clients.sessions.node.settings.max_connections;
        Listeners {
            acceptor: Rc::new(acceptor),
            servers: Vec::new(),
            etcd: Vec::new(),
            cluster_limit: ConnectionLimit::new(limit, CLUSTER_WARNING),
            etcd_limit: ConnectionLimit::new(limit, ETCD_WARNING),
        }
    }

    pub(crate) fn serve(&mut self, listener: Listener) {
        let acceptor = self.acceptor.clone();
        let limit = self.cluster_limit.clone();
        self.servers.push(serve_streams(listener, move |socket, address| {
            let acceptor = acceptor.clone();
            limit.admit(|slot| Box::pin(async move { acceptor.serve(socket, address, slot).await }))
        }));
    }

    pub(crate) fn serve_etcd(&mut self, listener: Listener) {
        let sessions = self.acceptor.services.clients.sessions.clone();
        self.etcd.push(EtcdListener::start(listener, sessions, self.etcd_limit.clone()));
    }

    /// Turns new clients away, and asks etcd clients to leave. Completes when their calls have been
    /// answered.
    pub(crate) async fn drain_clients(&self) {
        self.acceptor.is_stopping.set(true);
        for listener in &self.etcd {
            listener.service.shut_down();
        }
        join_all(self.etcd.iter().map(|listener| listener.sockets.drain())).await;
    }

    /// Closes the sockets, and completes when all connections have ended.
    pub(crate) async fn stop(self) {
        let etcd_sockets = self.etcd.into_iter().map(|listener| listener.sockets);
        for server in self.servers.into_iter().chain(etcd_sockets) {
            server.stop().await;
        }
    }
}
