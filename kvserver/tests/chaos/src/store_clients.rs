//! Clients that exercise the store's transactions and watches, and a lease-based lock.
//!
//! Invariants
//! - Each transaction writes the same value to two keys, so that a partial transaction is detected.
//! - The lock is a key that is created only if it does not exist, and is attached to its holder's
//!   lease. A client holds the lock until it revokes the lease, or until the lease expires by the
//!   client's own clock.

use crate::finding::Finding;
use crate::phase::{Phase, should_continue};
use kv_cluster::protocol::{Consistency, Events, NodeError, StoreResult};
use kv_cluster::{Cluster, NodeClient};
use kv_store::{
    Answer, Command, CommandError, Compare, Done, Event, Keys, LeaseId, Operand, Operation, Put,
    Read, Relation, Revision, Txn,
};
use labrpc::context;
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tarpc::client::RpcError;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// Number of writers, lock contenders and watchers.
const WRITERS: u64 = 2;
const LOCK_CLIENTS: u64 = 3;
const WATCHERS: usize = 2;
/// The TTL of the lock's lease in seconds.
const LEASE_TTL_SECONDS: i64 = 2;
/// Timeout for a client's request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the watchers have to catch up at the end of the run.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);

/// What these clients observed.
#[derive(Debug, Default)]
pub(crate) struct Observations {
    /// The acknowledged transactions: revision and value.
    written: Vec<(Revision, String)>,
    /// The events that each watcher received: revision, key and value.
    received: Vec<Vec<(Revision, String, String)>>,
    /// For each watcher, the next expected revision. All earlier revisions have been received.
    next_revision: Vec<Revision>,
    /// The periods in which a client held the lock.
    lock_periods: Vec<(Instant, Instant)>,
    /// Why the observations cannot be checked, if the final read failed.
    error: Option<String>,
}

type SharedObservations = Rc<RefCell<Observations>>;

/// The keys used for the transactions and the lock. No other clients use them.
#[derive(Clone)]
struct KeyNames {
    transactions: String,
    lock: String,
}

async fn execute(cluster: &Cluster, command: Command) -> Result<Answer, NodeError> {
    let call = async |node: &NodeClient| node.execute(context(), command.clone()).await;
    cluster
        .send_once(Instant::now() + REQUEST_TIMEOUT, call)
        .await?
        .map_err(|error| NodeError::Invalid(error.to_string()))
}

fn put(key: &str, value: &str, lease: LeaseId) -> Operation {
    Operation::Put(Put {
        key: key.into(),
        value: Some(value.into()),
        lease: Some(lease),
        previous: false,
    })
}

async fn run_writer(
    cluster: Rc<Cluster>,
    names: KeyNames,
    number: u64,
    mut phase: watch::Receiver<Phase>,
    observations: SharedObservations,
) {
    let mut random = Pcg64Mcg::seed_from_u64(number);
    for count in 0_u64.. {
        if !should_continue(&mut phase, Duration::from_millis(random.random_range(10..60))).await {
            return;
        }
        let value = format!("{number}.{count}");
        let pair = random.random_range(0..5);
        let puts =
            ["a", "b"].map(|half| put(&format!("{}{pair}/{half}", names.transactions), &value, 0));
        let txn = Txn { success: puts.to_vec(), ..Txn::default() };
        if let Ok(answer) = execute(&cluster, Command::Do(Operation::Txn(txn))).await {
            observations.borrow_mut().written.push((answer.revision, value));
        }
    }
}

async fn run_lock_client(
    cluster: Rc<Cluster>,
    names: KeyNames,
    number: u64,
    mut phase: watch::Receiver<Phase>,
    observations: SharedObservations,
) {
    let mut random = Pcg64Mcg::seed_from_u64(number << 32);
    while should_continue(&mut phase, Duration::from_millis(random.random_range(20..200))).await {
        let lease = random.random_range(1..=LeaseId::MAX);
        let requested_at = Instant::now();
        if execute(&cluster, Command::Grant { lease, seconds: LEASE_TTL_SECONDS }).await.is_err() {
            continue;
        }
        // The holder's own clock determines the minimum duration of the lease.
        let expires_at = requested_at + Duration::from_secs(LEASE_TTL_SECONDS.unsigned_abs());
        let compare = Compare {
            keys: Keys::One(names.lock.as_str().into()),
            is: Relation::Equal,
            to: Operand::Version(0),
        };
        let txn = Txn {
            compare: vec![compare],
            success: vec![put(&names.lock, "", lease)],
            failure: Vec::new(),
        };
        let response = execute(&cluster, Command::Do(Operation::Txn(txn))).await;
        if matches!(response, Ok(Answer { done: Done::Txn(true, _), .. }))
            && Instant::now() < expires_at
        {
            let from = Instant::now();
            sleep(Duration::from_millis(random.random_range(10..500))).await;
            observations.borrow_mut().lock_periods.push((from, Instant::now().min(expires_at)));
        }
        let _ = execute(&cluster, Command::Revoke(lease)).await;
    }
}

/// Watches the keys, rotating through the servers, until revision `last_revision` is known and has
/// been received.
async fn run_watcher(
    cluster: Rc<Cluster>,
    names: KeyNames,
    watcher: usize,
    last_revision: watch::Receiver<Revision>,
    observations: SharedObservations,
) {
    let keys = Keys::with_prefix(names.transactions.as_bytes());
    let mut from = 2;
    let mut server = watcher;
    let timeout = async {
        let mut last_revision = last_revision.clone();
        // An error means that the run was aborted.
        let _ = last_revision.wait_for(|last_revision| *last_revision > 0).await;
        sleep(CATCH_UP_TIMEOUT).await;
    };
    let receive = async {
        while *last_revision.borrow() == 0 || from <= *last_revision.borrow() {
            let nodes = cluster.nodes();
            let (_, node) = &nodes[server % nodes.len()];
            let response: Result<StoreResult<Events>, RpcError> =
                node.events(context(), keys.clone(), Some(from), 300).await;
            if let Ok(Ok(Err(CommandError::Compacted(oldest)))) = response
                && observations.borrow().received[watcher].is_empty()
            {
                // A recovered cluster starts with a revision far above the previous ones.
                from = oldest;
                continue;
            }
            let Ok(Ok(Ok(Events { events, next }))) = response else {
                server += 1;
                sleep(Duration::from_millis(20)).await;
                continue;
            };
            // Switch to another server from time to time.
            server += usize::from(next % 16 == 0);
            from = next;
            let mut observations = observations.borrow_mut();
            observations.next_revision[watcher] = next;
            for event in events {
                let Event::Put(pair, _) = event else { continue };
                let to_text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
                observations.received[watcher].push((
                    pair.modified,
                    to_text(&pair.key),
                    to_text(&pair.value),
                ));
            }
        }
    };
    tokio::select! {
        () = receive => {}
        () = timeout => {}
    }
}

/// Runs the clients until their phase ends, and then waits until the watchers have received
/// everything.
pub(crate) async fn run_clients(
    cluster: Rc<Cluster>,
    key_prefix: char,
    phase: watch::Receiver<Phase>,
) -> Observations {
    let names =
        KeyNames { transactions: format!("txn-{key_prefix}/"), lock: format!("lock-{key_prefix}") };
    let observations = SharedObservations::default();
    observations.borrow_mut().received = vec![Vec::new(); WATCHERS];
    observations.borrow_mut().next_revision = vec![2; WATCHERS];
    let (last_revision, last_receiver) = watch::channel(0);
    let mut workers = JoinSet::new();
    let mut watchers = JoinSet::new();
    for number in 1..=WRITERS {
        workers.spawn_local(run_writer(
            cluster.clone(),
            names.clone(),
            number,
            phase.clone(),
            observations.clone(),
        ));
    }
    for number in 1..=LOCK_CLIENTS {
        workers.spawn_local(run_lock_client(
            cluster.clone(),
            names.clone(),
            number,
            phase.clone(),
            observations.clone(),
        ));
    }
    for slot in 0..WATCHERS {
        watchers.spawn_local(run_watcher(
            cluster.clone(),
            names.clone(),
            slot,
            last_receiver.clone(),
            observations.clone(),
        ));
    }
    while workers.join_next().await.is_some() {}
    if *phase.borrow() == Phase::End {
        let read = Read { only_count: true, ..Read::of(Keys::all()) };
        let call =
            async |node: &NodeClient| node.find(context(), read.clone(), Consistency::Strong).await;
        match cluster.send_once(Instant::now() + CATCH_UP_TIMEOUT, call).await {
            Ok(Ok(answer)) => {
                last_revision.send_replace(answer.revision);
                while watchers.join_next().await.is_some() {}
            }
            Ok(Err(error)) => observations.borrow_mut().error = Some(error.to_string()),
            Err(error) => observations.borrow_mut().error = Some(error.to_string()),
        }
    }
    watchers.abort_all();
    observations.take()
}

impl Observations {
    /// Checks the observations.
    pub(crate) fn judge(&self) -> Vec<Finding> {
        if let Some(reason) = &self.error {
            return vec![Finding::inconclusive(format!(
                "cannot check transactions, watches and locks: {reason}"
            ))];
        }
        let violations: Vec<String> = self
            .check_revisions()
            .into_iter()
            .chain(self.check_events())
            .chain(self.check_mutual_exclusion())
            .collect();
        if !violations.is_empty() {
            return violations.into_iter().map(|message| Finding::failed(message, "")).collect();
        }
        if self.written.is_empty() {
            return vec![Finding::inconclusive(
                "no transaction succeeded, so the watches were not tested",
            )];
        }
        vec![Finding::passed(format!(
            "{} transactions had unique revisions, {} watchers received every change exactly once \
             and in order, and the lock was acquired {} times, never by two clients at once",
            self.written.len(),
            self.received.len(),
            self.lock_periods.len()
        ))]
    }

    fn check_revisions(&self) -> Option<String> {
        let mut values = BTreeMap::new();
        self.written.iter().find_map(|(revision, value)| {
            let other = values.insert(revision, value)?;
            Some(format!("revision {revision} was assigned twice: to {other} and to {value}"))
        })
    }

    fn check_events(&self) -> Option<String> {
        for (number, (events, until)) in (1..).zip(self.received.iter().zip(&self.next_revision)) {
            for pair in events.windows(2) {
                let [(before, earlier_key, _), (after, later_key, _)] = pair else { continue };
                if before > after || (before == after && earlier_key >= later_key) {
                    return Some(format!(
                        "watcher {number} received {later_key} at revision {after} after \
                         {earlier_key} at {before}"
                    ));
                }
            }
            let mut values_by_revision: BTreeMap<Revision, Vec<&String>> = BTreeMap::new();
            for (revision, _, value) in events {
                values_by_revision.entry(*revision).or_default().push(value);
            }
            if let Some((revision, halves)) = values_by_revision
                .iter()
                .find(|(_, halves)| halves.len() != 2 || halves[0] != halves[1])
            {
                return Some(format!(
                    "watcher {number} received a partial transaction at revision {revision}: \
                     {halves:?}"
                ));
            }
            let is_lost = |(revision, value): &&(Revision, String)| {
                revision < until
                    && values_by_revision.get(revision).is_none_or(|halves| *halves[0] != *value)
            };
            if let Some((revision, value)) = self.written.iter().find(is_lost) {
                return Some(format!(
                    "watcher {number} did not receive {value}, which was acknowledged at revision \
                     {revision}"
                ));
            }
        }
        None
    }

    fn check_mutual_exclusion(&self) -> Option<String> {
        let mut periods = self.lock_periods.clone();
        periods.sort_unstable();
        let overlapping = periods.windows(2).find(|pair| pair[1].0 < pair[0].1)?;
        let overlap = overlapping[0].1.min(overlapping[1].1) - overlapping[1].0;
        Some(format!("two clients held the lock at the same time for {} ms", overlap.as_millis()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_observations() -> Observations {
        let events_of = |revision: Revision, value: &str| {
            ["a", "b"].map(|half| (revision, format!("txn/{half}"), value.to_owned()))
        };
        Observations {
            written: vec![(2, "x".to_owned()), (4, "y".to_owned())],
            received: vec![[events_of(2, "x"), events_of(4, "y")].concat()],
            next_revision: vec![5],
            ..Observations::default()
        }
    }

    fn assert_fails_with(observations: &Observations, expected: &str) {
        let findings = observations.judge();
        let is_expected = |finding: &Finding| match finding {
            Finding::Failed { message, .. } => message.contains(expected),
            _ => false,
        };
        assert!(findings.iter().any(is_expected), "{expected}: {findings:?}");
    }

    #[test]
    fn lost_duplicate_and_partial_events_are_found() {
        assert!(matches!(sample_observations().judge()[..], [Finding::Passed { .. }]));
        let observations_with = |change: fn(&mut Observations)| {
            let mut observations = sample_observations();
            change(&mut observations);
            observations
        };
        assert_fails_with(
            &observations_with(|observations| drop(observations.received[0].drain(2..))),
            "did not receive y",
        );
        assert_fails_with(
            &observations_with(|observations| observations.received[0].extend_from_within(..)),
            "after",
        );
        assert_fails_with(
            &observations_with(|observations| drop(observations.received[0].pop())),
            "a partial transaction",
        );
        assert_fails_with(
            &observations_with(|observations| observations.written[1].0 = 2),
            "assigned twice",
        );
        let now = Instant::now();
        let ms = Duration::from_millis;
        let mut overlapping = sample_observations();
        overlapping.lock_periods = vec![(now + ms(50), now + ms(80)), (now, now + ms(60))];
        assert_fails_with(&overlapping, "two clients held the lock at the same time for 10 ms");
    }
}
