//! The client's end of a connection: the same type for the simulated network and for TCP.
//!
//! In a simulation, a [`Wire`] carries the calls as bytes, so that whole calls can be lost, counted
//! and delayed.
//! Rejected: tarpc's channels with in-memory transports, which are slower, and whose deadlines and
//! span ids do not depend on the seed.

use crate::{LocalBoxFuture, Packet, decode, encode, tcp};
use serde::{Serialize, de::DeserializeOwned};
use std::marker::PhantomData;
use std::rc::Rc;
use tarpc::client::RpcError;
use tarpc::client::stub::Stub;
use tarpc::context::Context;
use tarpc::{RequestName, ServerError};
use tracecheck_schema::{Node, Stamp};

/// A network that carries serialized calls. The simulation implements this trait.
pub trait Wire {
    /// Carries a request to its server, and the response back. The error does not reveal which of
    /// them was lost.
    fn call(
        &self,
        request: Packet<Vec<u8>>,
    ) -> LocalBoxFuture<'static, Result<Packet<Vec<u8>>, RpcError>>;
}

/// The client's end of a connection to one server. Pass it to the client type that
/// `#[tarpc::service]` generates: `RaftRpcClient::from(end)`.
pub struct End<Req, Resp> {
    me: Node,
    /// Returns the stamp of the sender's last record.
    last_stamp: Rc<dyn Fn() -> Option<Stamp>>,
    link: Link<Req, Resp>,
}

enum Link<Req, Resp> {
    Wire(Rc<dyn Wire>, PhantomData<fn(Req) -> Resp>),
    Tcp(Rc<dyn TcpLink<Req, Resp>>),
}

/// A TCP connection. As a trait object, its code is compiled only into the programs that create
/// one, and does not enlarge the future of a simulated call.
trait TcpLink<Req, Resp> {
    fn call<'a>(
        &'a self,
        request: Packet<&'a Req>,
    ) -> LocalBoxFuture<'a, Result<Packet<Resp>, RpcError>>;
}

impl<Req, Resp> TcpLink<Req, Resp> for tcp::Connection<Req, Resp>
where
    Req: Serialize + RequestName + 'static,
    Resp: DeserializeOwned + 'static,
{
    fn call<'a>(
        &'a self,
        request: Packet<&'a Req>,
    ) -> LocalBoxFuture<'a, Result<Packet<Resp>, RpcError>> {
        Box::pin(async move { self.send(&request).await })
    }
}

impl<Req, Resp> End<Req, Resp>
where
    Req: Serialize + RequestName + 'static,
    Resp: DeserializeOwned + 'static,
{
    /// Creates an endpoint for `me` on a network that carries bytes. `last_stamp` returns the stamp
    /// of the sender's last record.
    pub fn over_wire(
        me: Node,
        last_stamp: Rc<dyn Fn() -> Option<Stamp>>,
        wire: Rc<dyn Wire>,
    ) -> Self {
        End { me, last_stamp, link: Link::Wire(wire, PhantomData) }
    }

    /// Creates an endpoint for `me` on a TCP connection.
    pub fn over_tcp(
        me: Node,
        last_stamp: Rc<dyn Fn() -> Option<Stamp>>,
        connection: tcp::Connection<Req, Resp>,
    ) -> Self {
        End { me, last_stamp, link: Link::Tcp(Rc::new(connection)) }
    }

    /// Makes a call with a stamp chosen by the caller, and returns the response together with its
    /// stamp.
    pub async fn call_stamped(
        &self,
        stamp: Option<Stamp>,
        request: Req,
    ) -> Result<(Option<Stamp>, Resp), RpcError> {
        self.call_borrowed(stamp, &request).await
    }

    /// Works like [`call_stamped`](End::call_stamped), for callers that still need the request.
    pub async fn call_borrowed(
        &self,
        stamp: Option<Stamp>,
        request: &Req,
    ) -> Result<(Option<Stamp>, Resp), RpcError> {
        let from = self.me;
        match &self.link {
            Link::Wire(wire, _) => {
                let response = wire.call(Packet { from, stamp, body: encode(request) }).await?;
                let body = decode(&response.body).map_err(|error| {
                    RpcError::Server(ServerError::new(std::io::ErrorKind::InvalidData, error))
                })?;
                Ok((response.stamp, body))
            }
            Link::Tcp(connection) => {
                let response = connection.call(Packet { from, stamp, body: request }).await?;
                Ok((response.stamp, response.body))
            }
        }
    }
}

impl<Req, Resp> Clone for End<Req, Resp> {
    fn clone(&self) -> Self {
        let link = match &self.link {
            Link::Wire(wire, marker) => Link::Wire(wire.clone(), *marker),
            Link::Tcp(connection) => Link::Tcp(connection.clone()),
        };
        End { me: self.me, last_stamp: self.last_stamp.clone(), link }
    }
}

impl<Req, Resp> Stub for End<Req, Resp>
where
    Req: Serialize + RequestName + 'static,
    Resp: DeserializeOwned + 'static,
{
    type Req = Req;
    type Resp = Resp;

    async fn call(&self, _: Context, request: Req) -> Result<Resp, RpcError> {
        let (_, response) = self.call_stamped((self.last_stamp)(), request).await?;
        Ok(response)
    }
}
