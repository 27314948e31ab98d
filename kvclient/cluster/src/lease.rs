//! Keeps a lease alive while some work runs, and revokes it afterwards.

use crate::store_client::{Failure, StoreClient};
use kv_store::LeaseId;
use portable_tokio::sync::Notify;
use portable_tokio::time::{Instant, sleep_until, timeout, timeout_at};
use std::cell::Cell;
use std::time::Duration;

const RENEWALS_PER_TTL: u32 = 6;
/// How long finished work waits for its lease to be revoked. The lease expires anyway.
const REVOKE_TIMEOUT: Duration = Duration::from_secs(10);

/// A lease that is renewed six times per TTL period. It counts as lost if it cannot be renewed for
/// half of its TTL, which leaves the other half for ending the work.
pub struct HeldLease {
    /// The lease's ID.
    pub id: LeaseId,
    /// Its time to live.
    pub ttl: Duration,
    /// When the last successful request was sent.
    renewed_at: Cell<Instant>,
    renewal: Notify,
}

impl HeldLease {
    pub(crate) fn new(id: LeaseId, ttl: Duration, renewed_at: Instant) -> HeldLease {
        HeldLease { id, ttl, renewed_at: Cell::new(renewed_at), renewal: Notify::new() }
    }

    pub(crate) async fn grant(client: &StoreClient, seconds: u32) -> Result<HeldLease, Failure> {
        let ttl = Duration::from_secs(seconds.into());
        let mut sent_at = Instant::now();
        let id = client.grant(seconds).await?;
        // After a slow grant, as during an election, the lease could count as lost from the start.
        if sent_at.elapsed() > ttl / RENEWALS_PER_TTL {
            sent_at = Instant::now();
            client.renew(id).await?;
        }
        Ok(HeldLease::new(id, ttl, sent_at))
    }

    /// Keeps the lease alive until `work` finishes.
    pub(crate) async fn hold<T>(
        &self,
        client: &StoreClient,
        subject: &str,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let result = portable_tokio::select! {
            // Poll the lease first: a command that was terminated because the lease was lost must
            // not count as successful.
            biased;
            failure = self.keep_alive(client, subject) => return Err(failure),
            result = work => result,
        };
        // Revoke the lease, so that other clients need not wait until it expires.
        let _ = timeout(REVOKE_TIMEOUT, client.revoke(self.id)).await;
        result
    }

    fn deadline(&self) -> Instant {
        self.renewed_at.get() + self.ttl / 2
    }

    /// Returns the time until the lease counts as lost, unless it is renewed.
    pub fn time_left(&self) -> Duration {
        self.deadline().saturating_duration_since(Instant::now())
    }

    /// Completes at the next renewal.
    pub async fn renewed(&self) {
        self.renewal.notified().await;
    }

    /// Renews the lease periodically until it is lost, then returns the reason.
    pub(crate) async fn keep_alive(&self, client: &StoreClient, subject: &str) -> Failure {
        let mut sent_at = self.renewed_at.get();
        loop {
            // Count from the last request, as the deadline does: its reply may have been slow.
            sleep_until(sent_at + self.ttl / RENEWALS_PER_TTL).await;
            sent_at = Instant::now();
            let deadline = self.deadline();
            match timeout_at(deadline, client.renew(self.id)).await {
                Ok(Ok(_)) => {
                    self.renewed_at.set(sent_at);
                    self.renewal.notify_one();
                }
                Ok(Err(Failure::No(_))) => {
                    return Failure::No(format!("{subject} was lost: the lease has expired"));
                }
                // The cluster is unavailable, but there is time for another attempt.
                Ok(Err(_)) if Instant::now() < deadline => {}
                Ok(Err(_)) | Err(_) => {
                    return Failure::Cluster(format!(
                        "{subject} was lost: the lease could not be renewed in time"
                    ));
                }
            }
        }
    }
}

/// Runs `work` with a lease that is kept alive until it finishes. `subject` describes what is
/// attached to the lease, for example a lock.
///
/// # Errors
/// Returns an error if the lease cannot be granted or is lost, in which case `work` is dropped.
pub async fn with_lease<T>(
    client: &StoreClient,
    subject: &str,
    seconds: u32,
    work: impl AsyncFnOnce(&HeldLease) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let lease = HeldLease::grant(client, seconds).await?;
    lease.hold(client, subject, work(&lease)).await
}
