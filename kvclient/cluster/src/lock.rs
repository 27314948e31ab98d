//! Locks and elections: mutual exclusion that survives failures.
//!
//! Each waiting client creates a leased key under the lock's name. The client whose key was created
//! first holds the lock. If it fails, its lease expires and the next client takes over. The scheme
//! is compatible with etcd's own tools, so both can contend for the same lock.

use crate::lease::HeldLease;
use crate::protocol::Consistency;
use crate::store_client::{Failure, StoreClient};
use crate::timeouts::{MAX_TIMEOUT, RESPONSE_TIMEOUT};
use kv_store::{
    Answer, Bytes, Command, Compare, Done, Field, Keys, LeaseId, Operand, Operation, Pair, Put,
    Read, Relation, Revision, Txn,
};
use labrpc::context;
use portable_tokio::time::{Instant, timeout_at};
use std::time::Duration;

/// A position in the queue.
pub struct QueuePosition {
    /// The key that represents it.
    pub key: Bytes,
    /// The revision at which the key was created. It increases with each holder, so a protected
    /// resource can use it as a fencing token.
    pub created: Revision,
}

/// Joins the queue for a name.
async fn join_queue(
    client: &StoreClient,
    name: &str,
    lease: LeaseId,
    value: &str,
) -> Result<QueuePosition, Failure> {
    let key: Bytes = (&format!("{name}/{lease:x}")).into();
    let compare =
        Compare { keys: Keys::One(key.clone()), is: Relation::Equal, to: Operand::Created(0) };
    let put = Put { lease: Some(lease), ..Put::new(&key[..], value) };
    let txn =
        Txn { compare: vec![compare], success: vec![Operation::Put(put)], failure: Vec::new() };
    let Answer { revision, .. } = client.execute(&Command::Do(Operation::Txn(txn))).await?;
    Ok(QueuePosition { key, created: revision })
}

impl QueuePosition {
    /// Whether this is the position's pair. A key that was deleted and put again has lost its
    /// position.
    fn is_held_by(&self, pair: &Pair) -> bool {
        pair.key == self.key && pair.created == self.created
    }
}

/// Returns the pairs that match a read, and the revision of the read.
async fn read_pairs(client: &StoreClient, read: &Read) -> Result<(Vec<Pair>, Revision), Failure> {
    let answer = client
        .resume(async |node| node.find(context(), read.clone(), Consistency::Strong).await)
        .await??;
    let Done::Read(result) = answer.done else { unreachable!("a read returns pairs") };
    Ok((result.pairs, answer.revision))
}

/// Waits until the key changes after the given revision, giving up after a few seconds.
async fn wait_for_change(client: &StoreClient, key: Bytes, after: Revision) -> Result<(), Failure> {
    match client.next_events(&Keys::One(key), after + 1).await {
        // The history may have been compacted during an outage. The next read returns the key's
        // current state.
        Ok(_) | Err(Failure::No(_)) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Like [`read_pairs`], but fails if no server responds in time.
async fn read_queue(
    client: &StoreClient,
    read: &Read,
    deadline: Option<Instant>,
    subject: &str,
) -> Result<(Vec<Pair>, Revision), Failure> {
    let Some(deadline) = deadline else { return read_pairs(client, read).await };

    // Even with a short timeout, allow time for a response: only the servers know who holds the
    // lock.
    let deadline = deadline.max(Instant::now() + RESPONSE_TIMEOUT);
    match timeout_at(deadline, read_pairs(client, read)).await {
        Ok(result) => result,
        Err(_) => Err(Failure::Cluster(format!(
            "cannot determine who holds {subject}: no server responded in time. Check the servers \
             with `kv status`"
        ))),
    }
}

/// Waits until this client reaches the front of the queue. `subject` names the resource being
/// waited for, for example a lock.
async fn wait_for_turn(
    client: &StoreClient,
    LockRequest { name, timeout, .. }: LockRequest<'_>,
    subject: &str,
    position: &QueuePosition,
) -> Result<(), Failure> {
    let deadline = timeout.map(|timeout| Instant::now() + timeout.min(MAX_TIMEOUT));
    let mut has_reported = false;
    // A single read shows both that this client's key still exists and which key precedes it.
    let read_own_and_previous = Read {
        created: (None, Some(position.created)),
        order: Some((Field::Created, true)), // descending
        limit: Some(2),
        ..Read::of(Keys::with_prefix(format!("{name}/").as_bytes()))
    };

    loop {
        // The client holds the lock once its key exists and no other precedes it.
        let (pairs, revision) =
            read_queue(client, &read_own_and_previous, deadline, subject).await?;
        let mut pairs = pairs.into_iter();
        if !pairs.next().is_some_and(|pair| position.is_held_by(&pair)) {
            return Err(left_queue_error(subject, position));
        }
        let Some(previous) = pairs.next() else { return Ok(()) };

        // Give up if the time is over. Otherwise, tell the user once what the client waits for.
        let key = String::from_utf8_lossy(&previous.key);
        if let Some(timeout) = timeout
            && deadline.is_some_and(|deadline| Instant::now() >= deadline)
        {
            return Err(Failure::No(format!(
                "{subject} is still held by another client after {}. The next client ahead in the \
                 queue has key {key:?}. Try again later, or increase --timeout",
                humantime::format_duration(timeout)
            )));
        }
        if !has_reported {
            has_reported = true;
            (client.notify)(&format!(
                "waiting for {subject}; the next client ahead in the queue has key {key:?}"
            ));
        }

        // Wait until one of the two keys changes.
        let change = async {
            portable_tokio::select! {
                changed = wait_for_change(client, previous.key.clone(), revision) => changed,
                changed = wait_for_change(client, position.key.clone(), revision) => changed,
            }
        };
        match deadline {
            None => change.await?,
            // After the timeout, the next read checks one last time.
            Some(deadline) => timeout_at(deadline, change).await.unwrap_or(Ok(()))?,
        }
    }
}

fn left_queue_error(subject: &str, position: &QueuePosition) -> Failure {
    let key = String::from_utf8_lossy(&position.key);
    Failure::No(format!(
        "stopped waiting for {subject}: this client's key {key:?} was deleted, or its lease has \
         expired. Run the command again"
    ))
}

/// Waits until the queue position is lost because its key was deleted or its lease expired.
async fn wait_until_lost(client: &StoreClient, position: &QueuePosition) -> Result<(), Failure> {
    let read_own_key = Read::of(Keys::One(position.key.clone()));
    loop {
        let (pairs, revision) = read_pairs(client, &read_own_key).await?;
        if !pairs.iter().any(|pair| position.is_held_by(pair)) {
            return Ok(());
        }
        wait_for_change(client, position.key.clone(), revision).await?;
    }
}

/// A request for a lock or for leadership.
#[derive(Clone, Copy)]
pub struct LockRequest<'a> {
    /// The name of the lock or election.
    pub name: &'a str,
    /// The TTL in seconds: how long others wait if this machine fails.
    pub seconds: u32,
    /// How long to wait for the lock; `None` waits indefinitely.
    pub timeout: Option<Duration>,
}

/// Waits in the queue, runs `work`, and leaves the queue. `kind` describes what is held, for
/// example a lock. `value` is stored in this client's key, where others can read it.
///
/// # Errors
/// Returns an error if the wait times out or is `interrupted`, or if the lock is lost, in which
/// case `work` is dropped.
pub async fn with_lock<T>(
    client: &StoreClient,
    request: LockRequest<'_>,
    (kind, value): (&str, &str),
    interrupted: impl Future<Output = ()>,
    work: impl AsyncFnOnce(&QueuePosition, &HeldLease) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let LockRequest { name, seconds, .. } = request;
    if name.is_empty() {
        return Err(Failure::Usage("the name must not be empty".to_owned()));
    }
    let subject = format!("{kind} {name:?}");
    let mut interrupted = std::pin::pin!(interrupted);
    let lease = unless(&mut interrupted, HeldLease::grant(client, seconds)).await?;
    let wait_and_work = async {
        let position = unless(&mut interrupted, join_queue(client, name, lease.id, value)).await?;
        unless(&mut interrupted, wait_for_turn(client, request, &subject, &position)).await?;

        // The lock is held. Run the work, but stop it if the key disappears.
        portable_tokio::select! {
            done = work(&position, &lease) => done,
            lost = wait_until_lost(client, &position) => {
                lost?;
                let key = String::from_utf8_lossy(&position.key).into_owned();
                Err(Failure::No(format!(
                    "{subject} was lost: its key {key:?} was deleted, or its lease has expired"
                )))
            }
        }
    };
    lease.hold(client, &subject, wait_and_work).await
}

async fn unless<T>(
    interrupted: impl Future<Output = ()>,
    step: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    portable_tokio::select! {
        result = step => result,
        () = interrupted => Err(Failure::No("interrupted while waiting".to_owned())),
    }
}
