//! Client-side access to a cluster: the connections to its servers, and the clients that use them.
//!
//! Invariant: a server that is down or does not respond never blocks a request for long; the next
//! server is tried.

use crate::auth::Credentials;
use crate::handshake::{ANONYMOUS_CLIENT, Handshake, Hello, Purpose};
use crate::protocol::{ClientIdLease, NodeClient, NodeError, NodeRpcClient, NodeStatus};
use crate::rotation::{Rotation, STATUS_TIMEOUT};
use crate::tls::Tls;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use futures::{Stream, StreamExt};
use kvclient::{KvClient, Patience};
use labrpc::real::{HostOptions, RealHost};
use labrpc::schema::Node;
use labrpc::tcp::{self, Connection, Unreachable};
use labrpc::{End, Host, context};
use portable_tokio::time::{Instant, sleep, timeout, timeout_at};
use raftlab_types::Op;
use raftlab_types::Server;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::time::Duration;
use tarpc::client::RpcError;

/// Delay between retry rounds in [`Cluster::send_once`].
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// How long [`Cluster::broadcast`] waits for another response after the most recent one.
const NEXT_RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for [`Cluster::is_full`].
const FULL_CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// Options for connecting to a cluster.
#[derive(Clone, Debug)]
pub struct Options {
    /// The expected cluster name. Servers from any other cluster are rejected.
    pub cluster: Option<String>,
    /// Timeout for a response from one server.
    pub timeout: Duration,
    /// This program's certificate, required by servers that use TLS.
    pub tls: Option<Tls>,
    /// How to log in, if not with the certificate.
    pub credentials: Option<Credentials>,
}

impl Default for Options {
    /// Accepts any cluster and uses a timeout of 5 s.
    fn default() -> Self {
        Options { cluster: None, timeout: Duration::from_secs(5), tls: None, credentials: None }
    }
}

/// Why a request to the cluster failed.
#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    /// No server address is known.
    #[error("no server address given; specify at least one")]
    NoAddress,
    /// Every server failed. Contains each server's address and error.
    #[error("no server responded: {}", .0.iter().map(|(to, why)| format!("{to}: {why}")).collect::<Vec<_>>().join("; "))]
    NoAnswer(Vec<(String, String)>),
    /// The operating system's random number generator failed.
    #[error("cannot generate random numbers: {0}")]
    Host(#[from] io::Error),
}

impl ClusterError {
    /// Returns the error for a write that this server has refused because the store is full. It is
    /// a `NoAnswer` with a fixed text, which `is_store_full` recognizes, because a new variant
    /// would break callers that match on all of them.
    pub(crate) fn store_full(address: &str) -> ClusterError {
        ClusterError::NoAnswer(vec![(address.to_owned(), NodeError::NoSpace.to_string())])
    }

    /// Whether a write was refused because the store is full.
    pub fn is_store_full(&self) -> bool {
        let ClusterError::NoAnswer(reasons) = self else { return false };
        let store_full = NodeError::NoSpace.to_string();
        reasons.iter().any(|(_, reason)| *reason == store_full)
    }
}

/// Connections to the servers of a cluster. Use it inside a `LocalSet`.
pub struct Cluster {
    pub(crate) options: Options,
    pub(crate) rotation: Rotation,
}

/// Returns a user-facing description of a failed call.
pub fn describe_rpc_error(error: &RpcError) -> String {
    match error {
        RpcError::Send(error) => match error.downcast_ref::<Unreachable>() {
            Some(Unreachable { why: cause, .. }) => cause.to_string(),
            None => error.to_string(),
        },
        RpcError::Server(error) => error.detail.clone(),
        RpcError::DeadlineExceeded => "request timed out".to_owned(),
        RpcError::Shutdown | RpcError::Channel(_) => "connection closed by the server".to_owned(),
    }
}

fn no_response_error(reasons: Vec<(String, String)>) -> ClusterError {
    if reasons.is_empty() { ClusterError::NoAddress } else { ClusterError::NoAnswer(reasons) }
}

impl Cluster {
    /// Connects to the cluster at these addresses (`host:port`). One address is enough.
    pub fn new(addresses: Vec<String>, options: Options) -> Cluster {
        let nodes = addresses.into_iter().map(|address| {
            let end = End::over_tcp(
                ANONYMOUS_CLIENT,
                Rc::new(|| None),
                connection(&address, ANONYMOUS_CLIENT, Purpose::Node, &options),
            );
            (address, NodeRpcClient::from(end))
        });
        Cluster { rotation: Rotation::new(nodes.collect()), options }
    }

    /// The configured servers, by address.
    pub fn nodes(&self) -> &[(String, NodeClient)] {
        &self.rotation.nodes
    }

    /// Sends an idempotent request to each server in turn and yields each response with the
    /// server's address. A server that does not respond may still process the request.
    pub fn answers<'a, T: 'a>(
        &'a self,
        request: &'a impl AsyncFn(&NodeClient) -> Result<T, RpcError>,
    ) -> impl Stream<Item = (&'a str, Result<T, RpcError>)> + Unpin {
        self.rotation.ask(request)
    }

    /// Sends an idempotent request to each server in turn until one responds.
    ///
    /// # Errors
    /// Returns an error if no server responds.
    pub async fn ask<T>(
        &self,
        request: impl AsyncFn(&NodeClient) -> Result<T, RpcError>,
    ) -> Result<T, ClusterError> {
        let mut answers = self.answers(&request);
        let mut reasons = Vec::new();
        while let Some((address, answer)) = answers.next().await {
            match answer {
                Ok(answer) => return Ok(answer),
                Err(error) => reasons.push((address.to_owned(), describe_rpc_error(&error))),
            }
        }
        Err(no_response_error(reasons))
    }

    /// Sends an idempotent request to each server in turn until one executes it or rejects it for a
    /// reason that applies to all servers.
    ///
    /// # Errors
    /// Returns an error if no server responds.
    pub async fn request<T>(
        &self,
        request: impl AsyncFn(&NodeClient) -> Result<Result<T, NodeError>, RpcError>,
    ) -> Result<Result<T, NodeError>, ClusterError> {
        let mut answers = self.answers(&request);
        let mut reasons = Vec::new();
        let mut refusal = None;
        while let Some((address, answer)) = answers.next().await {
            match answer {
                // Another server may know the leader.
                Ok(Err(error)) if NodeError::TRY_ANOTHER.contains(&error) => refusal = Some(error),
                Ok(answer) => return Ok(answer),
                Err(error) => reasons.push((address.to_owned(), describe_rpc_error(&error))),
            }
        }
        match refusal {
            Some(error) => Ok(Err(error)),
            None => Err(no_response_error(reasons)),
        }
    }

    /// Sends a non-idempotent request, and stops as soon as a server may have applied it. Servers
    /// that definitely did not apply it are retried until the deadline.
    ///
    /// # Errors
    /// Returns [`NodeError::Unknown`] if the outcome is unknown.
    pub async fn send_once<T>(
        &self,
        deadline: impl Into<std::time::Instant>,
        request: impl AsyncFn(&NodeClient) -> Result<Result<T, NodeError>, RpcError>,
    ) -> Result<T, NodeError> {
        let deadline = Instant::from_std(deadline.into());
        self.try_send_once(deadline, request).await.unwrap_or(Err(NodeError::NoLeader))
    }

    /// Like [`send_once`](Cluster::send_once). The outer error says why no server got the request.
    pub(crate) async fn try_send_once<T>(
        &self,
        deadline: Instant,
        request: impl AsyncFn(&NodeClient) -> Result<Result<T, NodeError>, RpcError>,
    ) -> Result<Result<T, NodeError>, String> {
        let mut reasons = BTreeMap::new();
        let mut refusal = None;
        loop {
            // Probe first: a request to a server that hangs could not be repeated elsewhere.
            let mut probes = self.rotation.probe();
            while let Ok(Some((index, probe))) = timeout_at(deadline, probes.next()).await {
                let (address, node) = &self.nodes()[index];
                let result = match probe {
                    Ok(()) => self.send_to(index, deadline, request(node)).await,
                    Err(error) => Err(error),
                };
                match result {
                    Ok(Err(error)) if NodeError::TRY_ANOTHER.contains(&error) => {
                        refusal = Some(error)
                    }
                    Ok(response) => return Ok(response),
                    Err(error) => _ = reasons.insert(address.as_str(), describe_rpc_error(&error)),
                }
            }
            if Instant::now() + RETRY_DELAY >= deadline {
                return refusal.map(Err).ok_or_else(|| self.timeout_message(&reasons));
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Makes a call to one server. The outer error means that it was never sent.
    async fn send_to<T>(
        &self,
        index: usize,
        deadline: Instant,
        call: impl Future<Output = Result<Result<T, NodeError>, RpcError>>,
    ) -> Result<Result<T, NodeError>, RpcError> {
        // Skip a server that is shutting down: it may close the connection while the request is on
        // its way, which would leave the outcome unknown.
        if self.rotation.is_stopping(index) {
            return Ok(Err(NodeError::Stopping));
        }
        let result = match timeout_at(deadline, call).await {
            Ok(result @ (Ok(_) | Err(RpcError::Send(_)))) => result,
            Ok(Err(_)) | Err(_) => Ok(Err(NodeError::Unknown)),
        };

        // A server that hangs or is cut off must not get the next write too.
        let failed = matches!(result, Err(_) | Ok(Err(NodeError::NoLeader | NodeError::Unknown)));
        self.rotation.set_failed(index, failed);
        if let Ok(Err(NodeError::Stopping)) = result {
            self.rotation.mark_stopping(index);
        }
        result
    }

    /// Lists each server's last error. `reasons` has them by address.
    pub(crate) fn timeout_message(&self, reasons: &BTreeMap<&str, String>) -> String {
        let mut descriptions = Vec::new();
        for (address, _) in self.nodes() {
            let reason = reasons.get(address.as_str()).map_or("request timed out", String::as_str);
            descriptions.push(format!("{address}: {reason}"));
        }
        format!("no server could execute the request: {}", descriptions.join("; "))
    }

    /// Returns every cluster member with an address that this program can reach. Configured
    /// addresses take precedence over those reported by servers.
    ///
    /// # Errors
    /// Returns an error if no server responds.
    pub async fn members(&self) -> Result<BTreeMap<Server, String>, ClusterError> {
        let (_, members) = self.discover().await?;
        Ok(members)
    }

    /// Sends a request to all the given servers concurrently and returns each response or error.
    /// Stops waiting one second after the most recent response.
    pub async fn broadcast<T>(
        &self,
        members: &BTreeMap<Server, String>,
        request: impl AsyncFn(&NodeClient) -> Result<T, RpcError>,
    ) -> BTreeMap<Server, Result<T, String>> {
        let mut requests = FuturesUnordered::new();
        let mut results = BTreeMap::new();
        let request = &request;
        for (&server, address) in members {
            let connection = Cluster::new(vec![address.clone()], self.options.clone());
            requests.push(async move {
                let (_, node) = &connection.nodes()[0];
                (server, request(node).await.map_err(|error| describe_rpc_error(&error)))
            });
            results.insert(server, Err("no response (other servers did respond)".to_owned()));
        }

        // Wait for the first response as long as it takes, but only briefly for each further one.
        while !results.values().any(Result::is_ok)
            && let Some((server, result)) = requests.next().await
        {
            results.insert(server, result);
        }
        while let Ok(Some((server, result))) = timeout(NEXT_RESPONSE_TIMEOUT, requests.next()).await
        {
            results.insert(server, result);
        }
        results
    }

    /// Whether the cluster reports within two seconds that it refuses writes for lack of memory or
    /// disk space. A [`KvClient`] reports these refusals as the lack of a quorum.
    pub async fn is_full(&self) -> bool {
        timeout(FULL_CHECK_TIMEOUT, self.reports_full()).await.unwrap_or(false)
    }

    /// Whether any member has reached its memory quota, or the leader's disk is nearly full.
    async fn reports_full(&self) -> bool {
        let Ok((status, members)) = self.discover().await else { return false };
        let Some(leader) = status.leader else { return false };

        let responses = self.broadcast(&members, async |node| node.checks(context()).await).await;
        for (server, checks) in responses {
            for check in checks.unwrap_or_default() {
                if check.is_quota_reached() || (server == leader && check.fails("disk")) {
                    return true;
                }
            }
        }
        false
    }

    /// Returns the status of one server that knows the leader, and the members as in
    /// [`members`](Cluster::members).
    ///
    /// # Errors
    /// Returns an error if no server responds.
    pub async fn discover(&self) -> Result<(NodeStatus, BTreeMap<Server, String>), ClusterError> {
        let started = Instant::now();

        // Prefer a server that knows the leader, because a removed or isolated one may list members
        // that no longer exist. If there is none, accept any status.
        let with_leader = self.request(async |node| {
            let status = node.status(context()).await?;
            if status.leader.is_none() || status.removed {
                return Ok(Err(NodeError::NoLeader));
            }
            Ok(Ok(status))
        });
        let status = match with_leader.await? {
            Ok(status) => status,
            Err(_) => self.ask(async |node| node.status(context()).await).await?,
        };

        // An address that takes noticeably longer than the first response is considered
        // unresponsive.
        let members = self.locate(&status, started.elapsed() + STATUS_TIMEOUT).await;
        Ok((status, members))
    }

    /// Returns the members in a status, at their configured addresses if they respond there in
    /// time.
    pub(crate) async fn locate(
        &self,
        node_status: &NodeStatus,
        max_wait: Duration,
    ) -> BTreeMap<Server, String> {
        let mut members: BTreeMap<_, _> = node_status
            .members
            .iter()
            .map(|member| (member.server, member.address.clone()))
            .collect();

        // Ask the configured addresses that no member has reported which server is behind them.
        let unknown_nodes = self
            .nodes()
            .iter()
            .filter(|(address, _)| !members.values().any(|member| member == address));
        let statuses = join_all(unknown_nodes.map(async |(address, node)| {
            let status = timeout(max_wait, node.status(context())).await.ok()?.ok()?;
            Some((address, status))
        }))
        .await;
        for (address, status) in statuses.into_iter().flatten() {
            if status.cluster == node_status.cluster {
                members.insert(status.server, address.clone());
            }
        }
        members
    }

    /// Returns a client with its own ID. Each of its operations is applied at most once, regardless
    /// of failures.
    ///
    /// # Errors
    /// Returns an error if no server responds.
    pub async fn client(&self, timeouts: Patience) -> Result<KvClient, ClusterError> {
        let (status, members) = self.discover().await?;
        let lease = self.ask(async |node| node.lease(context()).await).await?;
        // The client tries the servers in order, so put the one that just responded first, and
        // unresponsive ones last.
        let mut members: Vec<_> = members.iter().collect();
        members.sort_by_key(|(server, address)| {
            (**server != status.server, self.rotation.is_unresponsive(address))
        });
        Ok(self.client_for(&status, lease, members, timeouts)?)
    }

    /// Returns a client of the cluster that this status describes. It tries the servers in the
    /// given order.
    pub(crate) fn client_for(
        &self,
        status: &NodeStatus,
        lease: ClientIdLease,
        members: Vec<(&Server, &String)>,
        timeouts: Patience,
    ) -> io::Result<KvClient> {
        let host = RealHost::without_disk(
            Node::Client(lease.client_id),
            1,
            HostOptions::default(),
            false,
        )?;
        Ok(self.client_with_host(host, status, lease, members, timeouts))
    }

    /// Like [`client_for`](Cluster::client_for), on the given host.
    pub(crate) fn client_with_host(
        &self,
        host: Rc<dyn Host>,
        status: &NodeStatus,
        lease: ClientIdLease,
        members: Vec<(&Server, &String)>,
        timeouts: Patience,
    ) -> KvClient {
        // A member's address may since have been reused by a server in another cluster, which must
        // not receive the writes. A cluster that has not been bootstrapped yet has no fixed name,
        // because it may be restored from a backup.
        let is_new = status.last_index == 0;
        let cluster =
            if is_new { self.options.cluster.clone() } else { Some(status.cluster.clone()) };
        let options = Options { cluster, ..self.options.clone() };
        client_on(host, lease, members, timeouts, &options)
    }

    /// Stops a client whose operations have all succeeded, and releases its ID and server-side
    /// session. Otherwise, every program that makes a single write would leak a session.
    pub async fn release_client(&self, client: KvClient) {
        let Op { client_id, op_id: last_op } = client.last();
        client.stop();
        // If the request is lost or reaches a server that did not assign the ID, the ID is simply
        // not reused.
        let _ = self
            .ask(async |node| node.give_back(context(), ClientIdLease { client_id, last_op }).await)
            .await;
    }

    /// Returns a client on the given host, which may record a trace. The client tries the servers
    /// in the given order.
    pub fn client_on<'a>(
        &self,
        host: Rc<dyn Host>,
        lease: ClientIdLease,
        members: impl IntoIterator<Item = (&'a Server, &'a String)>,
        timeouts: Patience,
    ) -> KvClient {
        client_on(host, lease, members, timeouts, &self.options)
    }
}

/// Returns a client that tries these servers in the given order.
fn client_on<'a>(
    host: Rc<dyn Host>,
    lease: ClientIdLease,
    members: impl IntoIterator<Item = (&'a Server, &'a String)>,
    timeouts: Patience,
    options: &Options,
) -> KvClient {
    let me = Node::Client(lease.client_id);
    let stamps = host.recorder().stamps();
    let ends = members.into_iter().map(|(server, address)| {
        (*server, End::over_tcp(me, stamps.clone(), connection(address, me, Purpose::Kv, options)))
    });
    KvClient::start_after(host, lease.client_id, lease.last_op, ends, timeouts)
}

/// Returns a connection for the given purpose.
fn connection<Req, Resp>(
    address: &str,
    from: Node,
    purpose: Purpose,
    options: &Options,
) -> Connection<Req, Resp> {
    let handshake = Handshake::new(client_hello(from, purpose, options), options.tls.clone());
    Connection::through(
        address,
        tcp_options(options),
        Rc::new(handshake.for_client(options.credentials.clone())),
    )
}

pub(crate) fn client_hello(from: Node, purpose: Purpose, options: &Options) -> Hello {
    Hello { cluster: options.cluster.clone(), from, to: None, purpose, card: None }
}

pub(crate) fn tcp_options(options: &Options) -> tcp::Options {
    tcp::Options {
        connect_timeout: options.timeout,
        call_timeout: options.timeout,
        ..tcp::Options::default()
    }
}
