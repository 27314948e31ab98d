//! `kv lock` and `kv elect`.

use crate::Failure;
use crate::leased_command;
use crate::requester::Requester;
use crate::show::{print, print_value};
use kv_cluster::lock::{LockRequest, with_lock};
use kv_cluster::protocol::Consistency;
use kv_store::{Done, Field, Keys, Read};

/// Runs a command while holding the lock. Returns its exit code.
pub(crate) async fn lock(
    requester: &Requester,
    request: LockRequest<'_>,
    command: &[String],
) -> Result<Option<i32>, Failure> {
    let stop = leased_command::stop_signal()?;
    // Unlike a candidate in an election, the holder of a lock publishes no value.
    let value = "";
    with_lock(requester, request, ("the lock", value), stop.requested(), async |position, lease| {
        requester.holds_lease.set(true);
        if command.is_empty() {
            print(&format!("{}\n", String::from_utf8_lossy(&position.key)))?;
        }
        let environment = [("KV_LOCK_REVISION", position.created.to_string())];
        leased_command::run(lease, &stop, command, &environment).await
    })
    .await
}

/// Campaigns in an election and holds leadership until interrupted. Prints a message when elected.
pub(crate) async fn elect(
    requester: &Requester,
    request: LockRequest<'_>,
    value: &str,
) -> Result<(), Failure> {
    let stop = leased_command::stop_signal()?;
    with_lock(
        requester,
        request,
        ("the leadership of", value),
        stop.requested(),
        async |position, _| {
            requester.holds_lease.set(true);
            print(&format!("elected at revision {}\n", position.created))?;
            stop.requested().await;
            Ok(())
        },
    )
    .await
}

/// Prints the current leader.
pub(crate) async fn leader(
    requester: &Requester,
    name: &str,
    consistency: Consistency,
) -> Result<(), Failure> {
    // Each candidate has a key. The one that was created first belongs to the leader.
    let is_descending = false;
    let read_first = Read {
        order: Some((Field::Created, is_descending)),
        limit: Some(1),
        ..Read::of(Keys::with_prefix(format!("{name}/").as_bytes()))
    };
    let answer = requester.find(&read_first, consistency).await?;
    let Done::Read(result) = answer.done else { unreachable!("a read returns pairs") };
    let leader =
        result.pairs.first().ok_or_else(|| Failure::No(format!("no leader for {name:?}")))?;
    print_value(&leader.value)
}
