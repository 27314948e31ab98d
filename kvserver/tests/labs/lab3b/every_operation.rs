//! Lab 3B: each operation with each outcome, repeated on servers that know it only from a snapshot.
//!
//! Snapshots may be encoded in any way, so retries are the only test of the sessions in them.

use crate::cluster::Cluster;
use crate::harness::simulate;
use crate::repeats::{Repeats, Row};
use crate::setup::Setup;
use futures::future::join_all;
use kvclient::protocol::KvCall;
use raft::core::Server;
use scenario::{Run, Scenario, ScenarioResult, unmet};

pub(super) const EVERY_OPERATION: Scenario = Scenario {
    name: "lab3b_12_every_operation",
    part: "lab3b",
    points: 0,
    sentence: "Each operation with each outcome is repeated after a snapshot, after a restart, and \
               at a coordinator that received its snapshot. It takes effect only once.",
    source: "§7",
    rules: &["K5", "K6", "L12"],
    seeded: false,
    run: every_operation,
};

/// The retries fit into the log, so a get reveals a second execution before a snapshot does.
pub(super) const LOG_BYTES: usize = 20_000;

fn every_operation(seed: u64) -> Run {
    let setup = Setup::new(EVERY_OPERATION.name, 3).with_snapshots(LOG_BYTES as u64);
    simulate(seed, setup, async |cluster| {
        cluster.await_ready().await?;
        let servers = cluster.all();
        let mut repeats = Repeats::new(&cluster);
        repeats.execute(Row::ends_empty).await?;
        await_snapshots(&cluster, &servers).await?;
        cluster.restart_all();
        repeats.repeat("After a restart from snapshots without keys").await?;

        let coordinator = cluster.await_coordinator(&servers).await?;
        let lagging = cluster.others(&[coordinator])[0];
        cluster.crash(lagging);
        repeats.execute(|row| !row.ends_empty()).await?;
        await_snapshots(&cluster, &cluster.others(&[lagging])).await?;
        repeats.repeat("After a snapshot").await?;

        await_snapshots(&cluster, &cluster.others(&[lagging])).await?;
        cluster.start_server(lagging);
        elect(&cluster, lagging).await?;
        repeats.repeat("After a snapshot transfer").await?;

        cluster.heal_all();
        await_snapshots(&cluster, &servers).await?;
        cluster.restart_all();
        repeats.repeat("After a restart from snapshots").await?;
        repeats.finish().await?;
        commit_together(&cluster).await
    })
}

/// Makes a snapshot due while later entries are committed, but not yet executed. Rule K5 checks its
/// index.
async fn commit_together(cluster: &Cluster) -> ScenarioResult {
    let coordinator = cluster.await_coordinator(&cluster.all()).await?;
    let puts = (0..8).map(|n: u8| {
        let put = KvCall::Put { key: "large".to_owned(), value: n.to_string().repeat(LOG_BYTES) };
        cluster.send_once(coordinator, put, 4_000)
    });
    join_all(puts).await;
    await_snapshots(cluster, &cluster.all()).await
}

/// Makes the log grow, but not the data, by deleting a long key that does not exist.
async fn grow_log(cluster: &Cluster, servers: &[Server], bytes: usize) -> ScenarioResult {
    let coordinator = cluster.await_coordinator(servers).await?;
    cluster.send_once(coordinator, KvCall::Delete { key: "0".repeat(bytes) }, 4_000).await;
    Ok(())
}

/// Makes these servers take a snapshot of all that has been committed.
async fn await_snapshots(cluster: &Cluster, servers: &[Server]) -> ScenarioResult {
    await_snapshots_with(cluster, servers, LOG_BYTES).await
}

/// Like [`await_snapshots`], with entries of this size.
pub(super) async fn await_snapshots_with(
    cluster: &Cluster,
    servers: &[Server],
    filler_bytes: usize,
) -> ScenarioResult {
    let committed = servers.iter().map(|server| cluster.commit_index(*server)).max().unwrap_or(0);
    let is_behind = |server: &&Server| {
        cluster.server(**server).is_some_and(|server| server.raft().snapshot_index < committed)
    };
    for _ in 0..100 {
        if !servers.iter().any(|server| is_behind(&server)) {
            break;
        }
        grow_log(cluster, servers, filler_bytes).await?;
        // The followers learn of the commit with the next heartbeat.
        cluster.sleep_ms(300).await;
    }
    let Some(server) = servers.iter().find(is_behind) else { return Ok(()) };
    Err(unmet(
        "§7",
        format!("{server} has no snapshot of entry {committed}, although 100 entries followed it."),
        "It should have taken one, because together they far exceed the limit on the log's size.",
        cluster.witnesses(&[*server]),
    ))
}

/// Makes one of three servers the only one that can win the next election.
pub(super) async fn elect(cluster: &Cluster, server: Server) -> ScenarioResult {
    let coordinator = cluster.await_coordinator(&cluster.all()).await?;
    let third = cluster.others(&[server, coordinator])[0];
    cluster.crash(third);
    grow_log(cluster, &[server, coordinator], LOG_BYTES).await?;
    cluster.crash(coordinator);
    cluster.start_server(third);
    cluster.await_coordinator(&[server, third]).await.map(drop)
}
