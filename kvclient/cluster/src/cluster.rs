//! Client-side access to a cluster: the connections to its servers, and the clients that use them.
//!
//! Invariant: a server that is down or does not respond never blocks a request for long; the next
//! server is tried.

use crate::auth::Credentials;
use crate::expiries::Expiries;
use crate::handshake::{ANONYMOUS_CLIENT, Handshake, Hello, Purpose};
use crate::probe::STATUS_TIMEOUT;
use crate::protocol::{ClientIdLease, NodeClient, NodeError, NodeRpcClient, NodeStatus};
use crate::refusal::{AttemptError, Failures, RequestError, describe_rpc_error};
use crate::rotation::Rotation;
use crate::timeouts::{RESPONSE_TIMEOUT, cutoff};
use crate::tls::Tls;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use futures::{Stream, StreamExt};
use kvclient::{KvClient, Patience};
use labrpc::real::{HostOptions, RealHost};
use labrpc::schema::Node;
use labrpc::tcp::{self, Connection};
use labrpc::{End, Host, context};
use portable_tokio::time::{Instant, timeout, timeout_at};
use raftlab_types::Op;
use raftlab_types::Server;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::time::Duration;
use tarpc::client::RpcError;

/// Delay before a server is tried again in [`Cluster::send_once`].
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// How long to wait for the other servers once one has responded.
pub(crate) const NEXT_RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for [`Cluster::is_full`].
const FULL_CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// Options for connecting to a cluster.
#[derive(Clone, Debug)]
pub struct Options {
    /// The expected cluster name. Servers from any other cluster are rejected.
    pub cluster: Option<String>,
    /// Timeout for a request, from connecting to its last retry.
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
    /// Whether a write was refused because the store is full.
    // That is a `NoAnswer` with a fixed text, because a new variant would break callers that match
    // on all of them.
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
    /// The time by which all requests end, whatever their timeout.
    pub(crate) shared_deadline: Cell<Option<Instant>>,
    /// Whether that deadline applies only until the cluster has executed a request.
    pub(crate) is_deadline_for_connecting: Cell<bool>,
    pub(crate) expiries: Expiries,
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
        let rotation = Rotation::new(nodes.collect(), options.timeout);
        Cluster {
            rotation,
            options,
            shared_deadline: Cell::default(),
            is_deadline_for_connecting: Cell::default(),
            expiries: Expiries::default(),
        }
    }

    fn deadline(&self) -> Instant {
        self.deadline_after(self.options.timeout)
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
        let attempt = async move |index| request(self.rotation.node(index)).await;
        self.rotation.attempts(attempt, None).map(|(index, answer)| {
            let (address, _) = &self.nodes()[index];
            (address.as_str(), answer)
        })
    }

    /// Sends an idempotent request to each server in turn until one responds.
    ///
    /// # Errors
    /// Returns an error if no server responds.
    pub async fn ask<T>(
        &self,
        request: impl AsyncFn(&NodeClient) -> Result<T, RpcError>,
    ) -> Result<T, ClusterError> {
        self.ask_until(self.deadline(), request).await
    }

    pub(crate) async fn ask_until<T>(
        &self,
        deadline: Instant,
        request: impl AsyncFn(&NodeClient) -> Result<T, RpcError>,
    ) -> Result<T, ClusterError> {
        let attempt = async |index| Ok(request(self.rotation.node(index)).await?);
        let result = self.retry(deadline, attempt, |failures| failures.are_complete()).await;
        result.map_err(|error| self.error(error))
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
        let refusal = Cell::new(None);
        let attempt = async |index| match request(self.rotation.node(index)).await? {
            // Another server may know the leader.
            Err(error) if NodeError::TRY_ANOTHER.contains(&error) => {
                refusal.set(Some(error.clone()));
                Err(error.into())
            }
            answer => Ok(answer),
        };
        let result = self.try_each(self.deadline(), RESPONSE_TIMEOUT, attempt).await;
        result.or_else(|error| refusal.take().map(Err).ok_or_else(|| self.error(error)))
    }

    /// Like [`retry`](Cluster::retry), but gives up once every server has failed. If one has
    /// refused, it waits at most `max_wait` for those that are silent.
    pub(crate) async fn try_each<T>(
        &self,
        deadline: Instant,
        max_wait: Duration,
        attempt: impl AsyncFn(usize) -> Result<T, AttemptError>,
    ) -> Result<T, RequestError<'_>> {
        let cutoff = cutoff(deadline, max_wait);
        let give_up = |failures: &Failures<'_>| {
            failures.are_complete() || (failures.refusal().is_some() && Instant::now() >= cutoff)
        };
        self.retry(deadline, attempt, give_up).await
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
        // Probe first: a request to a server that hangs could not be repeated elsewhere.
        let probe = async |index| {
            if self.rotation.has_responded(index) {
                return Ok(());
            }
            self.rotation.node(index).status(context()).await.map(drop)
        };
        let mut probes = self.rotation.attempts(&probe, Some(RETRY_DELAY));

        let mut failures = Failures::new(self.nodes());
        // A request that is sent at the deadline would have an unknown outcome for nothing.
        while let Ok(Some((index, probe))) = timeout_at(deadline, probes.next()).await
            && Instant::now() < deadline
        {
            let result = match probe {
                Ok(()) => self.send_to(index, deadline, request(self.rotation.node(index))).await,
                Err(error) => Err(error),
            };
            let error = match result {
                Ok(Ok(answer)) => return Ok(Ok(answer)),
                Ok(Err(error)) => AttemptError::Refused(error),
                Err(error) => error.into(),
            };
            match error {
                AttemptError::Refused(error) if !NodeError::TRY_ANOTHER.contains(&error) => {
                    return Ok(Err(error));
                }
                error => failures.record(index, error),
            }
        }
        failures.refusal().map(Err).ok_or_else(|| failures.message())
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
    /// Stops waiting at most one second after the most recent response.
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
            results.insert(server, Err("no response in time".to_owned()));
        }

        // Wait for the first response until the deadline, but only briefly for each further one.
        let deadline = self.deadline();
        let mut limit = deadline;
        while let Ok(Some((server, result))) = timeout_at(limit, requests.next()).await {
            if result.is_ok() {
                limit = cutoff(deadline, NEXT_RESPONSE_TIMEOUT);
            }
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
        self.discover_until(self.deadline()).await
    }

    pub(crate) async fn discover_until(
        &self,
        deadline: Instant,
    ) -> Result<(NodeStatus, BTreeMap<Server, String>), ClusterError> {
        let started = Instant::now();

        // Prefer a server that knows the leader, because a removed or isolated one may list members
        // that no longer exist. If there is none, accept any status.
        let any_status = Cell::new(None);
        let attempt = async |index| {
            let status = self.rotation.node(index).status(context()).await?;
            if status.leader.is_some() && !status.removed {
                return Ok(status);
            }
            any_status.set(any_status.take().or(Some(status)));
            Err(NodeError::NoLeader.into())
        };
        let status = match self.try_each(deadline, NEXT_RESPONSE_TIMEOUT, attempt).await {
            Ok(status) => status,
            Err(error) => any_status.take().ok_or_else(|| self.error(error))?,
        };

        let members = self.locate(&status, started.elapsed(), deadline).await;
        Ok((status, members))
    }

    /// Returns the members in a status, at their configured addresses if they respond there in
    /// time: not noticeably later than the status did, which took `latency`.
    pub(crate) async fn locate(
        &self,
        node_status: &NodeStatus,
        latency: Duration,
        deadline: Instant,
    ) -> BTreeMap<Server, String> {
        let cutoff = cutoff(deadline, latency + STATUS_TIMEOUT);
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
            let status = timeout_at(cutoff, node.status(context())).await.ok()?.ok()?;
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
        let deadline = self.deadline();
        let (status, members) = self.discover_until(deadline).await?;
        let lease = self.ask_until(deadline, async |node| node.lease(context()).await).await?;
        // The client tries the servers in order, so put the one that just responded first, and
        // unresponsive ones last.
        let mut members: Vec<_> = members.iter().collect();
        members.sort_by_key(|(server, address)| {
            (**server != status.server, self.rotation.is_unresponsive(address))
        });
        let host = RealHost::without_disk(
            Node::Client(lease.client_id),
            1,
            HostOptions::default(),
            false,
        )?;
        Ok(self.client_with_host(host, &status, lease, members, timeouts))
    }

    /// Returns a client of the cluster that this status describes. It tries the servers in the
    /// given order.
    pub(crate) fn client_with_host(
        &self,
        host: Rc<dyn Host>,
        status: &NodeStatus,
        lease: ClientIdLease,
        members: Vec<(&Server, &String)>,
        timeouts: Patience,
    ) -> KvClient {
        client_on(host, lease, members, timeouts, &self.member_options(status))
    }

    /// Returns the options for connecting to the members that a status lists.
    pub(crate) fn member_options(&self, status: &NodeStatus) -> Options {
        // A member's address may since have been reused by a server in another cluster, which must
        // not receive the writes. A cluster that has not been bootstrapped yet has no fixed name,
        // because it may be restored from a backup.
        let is_new = status.last_index == 0;
        let cluster =
            if is_new { self.options.cluster.clone() } else { Some(status.cluster.clone()) };
        Options { cluster, ..self.options.clone() }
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
pub(crate) fn connection<Req, Resp>(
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
