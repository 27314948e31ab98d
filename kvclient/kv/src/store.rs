//! Commands that require the store: transactions, revisions, watches and leases.

use crate::Failure;
use crate::bytes::{bytes_parser, quoted};
use crate::problems::prefixed;
use crate::reads::empty_transaction;
use crate::requester::Requester;
use crate::show::{confirm, escape_line, is_closed, note, print, print_json};
use clap::Args;
use kv_cluster::auth::keys_with_prefix;
use kv_cluster::protocol::{Consistency, Events, HIGHEST_REQUEST_LIMIT};
use kv_cluster::{NodeClient, json};
use kv_store::{
    Bytes, Command, CommandError, Delete, Done, Event, Keys, LeaseId, Operation, Pair, Read,
    Revision,
};
use labrpc::context;
use std::time::Duration;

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
        if self.prefix { keys_with_prefix(&self.key) } else { Keys::One(self.key.clone()) }
    }
}

pub(crate) async fn txn(requester: &Requester, text: String) -> Result<(), Failure> {
    let text = if text == "-" {
        // JSON can escape each byte as six characters.
        let input = requester
            .wait_for_input(|| crate::input::read_input("-".as_ref(), 6 * HIGHEST_REQUEST_LIMIT))?;
        labrpc::schema::text::decode(&input)
            .map_err(|error| Failure::Usage(format!("cannot read standard input: {error}")))?
    } else {
        text
    };
    let txn = json::parse_transaction(&text).map_err(|error| Failure::Usage(error.to_string()))?;
    let answer = requester.execute(&Command::Do(Operation::Txn(txn))).await?;
    let printed = print_json(&json::answer(&answer));
    if let Done::Txn(false, _) = answer.done {
        if let Err(error) = printed {
            note!("warning: {error}");
        }
        return Err(Failure::No("the transaction's conditions were not met".to_owned()));
    }
    printed.map_err(|error| prefixed(error, "the transaction succeeded, but its result is lost: "))
}

/// Returns a key/value pair as of the given revision.
pub(crate) async fn get_at(
    requester: &Requester,
    key: &Bytes,
    revision: Revision,
    consistency: Consistency,
) -> Result<Pair, Failure> {
    let read = Read { revision: Some(revision), ..Read::of(Keys::One(key.clone())) };
    let Done::Read(result) = requester.find(&read, consistency).await?.done else {
        unreachable!("a read returns pairs")
    };
    result.pairs.into_iter().next().ok_or_else(|| {
        Failure::No(format!("key {} does not exist at revision {revision}", quoted(key)))
    })
}

pub(crate) async fn delete_all(
    requester: &Requester,
    selection: &KeySelection,
) -> Result<(), Failure> {
    let delete = Delete { keys: selection.keys(), previous: false };
    let answer = requester.execute(&Command::Do(Operation::Delete(delete))).await?;
    let Done::Delete(count, _) = answer.done else { unreachable!("a deletion returns a count") };
    confirm(&format!("{count} deleted\n"));
    Ok(())
}

/// Discards all revisions before the given revision, which defaults to the current one.
pub(crate) async fn compact(
    requester: &Requester,
    before: Option<Revision>,
) -> Result<(), Failure> {
    let revision = match before {
        Some(revision) => revision,
        None => {
            let probe =
                async |node: &NodeClient| node.execute(context(), empty_transaction()).await;
            requester.ask(probe).await??.revision
        }
    };

    let compact =
        async |node: &NodeClient| node.execute(context(), Command::Compact(revision)).await;
    match requester.send_once(compact).await? {
        Ok(_) => {}
        // A deletion that exceeds the history's limit compacts everything before it.
        Err(CommandError::Compacted(_)) if before.is_none() => {}
        Err(error) => return Err(error.into()),
    }
    confirm(&format!("compacted revisions before {revision}\n"));
    Ok(())
}

/// Prints events until interrupted, or until the reader exits.
pub(crate) async fn watch(
    requester: &Requester,
    selection: &KeySelection,
    from: Option<Revision>,
    as_json: bool,
) -> Result<(), Failure> {
    let keys = selection.keys();
    // The first response arrives immediately and contains the revision from which to resume after a
    // failure.
    let mut page = requester.events(&keys, from, 0).await?;
    loop {
        let Events { events, next } = page;
        for event in &events {
            if as_json {
                print_json(&json::event(event))?;
            } else {
                print(&event_line(event))?;
            }
        }
        if is_closed() {
            return Ok(());
        }
        page = requester.next_events(&keys, next).await?;
    }
}

fn event_line(event: &Event) -> String {
    match event {
        Event::Put(Pair { key, value, modified, .. }, _) => {
            format!("{modified}\tput\t{}\t{}\n", escape_line(key), escape_line(value))
        }
        Event::Delete(key, revision, _) => format!("{revision}\tdelete\t{}\n", escape_line(key)),
    }
}

/// Keeps renewing a lease until it expires or the process is interrupted.
pub(crate) async fn keep_alive(requester: &Requester, lease: LeaseId) -> Result<(), Failure> {
    let mut seconds = requester.renew(lease).await?;
    loop {
        confirm(&format!("{seconds} s\n"));
        if is_closed() {
            let reason = "stopped renewing the lease: standard output was closed";
            return Err(Failure::Usage(reason.to_owned()));
        }
        // Renew again after a third of the TTL, which leaves time for retries.
        tokio::time::sleep(Duration::from_secs(seconds.unsigned_abs()) / 3).await;
        // A lease survives an outage of any length, because a new leader resets its TTL.
        seconds = requester.retry_forever(async || requester.renew(lease).await).await?;
    }
}

pub(crate) async fn leases(requester: &Requester, as_json: bool) -> Result<(), Failure> {
    for (lease, seconds) in requester.ask(async |node| node.leases(context()).await).await? {
        let lease = json::format_lease_id(lease);
        if as_json {
            print_json(&serde_json::json!({"lease": lease, "seconds": seconds}))?;
        } else {
            print(&format!("{lease}\t{seconds} s\n"))?;
        }
    }
    Ok(())
}

pub(crate) async fn remaining(requester: &Requester, lease: LeaseId) -> Result<(), Failure> {
    let ttl = requester.ask(async |node| node.remaining(context(), lease).await).await?;
    let (seconds_left, seconds_granted) = ttl.ok_or(CommandError::NoLease)?;
    print(&format!("{seconds_left} s remaining of {seconds_granted} s\n"))
}
