//! Expires leases that clients do not renew.
//!
//! Only the leader tracks time, and it expires a lease through a log entry. A new leader resets the time to live (TTL)
//! of every lease.
//!
//! Invariants
//! - A lease lasts at least as long as its holder was promised, measured from the holder's request. A renewal succeeds
//!   only after a quorum has confirmed the leader, so any later leader starts its timers after the renewal.
//! - An expiry ends only the lease that was timed, never a later one with the same ID. The entry names just the ID, and
//!   earlier versions must be able to execute it, so the leader keeps grants of that ID from getting ahead of it.

use crate::replication::rpc::NotAccepted;
use crate::replication::store_machine::Entry;
use crate::replication::{Machine, Replica, RequestError, StoreMachine};
use futures::future::{Either, join_all, select};
use kv_store::LeaseId;
use labrpc::{End, Host, context, encode};
use raft::core::{Role, Server, Term};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;
use tarpc::context::Context;

/// The interval between checks for expired leases.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The maximum number of leases expired in one batch.
const MAX_BATCH: usize = 500;
/// The timeout for the log entry that expires a lease.
const EXPIRY_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for a response from the leader.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The lease requests that servers send to the leader. The order and encoding of released calls must not change.
#[tarpc::service]
pub trait StoreRpc {
    /// Resets the TTL of these leases. Returns each TTL in seconds; 0 if the lease does not exist.
    async fn renew(leases: Vec<LeaseId>) -> Result<Vec<i64>, NotAccepted>;
    /// Returns a lease's remaining and granted TTL in seconds, or `None` if the lease does not exist.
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

struct Shared<M: Machine> {
    me: Server,
    host: Rc<dyn Host>,
    replica: Replica<M>,
    others: RefCell<BTreeMap<Server, StoreEnd>>,
    times: RefCell<Deadlines>,
    /// The IDs that must not be granted now, because their expiry entries are about to be appended.
    reserved: Rc<RefCell<BTreeSet<LeaseId>>>,
}

/// The expiry time of each lease.
#[derive(Default)]
struct Deadlines {
    /// The term in which these times were measured; 0 for none.
    term: Term,
    ends: BTreeMap<LeaseId, Duration>,
    /// The same times in ascending order.
    order: BTreeSet<(Duration, LeaseId)>,
    /// The leases whose time is up. They can no longer be renewed.
    expiring: BTreeSet<LeaseId>,
}

impl Deadlines {
    fn set(&mut self, lease: LeaseId, at: Duration) {
        if let Some(before) = self.ends.insert(lease, at) {
            self.order.remove(&(before, lease));
        }
        self.order.insert((at, lease));
    }

    fn remove(&mut self, lease: LeaseId) {
        if let Some(before) = self.ends.remove(&lease) {
            self.order.remove(&(before, lease));
        }
    }
}

impl<M: Machine + AsMut<StoreMachine>> Leases<M> {
    /// Starts tracking leases on this replica's server. `others` are the connections to the other servers.
    pub fn start(
        host: Rc<dyn Host>,
        me: Server,
        replica: Replica<M>,
        others: BTreeMap<Server, StoreEnd>,
    ) -> Self {
        let (others, times) = (RefCell::new(others), RefCell::default());
        let reserved: Rc<RefCell<BTreeSet<LeaseId>>> = Rc::default();
        replica.set_delay_check({
            let reserved = reserved.clone();
            move |command| {
                let reserved = reserved.borrow();
                !reserved.is_empty()
                    && Entry::decode(command).granted_lease().is_some_and(|lease| reserved.contains(&lease))
            }
        });
        let leases = Leases(Rc::new(Shared { me, host: host.clone(), replica, others, times, reserved }));
        let measuring = leases.clone();
        host.spawn(Box::pin(async move { measuring.track_expiry().await }));
        leases
    }

    /// Returns a lease's TTL in seconds.
    fn granted_ttl(&self, lease: LeaseId) -> Option<i64> {
        self.0.replica.with_log(|log| log.machine.as_mut().store.lease_ttl(lease))
    }

    async fn track_expiry(&self) {
        loop {
            self.0.host.sleep_until(self.0.host.now() + CHECK_INTERVAL).await;
            let state = self.0.replica.raft().state();
            self.update_timers();
            if state.role != Role::Leader {
                *self.0.times.borrow_mut() = Deadlines::default();
            } else if self.0.times.borrow().term == state.term {
                self.expire_due(state.term).await;
            } else if self.0.replica.confirm().await.is_ok() && self.is_leader_in(state.term) {
                // At this point, this server has executed everything that earlier leaders committed.
                let all: Vec<LeaseId> = self
                    .0
                    .replica
                    .with_log(|log| log.machine.as_mut().store.leases().map(|(id, _)| id).collect());
                *self.0.times.borrow_mut() = Deadlines { term: state.term, ..Deadlines::default() };
                for lease in all {
                    self.reset_ttl(lease);
                }
            }
        }
    }

    fn is_leader_in(&self, term: Term) -> bool {
        self.0.replica.raft().get_state() == (term, true)
    }

    /// Removes the timers of revoked leases, and starts those of new ones.
    fn update_timers(&self) {
        for lease in self.0.replica.with_log(|log| std::mem::take(&mut log.machine.as_mut().changed_leases)) {
            self.0.times.borrow_mut().remove(lease);
            self.0.times.borrow_mut().expiring.remove(&lease);
            self.reset_ttl(lease);
        }
    }

    /// Resets a lease's TTL and returns it in seconds.
    fn reset_ttl(&self, lease: LeaseId) -> i64 {
        let times = &mut *self.0.times.borrow_mut();
        match self.granted_ttl(lease) {
            Some(seconds) if !times.expiring.contains(&lease) => {
                times.set(lease, self.0.host.now() + Duration::from_secs(seconds.unsigned_abs()));
                seconds
            }
            _ => 0,
        }
    }

    async fn expire_due(&self, term: Term) {
        let due: Vec<LeaseId> = {
            let times = &mut *self.0.times.borrow_mut();
            let now = self.0.host.now();
            let due = times.order.iter().take_while(|(at, _)| *at <= now).take(MAX_BATCH);
            let due: Vec<LeaseId> = due.map(|(_, lease)| *lease).collect();
            due.iter().for_each(|lease| times.remove(*lease));
            times.expiring.extend(&due);
            due
        };
        if due.is_empty() {
            return;
        }
        self.0.reserved.borrow_mut().extend(&due);
        let still_expiring = || {
            self.update_timers();
            due.iter()
                .copied()
                .filter(|lease| self.0.times.borrow().expiring.contains(lease))
                .collect::<Vec<_>>()
        };
        let end = self.0.host.now() + EXPIRY_TIMEOUT;
        // A revocation and a new grant may be on their way into the log.
        let flushed = select(Box::pin(self.0.replica.flush()), self.0.host.sleep_until(end)).await;
        if let Either::Left((Ok(()), _)) = flushed {
            let expire =
                async |lease| self.0.replica.execute(&encode(&Entry::Ended { lease, term }), end).await;
            join_all(still_expiring().into_iter().map(expire)).await;
        }
        self.0.reserved.borrow_mut().clear();
        // These entries may still be committed, so their leases cannot be renewed. Try again at the next check.
        for lease in still_expiring() {
            self.0.times.borrow_mut().set(lease, self.0.host.now());
        }
    }

    /// Renews leases. `end` is the deadline on the host's clock. Returns each lease's TTL in seconds, counted from this
    /// call; 0 if the lease has expired.
    ///
    /// # Errors
    /// Returns an error if no leader confirmed the renewal in time.
    pub async fn renew(&self, leases: Vec<LeaseId>, end: Duration) -> Result<Vec<i64>, RequestError> {
        self.ask_leader(end, async |leader| match leader {
            None => self.renew_as_leader(&leases).await,
            Some(end) => StoreRpcClient::from(end)
                .renew(context(), leases.clone())
                .await
                .unwrap_or(Err(NotAccepted::Unknown)),
        })
        .await
    }

    /// Returns a lease's remaining and granted TTL in seconds, or `None` if the lease does not exist.
    ///
    /// # Errors
    /// Returns an error if no leader responded in time.
    pub async fn remaining(&self, lease: LeaseId, end: Duration) -> Result<Option<(i64, i64)>, RequestError> {
        self.ask_leader(end, async |leader| match leader {
            None => self.remaining_as_leader(lease).await,
            Some(end) => StoreRpcClient::from(end)
                .remaining(context(), lease)
                .await
                .unwrap_or(Err(NotAccepted::Unknown)),
        })
        .await
    }

    async fn ask_leader<T>(
        &self,
        end: Duration,
        ask: impl AsyncFn(Option<StoreEnd>) -> Result<T, NotAccepted>,
    ) -> Result<T, RequestError> {
        let Shared { me, host, replica, others, .. } = &*self.0;
        let asked = async {
            loop {
                let leader = replica.raft().state().leader_id;
                let remote = leader.and_then(|leader| others.borrow().get(&leader).cloned());
                let can_ask = leader == Some(*me) || remote.is_some();
                let moved = pin!(replica.raft().moved());
                let given_up = select(moved, host.sleep_until(host.now() + RESPONSE_TIMEOUT));
                if can_ask && let Either::Left((Ok(answer), _)) = select(pin!(ask(remote)), given_up).await {
                    return answer;
                }
                let soon = host.sleep_until(host.now() + CHECK_INTERVAL / 4);
                select(pin!(replica.raft().moved()), soon).await;
            }
        };
        match select(pin!(asked), host.sleep_until(end)).await {
            Either::Left((answer, _)) => Ok(answer),
            Either::Right(_) => Err(RequestError::NoLeader),
        }
    }

    /// Checks that a quorum confirms this server as the leader after this call begins, and that the server is already
    /// tracking the leases.
    async fn confirm_leadership(&self) -> Result<(), NotAccepted> {
        self.0.replica.confirm().await?;
        let (term, leads) = self.0.replica.raft().get_state();
        self.update_timers();
        // A newly elected leader may not be tracking the leases yet.
        if leads && self.0.times.borrow().term == term { Ok(()) } else { Err(NotAccepted::NotLeader) }
    }

    async fn renew_as_leader(&self, leases: &[LeaseId]) -> Result<Vec<i64>, NotAccepted> {
        self.confirm_leadership().await?;
        Ok(leases.iter().map(|lease| self.reset_ttl(*lease)).collect())
    }

    async fn remaining_as_leader(&self, lease: LeaseId) -> Result<Option<(i64, i64)>, NotAccepted> {
        self.confirm_leadership().await?;
        let times = self.0.times.borrow();
        let left =
            times.ends.get(&lease).map(|at| at.saturating_sub(self.0.host.now()).as_secs_f64().ceil() as i64);
        // An expiring lease has no timer.
        Ok(self.granted_ttl(lease).map(|granted| (left.unwrap_or(0), granted)))
    }
}

impl<M: Machine + AsMut<StoreMachine>> StoreRpc for Leases<M> {
    async fn renew(self, _: Context, leases: Vec<LeaseId>) -> Result<Vec<i64>, NotAccepted> {
        self.renew_as_leader(&leases).await
    }

    async fn remaining(self, _: Context, lease: LeaseId) -> Result<Option<(i64, i64)>, NotAccepted> {
        self.remaining_as_leader(lease).await
    }
}
