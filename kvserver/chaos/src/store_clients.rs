//! Clients that exercise the store's transactions and watches, and a lease-based lock.
//!
//! Invariants
//! - Each transaction writes the same value to two keys, so that a partial transaction is detected.
//! - The lock is a key that is created only if it does not exist, and is attached to its holder's lease. A client holds
//!   the lock until it revokes the lease, or until the lease expires by the client's own clock.

use crate::finding::Finding;
use crate::phase::Phase;
use kv_cluster::protocol::{Consistency, Events, NodeError, StoreResult};
use kv_cluster::{Cluster, NodeClient};
use kv_store::{
    Answer, Command, CommandError, Compare, Done, Event, Keys, LeaseId, Operand, Operation, Put, Read,
    Relation, Revision, Txn,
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
    held: Vec<(Instant, Instant)>,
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
    let ask = async |node: &NodeClient| node.execute(context(), command.clone()).await;
    cluster
        .send_once(Instant::now() + REQUEST_TIMEOUT, ask)
        .await?
        .map_err(|why| NodeError::Invalid(why.to_string()))
}

fn put(key: &str, value: &str, lease: LeaseId) -> Operation {
    Operation::Put(Put { key: key.into(), value: Some(value.into()), lease: Some(lease), previous: false })
}

/// Waits for `pause`, and then returns whether the client should continue.
async fn should_continue(phase: &mut watch::Receiver<Phase>, pause: Duration) -> bool {
    if phase.wait_for(|phase| *phase != Phase::Wait).await.is_ok() {
        sleep(pause).await;
    }
    phase.has_changed().is_ok() && *phase.borrow() == Phase::Work
}

async fn run_writer(
    cluster: Rc<Cluster>,
    names: KeyNames,
    number: u64,
    mut phase: watch::Receiver<Phase>,
    seen: SharedObservations,
) {
    let mut random = Pcg64Mcg::seed_from_u64(number);
    for count in 0_u64.. {
        if !should_continue(&mut phase, Duration::from_millis(random.random_range(10..60))).await {
            return;
        }
        let (value, place) = (format!("{number}.{count}"), random.random_range(0..5));
        let both = ["a", "b"].map(|half| put(&format!("{}{place}/{half}", names.transactions), &value, 0));
        let txn = Txn { success: both.to_vec(), ..Txn::default() };
        if let Ok(answer) = execute(&cluster, Command::Do(Operation::Txn(txn))).await {
            seen.borrow_mut().written.push((answer.revision, value));
        }
    }
}

async fn run_lock_client(
    cluster: Rc<Cluster>,
    names: KeyNames,
    number: u64,
    mut phase: watch::Receiver<Phase>,
    seen: SharedObservations,
) {
    let mut random = Pcg64Mcg::seed_from_u64(number << 32);
    while should_continue(&mut phase, Duration::from_millis(random.random_range(20..200))).await {
        let (lease, asked) = (random.random_range(1..=LeaseId::MAX), Instant::now());
        if execute(&cluster, Command::Grant { lease, seconds: LEASE_TTL_SECONDS }).await.is_err() {
            continue;
        }
        // The holder's own clock determines the minimum duration of the lease.
        let ends = asked + Duration::from_secs(LEASE_TTL_SECONDS.unsigned_abs());
        let compare = Compare {
            keys: Keys::One(names.lock.as_str().into()),
            is: Relation::Equal,
            to: Operand::Version(0),
        };
        let txn =
            Txn { compare: vec![compare], success: vec![put(&names.lock, "", lease)], failure: Vec::new() };
        let taken = execute(&cluster, Command::Do(Operation::Txn(txn))).await;
        if matches!(taken, Ok(Answer { done: Done::Txn(true, _), .. })) && Instant::now() < ends {
            let from = Instant::now();
            sleep(Duration::from_millis(random.random_range(10..500))).await;
            seen.borrow_mut().held.push((from, Instant::now().min(ends)));
        }
        let _ = execute(&cluster, Command::Revoke(lease)).await;
    }
}

/// Watches the keys, rotating through the servers, until revision `last` is known and has been received.
async fn run_watcher(
    cluster: Rc<Cluster>,
    names: KeyNames,
    place: usize,
    last: watch::Receiver<Revision>,
    seen: SharedObservations,
) {
    let (keys, mut from, mut server) = (Keys::with_prefix(names.transactions.as_bytes()), 2, place);
    let end = async {
        let mut last = last.clone();
        // An error means that the run was aborted.
        let _ = last.wait_for(|last| *last > 0).await;
        sleep(CATCH_UP_TIMEOUT).await;
    };
    let listening = async {
        while *last.borrow() == 0 || from <= *last.borrow() {
            let nodes = cluster.nodes();
            let (_, node) = &nodes[server % nodes.len()];
            let told: Result<StoreResult<Events>, RpcError> =
                node.events(context(), keys.clone(), Some(from), 300).await;
            if let Ok(Ok(Err(CommandError::Compacted(oldest)))) = told
                && seen.borrow().received[place].is_empty()
            {
                // A recovered cluster starts with a revision far above the previous ones.
                from = oldest;
                continue;
            }
            let Ok(Ok(Ok(Events { events, next }))) = told else {
                server += 1;
                sleep(Duration::from_millis(20)).await;
                continue;
            };
            // Switch to another server from time to time.
            server += usize::from(next % 16 == 0);
            from = next;
            let mut seen = seen.borrow_mut();
            seen.next_revision[place] = next;
            for event in events {
                let Event::Put(pair, _) = event else { continue };
                let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
                seen.received[place].push((pair.modified, text(&pair.key), text(&pair.value)));
            }
        }
    };
    tokio::select! {
        () = listening => {}
        () = end => {}
    }
}

/// Runs the clients until their phase ends, and then waits until the watchers have received everything.
pub(crate) async fn run_clients(
    cluster: Rc<Cluster>,
    keys: char,
    phase: watch::Receiver<Phase>,
) -> Observations {
    let names = KeyNames { transactions: format!("txn-{keys}/"), lock: format!("lock-{keys}") };
    let seen = SharedObservations::default();
    seen.borrow_mut().received = vec![Vec::new(); WATCHERS];
    seen.borrow_mut().next_revision = vec![2; WATCHERS];
    let (last, told) = watch::channel(0);
    let (mut busy, mut watchers) = (JoinSet::new(), JoinSet::new());
    for number in 1..=WRITERS {
        busy.spawn_local(run_writer(cluster.clone(), names.clone(), number, phase.clone(), seen.clone()));
    }
    for number in 1..=LOCK_CLIENTS {
        busy.spawn_local(run_lock_client(
            cluster.clone(),
            names.clone(),
            number,
            phase.clone(),
            seen.clone(),
        ));
    }
    for place in 0..WATCHERS {
        watchers.spawn_local(run_watcher(cluster.clone(), names.clone(), place, told.clone(), seen.clone()));
    }
    while busy.join_next().await.is_some() {}
    if *phase.borrow() == Phase::End {
        let read = Read { only_count: true, ..Read::of(Keys::all()) };
        let ask = async |node: &NodeClient| node.find(context(), read.clone(), Consistency::Strong).await;
        match cluster.send_once(Instant::now() + CATCH_UP_TIMEOUT, ask).await {
            Ok(Ok(answer)) => {
                last.send_replace(answer.revision);
                while watchers.join_next().await.is_some() {}
            }
            Ok(Err(why)) => seen.borrow_mut().error = Some(why.to_string()),
            Err(why) => seen.borrow_mut().error = Some(why.to_string()),
        }
    }
    watchers.abort_all();
    seen.take()
}

impl Observations {
    /// Checks the observations.
    pub(crate) fn judge(&self) -> Vec<Finding> {
        if let Some(why) = &self.error {
            return vec![Finding::inconclusive(format!(
                "cannot check transactions, watches and locks: {why}"
            ))];
        }
        let wrong: Vec<String> = self
            .check_revisions()
            .into_iter()
            .chain(self.check_events())
            .chain(self.check_mutual_exclusion())
            .collect();
        if !wrong.is_empty() {
            return wrong.into_iter().map(|sentence| Finding::failed(sentence, "")).collect();
        }
        if self.written.is_empty() {
            return vec![Finding::inconclusive("no transaction succeeded, so the watches were not tested")];
        }
        vec![Finding::passed(format!(
            "{} transactions had unique revisions, {} watchers received every change exactly once and in order, and \
             the lock was acquired {} times, never by two clients at once",
            self.written.len(),
            self.received.len(),
            self.held.len()
        ))]
    }

    fn check_revisions(&self) -> Option<String> {
        let mut by = BTreeMap::new();
        self.written.iter().find_map(|(revision, value)| {
            let other = by.insert(revision, value)?;
            Some(format!("revision {revision} was assigned twice: to {other} and to {value}"))
        })
    }

    fn check_events(&self) -> Option<String> {
        for (number, (heard, until)) in (1..).zip(self.received.iter().zip(&self.next_revision)) {
            for two in heard.windows(2) {
                let [(before, one, _), (after, other, _)] = two else { continue };
                if before > after || (before == after && one >= other) {
                    return Some(format!(
                        "watcher {number} received {other} at revision {after} after {one} at {before}"
                    ));
                }
            }
            let mut by: BTreeMap<Revision, Vec<&String>> = BTreeMap::new();
            heard.iter().for_each(|(revision, _, value)| by.entry(*revision).or_default().push(value));
            if let Some((revision, halves)) =
                by.iter().find(|(_, halves)| halves.len() != 2 || halves[0] != halves[1])
            {
                return Some(format!(
                    "watcher {number} received a partial transaction at revision {revision}: {halves:?}"
                ));
            }
            let is_lost = |(revision, value): &&(Revision, String)| {
                revision < until && by.get(revision).is_none_or(|halves| *halves[0] != *value)
            };
            if let Some((revision, value)) = self.written.iter().find(is_lost) {
                return Some(format!(
                    "watcher {number} did not receive {value}, which was acknowledged at revision {revision}"
                ));
            }
        }
        None
    }

    fn check_mutual_exclusion(&self) -> Option<String> {
        let mut held = self.held.clone();
        held.sort_unstable();
        let both = held.windows(2).find(|two| two[1].0 < two[0].1)?;
        let long = both[0].1.min(both[1].1) - both[1].0;
        Some(format!("two clients held the lock at the same time for {} ms", long.as_millis()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_observations() -> Observations {
        let heard = |revision: Revision, value: &str| {
            ["a", "b"].map(|half| (revision, format!("txn/{half}"), value.to_owned()))
        };
        Observations {
            written: vec![(2, "x".to_owned()), (4, "y".to_owned())],
            received: vec![[heard(2, "x"), heard(4, "y")].concat()],
            next_revision: vec![5],
            ..Observations::default()
        }
    }

    fn assert_fails_with(seen: &Observations, words: &str) {
        let findings = seen.judge();
        let is_said =
            |one: &Finding| matches!(one, Finding::Failed { sentence, .. } if sentence.contains(words));
        assert!(findings.iter().any(is_said), "{words}: {findings:?}");
    }

    #[test]
    fn lost_duplicate_and_partial_events_are_found() {
        assert!(matches!(sample_observations().judge()[..], [Finding::Passed { .. }]));
        let with = |change: fn(&mut Observations)| {
            let mut seen = sample_observations();
            change(&mut seen);
            seen
        };
        assert_fails_with(&with(|seen| drop(seen.received[0].drain(2..))), "did not receive y");
        assert_fails_with(&with(|seen| seen.received[0].extend_from_within(..)), "after");
        assert_fails_with(&with(|seen| drop(seen.received[0].pop())), "a partial transaction");
        assert_fails_with(&with(|seen| seen.written[1].0 = 2), "assigned twice");
        let (now, ms) = (Instant::now(), Duration::from_millis);
        let mut both = sample_observations();
        both.held = vec![(now + ms(50), now + ms(80)), (now, now + ms(60))];
        assert_fails_with(&both, "two clients held the lock at the same time for 10 ms");
    }
}
