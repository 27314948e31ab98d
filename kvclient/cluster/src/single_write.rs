//! A single write in one round trip, for programs that make only one.
//!
//! The server reserves a client ID during the handshake, so the write can follow immediately. If
//! its response is lost, an ordinary client retries it with the same ID, and it still takes effect
//! at most once.

use crate::cluster::{Cluster, ClusterError, client_hello, describe_rpc_error, tcp_options};
use crate::handshake::{self, ANONYMOUS_CLIENT, ClientExtension, Purpose};
use crate::protocol::{Check, ClientIdLease, NodeClient, NodeRpcClient, NodeStatus};
use crate::rotation::STATUS_TIMEOUT;
use crate::tls::Tls;
use futures::FutureExt;
use kvclient::protocol::{KvCall, KvOutcome, Op, Refusal, Request, Response};
use kvclient::{KvError, Patience};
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
    /// Receives the reservation when the handshake succeeds.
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
            let Some(received) = received else {
                let reason =
                    reply.answer.err().unwrap_or_else(|| "the server is not ready".to_owned());
                return Err(io::Error::other(reason));
            };
            reservation.set(Some(received));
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
        // Check the size before connecting. The operation's real ID is not known yet.
        let request = Request { op: Op { client_id: 0, op_id: 0 }, call: call.clone() };
        if let Err(error) = request.check_size() {
            return Ok(Err(error.into()));
        }

        // Send the write to the server that is most likely to respond.
        let start = Instant::now();
        let index = *self.rotation.order().first().ok_or(ClusterError::NoAddress)?;
        let (address, _) = &self.nodes()[index];
        let (node, handshake) = self.connect_reserving(address, timeouts);
        let response = node.operate_reserved(context(), request.call).await;
        if !matches!(response, Ok(Response::Done(_))) {
            self.rotation.set_failed(index, true);
        }

        // Without a reservation, the handshake has failed and the write was never sent.
        let Some(reservation) = handshake.reservation.take() else {
            let reason = match &response {
                Err(error) => describe_rpc_error(error),
                Ok(_) => String::new(),
            };
            return Err(ClusterError::NoAnswer(vec![(address.clone(), reason)]));
        };

        // A full store refuses writes as busy. Retrying would not help.
        if let Ok(Response::Refused { why: Refusal::Busy, taken: false }) = response
            && let Ok(checks) = node.checks(context()).await
            && checks.iter().any(Check::is_quota_reached)
        {
            return Err(ClusterError::store_full(address));
        }

        // Return the outcome if there is one. Otherwise, note whether this attempt may have applied
        // the write.
        let may_be_applied = match response {
            Ok(Response::Done(outcome)) => {
                if outcome != (KvOutcome::Unknown {}) {
                    release_id(&node, &reservation).await;
                }
                return Ok(Ok(outcome));
            }
            Ok(Response::Refused { taken: may_be_applied, .. }) => may_be_applied,
            Err(_) => true,
        };

        // Retry for the remaining time. If that fails, the outcome is known only if no attempt may
        // have been applied, including the first.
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

    /// Returns a client for the server at `address`, and the handshake that will receive its
    /// reservation. The connection is opened by the first call.
    fn connect_reserving(
        &self,
        address: &str,
        timeouts: Patience,
    ) -> (NodeClient, Rc<ReservingHandshake>) {
        let options = &self.options;
        let extension =
            ClientExtension { credentials: options.credentials.clone(), wants_client_id: true };
        let handshake = Rc::new(ReservingHandshake {
            hello: client_hello(ANONYMOUS_CLIENT, Purpose::Node, options),
            extension: encode(&extension),
            tls: options.tls.clone(),
            reservation: Cell::default(),
        });

        let limits = tcp::Options {
            // Wait as long as any other request does before it turns to the next server.
            connect_timeout: 2 * STATUS_TIMEOUT,
            call_timeout: timeouts.attempt,
            ..tcp_options(options)
        };
        let connection = Connection::through(address, limits, handshake.clone());
        let end = End::over_tcp(ANONYMOUS_CLIENT, Rc::new(|| None), connection);
        (NodeRpcClient::from(end), handshake)
    }

    /// Repeats the write with the reserved ID. The server that has just failed is tried last.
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

/// Gives the ID back after its operation. Nothing depends on the response, so this only yields once
/// to let the connection send the request.
async fn release_id(node: &NodeClient, reservation: &Reservation) {
    let used_lease = ClientIdLease { last_op: reservation.op().op_id, ..reservation.lease };
    node.give_back(context(), used_lease).now_or_never();
    portable_tokio::task::yield_now().await;
}
