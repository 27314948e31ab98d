//! Expires leases that clients do not renew.
//!
//! Only the leader tracks time, and it expires a lease through a log entry. A new leader resets the
//! time to live (TTL) of every lease.
//!
//! Invariants
//! - A lease lasts at least as long as its holder was promised, measured from the holder's request.
//!   A renewal succeeds only after a quorum has confirmed the leader, so any later leader starts
//!   its timers after the renewal.
//! - An expiry ends only the lease that was timed, never a later one with the same ID. The entry
//!   names just the ID, and earlier versions must be able to execute it, so the leader delays new
//!   grants of that ID until the expiry entry is in the log.

use crate::replication::pacer::STEP;
use crate::replication::rpc::NotAccepted;
use crate::replication::store_machine::Entry;
use crate::replication::{Machine, Replica, RequestError, StoreMachine};
use futures::future::{Either, join_all, select};
use kv_store::LeaseId;
use labrpc::{End, Host, context, encode};
use raft::core::{Role, Server, Term};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;
use tarpc::context::Context;

/// The interval between checks for expired leases.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The delay between attempts to call the leader.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// The maximum number of leases expired in one batch.
const MAX_BATCH: usize = 500;
/// The timeout for the log entry that expires a lease.
const EXPIRY_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for a response from the leader.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The lease requests that servers send to the leader. The order and encoding of released calls
/// must not change.
#[tarpc::service]
pub trait StoreRpc {
    /// Resets the TTL of these leases. Returns each TTL in seconds; 0 if the lease does not exist.
    async fn renew(leases: Vec<LeaseId>) -> Result<Vec<i64>, NotAccepted>;
    /// Returns a lease's remaining and granted TTL in seconds, or `None` if the lease does not
    /// exist.
    async fn remaining(lease: LeaseId) -> Result<Option<(i64, i64)>, NotAccepted>;
}

/// A connection to one server for these calls.
pub type StoreEnd = End<StoreRpcRequest, StoreRpcResponse>;

/// Tracks lease expiry while its server is the leader. Clones share the same instance.
pub struct Leases<M: Machine>(Rc<Shared<M>>);

impl<M: Machine> Clone for Leases<M> {
    fn clone(&self) -> Self {
        Leases(self.0.clone())
    }
}

impl<M: Machine> Deref for Leases<M> {
    type Target = Shared<M>;

    fn deref(&self) -> &Shared<M> {
        &self.0
    }
}

/// What the clones of [`Leases`] share.
pub struct Shared<M: Machine> {
    me: Server,
    host: Rc<dyn Host>,
    replica: Replica<M>,
    peers: BTreeMap<Server, StoreEnd>,
    deadlines: RefCell<Deadlines>,
    /// The IDs that must not be granted now, because their expiry entries are about to be appended.
    reserved_ids: Rc<RefCell<BTreeSet<LeaseId>>>,
}

/// The expiry time of each lease.
#[derive(Default)]
struct Deadlines {
    /// The term in which these times were measured; `None` while no timers run.
    term: Option<Term>,
    by_lease: BTreeMap<LeaseId, Duration>,
    /// The same times in ascending order.
    by_time: BTreeSet<(Duration, LeaseId)>,
    /// The leases whose time is up. They can no longer be renewed.
    expiring: BTreeSet<LeaseId>,
}

impl Deadlines {
    fn set(&mut self, lease: LeaseId, deadline: Duration) {
        self.remove(lease);
        self.by_lease.insert(lease, deadline);
        self.by_time.insert((deadline, lease));
    }

    fn remove(&mut self, lease: LeaseId) {
        if let Some(previous) = self.by_lease.remove(&lease) {
            self.by_time.remove(&(previous, lease));
        }
    }

    /// Marks a batch of leases whose time is up as expiring, and returns them.
    fn take_due(&mut self, now: Duration) -> Vec<LeaseId> {
        let overdue = self.by_time.iter().take_while(|(deadline, _)| *deadline <= now);
        let due: Vec<LeaseId> = overdue.take(MAX_BATCH).map(|(_, lease)| *lease).collect();
        for lease in &due {
            self.remove(*lease);
        }
        self.expiring.extend(&due);
        due
    }
}

impl<M: Machine + AsMut<StoreMachine>> Leases<M> {
    /// Starts tracking leases on this replica's server. `peers` are the connections to the other
    /// servers.
    pub fn start(
        host: Rc<dyn Host>,
        me: Server,
        replica: Replica<M>,
        peers: BTreeMap<Server, StoreEnd>,
    ) -> Self {
        let deadlines = RefCell::default();
        let reserved_ids: Rc<RefCell<BTreeSet<LeaseId>>> = Rc::default();
        // Make the replica turn away grants of reserved IDs. Their senders retry.
        replica.set_delay_check({
            let reserved_ids = reserved_ids.clone();
            move |command| {
                let reserved_ids = reserved_ids.borrow();
                !reserved_ids.is_empty()
                    && Entry::decode(command)
                        .granted_lease()
                        .is_some_and(|lease| reserved_ids.contains(&lease))
            }
        });

        let leases = Leases(Rc::new(Shared {
            me,
            host: host.clone(),
            replica,
            peers,
            deadlines,
            reserved_ids,
        }));

        let tracker = leases.clone();
        host.spawn(Box::pin(async move { tracker.track_expiry().await }));
        leases
    }

    /// Returns a lease's TTL in seconds.
    fn granted_ttl(&self, lease: LeaseId) -> Option<i64> {
        self.replica.with_log(|log| log.machine.as_mut().store.lease_ttl(lease))
    }

    /// Expires leases until the server stops. Only the leader keeps timers, and it starts them once
    /// a quorum has confirmed it in its term.
    async fn track_expiry(&self) {
        loop {
            self.host.sleep_until(self.host.now() + CHECK_INTERVAL).await;
            let state = self.replica.raft().state();
            self.update_timers();

            if state.role != Role::Leader {
                *self.deadlines.borrow_mut() = Deadlines::default();
            } else if self.deadlines.borrow().term == Some(state.term) {
                self.expire_due_leases(state.term).await;
            } else if self.replica.confirm().await.is_ok() && self.replica.is_leader_in(state.term)
            {
                self.start_timers(state.term).await;
            }
        }
    }

    /// Gives every lease its full TTL. This new leader must have executed everything that earlier
    /// leaders committed.
    async fn start_timers(&self, term: Term) {
        let leases: Vec<LeaseId> = self
            .replica
            .with_log(|log| log.machine.as_mut().store.leases().map(|(id, _)| id).collect());
        *self.deadlines.borrow_mut() = Deadlines { term: Some(term), ..Deadlines::default() };
        for batch in leases.chunks(STEP) {
            for lease in batch {
                self.reset_ttl(*lease);
            }
            self.replica.pacer.next_turn().await;
        }
    }

    /// Removes the timers of revoked leases, and starts those of new ones.
    fn update_timers(&self) {
        let changed_leases =
            self.replica.with_log(|log| std::mem::take(&mut log.machine.as_mut().changed_leases));
        for lease in changed_leases {
            self.deadlines.borrow_mut().remove(lease);
            self.deadlines.borrow_mut().expiring.remove(&lease);
            self.reset_ttl(lease);
        }
    }

    /// Resets a lease's TTL and returns it in seconds; 0 if the lease does not exist or is
    /// expiring.
    fn reset_ttl(&self, lease: LeaseId) -> i64 {
        let deadlines = &mut *self.deadlines.borrow_mut();
        match self.granted_ttl(lease) {
            Some(seconds) if !deadlines.expiring.contains(&lease) => {
                deadlines.set(lease, self.host.now() + Duration::from_secs(seconds.unsigned_abs()));
                seconds
            }
            _ => 0,
        }
    }

    /// Appends an expiry entry for each lease whose time is up.
    async fn expire_due_leases(&self, term: Term) {
        let due = self.deadlines.borrow_mut().take_due(self.host.now());
        if due.is_empty() {
            return;
        }

        // Keep new grants of these IDs out of the log until the expiry entries are in it.
        self.reserved_ids.borrow_mut().extend(&due);
        let still_expiring = || {
            self.update_timers();
            due.iter()
                .copied()
                .filter(|lease| self.deadlines.borrow().expiring.contains(lease))
                .collect::<Vec<_>>()
        };
        let deadline = self.host.now() + EXPIRY_TIMEOUT;

        // Execute the entries that are already in the log, which may revoke a lease and grant its
        // ID again. Then expire the leases that are left.
        let flush_result =
            select(Box::pin(self.replica.flush()), self.host.sleep_until(deadline)).await;
        if let Either::Left((Ok(()), _)) = flush_result {
            let expire = async |lease| {
                self.replica.execute(&encode(&Entry::Expiry { lease, term }), deadline).await
            };
            join_all(still_expiring().into_iter().map(expire)).await;
        }

        self.reserved_ids.borrow_mut().clear();
        // Make the leases that still exist due again at the next check. They remain marked as
        // expiring, and cannot be renewed, because their expiry entries may still be committed.
        for lease in still_expiring() {
            self.deadlines.borrow_mut().set(lease, self.host.now());
        }
    }

    /// Renews leases. `deadline` is a time on the host's clock. Returns each lease's TTL in
    /// seconds, counted from this call; 0 if the lease has expired.
    ///
    /// # Errors
    /// Returns an error if no leader confirmed the renewal in time.
    pub async fn renew(
        &self,
        leases: Vec<LeaseId>,
        deadline: Duration,
    ) -> Result<Vec<i64>, RequestError> {
        self.call_leader(deadline, async |leader| match leader {
            None => self.renew_as_leader(&leases).await,
            Some(end) => StoreRpcClient::from(end)
                .renew(context(), leases.clone())
                .await
                .unwrap_or(Err(NotAccepted::Unknown)),
        })
        .await
    }

    /// Returns a lease's remaining and granted TTL in seconds, or `None` if the lease does not
    /// exist.
    ///
    /// # Errors
    /// Returns an error if no leader responded in time.
    pub async fn remaining(
        &self,
        lease: LeaseId,
        deadline: Duration,
    ) -> Result<Option<(i64, i64)>, RequestError> {
        self.call_leader(deadline, async |leader| match leader {
            None => self.ttl_as_leader(lease).await,
            Some(end) => StoreRpcClient::from(end)
                .remaining(context(), lease)
                .await
                .unwrap_or(Err(NotAccepted::Unknown)),
        })
        .await
    }

    /// Repeats a call until it succeeds or the deadline passes. `call` receives the connection to
    /// the leader, or `None` if that is this server.
    async fn call_leader<T>(
        &self,
        deadline: Duration,
        call: impl AsyncFn(Option<StoreEnd>) -> Result<T, NotAccepted>,
    ) -> Result<T, RequestError> {
        let Shared { me, host, replica, peers, .. } = &**self;
        let attempts = async {
            loop {
                // Call the leader, if one is known. Give up if Raft's state changes meanwhile.
                let leader = replica.raft().state().leader_id;
                let remote = leader.and_then(|leader| peers.get(&leader).cloned());
                let is_reachable = leader == Some(*me) || remote.is_some();
                let state_changed = pin!(replica.raft().moved());
                let interruption =
                    select(state_changed, host.sleep_until(host.now() + RESPONSE_TIMEOUT));

                if is_reachable
                    && let Either::Left((Ok(response), _)) =
                        select(pin!(call(remote)), interruption).await
                {
                    return response;
                }

                let retry_timer = host.sleep_until(host.now() + RETRY_DELAY);
                select(pin!(replica.raft().moved()), retry_timer).await;
            }
        };

        match select(pin!(attempts), host.sleep_until(deadline)).await {
            Either::Left((response, _)) => Ok(response),
            Either::Right(_) => Err(RequestError::NoLeader),
        }
    }

    /// Checks that a quorum confirms this server as the leader after this call begins, and that the
    /// server is already tracking the leases.
    async fn confirm_leadership(&self) -> Result<(), NotAccepted> {
        self.replica.confirm().await?;
        let (term, is_leader) = self.replica.raft().get_state();
        self.update_timers();
        // A newly elected leader may not be tracking the leases yet.
        if is_leader && self.deadlines.borrow().term == Some(term) {
            Ok(())
        } else {
            Err(NotAccepted::NotLeader)
        }
    }

    async fn renew_as_leader(&self, leases: &[LeaseId]) -> Result<Vec<i64>, NotAccepted> {
        self.confirm_leadership().await?;
        Ok(leases.iter().map(|lease| self.reset_ttl(*lease)).collect())
    }

    async fn ttl_as_leader(&self, lease: LeaseId) -> Result<Option<(i64, i64)>, NotAccepted> {
        self.confirm_leadership().await?;
        let deadlines = self.deadlines.borrow();
        let Some(granted) = self.granted_ttl(lease) else { return Ok(None) };
        let remaining = match deadlines.by_lease.get(&lease) {
            Some(deadline) => deadline.saturating_sub(self.host.now()).as_secs_f64().ceil() as i64,
            None if deadlines.expiring.contains(&lease) => 0,
            // A new leader may not have started all timers yet.
            None => granted,
        };
        Ok(Some((remaining, granted)))
    }
}

impl<M: Machine + AsMut<StoreMachine>> StoreRpc for Leases<M> {
    async fn renew(self, _: Context, leases: Vec<LeaseId>) -> Result<Vec<i64>, NotAccepted> {
        self.renew_as_leader(&leases).await
    }

    async fn remaining(
        self,
        _: Context,
        lease: LeaseId,
    ) -> Result<Option<(i64, i64)>, NotAccepted> {
        self.ttl_as_leader(lease).await
    }
}
