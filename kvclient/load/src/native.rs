//! The servers' native protocol as a store. Each client is a regular [`KvClient`], so its writes
//! are applied at most once.
//!
//! If a server rejects an operation, the client retries on the next server until it gets a result
//! or times out. Errors are therefore rarer than with HTTP, but some operations take longer.

use crate::store::{Client, OperationError, Store};
use kv_cluster::handshake::{Handshake, Hello, Purpose};
use kv_cluster::protocol::ClientIdLease;
use kv_cluster::{Cluster, ClusterError, Options};
use kvclient::protocol::{KvRpcRequest, KvRpcResponse};
use kvclient::{KvClient, KvError, Patience};
use labrpc::real::{HostOptions, RealHost};
use labrpc::schema::Node;
use labrpc::tcp::{self, Connection};
use labrpc::{End, context};
use raftlab_types::Server;
use raftlab_types::{KvCall, KvOutcome};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// The servers of a cluster.
#[derive(Clone, Debug)]
pub struct Native {
    /// The addresses of some of the servers, as `host:port`. The others are discovered.
    pub servers: Vec<String>,
    /// Options for the connections.
    pub options: Options,
    /// Number of clients that share a connection to each server.
    pub share: usize,
    /// Timeout for an operation, including all attempts.
    pub timeout: Duration,
}

/// A connection to each server.
type Connections = BTreeMap<Server, Connection<KvRpcRequest, KvRpcResponse>>;

impl Native {
    /// Connects only to servers in this cluster, because the addresses may since have been reused
    /// by other servers.
    fn connections(
        &self,
        cluster: &str,
        members: &BTreeMap<Server, String>,
        from: Node,
    ) -> Connections {
        let tls = &self.options.tls;
        let options = tcp::Options { call_timeout: self.timeout, ..tcp::Options::default() };
        let cluster = Some(cluster.to_owned());
        let hello = Hello { cluster, from, to: None, purpose: Purpose::Kv, card: None };
        let connection_to = |address: &String| {
            let handshake = Handshake::new(hello.clone(), tls.clone())
                .for_client(self.options.credentials.clone());
            Connection::through(address, options.clone(), Rc::new(handshake))
        };
        members.iter().map(|(server, address)| (*server, connection_to(address))).collect()
    }

    async fn clients(&self, numbers: Range<usize>) -> Result<Vec<KvClient>, ClusterError> {
        let cluster = Cluster::new(self.servers.clone(), self.options.clone());
        let (status, members) = cluster.discover().await?;
        // Retry sooner than a normal client, to measure precisely when the servers are available
        // again.
        let pause = Duration::from_millis(10);
        let timeouts = Patience { operation: self.timeout, pause, ..Patience::default() };
        let mut clients = Vec::new();
        let mut connections = Connections::new();
        for number in numbers {
            let ClientIdLease { client_id, last_op } =
                cluster.ask(async |node| node.lease(context()).await).await?;
            let me = Node::Client(client_id);
            // Every connection to a server is shared by the same number of clients.
            if clients.len().is_multiple_of(self.share.max(1) * members.len()) {
                connections = self.connections(&status.cluster, &members, me);
            }
            let host = RealHost::without_disk(me, 1, HostOptions::default(), false)?;
            let end_for = |(server, connection): (&Server, &Connection<_, _>)| {
                (*server, End::over_tcp(me, Rc::new(|| None), connection.clone()))
            };
            // A client starts with the first server in its list.
            let ends = connections
                .iter()
                .cycle()
                .skip(number % members.len())
                .take(members.len())
                .map(end_for);
            clients.push(KvClient::start_after(host, client_id, last_op, ends, timeouts));
        }
        Ok(clients)
    }
}

impl Store for Native {
    type Client = KvClient;

    async fn connect(&self, clients: Range<usize>) -> anyhow::Result<Vec<KvClient>> {
        self.clients(clients).await.map_err(|error| anyhow::anyhow!("{error}"))
    }
}

impl Client for KvClient {
    async fn operate(&mut self, call: KvCall) -> Result<KvOutcome, OperationError> {
        KvClient::operate(self, call).await.map_err(|error| match error {
            KvError::NoQuorum { .. } => {
                OperationError::refused("no leader with a quorum accepted the request")
            }
            KvError::Unknown { .. } => OperationError::unknown("no server responded"),
            KvError::TooLarge(_) => OperationError::refused("request exceeds the size limit"),
            KvError::Nonsense { .. } => OperationError::unknown("unexpected response"),
        })
    }
}
