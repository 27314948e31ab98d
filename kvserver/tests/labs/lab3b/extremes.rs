//! Lab 3B: snapshots with large values, large numbers and unusual cluster sizes.

use super::every_operation::{LOG_BYTES, await_snapshots_with, elect};
use crate::cluster::Cluster;
use crate::extremes::Extreme;
use crate::harness::simulate;
use crate::repeats::Repeats;
use raft::core::Server;
use scenario::{Run, Scenario, ScenarioResult, unmet};

pub(super) const EXTREMES: Scenario = Scenario {
    name: "lab3b_13_extremes",
    part: "lab3b",
    points: 0,
    sentence: "Writes are repeated after snapshots: in clusters of one to four servers, with \
               values of up to 1 MiB, and with terms, indexes and IDs beyond 2^16 and 2^32.",
    source: "§7",
    rules: &["K6", "L12"],
    seeded: false,
    run: extremes,
};

fn extremes(seed: u64) -> Run {
    Extreme::play_all(&[1, 2, 4], |row| {
        let setup = row.setup(EXTREMES.name).with_snapshots(LOG_BYTES as u64);
        let filler = match row {
            // A server may let its log grow to the size of its snapshot.
            Extreme::Bytes(bytes) => bytes / 2,
            Extreme::Servers(_) | Extreme::Boundary(_) => LOG_BYTES,
        };

        simulate(seed, setup, async move |cluster| {
            let servers = cluster.all();
            let coordinator = cluster.await_coordinator(&servers).await?;
            let lagging = cluster.others(&[coordinator]).pop().filter(|_| servers.len() == 3);
            if let Some(lagging) = lagging {
                cluster.crash(lagging);
            }

            let mut repeats = Repeats::new(&cluster);
            row.execute(&mut repeats).await?;
            await_snapshots_with(&cluster, &cluster.others(lagging.as_slice()), filler).await?;
            if let Some(lagging) = lagging {
                catch_up(&cluster, lagging).await?;
                elect(&cluster, lagging).await?;
                repeats.check_values("After a snapshot transfer that followed").await?;
            }

            cluster.restart_all();
            cluster.await_coordinator(&servers).await?;
            repeats.check_values("After a restart that followed").await?;
            repeats.repeat("After a restart from snapshots").await?;
            repeats.finish().await
        })
    })
}

/// Restarts a server, and waits until it has received the snapshot.
async fn catch_up(cluster: &Cluster, server: Server) -> ScenarioResult {
    // Raft may send megabytes in tiny chunks.
    const MAX_SECONDS: u64 = 300;
    let committed = cluster.all().into_iter().map(|other| cluster.commit_index(other)).max();
    cluster.start_server(server);
    for _ in 0..MAX_SECONDS * 10 {
        if Some(cluster.commit_index(server)) >= committed {
            return Ok(());
        }
        cluster.sleep_ms(100).await;
    }
    Err(unmet(
        "§7",
        format!("{server} had not caught up {MAX_SECONDS} s after its restart."),
        "It should have received the leader's snapshot, because no message was lost and no client \
         was writing.",
        cluster.witnesses(&cluster.all()),
    ))
}
