//! A single write in one round trip, for programs that make only one.
//!
//! The server reserves a client ID during the handshake, so the write can follow immediately. If
//! its response is lost, an ordinary client retries it with the same ID, and it still takes effect
//! at most once.

use crate::cluster::{Cluster, ClusterError, client_hello, describe_rpc_error, tcp_options};
use crate::handshake::{self, ClientExtension, Purpose};
use crate::protocol::{Check, ClientIdLease, NodeRpcClient, NodeStatus};
use crate::rotation::STATUS_TIMEOUT;
use crate::tls::Tls;
use futures::FutureExt;
use kvclient::protocol::{KvCall, KvOutcome, Op, Refusal, Request, Response};
use kvclient::{KvError, Patience};
use labrpc::schema::Node;
use labrpc::tcp::{self, Connection, Connector, Stream};
use labrpc::{End, LocalBoxFuture, context, decode, encode, system};
use portable_tokio::time::Instant;
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::io;
use std::rc::Rc;

/// Distinguishes a reservation from the extension that earlier versions send to every caller.
pub(crate) const MAGIC: &[u8] = b"reserved";

/// The extension of a server's response to a client that [wants an
/// ID](ClientExtension::wants_client_id).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reservation {
    /// The ID for [`operate_reserved`](crate::protocol::NodeRpc::operate_reserved) on this
    /// connection.
    pub lease: ClientIdLease,
    /// The server's status, which says where to retry if the server fails.
    pub status: NodeStatus,
}

impl Reservation {
    /// Returns the ID of the reserved operation.
    pub fn op(&self) -> Op {
        Op { client_id: self.lease.client_id, op_id: self.lease.last_op + 1 }
    }

    /// Encodes the reservation as a handshake extension.
    pub fn to_extension(&self) -> Vec<u8> {
        [MAGIC, &encode(self)].concat()
    }
}

/// A handshake that fails unless the server reserves an ID, so that no write is ever sent without
/// one.
struct ReservingHandshake {
    hello: handshake::Hello,
    extension: Vec<u8>,
    tls: Option<Tls>,
    reservation: Cell<Option<Reservation>>,
}

impl Connector for ReservingHandshake {
    fn open(
        self: Rc<Self>,
        address: String,
    ) -> LocalBoxFuture<'static, io::Result<Box<dyn Stream>>> {
        Box::pin(async move {
            let ReservingHandshake { hello, extension, tls, reservation } = &*self;
            let (socket, _) = system::connect(&address).await?;
            let (stream, reply) = handshake::call(socket, hello, extension, tls.as_ref()).await?;
            let received = reply.extension.strip_prefix(MAGIC).and_then(|rest| decode(rest).ok());
            let refusal =
                || reply.answer.err().unwrap_or_else(|| "the server is not ready".to_owned());
            reservation.set(Some(received.ok_or_else(|| io::Error::other(refusal()))?));
            Ok(stream)
        })
    }
}

impl Cluster {
    /// Applies a write at most once, usually in one round trip.
    ///
    /// # Errors
    /// Returns the outer error without sending the write if the first server is unavailable or runs
    /// an earlier version. Use a [client](Cluster::client) then. If the store has reached its
    /// memory quota, the write is not applied either; see [`ClusterError::is_store_full`].
    pub async fn write_once(
        &self,
        call: &KvCall,
        timeouts: Patience,
    ) -> Result<Result<KvOutcome, KvError>, ClusterError> {
        if let Err(error) =
            (Request { op: Op { client_id: 0, op_id: 0 }, call: call.clone() }).check_size()
        {
            return Ok(Err(error.into()));
        }
        let start = Instant::now();
        let options = &self.options;
        let addresses = self.nodes().iter().map(|(address, _)| address);
        let address = addresses
            .min_by_key(|address| self.rotation.is_unresponsive(address))
            .ok_or(ClusterError::NoAddress)?;
        let extension =
            ClientExtension { credentials: options.credentials.clone(), wants_client_id: true };
        let handshake = Rc::new(ReservingHandshake {
            hello: client_hello(Node::Client(0), Purpose::Node, options),
            extension: encode(&extension),
            tls: options.tls.clone(),
            reservation: Cell::default(),
        });
        // As long as any other request waits before it turns to the next server.
        let connect_timeout = 2 * STATUS_TIMEOUT;
        let limits = tcp::Options {
            connect_timeout,
            call_timeout: timeouts.attempt,
            ..tcp_options(options)
        };
        let connection = Connection::through(address, limits, handshake.clone());
        let node =
            NodeRpcClient::from(End::over_tcp(Node::Client(0), Rc::new(|| None), connection));
        let response = node.operate_reserved(context(), call.clone()).await;
        if !matches!(response, Ok(Response::Done(_))) {
            self.rotation.deprioritize(address);
        }
        let Some(reservation) = handshake.reservation.take() else {
            let reason = response.err().iter().map(describe_rpc_error).collect();
            return Err(ClusterError::NoAnswer(vec![(address.clone(), reason)]));
        };
        if let Ok(Response::Refused { why: Refusal::Busy, taken: false }) = response
            && let Ok(checks) = node.checks(context()).await
            && checks.iter().any(|check| check.fails(Check::MEMORY))
        {
            return Err(ClusterError::store_full(address));
        }
        let may_be_applied = match response {
            Ok(Response::Done(outcome)) => {
                if outcome != (KvOutcome::Unknown {}) {
                    // Nothing depends on the response, so only give the connection a turn to send
                    // the request.
                    let used_lease =
                        ClientIdLease { last_op: reservation.op().op_id, ..reservation.lease };
                    node.give_back(context(), used_lease).now_or_never();
                    portable_tokio::task::yield_now().await;
                }
                return Ok(Ok(outcome));
            }
            Ok(Response::Refused { taken: may_be_applied, .. }) => may_be_applied,
            Err(_) => true,
        };
        let timeout = timeouts.operation;
        let remaining = Patience { operation: timeout.saturating_sub(start.elapsed()), ..timeouts };
        Ok(match self.retry(reservation, call, remaining).await {
            Err(KvError::NoQuorum { .. }) if !may_be_applied => {
                Err(KvError::NoQuorum { within: timeout })
            }
            Err(KvError::NoQuorum { .. } | KvError::Unknown { .. }) => {
                Err(KvError::Unknown { within: timeout })
            }
            result => result,
        })
    }

    async fn retry(
        &self,
        reservation: Reservation,
        call: &KvCall,
        timeouts: Patience,
    ) -> Result<KvOutcome, KvError> {
        let Reservation { lease, status } = reservation;
        let members = self.locate(&status, STATUS_TIMEOUT).await;
        let mut members: Vec<_> = members.iter().collect();
        members.sort_by_key(|(server, _)| **server == status.server);
        let client = self.client_for(&status, lease, members, timeouts);
        let mut client = client.map_err(|_| KvError::NoQuorum { within: timeouts.operation })?;
        let outcome = client.operate(call.clone()).await;
        // Asking the failed server to reuse the ID would only delay the result.
        client.stop();
        outcome
    }
}
