//! Tests of the kit: links with limited bandwidth.

use crate::cluster::Cluster;
use crate::harness::simulate;
use crate::setup::Setup;
use anyhow::ensure;
use labrpc::schema::Node;
use labrpc_sim::Link;
use raft::core::Durability;
use scenario::{Ending, ScenarioResult};
use std::time::Duration;

/// A stream of writes that are proposed without waiting for earlier ones to commit.
#[derive(Clone, Copy)]
struct Load {
    /// The client that proposes them.
    client: u32,
    /// The size of each write in bytes.
    bytes: usize,
    /// The rate in megabits per second.
    megabits: u64,
    duration_ms: u64,
}

/// For half a second, the load rises to ten times the normal rate, or four times the link capacity.
/// It then returns to normal, and the service must recover as soon as the links have had time to
/// drain the backlog.
pub(super) fn the_cluster_recovers_from_a_burst() -> anyhow::Result<()> {
    let typical_load = Load { client: 1, bytes: 4096, megabits: 20, duration_ms: 10_000 };
    let burst = Load { client: 2, bytes: 4096, megabits: 180, duration_ms: 500 };
    simulate_burst(async move |cluster| {
        typical_load.start(&cluster);
        cluster.sleep_ms(1_000).await;
        burst.start(&cluster);
        cluster.sleep_ms(500).await;
        expect_delivery(&cluster, "after the burst", 3_000).await;
        expect_delivery(&cluster, "later", 500).await;
        Ok(())
    })
}

/// Each of these writes takes 168 ms to transmit.
pub(super) fn large_writes_are_delivered() -> anyhow::Result<()> {
    let large_load = Load { client: 1, bytes: 1 << 20, megabits: 40, duration_ms: 10_000 };
    simulate_burst(async move |cluster| {
        large_load.start(&cluster);
        cluster.sleep_ms(3_000).await;
        expect_delivery(&cluster, "alongside them", 2_000).await;
        Ok(())
    })
}

fn simulate_burst<T: Future<Output = ScenarioResult>>(
    main: impl FnOnce(Cluster) -> T + Copy + 'static,
) -> anyhow::Result<()> {
    for seed in 0..2 {
        let link = Link::reliable().megabits(50);
        let setup = Setup { link, durability: Durability::Real, ..Setup::new("kit_burst", 3) };
        let run = simulate(seed, setup, async move |cluster| {
            cluster.agree(b"first", &cluster.all()).await?;
            main(cluster).await
        });
        ensure!(matches!(run.ending, Ending::Completed), "seed {seed}: {:?}", run.ending);
    }
    Ok(())
}

impl Load {
    fn start(self, cluster: &Cluster) {
        let cluster = cluster.clone();
        let pause = Duration::from_micros(self.bytes as u64 * 8 / self.megabits);
        let host = cluster.sim.start(Node::Client(self.client));
        host.spawn(Box::pin(async move {
            let end = cluster.sim.now() + Duration::from_millis(self.duration_ms);
            for n in 0u32.. {
                if cluster.sim.now() >= end {
                    return;
                }
                propose(&cluster, &format!("{} {n} {}", self.client, "x".repeat(self.bytes))).await;
                cluster.sim.sleep(pause).await;
            }
        }));
    }
}

async fn propose(cluster: &Cluster, command: &str) {
    for server in cluster.all() {
        cluster.propose(server, command.as_bytes()).await;
    }
}

/// Checks that a command is delivered within `within_ms`.
async fn expect_delivery(cluster: &Cluster, command: &str, within_ms: u64) {
    propose(cluster, command).await;
    cluster.sleep_ms(within_ms).await;
    let count = cluster.deliveries.borrow().count(command.as_bytes(), &cluster.all());
    assert!(
        count >= 2,
        "{command}: only {count} servers have received the command after {within_ms} ms"
    );
}
