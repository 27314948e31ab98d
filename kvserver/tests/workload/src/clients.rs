//! The clients that write, read and watch keys, and hold locks.

use crate::Environment;
use crate::client::{Client, Error, execute, put};
use crate::history::{Change, Claim, Violation, text};
use kv_cluster::lock::{LockRequest, with_lock};
use kv_cluster::protocol::{Consistency, Events};
use kv_cluster::{Failure, StoreClient};
use kv_store::{Command, Keys, Operation, Revision, Txn};
use std::collections::BTreeMap;
use std::future::pending;
use std::time::Duration;
use tokio::time::timeout;

/// Writes, compares, reads and deletes three keys under the prefix, through two connections.
pub async fn use_keys(
    cluster: &impl Environment,
    prefix: &str,
    client: u32,
) -> Result<(), Violation> {
    let history = cluster.history();
    let mut apis = [cluster.connect().await, cluster.connect().await];
    let mut mod_revisions = BTreeMap::<String, Revision>::new();
    let mut count = 0;

    // A request right after another one is the most likely to find a server that is behind.
    while cluster.pause_randomly(cluster.pick(&[0, 500])).await {
        count += 1;
        let key = format!("{prefix}{}", cluster.draw(1..=3));
        let value = format!("c{client}/{count}");
        let api = &mut apis[count % 2];
        let floor = history.floor();
        let last_modified = mod_revisions.get(&key).copied().unwrap_or(0);

        let write_claim = |revision, value: Option<&String>| {
            Claim::Written(Change { revision, key: key.clone(), value: value.cloned() })
        };
        let compare_claim = |revision, is_equal| Claim::Compared {
            key: key.clone(),
            revision,
            modified: last_modified,
            is_equal,
        };
        let state_claim = |(revision, last)| Claim::State { key: key.clone(), revision, last };

        let kind =
            cluster.pick(&["put", "put", "swap", "compare", "get", "get", "get stale", "delete"]);
        let result = match kind {
            "put" => {
                let response = api.put(&key, &value, 0).await;
                response.map(|revision| (revision, vec![write_claim(revision, Some(&value))]))
            }
            "swap" | "compare" => {
                let response =
                    api.compare(&key, last_modified, (kind == "swap").then_some(&value)).await;
                response.map(|response| match response {
                    (revision, true) if kind == "swap" => (
                        revision,
                        vec![
                            write_claim(revision, Some(&value)),
                            compare_claim(revision - 1, true),
                        ],
                    ),
                    (revision, is_equal) => (
                        revision,
                        vec![compare_claim(revision, is_equal), Claim::AtMost(value.clone(), 0)],
                    ),
                })
            }
            "delete" => api.delete(&key).await.map(|(revision, existed)| {
                (
                    revision,
                    vec![if existed {
                        write_claim(revision, None)
                    } else {
                        state_claim((revision, None))
                    }],
                )
            }),
            _ => {
                let consistency =
                    if kind == "get" { Consistency::Strong } else { Consistency::Stale };
                api.get(&key, consistency)
                    .await
                    .map(|response| (response.0, vec![state_claim(response)]))
            }
        };

        let outcome = result.as_ref().map_or_else(
            |error| format!("{error:?}"),
            |(revision, _)| format!("revision {revision}"),
        );
        let at = cluster.note(format!("{kind} {key} ({value}): {outcome}"));
        match result {
            Ok((revision, claims)) => {
                let is_write = matches!(claims[0], Claim::Written(_));
                if kind != "get stale" {
                    history.observe(floor, revision, is_write, at)?;
                }
                if is_write {
                    mod_revisions.insert(key.clone(), revision);
                }
                for claim in claims {
                    history.claim(claim, at);
                }
            }
            Err(error) => {
                history.claim(Claim::AtMost(value, usize::from(error == Error::Unknown)), at);
                *api = cluster.connect().await;
            }
        }
    }
    Ok(())
}

/// Writes two keys under the prefix in each transaction, so that a partial one is detected.
pub async fn write_pairs(
    cluster: &impl Environment<Client = StoreClient>,
    prefix: &str,
    client: u32,
) -> Result<(), Violation> {
    let history = cluster.history();
    let connection = cluster.connect().await;
    let mut count = 0;
    while cluster.pause_randomly(70).await {
        count += 1;
        let pair = cluster.draw(0..=4);
        let keys = ["a", "b"].map(|half| format!("{prefix}{pair}/{half}"));
        let values = ["a", "b"].map(|half| format!("c{client}/{count}{half}"));
        let puts = keys.iter().zip(&values).map(|(key, value)| put(key, value, 0));
        let txn = Txn { success: puts.collect(), ..Txn::default() };

        let floor = history.floor();
        let result = execute(&connection, Command::Do(Operation::Txn(txn))).await;
        let result = result.map(|answer| answer.revision);
        let at = cluster.note(format!("write {keys:?} ({values:?}): {result:?}"));

        for (key, value) in keys.iter().zip(&values) {
            let claim = match result {
                Ok(revision) => Claim::Written(Change::put(revision, key, value.as_bytes())),
                Err(error) => Claim::AtMost(value.clone(), usize::from(error == Error::Unknown)),
            };
            history.claim(claim, at);
        }
        match result {
            Ok(revision) => history.observe(floor, revision, true, at)?,
            Err(_) => history.claim(Claim::Together(values), at),
        }
    }
    Ok(())
}

/// A watch on a prefix, which can resume on any connection.
pub struct Watcher<'a, E> {
    cluster: &'a E,
    prefix: &'a str,
    /// The first revision that has not been received.
    pub from: Revision,
}

impl<'a, E: Environment> Watcher<'a, E> {
    /// Starts after the newest revision that a client has seen.
    pub fn new(cluster: &'a E, prefix: &'a str) -> Self {
        Watcher { cluster, prefix, from: cluster.history().floor().revision + 1 }
    }

    /// Continues after the newest revision that a client has seen, because of a compaction.
    pub fn skip_ahead(&mut self) {
        *self = Watcher::new(self.cluster, self.prefix);
    }

    /// Records that these are all changes up to and including revision `to`.
    pub fn receive(&mut self, to: Revision, changes: Vec<Change>) {
        let Watcher { cluster, prefix, from } = *self;
        let at =
            cluster.note(format!("watch: {} events in revisions {from} to {to}", changes.len()));
        cluster
            .history()
            .claim(Claim::Watched { prefix: prefix.to_owned(), from, to, changes }, at);
        self.from = (to + 1).max(from);
    }

    /// Asks for events ten times with the server's own protocol, or until a request fails.
    pub async fn poll(&mut self, client: &StoreClient) {
        let keys = Keys::with_prefix(self.prefix.as_bytes());
        for _ in 0..10 {
            match client.events(&keys, Some(self.from), 1_000).await {
                Ok(Events { events, next }) => {
                    self.receive(next - 1, events.iter().map(Change::from).collect())
                }
                Err(Failure::No(_)) => self.skip_ahead(),
                Err(_) => break,
            }
        }
    }
}

/// Tries once to acquire a lock with `kv`'s recipe, and holds it for a while.
pub async fn hold_lock(cluster: &impl Environment, client: &StoreClient, name: &str) {
    let request = LockRequest { name, seconds: 3, timeout: Some(Duration::from_secs(3)) };
    let hold = with_lock(client, request, ("the lock", ""), pending(), async |position, _| {
        critical_section(cluster, name, &position.key).await;
        Ok(())
    });
    let _ = timeout(Duration::from_secs(8), hold).await;
}

/// Claims that the holder of `key` has acquired the lock, and pauses.
pub async fn critical_section(cluster: &impl Environment, name: &str, key: &[u8]) {
    let at = cluster.note(format!("holds the lock with key {}", text(key)));
    cluster.history().claim(Claim::Locked { prefix: format!("{name}/"), key: text(key) }, at);
    cluster.pause_randomly(700).await;
}
