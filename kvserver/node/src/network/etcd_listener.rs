//! The listener for etcd clients.

use crate::access::session::Sessions;
use crate::etcd::EtcdServer;
use crate::network::connection_limit::{ConnectionLimit, Slot};
use crate::peers::counted::CountingStream;
use crate::requests::engine::Backend;
use kv_cluster::auth::{Channel, Client};
use kv_cluster::tls::{AcceptOptions, PeerCertificate, Trust, log_refused_certificate};
use labrpc::tcp::{Listener, Server as Sockets, Stream, serve_streams};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::timeout;

/// The timeout for the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Serves etcd clients at one address.
pub(crate) struct EtcdListener {
    pub(crate) service: EtcdServer,
    pub(crate) sockets: Sockets,
}

impl EtcdListener {
    /// Starts accepting connections.
    pub(crate) fn start(
        listener: Listener,
        sessions: Sessions,
        limit: Rc<ConnectionLimit>,
    ) -> EtcdListener {
        let node = &sessions.node;
        let engine = &node.router.engine;
        let cluster = &node.admission.address_book.cluster;
        let service = EtcdServer::new(&engine.meter.metrics, cluster, node.settings.me);
        if matches!(engine.backend, Backend::Lab(_)) {
            tracing::warn!("refusing etcd clients, because this cluster runs the lab service");
        }

        let server = service.clone();
        let sockets = serve_streams(listener, move |socket, address| {
            limit.admit(|slot| {
                Box::pin(serve_connection(server.clone(), sessions.clone(), socket, address, slot))
            })
        });
        EtcdListener { service, sockets }
    }
}

/// Serves one client until it disconnects, or its certificate is no longer trusted.
async fn serve_connection(
    server: EtcdServer,
    sessions: Sessions,
    socket: Box<dyn Stream>,
    address: SocketAddr,
    slot: Slot,
) -> io::Result<()> {
    let address = Some(address);
    let engine = &sessions.node.router.engine;
    let metrics = &engine.meter.metrics;
    let traffic = metrics.etcd.clients.clone();
    let usage = slot.usage.clone();

    // Without TLS, there is no handshake.
    let Some(tls) = &sessions.node.admission.tls else {
        let session = sessions.open(Client { address, channel: Channel::Plain, credentials: None });
        return server.serve(session, CountingStream { stream: socket, traffic }, usage).await;
    };

    // Perform the TLS handshake. While authentication is enabled, a client may log in instead of
    // presenting a certificate. The metric is a reliable source for that, because the state machine
    // updates it after every entry.
    let is_auth_enabled = metrics.auth_enabled.get() > 0;
    let options = AcceptOptions { http2: true, optional_certificate: is_auth_enabled };
    let handshake = tls.accept_allowing_tls12(socket, options);
    let Ok(accepted) = timeout(HANDSHAKE_TIMEOUT, handshake).await else {
        return Err(io::Error::new(ErrorKind::TimedOut, "handshake timed out"));
    };
    let (stream, certificate) =
        accepted.inspect_err(|error| log_refused_certificate(address, error))?;

    // Serve the client with the identity in its certificate.
    let channel = PeerCertificate::channel(certificate.as_ref());
    let session = sessions.open(Client { address, channel, credentials: None });
    tokio::select! {
        ended = server.serve(session, CountingStream { stream, traffic }, usage) => ended,
        () = Trust::new(tls, certificate).ended_with(tokio::time::sleep) => Ok(()),
    }
}
