//! The servers' native protocol as a store. Each client is a regular [`KvClient`], so its writes
//! are applied at most once.
//!
//! If a server rejects an operation, the client retries on the next server until it gets a result
//! or times out. Errors are therefore rarer than with HTTP, but some operations take longer.

use crate::store::{Client, OperationError, Store};
use futures::{StreamExt, TryStreamExt, stream};
use kv_cluster::handshake::{Handshake, Hello, Purpose};
use kv_cluster::protocol::ClientIdLease;
use kv_cluster::{Cluster, ClusterError, Options};
use kvclient::protocol::{KvEnd, KvRpcRequest, KvRpcResponse};
use kvclient::{KvClient, KvError, Patience};
use labrpc::real::{HostOptions, RealHost};
use labrpc::schema::Node;
use labrpc::tcp::{self, Connection};
use labrpc::{End, Host, context};
use raftlab_types::{KvCall, KvOutcome, Op, Server};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// The shortest delay between a client's attempts.
const MIN_PAUSE: Duration = Duration::from_millis(10);
/// How many client IDs are requested at once.
const CONCURRENT_LEASES: usize = 64;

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

    async fn clients(&self, numbers: Range<usize>) -> Result<Vec<NativeClient>, ClusterError> {
        let cluster = Cluster::new(self.servers.clone(), self.options.clone());
        let (status, members) = cluster.discover().await?;

        // Retry sooner than a normal client, to measure precisely when the servers are available
        // again. But a server has only ten pauses to confirm that it has recovered.
        let start = Instant::now();
        cluster.ask(async |node| node.status(context()).await).await?;
        let pause = start.elapsed().max(MIN_PAUSE);
        let timeouts = Patience { operation: self.timeout, pause, ..Patience::default() };

        let requests =
            numbers.clone().map(|_| cluster.ask(async |node| node.lease(context()).await));
        let leases: Vec<_> =
            stream::iter(requests).buffered(CONCURRENT_LEASES).try_collect().await?;

        let full_check = Rc::new(FullCheck { cluster, last_answer: Mutex::default() });
        let mut clients = Vec::new();
        let mut connections = Connections::new();
        for (number, ClientIdLease { client_id, last_op }) in numbers.zip(leases) {
            let me = Node::Client(client_id);

            // Open new connections after every `share` clients per server, so that all connections
            // are shared by the same number of clients.
            if clients.len().is_multiple_of(self.share.max(1) * members.len()) {
                connections = self.connections(&status.cluster, &members, me);
            }

            let host = RealHost::without_disk(me, 1, HostOptions::default(), false)?;
            let end_for = |(server, connection): (&Server, &Connection<_, _>)| {
                (*server, End::over_tcp(me, Rc::new(|| None), connection.clone()))
            };
            // Rotate the servers to spread the load, because a client starts with the first.
            let mut ends: Vec<_> = connections.iter().map(end_for).collect();
            ends.rotate_left(number % members.len());

            let setup = ClientSetup { host, ends, timeouts };
            let client = setup.start(Op { client_id, op_id: last_op });
            let full_check = full_check.clone();
            clients.push(NativeClient { client, setup, full_check, was_full: false });
        }
        Ok(clients)
    }
}

/// What it takes to start a [`KvClient`].
struct ClientSetup {
    host: Rc<dyn Host>,
    ends: Vec<(Server, KvEnd)>,
    timeouts: Patience,
}

impl ClientSetup {
    /// Starts a client that continues after this operation.
    fn start(&self, last: Op) -> KvClient {
        let ClientSetup { host, ends, timeouts } = self;
        let mut client = KvClient::start_after(
            host.clone(),
            last.client_id,
            last.op_id,
            ends.clone(),
            *timeouts,
        );
        // The wait for a ready server would be a second timeout for the first operation.
        client.assume_ready();
        client
    }
}

impl Store for Native {
    type Client = NativeClient;

    async fn connect(&self, clients: Range<usize>) -> anyhow::Result<Vec<NativeClient>> {
        self.clients(clients).await.map_err(|error| anyhow::anyhow!("{error}"))
    }
}

/// Asks whether the store is full, at most once a second for all clients of a thread.
struct FullCheck {
    cluster: Cluster,
    /// Locked while the cluster is asked, so that other clients wait for that answer.
    last_answer: Mutex<Option<FullAnswer>>,
}

struct FullAnswer {
    is_full: bool,
    received_at: Instant,
}

impl FullCheck {
    async fn is_full(&self) -> bool {
        let mut last_answer = self.last_answer.lock().await;
        if let Some(answer) = &*last_answer
            && answer.received_at.elapsed() <= Duration::from_secs(1)
        {
            return answer.is_full;
        }

        let is_full = self.cluster.is_full().await;
        *last_answer = Some(FullAnswer { is_full, received_at: Instant::now() });
        is_full
    }
}

/// A client of the native protocol.
pub struct NativeClient {
    client: KvClient,
    setup: ClientSetup,
    full_check: Rc<FullCheck>,
    /// Whether the store was full at the last write. Further ones then fail without a timeout.
    was_full: bool,
}

impl Client for NativeClient {
    async fn operate(&mut self, call: KvCall) -> Result<KvOutcome, OperationError> {
        const FULL: &str = "the store is full; delete keys and then run `kv compact`";

        // While the store stays full, refuse writes at once.
        let needs_space = !matches!(call, KvCall::Get { .. } | KvCall::Delete { .. });
        if needs_space && self.was_full {
            self.was_full = Box::pin(self.full_check.is_full()).await;
            if self.was_full {
                return Err(OperationError::refused(FULL));
            }
        }

        let error = match self.client.operate(call).await {
            Ok(outcome) => return Ok(outcome),
            Err(KvError::NoQuorum { .. }) => {
                OperationError::refused("no leader with a quorum accepted the request")
            }
            Err(KvError::Unknown { .. }) => OperationError::unknown("no server responded"),
            Err(KvError::TooLarge(_)) => {
                return Err(OperationError::refused("request exceeds the size limit"));
            }
            Err(KvError::Nonsense { .. }) => {
                return Err(OperationError::unknown("unexpected response"));
            }
        };

        // Start afresh with another server. The client avoids those that had no quorum until they
        // respond promptly, which a distant one may never do.
        self.setup.ends.rotate_left(1);
        self.client = self.setup.start(self.client.last());

        // A full store refuses writes just like one without a quorum, so ask for the cause.
        self.was_full = needs_space && Box::pin(self.full_check.is_full()).await;
        if self.was_full {
            return Err(OperationError { kind: FULL.to_owned(), ..error });
        }
        Err(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvclient::protocol::{Refusal, Response};
    use labrpc::{LocalBoxFuture, Packet, Wire, decode, encode};
    use std::cell::Cell;
    use std::future::{pending, ready};
    use tarpc::client::RpcError;

    /// A server that is too far away to ever report its status in time.
    struct DistantServer {
        is_up: bool,
        has_quorum: Rc<Cell<bool>>,
    }

    impl Wire for DistantServer {
        fn call(
            &self,
            request: Packet<Vec<u8>>,
        ) -> LocalBoxFuture<'static, Result<Packet<Vec<u8>>, RpcError>> {
            if !self.is_up {
                return Box::pin(ready(Err(RpcError::Shutdown)));
            }
            if let Ok(KvRpcRequest::Status {}) = decode(&request.body) {
                return Box::pin(pending());
            }
            let response = if self.has_quorum.get() {
                Response::Done(KvOutcome::Done {})
            } else {
                Response::Refused { why: Refusal::NoQuorum, taken: false }
            };
            let body = encode(&KvRpcResponse::Request(response));
            Box::pin(ready(Ok(Packet { body, ..request })))
        }
    }

    #[test]
    fn a_client_returns_to_distant_servers_that_had_no_quorum() {
        let test = async {
            let me = Node::Client(1);
            let has_quorum = Rc::new(Cell::new(false));
            let ends = [(1, true), (2, true), (3, false)].map(|(number, is_up)| {
                let server = DistantServer { is_up, has_quorum: has_quorum.clone() };
                (Server(number), End::over_wire(me, Rc::new(|| None), Rc::new(server)))
            });
            let host =
                RealHost::without_disk(me, 1, HostOptions::default(), false).expect("a host");
            let operation = Duration::from_millis(300);
            let timeouts = Patience { operation, pause: MIN_PAUSE, ..Patience::default() };
            let setup = ClientSetup { host, ends: ends.into(), timeouts };
            let cluster = Cluster::new(Vec::new(), Options::default());
            let mut client = NativeClient {
                client: setup.start(Op { client_id: 1, op_id: 0 }),
                setup,
                full_check: Rc::new(FullCheck { cluster, last_answer: Mutex::default() }),
                was_full: false,
            };

            let call = KvCall::Delete { key: "k".to_owned() };
            client.operate(call.clone()).await.expect_err("there is no quorum");
            has_quorum.set(true);
            assert_eq!(client.operate(call).await, Ok(KvOutcome::Done {}));
        };
        labrpc::real::run(test).expect("the runtime starts");
    }
}
