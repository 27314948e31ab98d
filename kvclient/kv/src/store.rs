//! Commands that require the store: transactions, revisions, watches and leases.

use crate::Failure;
use crate::bytes::{bytes_parser, quoted};
use crate::requester::Requester;
use crate::show::{escape_line, json as print_json, print};
use clap::Args;
use kv_cluster::NodeClient;
use kv_cluster::json;
use kv_cluster::protocol::{Consistency, Events, NodeError};
use kv_store::{
    Answer, Bytes, Command, Delete, Done, Event, Keys, LeaseId, Operation, Pair, Read, Refusal, Revision,
};
use labrpc::context;
use std::io::Read as _;
use std::time::Duration;
use tarpc::client::RpcError;
use tokio::time::Instant;

/// Maximum time that a server may hold a watch request before responding.
const WATCH_TIMEOUT_MS: u64 = 4_000;

/// A selection of keys.
#[derive(Args)]
pub(crate) struct KeySelection {
    /// The key.
    #[arg(value_parser = bytes_parser())]
    pub(crate) key: Bytes,
    /// Select all keys that start with KEY.
    #[arg(long)]
    pub(crate) prefix: bool,
}

impl KeySelection {
    pub(crate) fn keys(&self) -> Keys {
        match (self.prefix, self.key.is_empty()) {
            (true, true) => Keys::all(),
            (true, false) => Keys::with_prefix(&self.key),
            (false, _) => Keys::One(self.key.clone()),
        }
    }
}

impl Requester {
    /// Reads from the store.
    pub(crate) async fn find(&self, read: &Read, how: Consistency) -> Result<Answer, Failure> {
        let answer = self.ask(async |node| node.find(context(), read.clone(), how).await).await?;
        answer.map_err(store_error)
    }

    /// Executes a command on the store at most once. Does not fail over once a server may have executed the command.
    pub(crate) async fn execute(&self, command: &Command) -> Result<Answer, Failure> {
        self.send_once(async |node: &NodeClient| node.execute(context(), command.clone()).await)
            .await?
            .map_err(store_error)
    }

    /// Tries each server in turn, and stops as soon as a server may have executed the request.
    pub(crate) async fn send_once<T>(
        &self,
        question: impl AsyncFn(&NodeClient) -> Result<Result<T, NodeError>, RpcError>,
    ) -> Result<T, Failure> {
        match self.cluster.send_once(Instant::now() + self.timeout, question).await {
            Ok(answer) => Ok(answer),
            Err(why @ (NodeError::Invalid(_) | NodeError::TooLarge(_) | NodeError::Auth(_))) => {
                Err(Failure::Usage(why.to_string()))
            }
            Err(why) => Err(Failure::Cluster(why.to_string())),
        }
    }
}

/// Converts an error from the store.
pub(crate) fn store_error(why: Refusal) -> Failure {
    match why {
        Refusal::NoLease | Refusal::Compacted(_) | Refusal::Future(_) => Failure::No(why.to_string()),
        _ => Failure::Usage(why.to_string()),
    }
}

pub(crate) async fn txn(asking: &Requester, text: String) -> Result<(), Failure> {
    let text = if text == "-" {
        let mut read = String::new();
        std::io::stdin()
            .read_to_string(&mut read)
            .map_err(|why| Failure::Usage(format!("cannot read standard input: {why}")))?;
        read
    } else {
        text
    };
    let txn = json::parse_transaction(&text).map_err(Failure::Usage)?;
    let answer = asking.execute(&Command::Do(Operation::Txn(txn))).await?;
    print_json(&json::answer(&answer))?;
    match answer.done {
        Done::Txn(false, _) => Err(Failure::No("the transaction's conditions were not met".to_owned())),
        _ => Ok(()),
    }
}

/// Returns a key/value pair as of the given revision.
pub(crate) async fn get_at(asking: &Requester, key: &Bytes, revision: Revision) -> Result<Pair, Failure> {
    let read = Read { revision: Some(revision), ..Read::of(Keys::One(key.clone())) };
    let Done::Read(found) = asking.find(&read, Consistency::Strong).await?.done else {
        unreachable!("a read returns pairs")
    };
    found
        .pairs
        .into_iter()
        .next()
        .ok_or_else(|| Failure::No(format!("key {} does not exist at revision {revision}", quoted(key))))
}

pub(crate) async fn delete_all(asking: &Requester, which: &KeySelection) -> Result<(), Failure> {
    let delete = Delete { keys: which.keys(), previous: false };
    let answer = asking.execute(&Command::Do(Operation::Delete(delete))).await?;
    let Done::Delete(count, _) = answer.done else { unreachable!("a deletion returns a count") };
    print(&format!("{count} deleted\n"))
}

/// Discards all revisions before the given revision, which defaults to the current one.
pub(crate) async fn compact(asking: &Requester, before: Option<Revision>) -> Result<(), Failure> {
    let revision = match before {
        Some(revision) => revision,
        None => {
            asking.find(&Read::of(Keys::One(b"-".as_slice().into())), Consistency::Strong).await?.revision
        }
    };
    asking.execute(&Command::Compact(revision)).await?;
    print(&format!("compacted revisions before {revision}\n"))
}

/// Prints events until interrupted.
pub(crate) async fn watch(
    asking: &Requester,
    which: &KeySelection,
    from: Option<Revision>,
    as_json: bool,
) -> Result<(), Failure> {
    let keys = which.keys();
    // The first response arrives immediately and contains the revision from which to resume after a failure.
    let mut told = events(asking, &keys, from, 0).await?;
    loop {
        let Events { events, next } = told;
        for event in &events {
            if as_json {
                print_json(&json::event(event))?;
                continue;
            }
            print(&match event {
                Event::Put(pair, _) => {
                    format!(
                        "{}\tput\t{}\t{}\n",
                        pair.modified,
                        escape_line(&pair.key),
                        escape_line(&pair.value)
                    )
                }
                Event::Delete(key, revision, _) => format!("{revision}\tdelete\t{}\n", escape_line(key)),
            })?;
        }
        told = next_events(asking, &keys, next).await?;
    }
}

/// Returns the events for these keys starting at a revision, or an empty result if none occur within `within_ms`.
async fn events(
    asking: &Requester,
    keys: &Keys,
    from: Option<Revision>,
    within_ms: u64,
) -> Result<Events, Failure> {
    let asked = asking.ask(async |node| node.events(context(), keys.clone(), from, within_ms).await);
    asked.await?.map_err(store_error)
}

/// Returns the next events, or an empty result if none occur within a few seconds. Retries until a server responds.
pub(crate) async fn next_events(asking: &Requester, keys: &Keys, from: Revision) -> Result<Events, Failure> {
    // The response must arrive before the server is considered unresponsive.
    let within_ms = WATCH_TIMEOUT_MS.min(asking.timeout.as_millis() as u64 / 2);
    asking.retry_forever(async || events(asking, keys, Some(from), within_ms).await).await
}

/// Creates a lease with this TTL.
pub(crate) async fn grant(asking: &Requester, seconds: u32) -> Result<LeaseId, Failure> {
    loop {
        let lease = rand::random_range(1..=LeaseId::MAX);
        match asking.execute(&Command::Grant { lease, seconds: seconds.into() }).await {
            Ok(_) => return Ok(lease),
            // Another client has chosen the same random ID.
            Err(Failure::Usage(why)) if why == Refusal::LeaseExists.to_string() => {}
            Err(why) => return Err(why),
        }
    }
}

/// Renews a lease. Returns its remaining TTL in seconds, measured from the time of the call.
pub(crate) async fn renew(asking: &Requester, lease: LeaseId) -> Result<i64, Failure> {
    let seconds = asking.ask(async |node| node.renew(context(), vec![lease]).await).await?;
    match seconds.first() {
        Some(seconds) if *seconds > 0 => Ok(*seconds),
        _ => Err(store_error(Refusal::NoLease)),
    }
}

/// Keeps renewing a lease until it expires or the process is interrupted.
pub(crate) async fn keep_alive(asking: &Requester, lease: LeaseId) -> Result<(), Failure> {
    loop {
        let seconds = renew(asking, lease).await?;
        print(&format!("{seconds} s\n"))?;
        tokio::time::sleep(Duration::from_secs(seconds.unsigned_abs()) / 3).await;
    }
}

pub(crate) async fn leases(asking: &Requester, as_json: bool) -> Result<(), Failure> {
    for (lease, seconds) in asking.ask(async |node| node.leases(context()).await).await? {
        if as_json {
            print_json(&serde_json::json!({"lease": json::format_lease_id(lease), "seconds": seconds}))?;
        } else {
            print(&format!("{}\t{seconds} s\n", json::format_lease_id(lease)))?;
        }
    }
    Ok(())
}

pub(crate) async fn revoke(asking: &Requester, lease: LeaseId) -> Result<(), Failure> {
    asking.execute(&Command::Revoke(lease)).await.map(drop)
}

pub(crate) async fn remaining(asking: &Requester, lease: LeaseId) -> Result<(), Failure> {
    let left = asking.ask(async |node| node.remaining(context(), lease).await).await?;
    let (left, granted) = left.ok_or(store_error(Refusal::NoLease))?;
    print(&format!("{left} s remaining of {granted} s\n"))
}
