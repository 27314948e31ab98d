//! The connection to the cluster, and the requests that several commands share.

use crate::Failure;
use kv_cluster::protocol::{Consistency, NodeError};
use kv_cluster::{NodeClient, Options, StoreClient, resolve_server_name};
use kvclient::{KvClient, KvError, Patience};
use labrpc::context;
use raftlab_types::{KvCall, KvOutcome, Server};
use std::ops::Deref;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// The store's client, with what only this program needs.
pub(crate) struct Requester {
    pub(crate) store: StoreClient,
    /// The directory for the trace, if one is written.
    pub(crate) trace: Option<PathBuf>,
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
            notify: |message| eprintln!("{message}"),
            ..StoreClient::new(servers, options)
        };
        Requester { store, trace: None }
    }

    /// Returns whether a majority of the servers is available. If not, a stale read may miss
    /// committed writes.
    pub(crate) async fn has_majority(&self) -> bool {
        // Read an arbitrary key. A majority must confirm the read, even if it ends in a denial.
        let strong_read = async |node: &NodeClient| {
            node.read(context(), "any".to_owned(), Consistency::Strong).await
        };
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
        let attempt = self.timeout.min(Patience::default().attempt);
        Patience { attempt, operation: self.timeout, ..Patience::default() }
    }

    /// Applies a write at most once. Returns false if it changed nothing: a comparison failed, or
    /// an appended value would exceed one megabyte.
    pub(crate) async fn write(&self, call: KvCall) -> Result<bool, Failure> {
        let deadline = Instant::now() + self.timeout;
        let result = match &self.trace {
            Some(folder) => {
                Ok(self.cluster.operate_traced(call.clone(), self.timeouts(), folder).await?)
            }
            None => self.write_once(&call).await,
        };

        let outcome = match result {
            Ok(outcome) => self.explain(outcome).await?,
            Err(error) if error.is_store_full() => {
                return Err(Failure::Cluster(NodeError::NoSpace.to_string()));
            }
            // The write was not sent. Fall back to an ordinary client, which tries every server.
            Err(error) => {
                let mut client = self.client_until(deadline, Some(error.to_string())).await?;
                let outcome = self.explain(client.operate(call.clone()).await).await?;
                if outcome != (KvOutcome::Unknown {}) {
                    self.cluster.release_client(client).await;
                }
                outcome
            }
        };

        match outcome {
            KvOutcome::Done {} => Ok(true),
            KvOutcome::Swapped { swapped } => Ok(swapped),
            actual => {
                Err(KvError::Nonsense { call: call.to_string(), got: actual.to_string() }.into())
            }
        }
    }

    /// Sends a write to the first server that accepts a connection. Unlike an ordinary client,
    /// this learns at once if the store is full. It leaves most of the timeout for such a client.
    async fn write_once(
        &self,
        call: &KvCall,
    ) -> Result<Result<KvOutcome, KvError>, kv_cluster::ClusterError> {
        let deadline = Instant::now() + self.timeout / 4;
        let mut result = self.cluster.write_once(call, self.timeouts()).await;
        for _ in 1..self.cluster.nodes().len() {
            let was_not_sent = result.as_ref().is_err_and(|error| !error.is_store_full());
            if !was_not_sent || Instant::now() >= deadline {
                break;
            }
            result = self.cluster.write_once(call, self.timeouts()).await;
        }
        result
    }

    /// Reads a key as a traced client, if a trace is written. Returns the value if the response is
    /// exact: the protocol has only text, which is empty for a missing key.
    pub(crate) async fn traced_get(&self, key: &[u8]) -> Result<Option<String>, Failure> {
        let (Some(folder), Ok(key)) = (&self.trace, std::str::from_utf8(key)) else {
            return Ok(None);
        };
        let call = KvCall::Get { key: key.to_owned() };
        let is_exact =
            |value: &str| !value.is_empty() && !value.contains(char::REPLACEMENT_CHARACTER);
        Ok(match self.cluster.operate_traced(call, self.timeouts(), folder).await?? {
            KvOutcome::Value { value } if is_exact(&value) => Some(value),
            _ => None,
        })
    }

    /// Converts the result of a write, and names a full store as the cause of a refusal.
    pub(crate) async fn explain<T>(&self, result: Result<T, KvError>) -> Result<T, Failure> {
        let full = NodeError::NoSpace;
        match result {
            Err(KvError::NoQuorum { .. }) if self.cluster.is_full().await => {
                Err(Failure::Cluster(full.to_string()))
            }
            Err(error @ KvError::Unknown { .. }) if self.cluster.is_full().await => {
                Err(Failure::Cluster(format!("{error}. Also, {full}")))
            }
            result => Ok(result?),
        }
    }

    /// Returns a client whose writes are applied at most once.
    pub(crate) async fn client(&self) -> Result<KvClient, Failure> {
        self.client_until(Instant::now() + self.timeout, None).await
    }

    /// `last_error` is the error to report if no attempt ends in time.
    async fn client_until(
        &self,
        deadline: Instant,
        mut last_error: Option<String>,
    ) -> Result<KvClient, Failure> {
        loop {
            match timeout_at(deadline, self.cluster.client(self.timeouts())).await {
                Ok(Ok(client)) => return Ok(client),
                // If this attempt used up the time, report the earlier error, which says more.
                Ok(Err(_)) if Instant::now() >= deadline && last_error.is_some() => {}
                Ok(Err(error)) => last_error = Some(error.to_string()),
                Err(_) => {}
            }

            // Give up if there is no time for another attempt.
            if Instant::now() + RETRY_DELAY >= deadline {
                return Err(Failure::Cluster(last_error.unwrap_or_else(|| self.timeout_message())));
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    fn timeout_message(&self) -> String {
        let addresses: Vec<_> =
            self.cluster.nodes().iter().map(|(address, _)| address.as_str()).collect();
        format!("no server responded in time: {}", addresses.join(", "))
    }
}
