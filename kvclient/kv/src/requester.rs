//! The connection to the cluster, and the requests that several commands share.

use crate::Failure;
use crate::show::note;
use futures::future::try_join_all;
use kv_cluster::protocol::{Consistency, NodeError};
use kv_cluster::{ClusterError, NodeClient, Options, StoreClient, resolve_server_name};
use kvclient::{KvClient, KvError, Patience};
use labrpc::context;
use raftlab_types::{KvCall, KvOutcome, Server};
use std::cell::Cell;
use std::ops::Deref;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The store's client, with what only this program needs.
pub(crate) struct Requester {
    pub(crate) store: StoreClient,
    /// The directory for the trace, if one is written.
    pub(crate) trace: Option<PathBuf>,
    /// Whether an operation has been traced.
    pub(crate) has_traced: Cell<bool>,
    /// Whether a failure must be reported at once, because a lease is then about to expire.
    pub(crate) holds_lease: Cell<bool>,
}

impl Deref for Requester {
    type Target = StoreClient;

    fn deref(&self) -> &StoreClient {
        &self.store
    }
}

/// How long a cluster may take to elect a leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(3);
/// Delay between retry rounds.
const RETRY_DELAY: Duration = Duration::from_millis(100);

impl Requester {
    pub(crate) fn new(servers: Vec<String>, options: Options) -> Requester {
        let store = StoreClient {
            notify: |message| note!("{message}"),
            ..StoreClient::new(servers, options)
        };
        Requester {
            store,
            trace: None,
            has_traced: Cell::new(false),
            holds_lease: Cell::new(false),
        }
    }

    /// Returns a requester with the same servers, login and deadline.
    pub(crate) fn with_new_connections(&self) -> Requester {
        self.with_servers(self.cluster.nodes().iter().map(|(address, _)| address.clone()).collect())
    }

    fn with_servers(&self, addresses: Vec<String>) -> Requester {
        let other =
            Requester::new(addresses, Options { timeout: self.timeout, ..self.options.clone() });
        other.set_time_left(self.cluster.time_left());
        other
    }

    /// Waits until a member knows a leader. This completes connecting for a command whose requests
    /// use other connections.
    pub(crate) async fn wait_for_leader(&self) -> Result<(), Failure> {
        let members = self.connect(async || self.cluster.members().await).await?;
        let has_leader = async |node: &NodeClient| {
            let status = node.status(context()).await?;
            Ok(status.leader.ok_or(NodeError::NoLeader))
        };
        self.with_servers(members.into_values().collect()).ask(has_leader).await?;
        self.cluster.mark_connected();
        Ok(())
    }

    /// Returns whether a majority of the servers is available. If not, a stale read may miss
    /// committed writes.
    pub(crate) async fn has_majority(&self, readable_prefix: &[u8]) -> bool {
        // Read an arbitrary key. A majority must confirm the read, even if it ends in a denial.
        let key = format!("{}any", String::from_utf8_lossy(readable_prefix));
        let strong_read =
            async |node: &NodeClient| node.read(context(), key.clone(), Consistency::Strong).await;
        let response = timeout(ELECTION_TIMEOUT, self.cluster.request(strong_read)).await;
        let Ok(Ok(result)) = response else { return false };
        matches!(result, Ok(_) | Err(NodeError::Auth(_)))
    }

    /// Resolves a server name from the command line.
    pub(crate) async fn resolve_server(&self, name: &str) -> Result<Server, Failure> {
        // Only names that contain a separator, such as `kv-0`, can use zero-based numbering.
        let members = if name.contains(['-', '_']) {
            let discovered = self.cluster.discover().await;
            let (status, _) = discovered.map_err(|error| Failure::Cluster(error.to_string()))?;
            status.members
        } else {
            Vec::new()
        };
        resolve_server_name(name, &members).ok_or_else(|| {
            Failure::Usage(format!(
                "unknown server `{}`; expected a name from `kv status`, for example s4",
                name.escape_debug()
            ))
        })
    }

    pub(crate) async fn resolve_servers(&self, names: &[String]) -> Result<Vec<Server>, Failure> {
        let mut servers = Vec::new();
        for name in names {
            servers.push(self.resolve_server(name).await?);
        }
        Ok(servers)
    }

    fn timeouts(&self) -> Patience {
        Patience { operation: self.timeout, ..Patience::default() }
    }

    /// Applies a write at most once. Returns false if it changed nothing: a comparison failed, or
    /// an appended value would exceed one megabyte.
    pub(crate) async fn write(&self, call: KvCall) -> Result<bool, Failure> {
        let write = async {
            match &self.trace {
                Some(folder) => {
                    self.has_traced.set(true);
                    self.cluster.operate_traced(call.clone(), self.timeouts(), folder).await
                }
                None => {
                    self.connect(async || self.cluster.write_once(&call, self.timeouts()).await)
                        .await
                }
            }
        };
        let has_failed = |result: &Result<_, _>| matches!(result, Ok(Err(_)));
        let (result, is_full) =
            self.diagnose(write, has_failed, async || self.cluster.is_full().await).await;
        let outcome = result?.map_err(|error| write_failure(error, is_full == Some(true)))?;

        match outcome {
            KvOutcome::Done {} => Ok(true),
            KvOutcome::Swapped { swapped } => Ok(swapped),
            actual => {
                Err(KvError::Nonsense { call: call.to_string(), got: actual.to_string() }.into())
            }
        }
    }

    /// Reads a key as a traced client, if a trace is written. Returns the value if the response is
    /// exact: the protocol has only text, which is empty for a missing key.
    pub(crate) async fn traced_get(&self, key: &[u8]) -> Result<Option<String>, Failure> {
        let (Some(folder), Ok(key)) = (&self.trace, std::str::from_utf8(key)) else {
            return Ok(None);
        };
        self.has_traced.set(true);
        let call = KvCall::Get { key: key.to_owned() };
        let is_exact =
            |value: &str| !value.is_empty() && !value.contains(char::REPLACEMENT_CHARACTER);
        Ok(match self.cluster.operate_traced(call, self.timeouts(), folder).await?? {
            KvOutcome::Value { value } if is_exact(&value) => Some(value),
            _ => None,
        })
    }

    /// Converts the error of a write, and names a full store as the cause of a refusal.
    pub(crate) async fn explain(&self, error: KvError) -> Failure {
        write_failure(error, self.cluster.is_full().await)
    }

    /// Returns clients whose writes are applied at most once.
    pub(crate) async fn clients(&self, count: usize) -> Result<Vec<KvClient>, Failure> {
        let create =
            async || try_join_all((0..count).map(|_| self.cluster.client(self.timeouts()))).await;
        let mut clients = self.connect(create).await?;
        self.wait_for_leader().await?;
        // Otherwise each would wait for a server again, with a timeout of its own.
        clients.iter_mut().for_each(KvClient::assume_ready);
        Ok(clients)
    }

    /// Repeats a step that fails if no server accepts the client, until the deadline.
    async fn connect<T>(
        &self,
        step: impl AsyncFn() -> Result<T, ClusterError>,
    ) -> Result<T, Failure> {
        let deadline = self.deadline_after(self.timeout);
        let mut last_error = None;
        loop {
            let error = match step().await {
                Ok(result) => return Ok(result),
                Err(error) if error.is_store_full() => {
                    return Err(Failure::Cluster(NodeError::NoSpace.to_string()));
                }
                // If this attempt used up the time, report the earlier error, which says more.
                Err(error) if Instant::now() >= deadline => last_error.unwrap_or(error),
                Err(error) => error,
            };
            if Instant::now() + RETRY_DELAY >= deadline {
                return Err(Failure::Cluster(error.to_string()));
            }
            last_error = Some(error);
            sleep(RETRY_DELAY).await;
        }
    }
}

fn write_failure(error: KvError, is_full: bool) -> Failure {
    let full = NodeError::NoSpace;
    match error {
        KvError::NoQuorum { .. } if is_full => Failure::Cluster(full.to_string()),
        KvError::Unknown { .. } if is_full => Failure::Cluster(format!("{error}. Also, {full}")),
        error => error.into(),
    }
}
