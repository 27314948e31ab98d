//! Keeps a lease alive while some work runs, and revokes it afterwards.

use crate::client::{Cause, Error};
use crate::retry::{RequestError, cutoff};
use crate::store_client::{Failure, MAX_TIMEOUT, StoreClient};
use kv_store::{CommandError, LeaseId};
use portable_tokio::sync::Notify;
use portable_tokio::time::{Instant, sleep_until, timeout, timeout_at};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

const RENEWALS_PER_TTL: u32 = 6;
/// How long finished work waits for its lease to be revoked. The lease expires anyway.
const REVOKE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the first renewal may take if the lease's expiry is unknown: less than the shortest TTL.
const UNKNOWN_LEASE_TIMEOUT: Duration = Duration::from_millis(900);

/// The earliest times at which the leases that a client has granted or renewed can expire.
#[derive(Default)]
pub(crate) struct Expiries {
    by_lease: RefCell<BTreeMap<LeaseId, Instant>>,
    /// The number of entries at which those in the past are removed.
    prune_at: Cell<usize>,
}

impl Expiries {
    /// Notes the TTL that a request has obtained. It counts from when the request was sent.
    pub(crate) fn record(&self, lease: LeaseId, sent_at: Instant, seconds: i64) {
        let mut by_lease = self.by_lease.borrow_mut();
        if by_lease.len() >= self.prune_at.get() {
            by_lease.retain(|_, expiry| *expiry > sent_at);
            self.prune_at.set(2 * by_lease.len());
        }
        let ttl = Duration::from_secs(seconds.unsigned_abs()).min(MAX_TIMEOUT);
        by_lease.insert(lease, sent_at + ttl);
    }

    pub(crate) fn forget(&self, lease: LeaseId) {
        self.by_lease.borrow_mut().remove(&lease);
    }

    /// Returns when to give up on a first renewal that starts now: halfway to the expiry.
    fn renewal_deadline(&self, lease: LeaseId) -> Instant {
        let now = Instant::now();
        match self.by_lease.borrow().get(&lease) {
            Some(expiry) if *expiry > now => cutoff(*expiry, Duration::MAX),
            // Another client may have granted or renewed it.
            _ => now + UNKNOWN_LEASE_TIMEOUT,
        }
    }
}

/// Implements [`Client::keep_alive`](crate::client::Client::keep_alive). It is public so that it
/// can run in a simulation.
#[doc(hidden)]
pub async fn keep_alive(client: &StoreClient, lease: LeaseId) -> Error {
    let deadline = client.cluster.expiries.renewal_deadline(lease);
    let held = loop {
        let sent_at = Instant::now();
        match timeout_at(deadline, client.try_renew(lease)).await {
            Ok(Ok(Ok(seconds))) => {
                break HeldLease::new(lease, Duration::from_secs(seconds.unsigned_abs()), sent_at);
            }
            Ok(Ok(Err(error))) => return Error::refused(error),
            Ok(Err(RequestError::Failed(_))) if Instant::now() < deadline => {}
            Ok(Err(error)) => return error.into(),
            Err(_) => {
                let reason = "the lease could not be renewed in time, and may expire";
                return Cause::Unavailable(reason.to_owned()).into();
            }
        }
    };
    match held.keep_alive(client, "contact with the cluster").await {
        Failure::No(_) => Error::refused(CommandError::NoLease),
        failure => Error::from_read(failure),
    }
}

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
    fn new(id: LeaseId, ttl: Duration, renewed_at: Instant) -> HeldLease {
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
    async fn keep_alive(&self, client: &StoreClient, subject: &str) -> Failure {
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
