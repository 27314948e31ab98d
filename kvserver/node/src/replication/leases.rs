//! Expires leases that clients do not renew.
//!
//! Only the leader tracks time, and it expires a lease through a log entry. A new leader resets the time to live (TTL)
//! of every lease.
//!
//! Invariant: a lease lasts at least as long as its holder was promised, measured from the holder's request. A renewal
//! succeeds only after a quorum has confirmed the leader, so any later leader starts its timers after the renewal.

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
}

/// The expiry time of each lease.
#[derive(Default)]
struct Deadlines {
    /// The term in which these times were measured; 0 for none.
    term: Term,
    ends: BTreeMap<LeaseId, Duration>,
    /// The same times in ascending order.
    order: BTreeSet<(Duration, LeaseId)>,
    /// The leases for which an expiry entry has been proposed.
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
        let leases = Leases(Rc::new(Shared { me, host: host.clone(), replica, others, times }));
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
            let granted = self.0.replica.with_log(|log| std::mem::take(&mut log.machine.as_mut().granted));
            if state.role != Role::Leader {
                *self.0.times.borrow_mut() = Deadlines::default();
            } else if self.0.times.borrow().term == state.term {
                // A previous lease with the same ID may have been expiring.
                self.0.times.borrow_mut().expiring.retain(|lease| !granted.contains(lease));
                self.reset_ttls(granted);
                self.expire_due(state.term).await;
            } else if self.0.replica.confirm().await.is_ok() && self.is_leader_in(state.term) {
                // At this point, this server has executed everything that earlier leaders committed.
                let all: Vec<LeaseId> = self
                    .0
                    .replica
                    .with_log(|log| log.machine.as_mut().store.leases().map(|(id, _)| id).collect());
                *self.0.times.borrow_mut() = Deadlines { term: state.term, ..Deadlines::default() };
                self.reset_ttls(all);
            }
        }
    }

    fn is_leader_in(&self, term: Term) -> bool {
        self.0.replica.raft().get_state() == (term, true)
    }

    fn reset_ttls(&self, leases: Vec<LeaseId>) {
        for lease in leases {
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
        let end = self.0.host.now() + EXPIRY_TIMEOUT;
        let entries: Vec<_> = due.iter().map(|lease| encode(&Entry::Ended { lease: *lease, term })).collect();
        let ended = join_all(entries.iter().map(|entry| self.0.replica.execute(entry, end))).await;
        let times = &mut *self.0.times.borrow_mut();
        if times.term != term {
            return;
        }
        for (lease, ended) in due.into_iter().zip(ended) {
            if ended.is_ok() || self.granted_ttl(lease).is_none() {
                times.expiring.remove(&lease);
            } else {
                // The entry may still be committed, so the lease can no longer be renewed. Try again at the next check.
                times.set(lease, self.0.host.now());
            }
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
        // A lease that was granted after the last check still has its full TTL.
        let whole = |granted| if times.expiring.contains(&lease) { 0 } else { granted };
        Ok(self.granted_ttl(lease).map(|granted| (left.unwrap_or(whole(granted)), granted)))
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
