//! A single write in one round trip, for programs that make only one.
//!
//! The server reserves a client ID during the handshake, so the write can follow immediately. If
//! its response is overdue, the write is repeated on the other members with the same ID, and it
//! still takes effect at most once.

use crate::cluster::{Cluster, ClusterError, Options, client_hello, connection, tcp_options};
use crate::handshake::{self, ANONYMOUS_CLIENT, ClientExtension, Purpose};
use crate::protocol::{Check, ClientIdLease, NodeClient, NodeError, NodeRpcClient, NodeStatus};
use crate::refusal::{AttemptError, RequestError};
use futures::FutureExt;
use kvclient::protocol::{KvCall, KvOutcome, KvRpcClient, Op, Refusal, Request, Response, Server};
use kvclient::{KvError, Patience};
use labrpc::schema::Node;
use labrpc::tcp::{Connection, Connector, Stream};
use labrpc::{End, LocalBoxFuture, context, decode, encode, system};
use portable_tokio::time::{Instant, timeout, timeout_at};
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use tarpc::client::RpcError;

/// Distinguishes a reservation from the extension that earlier versions send to every caller.
const MAGIC: &[u8] = b"reserved";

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

/// A connection after its handshake. It cannot be reopened, because its reservation would be gone.
struct OpenStream(Cell<Option<Box<dyn Stream>>>);

impl Connector for OpenStream {
    fn open(self: Rc<Self>, _: String) -> LocalBoxFuture<'static, io::Result<Box<dyn Stream>>> {
        Box::pin(async move { self.0.take().ok_or_else(|| io::ErrorKind::NotConnected.into()) })
    }
}

impl Cluster {
    /// Applies a write at most once, usually in one round trip. `timeouts.operation` includes the
    /// time to connect.
    ///
    /// # Errors
    /// Returns the outer error without sending the write if no server accepts the client. If the
    /// store has reached its memory quota, the write is not applied either; see
    /// [`ClusterError::is_store_full`].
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

        // Connect to the first server that responds.
        let within = timeouts.operation;
        let start = Instant::now();
        let deadline = self.deadline_after(within);
        let connect = async |index| Ok((index, self.request_reservation(index, &[]).await?));
        let connected = self.retry(deadline, connect, |failures| failures.are_complete()).await;
        let (index, (stream, reserved)) = connected.map_err(|error| self.error(error))?;

        let write =
            Write { cluster: self, call, timeouts, start, deadline, in_doubt: Cell::new(0) };
        let outcome = match reserved.and_then(|bytes| decode(&bytes).ok()) {
            Some(reservation) => write.send_reserved(index, stream, &reservation).await,
            // The server is not ready, or runs an earlier version.
            None => write.send_unreserved().await?,
        };
        match outcome {
            Ok(outcome) => Ok(Ok(outcome)),
            Err(_) if write.in_doubt.get() > 0 => Ok(Err(KvError::Unknown { within })),
            Err(error) if error.ends_request() => Err(self.error(RequestError::Refused(error))),
            Err(_) => Ok(Err(KvError::NoQuorum { within })),
        }
    }

    /// Performs a handshake that asks for a client ID, and ends with `suffix`. Also returns the
    /// encoded reservation, if the server has made one.
    pub(crate) async fn request_reservation(
        &self,
        index: usize,
        suffix: &[u8],
    ) -> Result<(Box<dyn Stream>, Option<Vec<u8>>), AttemptError> {
        let (address, _) = &self.nodes()[index];
        let options = &self.options;
        let hello = client_hello(ANONYMOUS_CLIENT, Purpose::Node, options);
        let extension =
            ClientExtension { credentials: options.credentials.clone(), wants_client_id: true };
        let extension = [&encode(&extension), suffix].concat();

        let connect = async || {
            let (socket, _) = system::connect(address).await?;
            handshake::call(socket, &hello, &extension, options.tls.as_ref()).await
        };
        handshake::repeat_while_silent(async || {
            let (stream, reply) =
                connect().await.map_err(|error| AttemptError::from_connecting(&error))?;
            reply.answer.map_err(AttemptError::from_handshake)?;
            Ok((stream, reply.extension.strip_prefix(MAGIC).map(<[u8]>::to_vec)))
        })
        .await
    }
}

/// A write in progress.
struct Write<'a> {
    cluster: &'a Cluster,
    call: &'a KvCall,
    timeouts: Patience,
    start: Instant,
    deadline: Instant,
    /// The number of attempts that may have been applied.
    in_doubt: Cell<usize>,
}

impl Write<'_> {
    /// Sends the write on the connection that has reserved its ID, and if necessary to all members.
    async fn send_reserved(
        &self,
        index: usize,
        stream: Box<dyn Stream>,
        reservation: &Reservation,
    ) -> Result<KvOutcome, NodeError> {
        let cluster = self.cluster;
        let latency = self.start.elapsed();
        let (address, _) = &cluster.nodes()[index];
        let stream = Rc::new(OpenStream(Cell::new(Some(stream))));
        let connection =
            Connection::through(address, tcp_options(&self.options(reservation)), stream);
        let node =
            NodeRpcClient::from(End::over_tcp(ANONYMOUS_CLIENT, Rc::new(|| None), connection));

        // The first attempt yields `None` if another one is needed.
        let first = async {
            let attempt = self.attempt(&node, node.operate_reserved(context(), self.call.clone()));
            match timeout_at(self.deadline, attempt).await {
                Ok(Ok(outcome)) => {
                    release_id(&node, reservation, &outcome).await;
                    Some(Ok(outcome))
                }
                Ok(Err(AttemptError::Refused(error))) if error.ends_request() => Some(Err(error)),
                Ok(Err(_)) | Err(_) => None,
            }
        };
        let mut first = pin!(first.fuse());
        let overdue = timeout(self.timeouts.attempt, cluster.rotation.wait_until_suspect(index));
        portable_tokio::select! {
            biased;
            result = &mut first => if let Some(result) = result { return result },
            _ = overdue => {}
        }

        // Try the other members first. An overdue response still counts if it arrives.
        cluster.rotation.set_failed(index, true);
        let repeat = async {
            let members = cluster.locate(&reservation.status, latency, self.deadline).await;
            self.send_to_members(reservation, members).await
        };
        portable_tokio::select! {
            biased;
            Some(result) = first => result,
            result = repeat => result,
        }
    }

    /// Obtains the members and a client ID with separate calls, and sends the write.
    async fn send_unreserved(&self) -> Result<Result<KvOutcome, NodeError>, ClusterError> {
        let (status, members) = self.cluster.discover_until(self.deadline).await?;
        let lease = async |node: &NodeClient| Ok((node.clone(), node.lease(context()).await?));
        let (node, lease) = self.cluster.ask_until(self.deadline, lease).await?;
        let reservation = Reservation { lease, status };
        let result = self.send_to_members(&reservation, members).await;
        if let Ok(outcome) = &result {
            release_id(&node, &reservation, outcome).await;
        }
        Ok(result)
    }

    /// Tries the members until one has executed the write.
    async fn send_to_members(
        &self,
        reservation: &Reservation,
        members: BTreeMap<Server, String>,
    ) -> Result<KvOutcome, NodeError> {
        let mut addresses: Vec<_> = members.into_values().collect();
        addresses.sort_by_key(|address| self.cluster.rotation.is_unresponsive(address));
        let members = Cluster::new(addresses, self.options(reservation));
        let me = Node::Client(reservation.lease.client_id);
        let mut services = Vec::new();
        for (address, _) in members.nodes() {
            let connection = connection(address, me, Purpose::Kv, &members.options);
            services.push(KvRpcClient::from(End::over_tcp(me, Rc::new(|| None), connection)));
        }

        let attempt = async |index: usize| {
            // A server that is silent or has no leader would only put the outcome in doubt.
            let service = &services[index];
            if !service.status(context()).await?.ready() {
                return Err(NodeError::NoLeader.into());
            }
            let request = Request { op: reservation.op(), call: self.call.clone() };
            self.attempt(members.rotation.node(index), service.request(context(), request)).await
        };
        members.retry(self.deadline, attempt, |_| false).await.map_err(|error| match error {
            RequestError::Refused(error) => error,
            RequestError::Failed(_) => NodeError::NoLeader,
        })
    }

    /// Makes one attempt. It stays in doubt, even if it is dropped, unless it has certainly failed.
    async fn attempt(
        &self,
        node: &NodeClient,
        call: impl Future<Output = Result<Response, RpcError>>,
    ) -> Result<KvOutcome, AttemptError> {
        self.in_doubt.set(self.in_doubt.get() + 1);
        let response = call.await;
        if matches!(response, Ok(Response::Refused { taken: false, .. }) | Err(RpcError::Send(_))) {
            self.in_doubt.set(self.in_doubt.get() - 1);
        }

        match response? {
            Response::Done(outcome) => Ok(outcome),
            // A full store refuses writes as busy. Retrying would not help.
            Response::Refused { why: Refusal::Busy, .. } if self.in_doubt.get() == 0 => {
                let is_full = node.checks(context()).await?.iter().any(Check::is_quota_reached);
                let error = if is_full { NodeError::NoSpace } else { NodeError::Busy };
                Err(error.into())
            }
            Response::Refused { .. } => Err(NodeError::NoLeader.into()),
        }
    }

    fn options(&self, reservation: &Reservation) -> Options {
        Options {
            timeout: self.timeouts.operation,
            ..self.cluster.member_options(&reservation.status)
        }
    }
}

/// Gives the ID back after its operation. Nothing depends on the response, so this only yields once
/// to let the connection send the request.
async fn release_id(node: &NodeClient, reservation: &Reservation, outcome: &KvOutcome) {
    if *outcome == (KvOutcome::Unknown {}) {
        return;
    }
    let used_lease = ClientIdLease { last_op: reservation.op().op_id, ..reservation.lease };
    node.give_back(context(), used_lease).now_or_never();
    portable_tokio::task::yield_now().await;
}
