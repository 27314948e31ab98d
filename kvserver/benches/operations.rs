//! Measures the throughput of a simulated three-server cluster in operations per second of
//! wall-clock time. Clients send their requests to a server that is not the coordinator. Each
//! workload runs twice: with every event recorded and every rule checked, including
//! linearizability, and with recording off.
//!
//! Run it with `cargo bench -p kvserver`. A run of lab 3 takes 16 ms of CPU time in the test
//! profile, with all rules (`RAFTLAB_SEEDS=40 cargo test -p kvserver
//! lab3`). On the same machine, a run of MadRaft's 19 key/value scenarios takes 69 ms with one
//! public solution and 1,030 ms with another, in the release profile and without linearizability
//! checks.

use kvserver_labs::check::ok;
use kvserver_labs::harness::simulate;
use kvserver_labs::setup::Setup;
use labrpc_sim::Options;
use scenario::{Ending, Run};
use std::time::Instant;

/// The number of operations per client.
const OPERATIONS: u32 = 1_000;
const RUNS: u64 = 5;

fn main() {
    measure("one client, all rules checked", 1, true);
    measure("one client, recording off", 1, false);
    measure("ten clients, all rules checked", 10, true);
    measure("ten clients, recording off", 10, false);
}

fn measure(label: &str, clients: u32, record: bool) {
    let start = Instant::now();
    let mut records = 0;
    for seed in 0..RUNS {
        let run = run(seed, clients, record);
        assert!(matches!(run.ending, Ending::Completed), "seed {seed}: {:?}", run.ending);
        records += run.records.len() as u64;
    }
    let seconds = start.elapsed().as_secs_f64();
    let operations = RUNS * u64::from(clients * OPERATIONS);
    println!(
        "{label}: {:.0} operations/s, {:.0} µs and {} records per operation",
        operations as f64 / seconds,
        seconds * 1e6 / operations as f64,
        records / operations
    );
}

/// Runs one seed. A third of the operations are reads, and all requests go through one server that
/// is not the coordinator.
fn run(seed: u64, clients: u32, record: bool) -> Run {
    let setup =
        Setup { options: Options { record, ..Options::default() }, ..Setup::new("bench", 3) };
    simulate(seed, setup, async move |cluster| {
        cluster.await_ready().await?;
        let coordinator = cluster.await_coordinator(&cluster.all()).await?;
        let follower = cluster.others(&[coordinator])[0];
        let tasks = (0..clients).map(|n| {
            let mut client = cluster.client(follower);
            async move {
                for count in 0..OPERATIONS {
                    let key = format!("k{}", count % 20);
                    if count % 3 == 0 {
                        ok("get", client.get(&key).await)?;
                    } else {
                        ok("put", client.put(&key, &format!("{n}.{count}")).await)?;
                    }
                }
                client.stop();
                Ok(())
            }
        });
        futures::future::join_all(tasks).await.into_iter().collect()
    })
}
