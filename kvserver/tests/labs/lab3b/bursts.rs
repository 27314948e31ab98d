//! Lab 3B: commands that are executed together, each of which makes a snapshot due.

use super::every_operation::{LOG_BYTES, await_snapshots_with};
use crate::harness::simulate;
use crate::setup::Setup;
use futures::future::join_all;
use kvclient::protocol::KvCall;
use scenario::{Run, Scenario};

pub(super) const BURSTS: Scenario = Scenario {
    name: "lab3b_15_bursts",
    part: "lab3b",
    points: 0,
    sentence: "Two to eight commands arrive together, each larger than the limit on the log. No \
               server takes a snapshot before its previous one is on disk.",
    source: r#"Lab 3B, "Take a snapshot""#,
    rules: &["K5"],
    seeded: false,
    run: bursts,
};

/// A solution may let its log grow to eight times the limit.
const COMMAND_BYTES: usize = 8 * LOG_BYTES;

fn bursts(seed: u64) -> Run {
    let setup = Setup::new(BURSTS.name, 3).with_snapshots(LOG_BYTES as u64);
    simulate(seed, setup, async |cluster| {
        cluster.await_ready().await?;
        let servers = cluster.all();
        for size in [2, 3, 8] {
            // Start from a snapshot of the last entry, so that the next one follows it directly.
            let coordinator = cluster.await_coordinator(&servers).await?;
            let delete = || KvCall::Delete { key: "0".repeat(COMMAND_BYTES) };
            cluster.send_once(coordinator, delete(), 4_000).await;
            cluster.sleep_ms(300).await;

            join_all((0..size).map(|_| cluster.send_once(coordinator, delete(), 4_000))).await;
            await_snapshots_with(&cluster, &servers, COMMAND_BYTES).await?;
            cluster.counts.snapshot_history.borrow().check_one_at_a_time()?;
        }
        Ok(())
    })
}
