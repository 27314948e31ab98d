//! The listener for etcd clients.

use crate::etcd::{EtcdServer, Node};
use crate::network::counted::Counted;
use crate::replication::Replica;
use crate::requests::engine::Backend;
use crate::requests::node_service::NodeService;
use crate::requests::store_server::{NodeMachine, StoreServer};
use futures::future::join_all;
use kv_cluster::Tls;
use kv_cluster::protocol::NodeError;
use kv_http::metrics::Metrics;
use labrpc::context;
use labrpc::tcp::{Listener, Server as Sockets, serve_sockets};
use raft::core::Server;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::TcpListener;
use std::time::Duration;
use tokio::time::timeout;

/// How long to wait for a peer to report its etcd client address.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);
/// The timeout for the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

impl Node for NodeService {
    type Machine = NodeMachine;

    fn replica(&self) -> Result<&Replica<NodeMachine>, NodeError> {
        self.store().map(|StoreServer { replica, .. }| replica)
    }

    fn metrics(&self) -> &Metrics {
        &self.0.server.meter.metrics
    }

    fn known_servers(&self) -> Vec<Server> {
        self.0.book.servers()
    }

    fn scheme(&self) -> &'static str {
        if self.0.tls.is_some() { "https" } else { "http" }
    }

    async fn full_disks(&self) -> Vec<Server> {
        let others = self.0.peers.iter().map(async |(server, peer)| {
            let status = timeout(RESPONSE_TIMEOUT, peer.node.status(context())).await;
            status.is_ok_and(|status| status.is_ok_and(|status| status.disk.nearly_full)).then_some(*server)
        });
        let own = self.0.wal.space().low.then_some(self.0.settings.me);
        own.into_iter().chain(join_all(others).await.into_iter().flatten()).collect()
    }

    async fn addresses(&self) -> BTreeMap<Server, String> {
        let asked = self.0.peers.iter().map(async |(server, peer)| {
            // Servers that are down keep their last known address. Earlier versions have none.
            if let Ok(Ok(place)) = timeout(RESPONSE_TIMEOUT, peer.node.etcd_address(context())).await {
                self.0.etcd_addresses.borrow_mut().insert(*server, place);
            }
        });
        join_all(asked).await;
        let own = (self.0.settings.me, self.0.settings.etcd.clone());
        let known = self.0.etcd_addresses.borrow().clone();
        let known = known.into_iter().chain([own]);
        let scheme = self.scheme();
        known.filter_map(|(server, place)| Some((server, format!("{scheme}://{}", place?)))).collect()
    }
}

/// Serves etcd clients on this socket. The socket stays open after serving stops.
pub(crate) fn serve_at(socket: &TcpListener, node: &NodeService) -> io::Result<Sockets> {
    let (tls, book) = (node.0.tls.clone(), &node.0.book);
    let server = EtcdServer::new(node.clone(), &book.cluster, node.0.settings.me);
    if matches!(node.0.server.backend, Backend::Lab(_)) {
        tracing::warn!("refusing etcd clients, because this cluster runs the lab service");
    }
    let listener = socket.try_clone().and_then(Listener::take)?;
    let traffic = node.metrics().etcd.clients.clone();
    Ok(serve_sockets(listener, move |socket, _| {
        let (server, tls, traffic) = (server.clone(), tls.clone(), traffic.clone());
        Box::pin(async move {
            match tls {
                None => server.serve(Counted(socket, traffic)).await,
                Some(tls) => server.serve(Counted(accept_tls(&tls, socket).await?, traffic)).await,
            }
        })
    }))
}

async fn accept_tls(
    tls: &Tls,
    socket: tokio::net::TcpStream,
) -> io::Result<impl tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin + 'static> {
    let accepted = timeout(HANDSHAKE_TIMEOUT, tls.accept_http2(socket)).await;
    Ok(accepted.map_err(|_| io::Error::new(ErrorKind::TimedOut, "handshake timed out"))??.0)
}
