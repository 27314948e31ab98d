//! Carries a node's calls over TCP.

use crate::calls::Network;
use labrpc::schema::{Node, Server};
use labrpc::tcp::{Connection, Listener, Options};
use labrpc::{Handler, LocalBoxFuture, Packet, ServiceHandler, Wire};
use serde::{Deserialize, Serialize};
use std::any::Any;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::rc::Rc;
use tarpc::client::RpcError;
use tarpc::context::Context;
use tarpc::{RequestName, ServerError};

#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {0}: {1}. Choose another address")]
pub(crate) struct ListenError(String, io::Error);

/// A request for any service, so that a server needs only one port.
#[derive(Debug, Serialize, Deserialize)]
struct Envelope {
    service: String,
    packet: Packet<Vec<u8>>,
}

impl RequestName for Envelope {
    fn name(&self) -> &str {
        &self.service
    }
}

type Link = Rc<Connection<Envelope, Packet<Vec<u8>>>>;

pub(crate) struct TcpNetwork {
    connections: Vec<Link>,
    services: Services,
    _server: Option<Box<dyn Any>>,
}

impl TcpNetwork {
    /// Joins the network of the servers with these addresses.
    pub(crate) async fn start(id: Node, addresses: &[String]) -> Result<TcpNetwork, ListenError> {
        let connect = |address| Rc::new(Connection::new(address, Options::default()));
        let services = Services::default();
        let mut server: Option<Box<dyn Any>> = None;
        if let Some(Server(number)) = id.server() {
            let address = &addresses[usize::from(number) - 1];
            let listener = Listener::bind(address)
                .await
                .map_err(|error| ListenError(address.clone(), error))?;
            let handler = ServiceHandler::new(id, Rc::new(|| None), services.clone());
            server = Some(Box::new(labrpc::tcp::serve(listener, handler)));
        }
        Ok(TcpNetwork {
            connections: addresses.iter().map(connect).collect(),
            services,
            _server: server,
        })
    }
}

impl Network for TcpNetwork {
    fn wire(&self, to: Server, service: &'static str, _: &str) -> Rc<dyn Wire> {
        Rc::new(TcpWire {
            link: self.connections.get(usize::from(to.0).wrapping_sub(1)).cloned(),
            service,
        })
    }

    fn serve(&self, service: &'static str, handler: Rc<dyn Handler>) {
        self.services.0.borrow_mut().insert(service, handler);
    }
}

struct TcpWire {
    link: Option<Link>,
    service: &'static str,
}

impl Wire for TcpWire {
    fn call(
        &self,
        packet: Packet<Vec<u8>>,
    ) -> LocalBoxFuture<'static, Result<Packet<Vec<u8>>, RpcError>> {
        let link = self.link.clone();
        let service = self.service.to_owned();
        Box::pin(async move {
            let link = link.ok_or_else(|| not_found("the server has no address".to_owned()))?;
            Ok(link
                .call(Packet { from: packet.from, stamp: None, body: Envelope { service, packet } })
                .await?
                .body)
        })
    }
}

#[derive(Clone, Default)]
struct Services(Rc<RefCell<BTreeMap<&'static str, Rc<dyn Handler>>>>);

impl tarpc::server::Serve for Services {
    type Req = Envelope;
    type Resp = Packet<Vec<u8>>;

    async fn serve(
        self,
        _: Context,
        Envelope { service, packet }: Envelope,
    ) -> Result<Self::Resp, ServerError> {
        let handler = self.0.borrow().get(&*service).cloned();
        handler
            .ok_or_else(|| not_found(format!("the server does not serve {service}")))?
            .handle(packet)
            .await
    }
}

fn not_found(detail: String) -> ServerError {
    ServerError::new(ErrorKind::NotFound, detail)
}
