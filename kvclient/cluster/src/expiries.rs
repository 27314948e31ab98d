//! What a client knows about the expiry of its leases.

use crate::timeouts::{MAX_TIMEOUT, cutoff};
use kv_store::LeaseId;
use portable_tokio::time::Instant;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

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
    pub(crate) fn renewal_deadline(&self, lease: LeaseId) -> Instant {
        let now = Instant::now();
        match self.by_lease.borrow().get(&lease) {
            Some(expiry) if *expiry > now => cutoff(*expiry, Duration::MAX),
            // Another client may have granted or renewed it.
            _ => now + UNKNOWN_LEASE_TIMEOUT,
        }
    }
}
