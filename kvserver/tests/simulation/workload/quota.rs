//! Fills the store to its memory quota during an attack, and repairs it as the manual says.

use super::cluster::Cluster;
use kv_store::Command;
use kv_workload::{Client, put};
use scenario::ScenarioResult;

/// Far more than the clients write between two repairs.
pub(super) const QUOTA_BYTES: u64 = 256 << 10;
const KEY: &str = "ballast";

/// Tries to fill the store. Returns whether it is known to be full.
pub(super) async fn fill(cluster: &Cluster, within_ms: u64) -> bool {
    cluster.adversary.sleep_ms(cluster.world.dice.draw(0..=within_ms)).await;
    let client = cluster.root(&cluster.addresses());
    // The condition keeps a delayed request from filling the store after the repair.
    let Ok(revision) = client.put(KEY, "", 0).await else { return false };
    let ballast = "x".repeat(QUOTA_BYTES as usize);
    matches!(client.compare(KEY, revision, Some(&ballast)).await, Ok((_, true)))
}

pub(super) async fn repair(cluster: &Cluster, is_full: bool) -> ScenarioResult {
    let execute = async |command| cluster.root(&cluster.addresses()).execute(&command).await;
    if is_full {
        let attempt = async || match execute(Command::Do(put("probe", "", 0))).await {
            Err(error) if error.to_string().contains("quota") => Ok(()),
            result => Err(format!("{result:?}")),
        };
        cluster.retry("see the full store reject a write", attempt).await?;
    }

    let delete = async || {
        cluster.root(&cluster.addresses()).delete(KEY).await.map_err(|error| format!("{error:?}"))
    };
    cluster.retry("delete the ballast", delete).await?;
    // The checks need the history before it is compacted.
    cluster.audit().await?;
    let compact = async || match execute(Command::Compact(cluster.history.last())).await {
        Err(error) if !error.to_string().contains("compacted") => Err(error),
        _ => Ok(()),
    };
    cluster.retry("compact the history", compact).await
}
