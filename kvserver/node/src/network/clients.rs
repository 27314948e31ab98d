//! Creates the handlers that serve a connection after its handshake. Other servers share one
//! handler per service. Each client gets a handler with its own session, which checks its
//! permissions.

use crate::access::gate::Gate;
use crate::access::session::{ClientVersion, Sessions};
use crate::access::usage::Usage;
use crate::requests::message_size::MAX_MESSAGE_BYTES;
use kv_cluster::auth::Client;
use kv_cluster::handshake::Purpose;
use kv_cluster::protocol::NodeRpc;
use kv_cluster::trace;
use kvclient::protocol::KvRpc;
use kvclient::remote::KvService;
use labrpc::schema::Node;
use labrpc::tcp::{Stream, answer};
use labrpc::{Host, LocalBoxFuture, ServiceHandler};
use serde::{Serialize, de::DeserializeOwned};
use std::io;
use std::rc::Rc;
use tarpc::server::Serve;

/// Handles a stream after the handshake until it ends.
pub(crate) type ConnectionHandler =
    Box<dyn Fn(Box<dyn Stream>, Node) -> LocalBoxFuture<'static, io::Result<()>>>;

/// Creates a handler for this service.
pub(crate) fn handler<S>(host: &dyn Host, service: S) -> ConnectionHandler
where
    S: Serve + Clone + 'static,
    S::Req: DeserializeOwned,
    S::Resp: Serialize,
{
    let handler = ServiceHandler::new(host.recorder().node(), host.recorder().stamps(), service);
    Box::new(move |stream, peer| Box::pin(answer(stream, MAX_MESSAGE_BYTES, handler.to(peer))))
}

/// The services for callers that are not servers.
pub(crate) struct Clients {
    pub(crate) host: Rc<dyn Host>,
    pub(crate) sessions: Sessions,
}

impl Clients {
    /// Returns the handler for a client's connection.
    pub(crate) fn handler(
        &self,
        client: Client,
        version: ClientVersion,
        purpose: Purpose,
        usage: &Usage,
    ) -> ConnectionHandler {
        let session = self.sessions.open_with_version(client, version);
        match purpose {
            Purpose::Kv => handler(
                &*self.host,
                Gate::new(session, usage, |session| {
                    KvService::new(self.host.clone(), session).serve()
                }),
            ),
            _ => handler(&*self.host, Gate::new(session, usage, NodeRpc::serve)),
        }
    }

    /// Opens a session with a reserved client ID, so that the client can write without asking for
    /// one. `extension` is the end of the client's handshake message, and says whether it writes a
    /// trace.
    ///
    /// Returns the bytes to append to the handshake's reply, and the handler for the connection;
    /// `None` if this server is not ready.
    pub(crate) fn reserve(
        &self,
        client: Client,
        extension: &[u8],
        usage: &Usage,
    ) -> Option<(Vec<u8>, ConnectionHandler)> {
        let session = self.sessions.open(client);
        let is_traced = extension.ends_with(trace::REQUEST);
        let mut reply = session.reserve(is_traced)?.to_extension();
        if is_traced {
            let node = &self.sessions.node;
            reply.extend(trace::encode_header(node.admission.trace_header(&node.settings.cluster)));
        }
        Some((reply, handler(&*self.host, Gate::new(session, usage, NodeRpc::serve))))
    }
}
