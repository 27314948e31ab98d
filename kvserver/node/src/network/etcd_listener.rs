//! The listener for etcd clients.

use crate::access::session::Sessions;
use crate::etcd::EtcdServer;
use crate::peers::counted::CountingStream;
use crate::requests::engine::Backend;
use kv_cluster::auth::{Channel, Client};
use kv_cluster::tls::{AcceptOptions, PeerCertificate, Trust, log_refused_certificate};
use labrpc::tcp::{Listener, Server as Sockets, serve_streams};
use std::io::{self, ErrorKind};
use std::time::Duration;
use tokio::time::timeout;

/// The timeout for the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Serves etcd clients at this listener.
pub(crate) fn serve(listener: Listener, sessions: Sessions) -> (EtcdServer, Sockets) {
    let node = &sessions.node;
    let tls = node.admission.tls.clone();
    let address_book = &node.admission.address_book;
    let server =
        EtcdServer::new(&node.router.engine.meter.metrics, &address_book.cluster, node.settings.me);
    if matches!(node.router.engine.backend, Backend::Lab(_)) {
        tracing::warn!("refusing etcd clients, because this cluster runs the lab service");
    }

    let service = server.clone();
    let sockets = serve_streams(listener, move |socket, address| {
        let server = server.clone();
        let tls = tls.clone();
        let sessions = sessions.clone();
        Box::pin(async move {
            let address = Some(address);
            let metrics = sessions.node.router.engine.meter.metrics.clone();
            let session =
                |channel| sessions.open(Client { address, channel, credentials: None }, false);
            let traffic = metrics.etcd.clients.clone();

            let Some(tls) = tls else {
                return server
                    .serve(session(Channel::Plain), CountingStream { stream: socket, traffic })
                    .await;
            };

            let options =
                AcceptOptions { http2: true, optional_certificate: metrics.auth_enabled.get() > 0 };
            let accepted = timeout(HANDSHAKE_TIMEOUT, tls.accept_with(socket, options)).await;
            let (stream, certificate) = accepted
                .map_err(|_| io::Error::new(ErrorKind::TimedOut, "handshake timed out"))?
                .inspect_err(|error| log_refused_certificate(address, error))?;

            let session = session(PeerCertificate::channel(certificate.as_ref()));
            tokio::select! {
                ended = server.serve(session, CountingStream { stream, traffic }) => ended,
                () = Trust::new(&tls, certificate).ended_with(tokio::time::sleep) => Ok(()),
            }
        })
    });
    (service, sockets)
}
