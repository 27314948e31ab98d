//! Sends requests to the cluster until a server executes them or the timeout expires.

use crate::Failure;
use futures::StreamExt;
use kv_cluster::protocol::{Consistency, NodeError};
use kv_cluster::{Cluster, NodeClient, Options, describe_rpc_error, resolve_server_name};
use kv_store::auth::AuthError;
use kvclient::{KvClient, KvError, Patience};
use labrpc::context;
use raftlab_types::{KvCall, KvOutcome, Server};
use std::collections::BTreeMap;
use std::time::Duration;
use tarpc::client::RpcError;
use tokio::time::{Instant, timeout, timeout_at};

/// A cluster and the timeout for requests to it.
pub(crate) struct Requester {
    pub(crate) cluster: Cluster,
    pub(crate) options: Options,
    pub(crate) timeout: Duration,
}

/// How long a cluster may take to elect a leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for a response from one server.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay between retry rounds.
const RETRY_DELAY: Duration = Duration::from_millis(100);

impl Requester {
    pub(crate) fn new(servers: Vec<String>, options: Options) -> Requester {
        let timeout = options.timeout;
        // Leave time for the other servers if one does not respond.
        let options = Options { timeout: timeout.min(RESPONSE_TIMEOUT), ..options };
        Requester { cluster: Cluster::new(servers, options.clone()), options, timeout }
    }

    /// Sends an idempotent request to each server in turn, for as many rounds as needed, until one executes it.
    pub(crate) async fn ask<T>(
        &self,
        question: impl AsyncFn(&NodeClient) -> Result<Result<T, NodeError>, RpcError>,
    ) -> Result<T, Failure> {
        Ok(self.ask_with_retries(question, usize::MAX).await?.expect("retry rounds are unlimited"))
    }

    /// Like [`ask`](Self::ask), for calls that older servers do not support. Those servers close the connection
    /// instead. Returns `None` if only older servers respond.
    pub(crate) async fn ask_if_supported<T>(
        &self,
        question: impl AsyncFn(&NodeClient) -> Result<Result<T, NodeError>, RpcError>,
    ) -> Result<Option<T>, Failure> {
        // A restarting server also closes the connection, but it would not do so in two separate rounds.
        self.ask_with_retries(question, 2).await
    }

    /// Retries the request until a server executes it, or until `max_closed_rounds` rounds have failed because servers
    /// closed the connection.
    async fn ask_with_retries<T>(
        &self,
        question: impl AsyncFn(&NodeClient) -> Result<Result<T, NodeError>, RpcError>,
        max_closed_rounds: usize,
    ) -> Result<Option<T>, Failure> {
        let end = Instant::now() + self.timeout;
        // The timeout may expire in the middle of a round, so keep the errors from earlier rounds.
        let (mut reasons, mut hung_up) = (BTreeMap::new(), 0);
        loop {
            let (mut answers, mut hangs_up, mut refuses) = (self.cluster.answers(&question), false, false);
            while let Ok(Some((address, answer))) = timeout_at(end, answers.next()).await {
                let why = match answer {
                    Ok(Ok(answer)) => return Ok(Some(answer)),
                    Ok(Err(why @ (NodeError::Invalid(_) | NodeError::TooLarge(_) | NodeError::Auth(_)))) => {
                        return Err(Failure::Usage(why.to_string()));
                    }
                    Ok(Err(why @ NodeError::NoSpace)) => return Err(Failure::Cluster(why.to_string())),
                    Ok(Err(why)) => {
                        refuses = true;
                        why.to_string()
                    }
                    Err(why) => {
                        hangs_up |= matches!(why, RpcError::Shutdown | RpcError::Channel(_));
                        describe_rpc_error(&why)
                    }
                };
                reasons.insert(address, why);
            }
            hung_up += usize::from(hangs_up && !refuses);
            if hung_up == max_closed_rounds {
                return Ok(None);
            }
            if Instant::now() + RETRY_DELAY >= end {
                let reason = |(address, _): &(String, _)| {
                    let why = reasons.get(address.as_str()).map_or("request timed out", String::as_str);
                    format!("{address}: {why}")
                };
                let reasons: Vec<_> = self.cluster.nodes().iter().map(reason).collect();
                return Err(Failure::Cluster(format!(
                    "no server could execute the request: {}",
                    reasons.join("; ")
                )));
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Retries a request until the cluster responds, no matter how long it is unavailable. Intended for resumable
    /// requests.
    pub(crate) async fn retry_forever<T>(
        &self,
        question: impl AsyncFn() -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let mut said = false;
        loop {
            match question().await {
                Err(Failure::Cluster(why)) => {
                    if !std::mem::replace(&mut said, true) {
                        eprintln!("{why}. Retrying until a server responds");
                    }
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                answer => return answer,
            }
        }
    }

    /// Returns whether a majority of the servers is available. If not, a stale read may miss committed writes.
    pub(crate) async fn has_majority(&self) -> bool {
        // A denial is also confirmed by a majority.
        let strong =
            async |node: &NodeClient| node.read(context(), "any".to_owned(), Consistency::Strong).await;
        timeout(ELECTION_TIMEOUT, self.cluster.request(strong))
            .await
            .is_ok_and(|read| matches!(read, Ok(Ok(_) | Err(NodeError::Auth(_)))))
    }

    /// Resolves a server name from the command line.
    pub(crate) async fn resolve_server(&self, name: &str) -> Result<Server, Failure> {
        // Only names that contain a separator, such as `kv-0`, can use zero-based numbering.
        let members = if name.contains(['-', '_']) {
            self.cluster.discover().await.map_err(|why| Failure::Cluster(why.to_string()))?.0.members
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

    fn patience(&self) -> Patience {
        let attempt = self.timeout.min(Patience::default().attempt);
        Patience { attempt, operation: self.timeout, ..Patience::default() }
    }

    /// Applies a write at most once. Returns false if it changed nothing: a comparison failed, or an appended value
    /// would exceed one megabyte.
    pub(crate) async fn write(&self, call: KvCall) -> Result<bool, Failure> {
        let end = Instant::now() + self.timeout;
        let outcome = match self.cluster.write_once(&call, self.patience()).await {
            Ok(outcome) => outcome?,
            Err(why) => {
                let mut client = self.client_until(end, Some(why.to_string())).await?;
                let outcome = client.operate(call.clone()).await?;
                if outcome != (KvOutcome::Unknown {}) {
                    self.cluster.release_client(client).await;
                }
                outcome
            }
        };
        match outcome {
            KvOutcome::Done {} => Ok(true),
            KvOutcome::Swapped { swapped } => Ok(swapped),
            got => Err(KvError::Nonsense { call: call.to_string(), got: got.to_string() }.into()),
        }
    }

    /// Returns a client whose writes are applied at most once.
    pub(crate) async fn client(&self) -> Result<KvClient, Failure> {
        self.client_until(Instant::now() + self.timeout, None).await
    }

    /// `told` is the error to report if no attempt ends in time.
    async fn client_until(&self, end: Instant, mut told: Option<String>) -> Result<KvClient, Failure> {
        let patience = self.patience();
        loop {
            match timeout_at(end, self.cluster.client(patience)).await {
                Ok(Ok(client)) => return Ok(client),
                Ok(Err(why)) if Instant::now() + RETRY_DELAY >= end => {
                    // An attempt that used up the time says less than an earlier error.
                    let earlier = told.filter(|_| Instant::now() >= end);
                    return Err(Failure::Cluster(earlier.unwrap_or_else(|| why.to_string())));
                }
                Ok(Err(why)) => {
                    told = Some(why.to_string());
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                Err(_) => {
                    if let Some(why) = told {
                        return Err(Failure::Cluster(why));
                    }
                    let asked: Vec<_> =
                        self.cluster.nodes().iter().map(|(address, _)| address.as_str()).collect();
                    return Err(Failure::Cluster(format!(
                        "no server responded in time: {}",
                        asked.join(", ")
                    )));
                }
            }
        }
    }
}

impl From<KvError> for Failure {
    fn from(why: KvError) -> Failure {
        match why {
            KvError::TooLarge(_) => Failure::Usage(why.to_string()),
            KvError::Nonsense { got, .. } if got == (KvOutcome::Failed {}).to_string() => {
                Failure::Usage(AuthError::PermissionDenied.to_string())
            }
            _ => Failure::Cluster(why.to_string()),
        }
    }
}
