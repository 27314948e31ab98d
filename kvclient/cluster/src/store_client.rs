//! A client of the store that tries the servers until one executes a request or the timeout
//! expires.

use crate::auth::AuthRequest;
use crate::cluster::{Cluster, Options, describe_rpc_error};
use crate::protocol::{Consistency, Events, NodeClient, NodeError};
use futures::StreamExt;
use kv_store::auth::AuthError;
use kv_store::{Answer, Command, CommandError, Keys, LeaseId, Read, Revision};
use kvclient::KvError;
use labrpc::context;
use labrpc::tcp::Unreachable;
use portable_tokio::time::{Instant, sleep, timeout_at};
use raftlab_types::KvOutcome;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::time::Duration;
use tarpc::client::RpcError;

/// Timeout for a response from one server.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Longer timeouts, such as `Duration::MAX`, could overflow a deadline.
pub(crate) const MAX_TIMEOUT: Duration = Duration::from_secs(u32::MAX as u64);
/// Delay between retry rounds.
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Maximum time that a server may hold a watch request before responding.
const WATCH_TIMEOUT_MS: u64 = 4_000;

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// The result is negative, for example because a key does not exist.
    #[error("{0}")]
    No(String),
    /// The request is invalid or not permitted.
    #[error("{0}")]
    Usage(String),
    /// The cluster could not execute the request.
    #[error("{0}")]
    Cluster(String),
}

impl From<CommandError> for Failure {
    fn from(refusal: CommandError) -> Failure {
        match refusal {
            CommandError::NoLease | CommandError::Compacted(_) | CommandError::Future(_) => {
                Failure::No(refusal.to_string())
            }
            _ => Failure::Usage(refusal.to_string()),
        }
    }
}

impl From<KvError> for Failure {
    fn from(error: KvError) -> Failure {
        match error {
            KvError::TooLarge(_) => Failure::Usage(error.to_string()),
            // The key/value protocol has no error for a denial, and reports it as a failed
            // operation.
            KvError::Nonsense { got: outcome, .. }
                if outcome == (KvOutcome::Failed {}).to_string() =>
            {
                Failure::Usage(AuthError::PermissionDenied.to_string())
            }
            _ => Failure::Cluster(error.to_string()),
        }
    }
}

/// A cluster and the timeout for requests to it. It must run inside a `LocalSet`; elsewhere, use
/// [`Client`](crate::client::Client).
pub struct StoreClient {
    /// The connections.
    pub cluster: Cluster,
    /// The options for each server.
    pub options: Options,
    /// How long a request is retried.
    pub timeout: Duration,
    /// Tells the user what the client is waiting for.
    pub notify: fn(&str),
}

impl StoreClient {
    /// Connects to the cluster at these addresses. The timeout in the options applies to a request
    /// with all its retries.
    pub fn new(servers: Vec<String>, options: Options) -> StoreClient {
        let timeout = options.timeout.min(MAX_TIMEOUT);
        // Leave time for the other servers if one does not respond.
        let options = Options { timeout: timeout.min(RESPONSE_TIMEOUT), ..options };
        StoreClient {
            cluster: Cluster::new(servers, options.clone()),
            options,
            timeout,
            notify: |_| {},
        }
    }

    /// Sends an idempotent request to each server in turn, for as many rounds as needed, until one
    /// executes it.
    pub async fn ask<T>(
        &self,
        request: impl AsyncFn(&NodeClient) -> Result<Result<T, NodeError>, RpcError>,
    ) -> Result<T, Failure> {
        let result = self.request_with_retries(request, None).await?;
        Ok(result.expect("closed connections are retried without a limit"))
    }

    /// Like [`ask`](Self::ask), for calls that older servers do not support. Those servers close
    /// the connection instead. Returns `None` if only older servers respond.
    pub async fn ask_if_supported<T>(
        &self,
        request: impl AsyncFn(&NodeClient) -> Result<Result<T, NodeError>, RpcError>,
    ) -> Result<Option<T>, Failure> {
        // A restarting server also closes the connection, but it would not do so in two separate
        // rounds.
        self.request_with_retries(request, Some(2)).await
    }

    /// Retries the request until a server executes it. Returns `None` once `max_closed_rounds`
    /// rounds have failed because servers closed the connection.
    async fn request_with_retries<T>(
        &self,
        request: impl AsyncFn(&NodeClient) -> Result<Result<T, NodeError>, RpcError>,
        max_closed_rounds: Option<usize>,
    ) -> Result<Option<T>, Failure> {
        let deadline = Instant::now() + self.timeout;
        // The timeout may expire in the middle of a round, so keep the errors from earlier rounds.
        let mut reasons = BTreeMap::new();
        let mut closed_rounds = 0;
        loop {
            // Ask each server once. Stop at a result, or at an error that every server would give.
            let mut answers = self.cluster.answers(&request);
            let mut disconnected = false;
            let mut refused = false;
            while let Ok(Some((address, answer))) = timeout_at(deadline, answers.next()).await {
                let error = match answer {
                    Ok(Ok(answer)) => return Ok(Some(answer)),
                    Ok(Err(
                        error @ (NodeError::Invalid(_)
                        | NodeError::TooLarge(_)
                        | NodeError::Auth(_)),
                    )) => {
                        return Err(Failure::Usage(error.to_string()));
                    }
                    Ok(Err(error @ NodeError::NoSpace)) => {
                        return Err(Failure::Cluster(error.to_string()));
                    }
                    Ok(Err(error)) => {
                        refused = true;
                        error.to_string()
                    }
                    Err(error) => {
                        if matches!(error, RpcError::Shutdown | RpcError::Channel(_)) {
                            disconnected = true;
                        }
                        describe_rpc_error(&error)
                    }
                };
                reasons.insert(address, error);
            }

            // A round suggests older servers if one closed the connection and none understood the
            // call well enough to refuse it.
            if disconnected && !refused {
                closed_rounds += 1;
            }
            if max_closed_rounds == Some(closed_rounds) {
                return Ok(None);
            }

            if Instant::now() + RETRY_DELAY >= deadline {
                return Err(Failure::Cluster(self.cluster.timeout_message(&reasons)));
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Retries a request until the cluster responds, no matter how long it is unavailable. Intended
    /// for resumable requests.
    pub async fn retry_forever<T>(
        &self,
        request: impl AsyncFn() -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let mut warned = false;
        loop {
            match request().await {
                Err(Failure::Cluster(reason)) => {
                    if !warned {
                        warned = true;
                        (self.notify)(&format!("{reason}. Retrying until a server responds"));
                    }
                    sleep(RETRY_DELAY).await;
                }
                answer => return answer,
            }
        }
    }

    /// Fails if a server rejects this client's login, so that a wrong password is not retried until
    /// the timeout.
    pub async fn check_login(&self) -> Result<(), Failure> {
        let whoami = async |node: &NodeClient| node.auth(context(), AuthRequest::WhoAmI).await;
        let mut answers = self.cluster.answers(&whoami);
        while let Some((_, answer)) = answers.next().await {
            match answer {
                Ok(Ok(_)) => break,
                Ok(Err(NodeError::Auth(error))) => return Err(Failure::Usage(error.to_string())),
                // A client without a certificate is refused during the handshake. A refusal
                // because of the server's state says nothing about the login.
                Err(RpcError::Send(error)) if self.options.credentials.is_some() => {
                    if let Some(Unreachable { why, .. }) = error.downcast_ref::<Unreachable>()
                        && why.kind() == ErrorKind::PermissionDenied
                        && !NodeError::TRY_ANOTHER
                            .map(|error| error.to_string())
                            .contains(&why.to_string())
                    {
                        return Err(Failure::Usage(why.to_string()));
                    }
                }
                Ok(Err(_)) | Err(_) => {}
            }
        }
        Ok(())
    }

    /// Reads from the store.
    pub async fn find(&self, read: &Read, consistency: Consistency) -> Result<Answer, Failure> {
        let answer =
            self.ask(async |node| node.find(context(), read.clone(), consistency).await).await?;
        answer.map_err(Failure::from)
    }

    /// Executes a command on the store at most once. Does not fail over once a server may have
    /// executed the command.
    pub async fn execute(&self, command: &Command) -> Result<Answer, Failure> {
        self.send_once(async |node: &NodeClient| node.execute(context(), command.clone()).await)
            .await?
            .map_err(Failure::from)
    }

    /// Tries each server in turn, and stops as soon as a server may have executed the request.
    pub async fn send_once<T>(
        &self,
        request: impl AsyncFn(&NodeClient) -> Result<Result<T, NodeError>, RpcError>,
    ) -> Result<T, Failure> {
        let response = self.cluster.try_send_once(Instant::now() + self.timeout, request).await;
        match response.map_err(Failure::Cluster)? {
            Ok(answer) => Ok(answer),
            Err(error @ (NodeError::Invalid(_) | NodeError::TooLarge(_) | NodeError::Auth(_))) => {
                Err(Failure::Usage(error.to_string()))
            }
            Err(error) => Err(Failure::Cluster(error.to_string())),
        }
    }

    /// Returns the events for these keys starting at a revision, or an empty result if none occur
    /// within `within_ms`.
    pub async fn events(
        &self,
        keys: &Keys,
        from: Option<Revision>,
        within_ms: u64,
    ) -> Result<Events, Failure> {
        let result =
            self.ask(async |node| node.events(context(), keys.clone(), from, within_ms).await);
        result.await?.map_err(Failure::from)
    }

    /// Returns the next events, or an empty result if none occur within a few seconds. Retries
    /// until a server responds.
    pub async fn next_events(&self, keys: &Keys, from: Revision) -> Result<Events, Failure> {
        let within_ms = self.watch_timeout_ms();
        self.retry_forever(async || self.events(keys, Some(from), within_ms).await).await
    }

    /// Returns how long a server may hold a watch request without being considered unresponsive.
    pub(crate) fn watch_timeout_ms(&self) -> u64 {
        WATCH_TIMEOUT_MS.min(self.timeout.as_millis() as u64 / 2)
    }

    /// Creates a lease with this TTL.
    pub async fn grant(&self, seconds: u32) -> Result<LeaseId, Failure> {
        let lease = random_lease_id()?;
        self.execute(&Command::Grant { lease, seconds: seconds.into() }).await?;
        Ok(lease)
    }

    /// Renews a lease. Returns its remaining TTL in seconds, measured from the time of the call.
    pub async fn renew(&self, lease: LeaseId) -> Result<i64, Failure> {
        let seconds = self.ask(async |node| node.renew(context(), vec![lease]).await).await?;
        match seconds.first() {
            Some(seconds) if *seconds > 0 => Ok(*seconds),
            _ => Err(CommandError::NoLease.into()),
        }
    }

    /// Ends a lease, and deletes its keys.
    pub async fn revoke(&self, lease: LeaseId) -> Result<(), Failure> {
        self.execute(&Command::Revoke(lease)).await.map(drop)
    }
}

pub(crate) fn random_lease_id() -> Result<LeaseId, Failure> {
    let random = getrandom::u64()
        .map_err(|error| Failure::Usage(format!("cannot choose a lease ID: {error}")))?;
    // Make the ID positive: 0 means "no lease".
    Ok((random >> 1).max(1) as LeaseId)
}
