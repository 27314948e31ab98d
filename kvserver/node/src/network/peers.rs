//! The connections to the other servers.

use crate::lifecycle::service_choice::Service;
use crate::membership::address_book::Stage;
use crate::membership::admission::Admission;
use crate::membership::control::{
    ClusterView, ControlRpcClient, ControlRpcRequest, ControlRpcResponse, query_server,
};
use crate::network::counted::Counted;
use crate::network::peer_rpc::{PeerRpcClient, PeerRpcRequest, PeerRpcResponse};
use crate::network::resolve::resolve;
use crate::replication::{ReplicaEnd, StoreEnd};
use crate::settings::Settings;
use kv_cluster::handshake::{Handshake, Hello, Purpose};
use kv_cluster::{NodeClient, describe_rpc_error};
use kv_http::metrics::Metrics;
use kvclient::protocol::KvEnd;
use kvserver::PeerEnds;
use labrpc::tcp::{self, Connection, Connector, Stream};
use labrpc::{End, LocalBoxFuture, Recorder, context};
use raft::RaftEnd;
use raft::core::Server;
use serde::{Serialize, de::DeserializeOwned};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tarpc::RequestName;
use tokio::net::TcpStream;

/// The RPC clients for a peer, excluding Raft and the key/value protocol.
pub(crate) struct Peer {
    /// Requests that any program may send.
    pub(crate) node: NodeClient,
    /// Requests that only servers may send.
    pub(crate) own: PeerRpcClient<End<PeerRpcRequest, PeerRpcResponse>>,
    /// Requests that servers may send before they belong to the same cluster.
    pub(crate) control: ControlRpcClient<End<ControlRpcRequest, ControlRpcResponse>>,
}

impl Peer {
    /// Returns what the peer knows about its cluster, and which service it runs. Older servers create their cluster
    /// without waiting for the others, so their cluster is always considered created.
    pub(crate) async fn cluster_info(&self) -> Result<(ClusterView, Service), String> {
        query_server(
            || self.control.clone(),
            async || self.node.status(context()).await.map_err(|why| describe_rpc_error(&why)),
        )
        .await
    }
}

/// The reason that a restarted server gives for refusing requests.
pub(crate) const JUST_STARTED: &str =
    "this server has just started and is checking with the other servers that its data is up to date";

/// For each peer, the reason why connections to or from it are refused.
pub(crate) type Refusals = Rc<RefCell<BTreeMap<Server, String>>>;

/// Connects to a server at its current address. Records why a connection was refused, and logs each reason once.
struct PeerConnector {
    hello: Hello,
    to: Server,
    admission: Rc<Admission>,
    /// The last address that was tried.
    last_address: RefCell<String>,
    /// The number of attempts. If there are several possible addresses, they are tried in turn.
    attempts: Cell<usize>,
    refusals: Refusals,
    metrics: Arc<Metrics>,
}

impl Connector for PeerConnector {
    fn connect(&self, _: String) -> LocalBoxFuture<'static, io::Result<TcpStream>> {
        let (book, purpose) = (&self.admission.book, self.hello.purpose);
        let not_yet = match book.stage() {
            Stage::New if !matches!(purpose, Purpose::Control | Purpose::Node) => {
                Some("the cluster has not been created yet")
            }
            Stage::Joining if !book.contacted.get() => Some("the cluster has not added this server yet"),
            // A handshake for any other purpose would make the others record this start.
            Stage::Checking if purpose != Purpose::Control => Some(JUST_STARTED),
            Stage::Returning if matches!(purpose, Purpose::Raft | Purpose::StoreRaft) => Some(JUST_STARTED),
            Stage::Excluded if !matches!(purpose, Purpose::Control | Purpose::Node) => {
                Some("this server is excluded from the cluster")
            }
            _ => None,
        };
        if let Some(why) = not_yet {
            return Box::pin(async move { Err(io::Error::new(ErrorKind::NotConnected, why)) });
        }
        let addresses = book.addresses_of(self.to);
        let tried = self.attempts.replace(self.attempts.get().wrapping_add(1));
        let way = addresses.get(tried % addresses.len().max(1)).cloned();
        self.last_address.replace(way.clone().unwrap_or_default());
        let (metrics, to) = (self.metrics.clone(), self.to);
        Box::pin(async move {
            let unknown = || io::Error::new(ErrorKind::NotFound, "the address is unknown");
            let connected =
                async { TcpStream::connect(&*resolve(way.ok_or_else(unknown)?).await?).await }.await;
            // Other connections also go to servers that have left the cluster.
            if connected.is_err() && purpose == Purpose::StoreRaft {
                metrics.etcd.record_peer_failure(to);
            }
            connected
        })
    }

    fn pass(&self, socket: TcpStream) -> LocalBoxFuture<'static, io::Result<Box<dyn Stream>>> {
        let (hello, to, refusals) = (self.hello.clone(), self.to, self.refusals.clone());
        let (admission, way) = (self.admission.clone(), self.last_address.borrow().clone());
        if hello.purpose == Purpose::Control {
            // For control requests, the caller checks the response itself.
            return Handshake::new(hello, admission.tls.clone()).pass(socket);
        }
        let traffic = self.metrics.etcd.peer(to);
        Box::pin(async move {
            let passed = admission.call(socket, &hello, &way).await;
            let refused =
                passed.as_ref().err().filter(|why| is_refusal(why.kind())).map(io::Error::to_string);
            let before = match &refused {
                Some(why) => refusals.borrow_mut().insert(to, why.clone()),
                // The connection was accepted, or the other server is down.
                None => refusals.borrow_mut().remove(&to),
            };
            if let Some(why) = refused.filter(|why| before.as_ref() != Some(why)) {
                tracing::error!("cannot connect to {to}: {why}");
            }
            Ok(Box::new(Counted(passed?, traffic)) as Box<dyn Stream>)
        })
    }
}

/// Whether one of the two servers refused the connection, because of the handshake or a certificate.
fn is_refusal(kind: ErrorKind) -> bool {
    matches!(kind, ErrorKind::PermissionDenied | ErrorKind::ConnectionAborted | ErrorKind::InvalidData)
}

/// The store's connections to all other servers.
pub(crate) struct StoreEnds {
    pub(crate) raft: Vec<(Server, RaftEnd)>,
    pub(crate) replicas: BTreeMap<Server, ReplicaEnd>,
    pub(crate) leases: BTreeMap<Server, StoreEnd>,
    pub(crate) kv: Vec<(Server, KvEnd)>,
}

/// Creates connections on behalf of one server.
pub(crate) struct Caller<'a> {
    pub(crate) settings: &'a Settings,
    pub(crate) recorder: &'a Recorder,
    pub(crate) admission: &'a Rc<Admission>,
    pub(crate) refusals: &'a Refusals,
    pub(crate) metrics: Arc<Metrics>,
}

impl Caller<'_> {
    /// Returns the connections that Raft and the lab service need.
    pub(crate) fn ends(&self) -> Vec<PeerEnds> {
        let ends = |server| PeerEnds {
            server,
            raft: self.end(server, Purpose::Raft),
            kv: self.end(server, Purpose::Kv),
        };
        self.others().map(ends).collect()
    }

    /// Returns the connections that the store needs: to Raft, to replicas, and for leases.
    pub(crate) fn store_ends(&self) -> StoreEnds {
        StoreEnds {
            raft: self.others().map(|server| (server, self.end(server, Purpose::StoreRaft))).collect(),
            replicas: self.others().map(|server| (server, self.end(server, Purpose::Replica))).collect(),
            leases: self.others().map(|server| (server, self.end(server, Purpose::Store))).collect(),
            kv: self.others().map(|server| (server, self.end(server, Purpose::Kv))).collect(),
        }
    }

    /// Returns the clients for the other servers.
    pub(crate) fn peers(&self) -> BTreeMap<Server, Peer> {
        let peer = |server| {
            let node = NodeClient::from(self.end(server, Purpose::Node));
            let own = PeerRpcClient::from(self.end(server, Purpose::Peer));
            let control = ControlRpcClient::from(self.end(server, Purpose::Control));
            (server, Peer { node, own, control })
        };
        self.others().map(peer).collect()
    }

    /// Returns all possible peer IDs. The membership can change, and an unused connection costs nothing.
    fn others(&self) -> impl Iterator<Item = Server> {
        let me = self.settings.me;
        (1..=u8::MAX).map(Server).filter(move |server| *server != me)
    }

    fn end<Req, Resp>(&self, to: Server, purpose: Purpose) -> End<Req, Resp>
    where
        Req: Serialize + RequestName + 'static,
        Resp: DeserializeOwned + 'static,
    {
        let from = self.settings.me.into();
        // Until servers belong to the same cluster, they only know the cluster name from the settings.
        let is_control = purpose == Purpose::Control;
        let admission = self.admission.clone();
        let cluster = if is_control { &self.settings.cluster } else { &admission.book.cluster }.clone();
        let card = Some(admission.disks.own.clone());
        let hello = Hello { cluster: Some(cluster), from, to: Some(to), purpose, card };
        let options = tcp::Options { call_timeout: Duration::from_secs(10), ..tcp::Options::default() };
        let (way, tried, refusals) = (RefCell::default(), Cell::new(0), self.refusals.clone());
        let connector = PeerConnector {
            hello,
            to,
            admission,
            last_address: way,
            attempts: tried,
            refusals,
            metrics: self.metrics.clone(),
        };
        let connection = Connection::through(to, options, Rc::new(connector));
        let recorder = self.recorder.clone();
        let last = Rc::new(move || if recorder.is_enabled() { recorder.last() } else { None });
        End::over_tcp(from, last, connection)
    }
}
