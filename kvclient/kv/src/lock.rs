//! `kv lock` and `kv elect`: mutual exclusion that survives failures.
//!
//! Each waiting client creates a leased key under the lock's name. The client whose key was created first holds the
//! lock. If it fails, its lease expires and the next client takes over. The scheme is compatible with etcd's own tools,
//! so both can contend for the same lock.

use crate::Failure;
use crate::held_lease::{HeldLease, with_lease};
use crate::requester::{RESPONSE_TIMEOUT, Requester};
use crate::show::print;
use crate::store::next_events;
use kv_cluster::protocol::Consistency;
use kv_store::{
    Answer, Bytes, Command, Compare, Done, Field, Keys, LeaseId, Operand, Operation, Pair, Put, Read,
    Relation, Revision, Txn,
};
use std::mem::replace;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// A position in the queue.
struct QueuePosition {
    key: Bytes,
    /// The revision at which the key was created. It increases with each holder, so a protected resource can use it as
    /// a fencing token.
    created: Revision,
}

/// Joins the queue for a name.
async fn join_queue(
    asking: &Requester,
    name: &str,
    lease: LeaseId,
    value: &str,
) -> Result<QueuePosition, Failure> {
    let key: Bytes = (&format!("{name}/{lease:x}")).into();
    let compare = Compare { keys: Keys::One(key.clone()), is: Relation::Equal, to: Operand::Created(0) };
    let put = Put { key: key.clone(), value: Some(value.into()), lease: Some(lease), previous: false };
    let txn = Txn { compare: vec![compare], success: vec![Operation::Put(put)], failure: Vec::new() };
    let Answer { revision, .. } = asking.execute(&Command::Do(Operation::Txn(txn))).await?;
    Ok(QueuePosition { key, created: revision })
}

impl QueuePosition {
    /// Whether this is the position's pair. A key that was deleted and put again has lost its position.
    fn is_held_by(&self, pair: &Pair) -> bool {
        pair.key == self.key && pair.created == self.created
    }
}

/// Returns the pairs that match a read, and the revision of the read.
async fn read_pairs(asking: &Requester, read: &Read) -> Result<(Vec<Pair>, Revision), Failure> {
    let answer = asking.retry_forever(async || asking.find(read, Consistency::Strong).await).await?;
    let Done::Read(found) = answer.done else { unreachable!("a read returns pairs") };
    Ok((found.pairs, answer.revision))
}

/// Waits until the key changes after the given revision, giving up after a few seconds.
async fn wait_for_change(asking: &Requester, key: Bytes, after: Revision) -> Result<(), Failure> {
    match next_events(asking, &Keys::One(key), after + 1).await {
        // The history may have been compacted during an outage. The next read returns the key's current state.
        Ok(_) | Err(Failure::No(_)) => Ok(()),
        Err(why) => Err(why),
    }
}

/// Waits until this client reaches the front of the queue. `what` names the resource being waited for, for example a
/// lock.
async fn wait_for_turn(
    asking: &Requester,
    LockRequest { name, patience, .. }: LockRequest<'_>,
    what: &str,
    place: &QueuePosition,
) -> Result<(), Failure> {
    let end = patience.map(|patience| (patience, Instant::now() + patience));
    let mut reported = false;
    // Check in a single read that this client's key still exists and is first in the queue.
    let own_and_previous = Read {
        created: (None, Some(place.created)),
        order: Some((Field::Created, true)),
        limit: Some(2),
        ..Read::of(Keys::with_prefix(format!("{name}/").as_bytes()))
    };
    loop {
        let look = read_pairs(asking, &own_and_previous);
        let (pairs, revision) = match end {
            None => look.await?,
            // Even with a short timeout, allow time for a response: only the servers know who holds the lock.
            Some((_, end)) => timeout_at(end.max(Instant::now() + RESPONSE_TIMEOUT), look).await.unwrap_or_else(|_| {
                Err(Failure::Cluster(format!(
                    "cannot determine who holds {what}: no server responded in time. Check the servers with \
                     `kv status`"
                )))
            })?,
        };
        let mut pairs = pairs.into_iter();
        if !pairs.next().is_some_and(|pair| place.is_held_by(&pair)) {
            return Err(left_queue(what, place));
        }
        let Some(last) = pairs.next() else { return Ok(()) };
        let key = String::from_utf8_lossy(&last.key).into_owned();
        if let Some((patience, _)) = end.filter(|(_, end)| Instant::now() >= *end) {
            return Err(Failure::No(format!(
                "{what} is still held by another client after {}. The next client ahead in the queue has key \
                 {key:?}. Try again later, or increase --timeout",
                humantime::format_duration(patience)
            )));
        }
        if !replace(&mut reported, true) {
            eprintln!("waiting for {what}; the next client ahead in the queue has key {key:?}");
        }
        let change = async {
            tokio::select! {
                changed = wait_for_change(asking, last.key, revision) => changed,
                changed = wait_for_change(asking, place.key.clone(), revision) => changed,
            }
        };
        match end {
            None => change.await?,
            // After the timeout, the next read checks one last time.
            Some((_, end)) => timeout_at(end, change).await.unwrap_or(Ok(()))?,
        }
    }
}

fn left_queue(what: &str, place: &QueuePosition) -> Failure {
    let key = String::from_utf8_lossy(&place.key);
    Failure::No(format!(
        "stopped waiting for {what}: this client's key {key:?} was deleted, or its lease has expired. Run the command \
         again"
    ))
}

/// Waits until the queue position is lost because its key was deleted or its lease expired.
async fn wait_until_lost(asking: &Requester, place: &QueuePosition) -> Result<(), Failure> {
    let own = Read::of(Keys::One(place.key.clone()));
    loop {
        let (pairs, revision) = read_pairs(asking, &own).await?;
        if !pairs.iter().any(|pair| place.is_held_by(pair)) {
            return Ok(());
        }
        wait_for_change(asking, place.key.clone(), revision).await?;
    }
}

/// A request for a lock or for leadership.
#[derive(Clone, Copy)]
pub(crate) struct LockRequest<'a> {
    pub(crate) name: &'a str,
    /// The TTL in seconds: how long others wait if this machine fails.
    pub(crate) seconds: u32,
    /// How long to wait for the lock; `None` waits indefinitely.
    pub(crate) patience: Option<Duration>,
}

/// Waits in the queue, runs `work`, and leaves the queue. `kind` describes what is held, for example a lock.
async fn with_lock<T>(
    asking: &Requester,
    turn: LockRequest<'_>,
    (kind, value): (&str, &str),
    work: impl AsyncFnOnce(&QueuePosition, &HeldLease<'_>) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let LockRequest { name, seconds, .. } = turn;
    if name.is_empty() {
        return Err(Failure::Usage("the name must not be empty".to_owned()));
    }
    let what = format!("{kind} {name:?}");
    with_lease(asking, &what, seconds, async |kept| {
        let place = join_queue(asking, name, kept.lease, value).await?;
        tokio::select! {
            waited = wait_for_turn(asking, turn, &what, &place) => waited?,
            () = kept.stop.requested() => return Err(Failure::No("interrupted while waiting".to_owned())),
        }
        tokio::select! {
            done = work(&place, kept) => done,
            lost = wait_until_lost(asking, &place) => {
                lost?;
                let key = String::from_utf8_lossy(&place.key).into_owned();
                Err(Failure::No(format!(
                    "{what} was lost: its key {key:?} was deleted, or its lease has expired"
                )))
            }
        }
    })
    .await
}

/// Runs a command while holding the lock. Returns its exit code.
pub(crate) async fn lock(
    asking: &Requester,
    turn: LockRequest<'_>,
    command: &[String],
) -> Result<Option<i32>, Failure> {
    with_lock(asking, turn, ("the lock", ""), async |place, kept| {
        if command.is_empty() {
            print(&format!("{}\n", String::from_utf8_lossy(&place.key)))?;
        }
        kept.run(command, &[("KV_LOCK_REVISION", place.created.to_string())]).await
    })
    .await
}

/// Campaigns in an election and holds leadership until interrupted. Prints a message when elected.
pub(crate) async fn elect(asking: &Requester, turn: LockRequest<'_>, value: &str) -> Result<(), Failure> {
    with_lock(asking, turn, ("the leadership of", value), async |place, kept| {
        print(&format!("elected at revision {}\n", place.created))?;
        kept.stop.requested().await;
        Ok(())
    })
    .await
}

/// Prints the current leader.
pub(crate) async fn leader(asking: &Requester, name: &str) -> Result<(), Failure> {
    let first = Read {
        order: Some((Field::Created, false)),
        limit: Some(1),
        ..Read::of(Keys::with_prefix(format!("{name}/").as_bytes()))
    };
    let answer = asking.find(&first, Consistency::Strong).await?;
    let Done::Read(found) = answer.done else { unreachable!("a read returns pairs") };
    let leader = found.pairs.first().ok_or_else(|| Failure::No(format!("no leader for {name:?}")))?;
    crate::show::value(&String::from_utf8_lossy(&leader.value))
}
