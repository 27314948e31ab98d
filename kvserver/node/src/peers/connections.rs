//! The connections to the other servers.
//!
//! A server has a separate connection to each peer for each *purpose*, such as Raft or gossip,
//! which the handshake names. Connections open on first use. [`Dialer`] creates them at startup,
//! and [`Peers`] holds those that the server's own tasks use. While the server is not yet a full
//! member, its [`Stage`] limits the purposes for which it may connect.

use crate::peers::address_book::Stage;
use crate::peers::admission::Admission;
use crate::peers::control::{ClusterInfo, ControlClient, QueryError, query_server};
use crate::peers::counted::CountingStream;
use crate::peers::peer_rpc::{PeerRpcClient, PeerRpcRequest, PeerRpcResponse};
use crate::peers::profiles::{EtcdAddress, ProfileTable};
use crate::replication::{ReplicaEnd, StoreEnd};
use crate::settings::Settings;
use futures::future::join_all;
use kv_cluster::NodeClient;
use kv_cluster::handshake::{Handshake, Hello, Purpose};
use kv_cluster::protocol::{Check, NodeError, NodeStatus};
use kv_http::metrics::Metrics;
use kvclient::protocol::KvEnd;
use kvserver::PeerEnds;
use labrpc::tcp::{self, Connection, Connector, Stream};
use labrpc::{End, LocalBoxFuture, Recorder, context, incoming, system};
use raft::core::Server;
use raft::{Raft, RaftEnd};
use serde::{Serialize, de::DeserializeOwned};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tarpc::RequestName;
use tarpc::client::RpcError;
use tokio::time::timeout;

/// The RPC clients for a peer, excluding Raft and the key/value protocol.
pub(crate) struct Peer {
    /// Requests that any program may send.
    pub(crate) node: NodeClient,
    /// Requests that only servers may send.
    pub(crate) internal: PeerRpcClient<End<PeerRpcRequest, PeerRpcResponse>>,
    /// Requests that servers may send before they belong to the same cluster.
    pub(crate) control: ControlClient,
}

impl Peer {
    /// Returns what the peer knows about its cluster, and which service it runs. Older servers
    /// create their cluster without waiting for the others, so their cluster is always considered
    /// created.
    pub(crate) async fn cluster_info(&self) -> Result<ClusterInfo, QueryError> {
        let fetch_status = async || self.node.status(context()).await.map_err(QueryError::Rpc);
        query_server(|| self.control.clone(), fetch_status).await
    }
}

/// The leader, as another server sees it.
pub(crate) struct RemoteLeader<'a> {
    pub(crate) server: Server,
    node: &'a NodeClient,
}

impl RemoteLeader<'_> {
    /// Passes a request on to the leader, and returns its response. Without one, the error says that
    /// the request was not applied only if it never left this server.
    pub(crate) async fn forward<T>(
        &self,
        request: impl AsyncFnOnce(&NodeClient) -> Result<Result<T, NodeError>, RpcError>,
    ) -> Result<T, NodeError> {
        match request(self.node).await {
            Ok(response) => response,
            Err(RpcError::Send(_)) => Err(NodeError::NoLeader),
            Err(_) => Err(NodeError::Unknown),
        }
    }
}

/// The timeout for a response from another server.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The other servers, as this one sees them.
pub(crate) struct Peers {
    pub(crate) me: Server,
    pub(crate) raft: Raft,
    pub(crate) admission: Rc<Admission>,
    pub(crate) refusals: Refusals,
    clients: BTreeMap<Server, Peer>,
}

/// Whether the current request was forwarded by another server. Such a request is never forwarded
/// again; if this server is not the leader, the sender looks for the leader itself.
pub(crate) fn is_forwarded() -> bool {
    incoming().is_some_and(|incoming| incoming.from.server().is_some())
}

impl Peers {
    /// Returns the clients for a peer. Fails only for this server itself, and for an invalid ID.
    pub(crate) fn get(&self, server: Server) -> Result<&Peer, NodeError> {
        self.clients.get(&server).ok_or(NodeError::NoLeader)
    }

    /// Returns the other members, and the clients for them.
    pub(crate) fn members(&self) -> impl Iterator<Item = (Server, &Peer)> {
        self.raft
            .members()
            .all()
            .into_iter()
            .filter_map(|member| Some((member, self.clients.get(&member)?)))
    }

    /// Returns the leader to which the current request should be forwarded, or `None` if this
    /// server is the leader. Fails if no leader is known, or if the request has been forwarded
    /// already.
    pub(crate) fn remote_leader(&self) -> Result<Option<RemoteLeader<'_>>, NodeError> {
        match self.raft.state().leader_id {
            Some(leader) if leader == self.me => Ok(None),
            Some(server) if !is_forwarded() => {
                Ok(Some(RemoteLeader { server, node: &self.get(server)?.node }))
            }
            _ => Err(NodeError::NoLeader),
        }
    }

    /// Returns another server's status, if it responds in time.
    pub(crate) async fn status(&self, server: Server) -> Option<NodeStatus> {
        let peer = self.get(server).ok()?;
        timeout(RESPONSE_TIMEOUT, peer.node.status(context())).await.ok()?.ok()
    }

    /// Returns another server's status and health checks, if it responds in time.
    pub(crate) async fn health(&self, server: Server) -> Option<(NodeStatus, Vec<Check>)> {
        let status = self.status(server).await?;
        // The first version has no checks, and would close the connection.
        if !self.admission.disks.reports_history(server) {
            return Some((status, Vec::new()));
        }
        let checks = self.get(server).ok()?.node.checks(context());
        Some((status, timeout(RESPONSE_TIMEOUT, checks).await.ok()?.ok()?))
    }

    /// Returns the other members on which one of these health checks fails.
    pub(crate) async fn alarms(&self, names: &[&str]) -> Vec<Server> {
        let requests = self.members().map(async |(server, peer)| {
            let checks =
                timeout(RESPONSE_TIMEOUT / 2, peer.node.checks(context())).await.ok()?.ok()?;
            let has_alarm = names.iter().any(|name| checks.iter().any(|check| check.fails(name)));
            if has_alarm { Some(server) } else { None }
        });
        join_all(requests).await.into_iter().flatten().collect()
    }

    /// Asks a server for its address for etcd clients, and records it.
    pub(crate) async fn fetch_etcd_address(&self, server: Server) {
        let Ok(peer) = self.get(server) else { return };
        let profiles = &self.admission.profiles;
        let response = timeout(RESPONSE_TIMEOUT / 2, peer.node.etcd_address(context())).await;
        if let Ok(Ok(address)) = response
            && let Some(profile) = profiles.get(server)
        {
            let address = EtcdAddress { start: profile.start, address };
            profiles.merge(server, ProfileTable::new(), [(server, address)].into());
        }
    }
}

/// The reason that a restarted server gives for refusing requests.
pub(crate) const JUST_STARTED_REASON: &str = "this server has just started and is checking with the other servers that its data is up to date";

/// For each peer, the reason why connections to or from it are refused.
pub(crate) type Refusals = Rc<RefCell<BTreeMap<Server, String>>>;

/// Connects to a server at its current address. Records why a connection was refused, and logs each
/// reason once.
struct PeerConnector {
    hello: Hello,
    to: Server,
    admission: Rc<Admission>,
    /// The number of attempts. If there are several possible addresses, they are tried in turn.
    attempts: Cell<usize>,
    /// The last attempt at which an address accepted the connection.
    last_reached: Cell<usize>,
    refusals: Refusals,
    metrics: Arc<Metrics>,
}

impl PeerConnector {
    /// Returns why this server must not open such a connection at its current stage.
    fn blocking_reason(&self) -> Option<&'static str> {
        let address_book = &self.admission.address_book;
        let purpose = self.hello.purpose;
        match address_book.stage() {
            Stage::New if !matches!(purpose, Purpose::Control | Purpose::Node) => {
                Some("the cluster has not been created yet")
            }
            Stage::Joining if !address_book.was_contacted.get() => {
                Some("the cluster has not added this server yet")
            }
            // A handshake for any other purpose would make the others record this start.
            Stage::Checking if purpose != Purpose::Control => Some(JUST_STARTED_REASON),
            Stage::Returning if matches!(purpose, Purpose::Raft | Purpose::StoreRaft) => {
                Some(JUST_STARTED_REASON)
            }
            Stage::Excluded if !matches!(purpose, Purpose::Control | Purpose::Node) => {
                Some("this server is excluded from the cluster")
            }
            _ => None,
        }
    }

    /// Opens a connection and performs the handshake.
    async fn dial(self: Rc<Self>) -> io::Result<Box<dyn Stream>> {
        let PeerConnector { hello, to, admission, attempts, metrics, .. } = &*self;
        if let Some(reason) = self.blocking_reason() {
            return Err(io::Error::new(ErrorKind::NotConnected, reason));
        }

        // Each attempt tries the next of the server's possible addresses.
        let addresses = admission.address_book.addresses_of(*to);
        let attempt = attempts.get();
        attempts.set(attempt.wrapping_add(1));
        if addresses.is_empty() {
            return Err(io::Error::new(ErrorKind::NotFound, "the address is unknown"));
        }
        let address = &addresses[attempt % addresses.len()];

        let result = system::connect(address).await;
        // Count only Raft's failures: other connections also go to servers that have left.
        if result.is_err() && hello.purpose == Purpose::StoreRaft {
            metrics.etcd.record_peer_failure(*to);
        }
        if result.is_ok() {
            self.last_reached.set(attempt);
        } else if attempt.wrapping_sub(self.last_reached.get()) >= addresses.len() {
            // The server is down at all of its addresses, so it refuses nothing.
            self.refusals.borrow_mut().remove(to);
        }
        let (socket, _) = result?;

        if hello.purpose == Purpose::Control {
            // For control requests, the caller checks the response itself.
            return Handshake::new(hello.clone(), admission.tls.clone()).perform(socket).await;
        }

        let stream = admission.handshake_as_caller(socket, hello, address).await;
        match &stream {
            Err(error) if is_refusal(error.kind()) => self.record_refusal(error.to_string()),
            // The connection was accepted, or the other server is down.
            _ => {
                self.refusals.borrow_mut().remove(to);
            }
        }
        Ok(Box::new(CountingStream { stream: stream?, traffic: metrics.etcd.peer(*to) }))
    }

    /// Records why the connection was refused. It is retried, so this logs only a new reason.
    fn record_refusal(&self, reason: String) {
        let previous = self.refusals.borrow_mut().insert(self.to, reason.clone());
        if previous.as_ref() != Some(&reason) {
            tracing::error!("cannot connect to {}: {reason}", self.to);
        }
    }
}

impl Connector for PeerConnector {
    fn open(self: Rc<Self>, _: String) -> LocalBoxFuture<'static, io::Result<Box<dyn Stream>>> {
        Box::pin(self.dial())
    }
}

/// Whether one of the two servers refused the connection, because of the handshake or a
/// certificate.
fn is_refusal(kind: ErrorKind) -> bool {
    matches!(
        kind,
        ErrorKind::PermissionDenied | ErrorKind::ConnectionAborted | ErrorKind::InvalidData
    )
}

/// The store's connections to all other servers.
pub(crate) struct StoreConnections {
    pub(crate) raft: Vec<(Server, RaftEnd)>,
    pub(crate) replicas: BTreeMap<Server, ReplicaEnd>,
    pub(crate) leases: BTreeMap<Server, StoreEnd>,
    pub(crate) kv: Vec<(Server, KvEnd)>,
}

/// Creates connections on behalf of one server.
pub(crate) struct Dialer<'a> {
    pub(crate) settings: &'a Settings,
    pub(crate) recorder: &'a Recorder,
    pub(crate) admission: &'a Rc<Admission>,
    pub(crate) refusals: &'a Refusals,
    pub(crate) metrics: Arc<Metrics>,
}

impl Dialer<'_> {
    /// Returns the connections that Raft and the lab service need.
    pub(crate) fn lab_connections(&self) -> Vec<PeerEnds> {
        let connect = |server| PeerEnds {
            server,
            raft: self.endpoint(server, Purpose::Raft),
            kv: self.endpoint(server, Purpose::Kv),
        };
        self.peer_ids().map(connect).collect()
    }

    /// Returns the connections that the store needs: to Raft, to replicas, and for leases.
    pub(crate) fn store_connections(&self) -> StoreConnections {
        StoreConnections {
            raft: self.endpoints(Purpose::StoreRaft).collect(),
            replicas: self.endpoints(Purpose::Replica).collect(),
            leases: self.endpoints(Purpose::Store).collect(),
            kv: self.endpoints(Purpose::Kv).collect(),
        }
    }

    /// Returns the clients for the other servers.
    pub(crate) fn peers(&self, raft: Raft) -> Peers {
        let connect_peer = |server| {
            let node = NodeClient::from(self.endpoint(server, Purpose::Node));
            let internal = PeerRpcClient::from(self.endpoint(server, Purpose::Peer));
            let control = ControlClient::from(self.endpoint(server, Purpose::Control));
            (server, Peer { node, internal, control })
        };

        Peers {
            me: self.settings.me,
            raft,
            admission: self.admission.clone(),
            refusals: self.refusals.clone(),
            clients: self.peer_ids().map(connect_peer).collect(),
        }
    }

    /// Returns all possible peer IDs. The membership can change, and an unused connection costs
    /// nothing.
    fn peer_ids(&self) -> impl Iterator<Item = Server> {
        let me = self.settings.me;
        (1..=u8::MAX).map(Server).filter(move |server| *server != me)
    }

    /// Returns a connection with this purpose to every possible peer.
    fn endpoints<Req, Resp>(
        &self,
        purpose: Purpose,
    ) -> impl Iterator<Item = (Server, End<Req, Resp>)>
    where
        Req: Serialize + RequestName + 'static,
        Resp: DeserializeOwned + 'static,
    {
        self.peer_ids().map(move |server| (server, self.endpoint(server, purpose)))
    }

    fn endpoint<Req, Resp>(&self, to: Server, purpose: Purpose) -> End<Req, Resp>
    where
        Req: Serialize + RequestName + 'static,
        Resp: DeserializeOwned + 'static,
    {
        let from = self.settings.me.into();
        let admission = self.admission.clone();
        let cluster = match purpose {
            // Until servers belong to the same cluster, they know only the name in the settings.
            Purpose::Control => self.settings.cluster.clone(),
            _ => admission.address_book.cluster.clone(),
        };
        let identity = Some(admission.disks.identity.clone());
        let hello = Hello { cluster: Some(cluster), from, to: Some(to), purpose, card: identity };

        let options =
            tcp::Options { call_timeout: Duration::from_secs(10), ..tcp::Options::default() };
        let connector = PeerConnector {
            hello,
            to,
            admission,
            last_reached: Cell::new(0),
            attempts: Cell::new(0),
            refusals: self.refusals.clone(),
            metrics: self.metrics.clone(),
        };
        let connection = Connection::through(to, options, Rc::new(connector));
        End::over_tcp(from, self.recorder.stamps(), connection)
    }
}
