//! Measures the CPU time of a five-server cluster: 60 virtual seconds of elections under faults,
//! with every event recorded and every rule checked.
//!
//! `cargo bench -p raft`. For comparison: MadRaft reports 6.1 ms of CPU time per run of its Raft
//! tests, without rules.

use labrpc_sim::{Link, Options};
use raft::core::Durability;
use raft_labs::harness::simulate;
use raft_labs::setup::Setup;
use scenario::{Ending, Run};
use std::time::Instant;

const RUNS: u64 = 50;

fn main() {
    bench_one_minute("reliable links, no faults", |seed| {
        simulate(seed, Setup::elections("bench", 5), async |cluster| {
            cluster.sleep_ms(60_000).await;
            Ok(())
        })
    });
    bench_one_minute("a command every 20 ms, real disks", |seed| run_busy_cluster(seed, true));
    bench_one_minute("a command every 20 ms, real disks, nothing recorded or judged", |seed| {
        run_busy_cluster(seed, false)
    });
    bench_one_minute("one server disconnected every second, unreliable links", |seed| {
        let setup = Setup { link: Link::unreliable(), ..Setup::elections("bench", 5) };
        simulate(seed, setup, async |cluster| {
            let mut rng = cluster.sim.stream("faults");
            for _ in 0..60 {
                let victim = cluster.all()[rng.draw(0..=4) as usize];
                cluster.isolate(victim);
                cluster.sleep_ms(700).await;
                cluster.rejoin(victim);
                cluster.sleep_ms(300).await;
            }
            Ok(())
        })
    });
}

fn run_busy_cluster(seed: u64, record: bool) -> Run {
    let options = Options { record, ..Options::default() };
    let setup = Setup { durability: Durability::Real, options, ..Setup::new("bench", 5) };
    simulate(seed, setup, async |cluster| {
        cluster.await_leader(&cluster.all(), 5_000).await?;
        for n in 0..3_000u32 {
            if let Some((leader, _)) = cluster.agreed_leader(&cluster.all())
                && let Some(raft) = cluster.raft(leader)
            {
                cluster.deliveries.borrow_mut().record_proposal(&n.to_le_bytes());
                // The outcome is irrelevant here.
                let _ = raft.propose(n.to_le_bytes().to_vec()).await;
            }
            cluster.sleep_ms(20).await;
        }
        Ok(())
    })
}

fn bench_one_minute(name: &str, run: fn(u64) -> Run) {
    let mut events = 0;
    let mut rpcs = 0;
    let start = Instant::now();
    for seed in 0..RUNS {
        let run = run(seed);
        assert!(matches!(run.ending, Ending::Completed), "seed {seed}: {:?}", run.ending);
        events += run.records.len() as u64;
        rpcs += run.rpcs;
    }
    let ms = start.elapsed().as_secs_f64() * 1000.0 / RUNS as f64;
    println!(
        "60 virtual seconds, 5 servers, {name}: {ms:.1} ms per run, {} RPCs, {} events, {:.0} ns \
         per RPC",
        rpcs / RUNS,
        events / RUNS,
        ms * 1e6 / (rpcs as f64 / RUNS as f64)
    );
}
