//! A client of the store that tries the servers until one executes a request or the timeout
//! expires.

use crate::auth::AuthRequest;
use crate::cluster::{Cluster, NEXT_RESPONSE_TIMEOUT, Options};
use crate::protocol::{Consistency, Events, NodeClient, NodeError};
use crate::refusal::{AttemptError, Failures, RequestError};
use crate::timeouts::{MAX_TIMEOUT, RESPONSE_TIMEOUT, RETRY_DELAY, cutoff};
use kv_store::auth::AuthError;
use kv_store::{Answer, Command, CommandError, Keys, LeaseId, Read, Revision};
use kvclient::KvError;
use labrpc::context;
use portable_tokio::time::{Instant, sleep};
use raftlab_types::KvOutcome;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::time::Duration;
use tarpc::client::RpcError;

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

impl From<RequestError<'_>> for Failure {
    fn from(error: RequestError<'_>) -> Failure {
        match error {
            RequestError::Refused(
                error @ (NodeError::Invalid(_) | NodeError::TooLarge(_) | NodeError::Auth(_)),
            ) if error.is_permanent() => Failure::Usage(error.to_string()),
            RequestError::Refused(error) => Failure::Cluster(error.to_string()),
            RequestError::Failed(failures) => Failure::Cluster(failures.message()),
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
    /// The options for a separate connection to one server.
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
        StoreClient {
            cluster: Cluster::new(servers, Options { timeout, ..options.clone() }),
            options: Options { timeout: timeout.min(RESPONSE_TIMEOUT), ..options },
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
        Ok(self.try_ask(request).await?)
    }

    /// Like [`ask`](Self::ask), but keeps the type of the error.
    pub(crate) async fn try_ask<T>(
        &self,
        request: impl AsyncFn(&NodeClient) -> Result<Result<T, NodeError>, RpcError>,
    ) -> Result<T, RequestError<'_>> {
        let attempt = async |index| Ok(request(self.cluster.rotation.node(index)).await??);
        let answer = self.cluster.retry(self.deadline(), attempt, |_| false).await?;
        self.cluster.mark_connected();
        Ok(answer)
    }

    /// Returns the deadline of a request that starts now.
    pub(crate) fn deadline(&self) -> Instant {
        self.cluster.deadline_after(self.timeout)
    }

    /// Like [`ask`](Self::ask), for calls that older servers do not support. Those servers close
    /// the connection instead. Returns `None` if only older servers respond.
    pub async fn ask_if_supported<T>(
        &self,
        request: impl AsyncFn(&NodeClient) -> Result<Result<T, NodeError>, RpcError>,
    ) -> Result<Option<T>, Failure> {
        // A restarting server also closes the connection, but it would not do so twice.
        let closed = RefCell::new(BTreeSet::new());
        let has_older_server = Cell::new(false);
        let attempt = async |index| {
            let response =
                request(self.cluster.rotation.node(index)).await.map_err(AttemptError::from);
            if matches!(response, Err(AttemptError::Closed)) && !closed.borrow_mut().insert(index) {
                has_older_server.set(true);
            }
            Ok(response??)
        };

        // A server that refuses the call supports it, and one that has not responded yet may too.
        let deadline = self.deadline();
        let cutoff = cutoff(deadline, RESPONSE_TIMEOUT);
        let is_unsupported = |failures: &Failures<'_>| {
            has_older_server.get()
                && failures.refusal().is_none()
                && (failures.are_complete() || Instant::now() >= cutoff)
        };
        let answer = match self.cluster.retry(deadline, attempt, is_unsupported).await {
            Ok(answer) => answer,
            Err(RequestError::Failed(failures)) if is_unsupported(&failures) => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        self.cluster.mark_connected();
        Ok(Some(answer))
    }

    /// Sends the next request of a stream, however long the cluster is unavailable. Fails only if
    /// waiting cannot help.
    pub(crate) async fn resume<T>(
        &self,
        request: impl AsyncFn(&NodeClient) -> Result<Result<T, NodeError>, RpcError>,
    ) -> Result<T, RequestError<'_>> {
        let attempt = async |index| Ok(request(self.cluster.rotation.node(index)).await??);
        let mut warned = false;
        // Servers may reject a client for a moment while certificates are replaced, so believe
        // them only if they still do after a whole timeout.
        let mut was_rejected = false;
        loop {
            let is_final = move |failures: &Failures<'_>| was_rejected && failures.are_permanent();
            let error = match self.cluster.retry(self.deadline(), &attempt, is_final).await {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            match &error {
                RequestError::Refused(refusal) if refusal.is_permanent() => return Err(error),
                RequestError::Failed(failures) if is_final(failures) => return Err(error),
                RequestError::Failed(failures) => was_rejected = failures.are_permanent(),
                RequestError::Refused(_) => was_rejected = false,
            }

            if !warned && !was_rejected {
                warned = true;
                self.report_outage(&Failure::from(error).to_string());
            }
            sleep(RETRY_DELAY).await;
        }
    }

    fn report_outage(&self, reason: &str) {
        (self.notify)(&format!("{reason}. Retrying until a server responds"));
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
                        self.report_outage(&reason);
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
        let attempt = async |index| {
            let response = self.cluster.rotation.node(index).auth(context(), AuthRequest::WhoAmI);
            match response.await.map_err(AttemptError::from) {
                // A server that predates users has no login to refuse.
                Ok(Ok(_)) | Err(AttemptError::Closed) => Ok(Ok(())),
                Ok(Err(error)) => Err(error.into()),
                // Other versions may word the refusal of a login differently.
                Err(AttemptError::Rejected(reason)) if self.options.credentials.is_some() => {
                    Ok(Err(Failure::Usage(reason)))
                }
                Err(error) => Err(error),
            }
        };
        match self.cluster.try_each(self.deadline(), NEXT_RESPONSE_TIMEOUT, attempt).await {
            Ok(verdict) => verdict,
            Err(RequestError::Refused(error @ NodeError::Auth(_))) => {
                Err(Failure::Usage(error.to_string()))
            }
            Err(_) => Ok(()),
        }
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
        let response = self.cluster.try_send_once(self.deadline(), request).await;
        let answer = response.map_err(Failure::Cluster)?.map_err(RequestError::Refused)?;
        self.cluster.mark_connected();
        Ok(answer)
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
    /// until a server responds, unless the client is refused for a reason that cannot heal.
    pub async fn next_events(&self, keys: &Keys, from: Revision) -> Result<Events, Failure> {
        let within_ms = self.watch_timeout_ms();
        let poll = async |node: &NodeClient| {
            node.events(context(), keys.clone(), Some(from), within_ms).await
        };
        self.resume(poll).await?.map_err(Failure::from)
    }

    /// Returns how long a server may hold a watch request without being considered unresponsive.
    pub(crate) fn watch_timeout_ms(&self) -> u64 {
        WATCH_TIMEOUT_MS.min(self.timeout.as_millis() as u64 / 2)
    }

    /// Creates a lease with this TTL.
    pub async fn grant(&self, seconds: u32) -> Result<LeaseId, Failure> {
        let lease = random_lease_id()?;
        let sent_at = Instant::now();
        self.execute(&Command::Grant { lease, seconds: seconds.into() }).await?;
        self.cluster.expiries.record(lease, sent_at, seconds.into());
        Ok(lease)
    }

    /// Renews a lease. Returns its remaining TTL in seconds, measured from the time of the call.
    pub async fn renew(&self, lease: LeaseId) -> Result<i64, Failure> {
        self.try_renew(lease).await?.map_err(Failure::from)
    }

    /// Like [`renew`](Self::renew), but keeps the types of the errors.
    pub(crate) async fn try_renew(
        &self,
        lease: LeaseId,
    ) -> Result<Result<i64, CommandError>, RequestError<'_>> {
        let sent_at = Instant::now();
        let seconds = self.try_ask(async |node| node.renew(context(), vec![lease]).await).await?;
        let seconds = seconds.first().copied().unwrap_or(0);
        self.cluster.expiries.record(lease, sent_at, seconds);
        Ok(if seconds > 0 { Ok(seconds) } else { Err(CommandError::NoLease) })
    }

    /// Ends a lease, and deletes its keys.
    pub async fn revoke(&self, lease: LeaseId) -> Result<(), Failure> {
        self.cluster.expiries.forget(lease);
        self.execute(&Command::Revoke(lease)).await.map(drop)
    }
}

pub(crate) fn random_lease_id() -> Result<LeaseId, Failure> {
    let random = getrandom::u64()
        .map_err(|error| Failure::Usage(format!("cannot choose a lease ID: {error}")))?;
    // Make the ID positive: 0 means "no lease".
    Ok((random >> 1).max(1) as LeaseId)
}
