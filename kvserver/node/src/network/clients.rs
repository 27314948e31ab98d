//! Connects each client of the server's own protocol to a session.

use crate::access::session::Session;
use crate::network::acceptor::{ClientServices, ConnectionHandler, handler};
use crate::requests::node_service::NodeService;
use kv_cluster::Reservation;
use kv_cluster::auth::Client;
use kv_cluster::handshake::Purpose;
use kv_cluster::join::{Enrollment, EnrollmentRequest};
use kv_cluster::protocol::{NodeError, NodeRpc};
use kv_store::Requirement;
use kvclient::protocol::KvRpc;
use kvclient::remote::KvService;
use labrpc::LocalBoxFuture;
use labrpc::schema::Stamp;
use std::rc::Rc;

pub(crate) struct Clients {
    pub(crate) node: NodeService,
    /// Returns the stamp of the last record.
    pub(crate) last: Rc<dyn Fn() -> Option<Stamp>>,
}

impl ClientServices for Clients {
    fn handler(&self, client: Client, is_legacy: bool, purpose: Purpose) -> ConnectionHandler {
        let (me, session) = (self.node.0.settings.me, Session::new(self.node.clone(), client, is_legacy));
        match purpose {
            Purpose::Kv => handler(me, &self.last, KvService::new(self.node.0.host.clone(), session).serve()),
            _ => handler(me, &self.last, NodeRpc::serve(session)),
        }
    }

    fn reserve(&self, client: Client) -> LocalBoxFuture<'_, Option<(Reservation, ConnectionHandler)>> {
        let (me, session) = (self.node.0.settings.me, Session::new(self.node.clone(), client, false));
        Box::pin(
            async move { Some((session.reserve().await?, handler(me, &self.last, NodeRpc::serve(session)))) },
        )
    }

    fn log_in(&self, client: Client) -> LocalBoxFuture<'_, Result<(), NodeError>> {
        let session = Session::new(self.node.clone(), client, false);
        Box::pin(async move { session.authorize(Requirement::Login).await.map(drop) })
    }

    fn enroll(
        &self,
        client: Client,
        request: EnrollmentRequest,
    ) -> LocalBoxFuture<'_, Result<Enrollment, NodeError>> {
        Box::pin(async move { self.node.enroll(&client, &request).await })
    }
}
