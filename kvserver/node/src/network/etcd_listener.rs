//! The listener for etcd clients.

use crate::access::session::Session;
use crate::etcd::{EtcdServer, Node};
use crate::network::counted::Counted;
use crate::replication::Replica;
use crate::requests::engine::Backend;
use crate::requests::node_machine::NodeMachine;
use crate::requests::node_service::NodeService;
use crate::requests::store_server::StoreServer;
use futures::future::join_all;
use kv_cluster::auth::{Channel, Client, Credentials};
use kv_cluster::protocol::NodeError;
use kv_cluster::tls::{AcceptOptions, PeerCertificate, Trust, log_refused_certificate};
use kv_http::metrics::Metrics;
use kv_store::Requirement;
use kv_store::auth::Caller;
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

impl Node for Session {
    type Machine = NodeMachine;

    fn replica(&self) -> Result<&Replica<NodeMachine>, NodeError> {
        self.0.node.store().map(|StoreServer { replica, .. }| replica)
    }

    fn with_credentials(&self, credentials: Credentials) -> Session {
        let client = Client { credentials: Some(credentials), ..self.0.client.clone() };
        Session::new(self.0.node.clone(), client, false)
    }

    fn lacks_certificate(&self) -> bool {
        self.0.client.channel.is_unproven()
    }

    fn watch_identity(&self) -> impl Fn() -> bool {
        Session::watch_identity(self)
    }

    async fn authorize(&self, requirement: Requirement<'_>) -> Result<Caller, NodeError> {
        Session::authorize(self, requirement).await
    }

    async fn catch_up(&self) -> Result<(), NodeError> {
        Session::catch_up(self).await
    }

    fn metrics(&self) -> &Metrics {
        &self.0.node.0.server.meter.metrics
    }

    fn known_servers(&self) -> Vec<Server> {
        self.0.node.0.book.servers()
    }

    fn scheme(&self) -> &'static str {
        if self.0.node.0.tls.is_some() { "https" } else { "http" }
    }

    async fn full_disks(&self) -> Vec<Server> {
        let others = self.0.node.0.peers.iter().map(async |(server, peer)| {
            let status = timeout(RESPONSE_TIMEOUT, peer.node.status(context())).await;
            status.is_ok_and(|status| status.is_ok_and(|status| status.disk.nearly_full)).then_some(*server)
        });
        let own = self.0.node.0.wal.space().low.then_some(self.0.node.0.settings.me);
        own.into_iter().chain(join_all(others).await.into_iter().flatten()).collect()
    }

    async fn addresses(&self) -> BTreeMap<Server, String> {
        let asked = self.0.node.0.peers.iter().map(async |(server, peer)| {
            // Servers that are down keep their last known address. Earlier versions have none.
            if let Ok(Ok(place)) = timeout(RESPONSE_TIMEOUT, peer.node.etcd_address(context())).await {
                self.0.node.0.etcd_addresses.borrow_mut().insert(*server, place);
            }
        });
        join_all(asked).await;
        let own = (self.0.node.0.settings.me, self.0.node.0.settings.etcd.clone());
        let known = self.0.node.0.etcd_addresses.borrow().clone();
        let known = known.into_iter().chain([own]);
        let scheme = self.scheme();
        known.filter_map(|(server, place)| Some((server, format!("{scheme}://{}", place?)))).collect()
    }
}

/// Serves etcd clients on this socket. The socket stays open after serving stops.
pub(crate) fn serve_at(socket: &TcpListener, node: &NodeService) -> io::Result<(EtcdServer, Sockets)> {
    let (tls, book) = (node.0.tls.clone(), &node.0.book);
    let server = EtcdServer::new(&node.0.server.meter.metrics, &book.cluster, node.0.settings.me);
    if matches!(node.0.server.backend, Backend::Lab(_)) {
        tracing::warn!("refusing etcd clients, because this cluster runs the lab service");
    }
    let listener = socket.try_clone().and_then(Listener::take)?;
    let (service, node) = (server.clone(), node.clone());
    let sockets = serve_sockets(listener, move |socket, _| {
        let (server, tls, node) = (server.clone(), tls.clone(), node.clone());
        Box::pin(async move {
            let (address, metrics) = (socket.peer_addr().ok(), node.0.server.meter.metrics.clone());
            let session = |channel| Session::new(node, Client { address, channel, credentials: None }, false);
            let traffic = metrics.etcd.clients.clone();
            let Some(tls) = tls else {
                return server.serve(session(Channel::Plain), Counted(socket, traffic)).await;
            };
            let options = AcceptOptions { http2: true, optional_certificate: metrics.auth_enabled.get() > 0 };
            let accepted = timeout(HANDSHAKE_TIMEOUT, tls.accept_with(socket, options)).await;
            let (stream, certificate) = accepted
                .map_err(|_| io::Error::new(ErrorKind::TimedOut, "handshake timed out"))?
                .inspect_err(|error| log_refused_certificate(address, error))?;
            let session = session(PeerCertificate::channel(certificate.as_ref()));
            tokio::select! {
                ended = server.serve(session, Counted(stream, traffic)) => ended,
                () = Trust::new(&tls, certificate).ended() => Ok(()),
            }
        })
    });
    Ok((service, sockets))
}
