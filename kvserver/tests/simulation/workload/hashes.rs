//! Compares the members' copies of the store, including the parts that no client has read.

use super::api::{Etcd, revision};
use super::cluster::{Cluster, failure};
use kv_fixture::etcd::DEFAULT_WINDOW_BYTES;
use kv_node::etcd::messages::{HashKVRequest, HashKVResponse};
use kv_store::auth::ROOT;
use scenario::ScenarioResult;
use std::collections::BTreeSet;

/// Checks that all members reach the same revision and compaction, and then have the same hash.
/// The clients must have stopped.
pub(super) async fn compare(cluster: &Cluster) -> ScenarioResult {
    let hashes = cluster.retry("collect the hashes", async || collect(cluster).await).await?;
    if hashes.iter().all(|hash| *hash == hashes[0]) {
        return Ok(());
    }
    let members = cluster.members.borrow();
    let message = format!("The members {members:?} have different hashes: {hashes:?}.");
    let at = cluster.world.note(message.clone());
    Err(failure(message, "They should have the same keys and history.", [at]).losing_data())
}

async fn collect(cluster: &Cluster) -> Result<Vec<u32>, String> {
    let mut hashes = Vec::new();
    let mut ranges = BTreeSet::new();
    for machine in cluster.member_machines() {
        let no_answer = || format!("{} does not answer", machine.node());
        let client = Etcd::connect_to(cluster, &machine, ROOT, DEFAULT_WINDOW_BYTES).await;
        let client = client.ok_or_else(no_answer)?;
        let call = client.call("etcdserverpb.Maintenance/HashKV", HashKVRequest::default());
        let response: HashKVResponse = call.await.map_err(|_| no_answer())?;
        hashes.push(response.hash);
        ranges.insert((response.compact_revision, revision(&response.header)));
    }
    if ranges.len() > 1 {
        return Err(format!("the members' oldest and newest revisions differ: {ranges:?}"));
    }
    Ok(hashes)
}
