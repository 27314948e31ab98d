//! Compacts the history right behind the clients, and records what they may then be refused.

use super::api::Api;
use super::cluster::{Cluster, violated};
use kv_store::{Keys, Revision};
use kv_workload::{Environment, Error};
use scenario::ScenarioResult;
use std::time::Duration;
use tokio::time::timeout;

/// In some attacks, compacts again and again, and cuts the power of servers meanwhile.
pub(super) async fn compact_during_attack(cluster: &Cluster, duration_ms: u64) -> ScenarioResult {
    // A compaction could make room in a store that is expected to be full.
    if cluster.setup.ballast.is_some() || cluster.world.dice.percent(40) {
        return Ok(());
    }
    timeout(Duration::from_millis(duration_ms), keep_compacting(cluster)).await.unwrap_or(Ok(()))
}

async fn keep_compacting(cluster: &Cluster) -> ScenarioResult {
    let Cluster { history, world, .. } = cluster;
    let reader = cluster.root(&cluster.addresses());
    let mut api = cluster.connect().await;
    while cluster.pause_randomly(1_000).await {
        // The model needs the changes before they are compacted.
        let from = history.last() + 1;
        let Ok(events) = reader.events(&Keys::all(), Some(from), 500).await else { continue };
        history.extend(&events).map_err(violated)?;

        if world.dice.percent(15) {
            world.dice.pick(&cluster.member_machines()).fail_at_write(world.dice.draw(1..=6));
        }
        let revision = history.last() - world.dice.pick(&[0, 0, 1, 5]);
        if compact(cluster, &api, revision.max(1)).await.is_err() {
            api = cluster.connect().await;
        }
    }
    Ok(())
}

/// Compacts to a revision that the model has reached, unless the store has already done so.
pub(super) async fn compact(cluster: &Cluster, api: &Api, revision: Revision) -> Result<(), Error> {
    // A full store compacts one more revision by itself, if that frees many deletions.
    let may_be_full = cluster.setup.ballast.is_some();
    cluster.history.allow_compaction(if may_be_full { revision + 1 } else { revision });

    let result = api.compact(revision).await;
    cluster.note(format!("compact to revision {revision}: {result:?}"));
    if !matches!(result, Ok(()) | Err(Error::Compacted)) {
        return result;
    }
    cluster.history.confirm_compaction(revision);
    Ok(())
}
