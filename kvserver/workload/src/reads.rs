//! The client that lists keys: now, in the past and in the future.

use crate::Environment;
use crate::claim::Claim;
use crate::client::{Client, Error};
use crate::history::{Violation, failure};
use kv_cluster::protocol::Consistency;
use kv_store::{Keys, Read, Revision};

/// Lists the keys under the prefix at random revisions.
pub async fn list_keys(cluster: &impl Environment, prefix: &str) -> Result<(), Violation> {
    let mut api = cluster.connect().await;
    while cluster.pause_randomly(600).await {
        if !list_once(cluster, &api, prefix).await? {
            api = cluster.connect().await;
        }
    }
    Ok(())
}

/// Prefers the two ends of the store's history. `None` stands for the current revision.
fn draw_revision(cluster: &impl Environment) -> Option<Revision> {
    let newest = cluster.history().floor().revision;
    let oldest = cluster.history().compacted().at_least;
    let revision = match cluster.draw(1..=5) {
        1 => newest + cluster.draw(0..=3) as Revision,
        2 => newest - cluster.draw(1..=20) as Revision,
        3 => oldest - cluster.draw(0..=1) as Revision,
        _ => return None,
    };
    (revision > 0).then_some(revision)
}

/// Returns whether the store has answered.
async fn list_once(
    cluster: &impl Environment,
    api: &impl Client,
    prefix: &str,
) -> Result<bool, Violation> {
    let history = cluster.history();
    let floor = history.floor();
    let oldest = history.compacted().at_least;
    let requested = draw_revision(cluster);
    let limit = cluster.pick(&[None, None, Some(1), Some(3)]);
    let consistency = cluster.pick(&[Consistency::Strong, Consistency::Strong, Consistency::Stale]);
    let is_strong = consistency == Consistency::Strong;

    let read =
        Read { revision: requested, limit, ..Read::of(Keys::with_prefix(prefix.as_bytes())) };
    let response = api.read(&read, consistency).await;
    let outcome = response.as_ref().map(|(revision, _)| *revision);
    let at = cluster.note(format!("list {prefix} at {requested:?} ({consistency:?}): {outcome:?}"));

    // A stale read may find a server that has not seen the latest write or compaction.
    let mistake = match (outcome, requested) {
        (Err(Error::Unknown | Error::NotApplied), _) => return Ok(false),
        (Ok(current), Some(revision)) if revision > current => {
            Some("returned data from the future")
        }
        (Ok(_), Some(revision)) if is_strong && revision < oldest => Some("ignored a compaction"),
        (Ok(_), _) => None,
        (Err(Error::Compacted), Some(revision)) if revision < history.compacted().at_most => None,
        (Err(Error::Future), Some(revision)) if !is_strong || revision > floor.revision => None,
        (Err(_), _) => Some("was refused for a false reason"),
    };
    if let Some(mistake) = mistake {
        let expected = "It should succeed exactly if its revision exists and is not compacted.";
        return Err(failure(format!("A list {mistake}."), expected, [at]));
    }

    if let Ok((current, result)) = response {
        if is_strong {
            history.observe(floor, current, false, at)?;
        }
        let revision = requested.unwrap_or(current);
        history.claim(Claim::Listed { prefix: prefix.to_owned(), revision, limit, result }, at);
    }
    Ok(true)
}
