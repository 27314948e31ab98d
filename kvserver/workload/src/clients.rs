//! The clients that write keys and hold locks.

use crate::Environment;
use crate::claim::Claim;
use crate::client::{Client, Error};
use crate::history::Violation;
use crate::model::{Change, text};
use kv_cluster::StoreClient;
use kv_cluster::lock::{LockRequest, with_lock};
use kv_cluster::protocol::Consistency;
use kv_store::{LeaseId, Pair, Revision};
use labrpc::schema::Stamp;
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
            Claim::Written(vec![Change {
                revision,
                key: key.clone(),
                value: value.cloned(),
                lease: 0,
            }])
        };
        let compare_claim = |revision, is_equal| Claim::Compared {
            key: key.clone(),
            revision,
            modified: last_modified,
            is_equal,
        };
        let state_claim = |(revision, pair)| Claim::State { key: key.clone(), revision, pair };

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

/// Writes or deletes two keys under the prefix in each request, so that a partial one is detected.
pub async fn write_pairs(
    cluster: &impl Environment,
    prefix: &str,
    client: u32,
    max_pause_ms: u64,
) -> Result<(), Violation> {
    let mut api = cluster.connect().await;
    let mut count = 0;
    while cluster.pause_randomly(max_pause_ms).await {
        count += 1;
        let pair = format!("{prefix}pair{}/", cluster.draw(1..=2));
        let is_confirmed = if cluster.draw(1..=4) == 1 {
            delete_pair(cluster, &api, &pair).await?
        } else {
            put_pair(cluster, &api, &pair, &format!("c{client}/{count}"), 0).await?
        };
        if !is_confirmed {
            api = cluster.connect().await;
        }
    }
    Ok(())
}

fn halves(name: &str) -> [String; 2] {
    ["a", "b"].map(|half| format!("{name}{half}"))
}

/// Writes the keys `a` and `b` under a prefix in one transaction. The value must be unique. Returns
/// whether the write was confirmed.
pub async fn put_pair(
    cluster: &impl Environment,
    api: &impl Client,
    prefix: &str,
    value: &str,
    lease: LeaseId,
) -> Result<bool, Violation> {
    let history = cluster.history();
    let keys = halves(prefix);
    let values = halves(value);
    let floor = history.floor();
    let result = api.put_all(&keys, &values, lease).await;
    let outcome = result.as_ref().map(|(revision, _)| revision);
    let at = cluster.note(format!("write {keys:?} ({values:?}, lease {lease}): {outcome:?}"));

    match &result {
        Ok((revision, previous)) => {
            history.observe(floor, *revision, true, at)?;
            let change = |half: usize| Change {
                lease,
                ..Change::put(*revision, &keys[half], &values[half])
            };
            history.claim(Claim::Written(vec![change(0), change(1)]), at);
            claim_pair(cluster, prefix, revision - 1, previous, at);
        }
        Err(error) => {
            let limit = usize::from(*error == Error::Unknown);
            history.claim(Claim::AtMost(values[0].clone(), limit), at);
            history.claim(Claim::Together(values), at);
        }
    }
    Ok(result.is_ok())
}

/// Deletes what [`put_pair`] writes. Returns whether that was confirmed.
async fn delete_pair(
    cluster: &impl Environment,
    api: &impl Client,
    prefix: &str,
) -> Result<bool, Violation> {
    let history = cluster.history();
    let floor = history.floor();
    let result = api.delete_all(prefix).await;
    let outcome = result.as_ref().map(|(revision, _)| revision);
    let at = cluster.note(format!("delete the prefix {prefix}: {outcome:?}"));
    let Ok((revision, previous)) = result else { return Ok(false) };

    history.observe(floor, revision, !previous.is_empty(), at)?;
    if previous.is_empty() {
        claim_pair(cluster, prefix, revision, &[], at);
    } else {
        let changes = halves(prefix).map(|key| Change::delete(revision, &key));
        history.claim(Claim::Written(changes.into()), at);
        claim_pair(cluster, prefix, revision - 1, &previous, at);
    }
    Ok(true)
}

/// Claims that the two keys under the prefix had these pairs at this revision.
fn claim_pair(
    cluster: &impl Environment,
    prefix: &str,
    revision: Revision,
    pairs: &[Pair],
    at: Stamp,
) {
    for key in halves(prefix) {
        let pair = pairs.iter().find(|pair| text(&pair.key) == key).cloned();
        cluster.history().claim(Claim::State { key, revision, pair }, at);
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
