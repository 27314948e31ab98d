//! Tests of the kit: a leader brings its followers up to date even if no further command arrives.
//! No lab requires these cases.

use crate::harness::simulate;
use crate::setup::Setup;
use anyhow::bail;
use labrpc::schema::Node;
use labrpc_sim::Link;
use raft::core::Durability;
use scenario::{Ending, ExtraTest, Run};
use std::cell::Cell;
use std::rc::Rc;

/// The number of seeds for each test.
const SEEDS: u64 = 20;

/// A single run of a test.
type SeededTest = fn(u64) -> Run;

pub(crate) fn tests() -> Vec<ExtraTest> {
    let tests: [(&str, SeededTest); 3] = [
        ("reads_do_not_delay_lost_entries", reads_do_not_delay_lost_entries),
        ("a_restarted_server_learns_the_commit_index", a_restarted_server_learns_the_commit_index),
        ("snapshots_arrive_over_a_slow_network", snapshots_arrive_over_a_slow_network),
    ];
    let make_test = |run: SeededTest| {
        move || {
            for seed in 0..SEEDS {
                let run = run(seed);
                if !matches!(run.ending, Ending::Completed) {
                    bail!("seed {seed}: {:?}", run.ending);
                }
            }
            Ok(())
        }
    };
    tests
        .into_iter()
        .map(|(name, run)| super::extra_test(format!("kit_{name}"), make_test(run)))
        .collect()
}

/// Each read sends a heartbeat and resets the heartbeat timer. Lost entries must still be resent.
fn reads_do_not_delay_lost_entries(seed: u64) -> Run {
    simulate(seed, Setup::new("kit_lost_while_reading", 3), async |cluster| {
        let servers = cluster.all();
        cluster.agree(b"first", &servers).await?;
        let (leader, _) = cluster.await_leader(&servers, 5_000).await?;
        let is_reading = Rc::new(Cell::new(true));
        let reader = cluster.clone();
        let running = is_reading.clone();
        let host = cluster.sim.start(Node::Client(1));
        host.spawn(Box::pin(async move {
            while running.get() {
                if let Some(raft) = reader.raft(leader) {
                    let _ = raft.read().await;
                }
                reader.sleep_ms(10).await;
            }
        }));
        cluster.isolate(leader);
        cluster.propose(leader, b"lost").await;
        cluster.sleep_ms(5).await;
        cluster.rejoin(leader);
        cluster.sleep_ms(500).await;
        is_reading.set(false);
        let count = cluster.deliveries.borrow().count(b"lost", &servers);
        assert_eq!(count, servers.len(), "wrong number of servers received the command");
        Ok(())
    })
}

/// A restarted server learns the commit index, even though heartbeats do not convey it.
fn a_restarted_server_learns_the_commit_index(seed: u64) -> Run {
    let setup = Setup { durability: Durability::Real, ..Setup::new("kit_restarted", 3) };
    simulate(seed, setup, async |cluster| {
        let servers = cluster.all();
        cluster.agree_many("c", 5, &servers).await?;
        let (leader, _) = cluster.await_leader(&servers, 5_000).await?;
        cluster.sleep_ms(1_000).await;
        let restarted_server = cluster.others(&[leader])[0];
        cluster.crash(restarted_server);
        cluster.start_server(restarted_server);
        cluster.await_convergence(&servers, 1_000).await
    })
}

/// A call with no reply after 100 ms is considered failed. In this test, every reply takes longer
/// than that.
fn snapshots_arrive_over_a_slow_network(seed: u64) -> Run {
    let link = Link::reliable().with_fixed_delay(60);
    let setup = Setup {
        link,
        durability: Durability::Real,
        snapshot_every: 50,
        ..Setup::new("kit_slow", 3)
    };
    simulate(seed, setup, async |cluster| {
        let servers = cluster.all();
        cluster.agree(b"first", &servers).await?;
        let (leader, _) = cluster.await_leader(&servers, 5_000).await?;
        let isolated = cluster.others(&[leader])[0];
        cluster.isolate(isolated);
        for n in 0..100 {
            cluster.propose(leader, format!("{n:>40}").as_bytes()).await;
        }
        cluster.agree(b"last", &cluster.others(&[isolated])).await?;
        cluster.rejoin(isolated);
        cluster.await_convergence(&servers, 10_000).await
    })
}
