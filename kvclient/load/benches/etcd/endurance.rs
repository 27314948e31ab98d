//! Checks that three servers with 1 GiB of memory each stay level under a steady load of hot keys,
//! leases, slow watchers and large reads.

use crate::calls::{encode, is_cancellation};
use crate::grpc::EtcdClient;
use crate::processes::SERVER_COUNT;
use crate::proto;
use crate::sides::{RUN_ARGS, RaftlabCluster};
use anyhow::{Context, ensure};
use futures::future::try_join_all;
use std::cell::Cell;
use std::path::Path;
use std::time::Duration;
use tokio::time::{MissedTickBehavior, interval, sleep};

/// The keys that a large read returns.
const KEYS: u64 = 200_000;
const HOT_VALUE_BYTES: usize = 1_000;
/// The number of rows in the report.
const PERIODS: u32 = 20;
/// The highest ratio of the last quarter to the one before it. CPU time is the noisier figure.
const MAX_CPU_RATIO: f64 = 1.25;
const MAX_MEMORY_RATIO: f64 = 1.1;

#[derive(Clone, Copy)]
enum Task {
    HotKey,
    Lease,
    LargeRead,
    /// Reads one response at a time, with this pause. Starts again once it has been compacted.
    Watch(Duration),
}

/// The number of clients for each task, and the interval between their steps in milliseconds.
const CLIENTS: [(Task, usize, u64); 6] = [
    (Task::HotKey, 60, 50),
    (Task::Lease, 10, 100),
    (Task::LargeRead, 1, 10_000),
    (Task::Watch(Duration::ZERO), 3, 1_000),
    (Task::Watch(Duration::from_secs(1)), 15, 1_000),
    (Task::Watch(Duration::from_secs(3_600)), 6, 1_000),
];

/// Takes one step, and returns the number of requests in it.
async fn step(task: Task, client: &EtcdClient, number: u64) -> anyhow::Result<u64> {
    match task {
        Task::HotKey => {
            let key = format!("hot/{}", number % 5);
            client.ask("KV/Put", &[(1, &key), (2, &"v".repeat(HOT_VALUE_BYTES))], &[]).await?;
            client.ask("KV/Range", &[(1, &key)], &[]).await?;
            Ok(2)
        }
        // The lease then expires.
        Task::Lease => {
            let lease = proto::uint(&client.ask("Lease/LeaseGrant", &[], &[(1, 10)]).await?, 2);
            client.fill(&format!("leased/{lease}/"), 2, lease).await?;
            client.ask("Lease/LeaseKeepAlive", &[], &[(1, lease)]).await?;
            Ok(3)
        }
        Task::LargeRead => {
            let items = [(1, "item/"), (2, "item0")];
            let count = proto::count(&client.ask("KV/Range", &items, &[]).await?, 2);
            ensure!(count as u64 == KEYS, "a read returned {count} of {KEYS} keys");
            // The newest key.
            client.ask("KV/Range", &items, &[(3, 1), (5, 2), (6, 3)]).await?;
            Ok(2)
        }
        Task::Watch(pause) => {
            let mut stream = client.watch(&[encode(&[(1, "hot/"), (2, "hot0")], &[])]).await?;
            while stream.next().await.is_ok_and(|response| !is_cancellation(response)) {
                if !pause.is_zero() {
                    sleep(pause).await;
                }
            }
            ensure!(!pause.is_zero(), "the server ended a watch that was not slow");
            Ok(1)
        }
    }
}

/// Runs all clients until a request fails.
async fn load(cluster: &RaftlabCluster, requests: &Cell<u64>) -> anyhow::Result<()> {
    let store = cluster.etcd();
    let shared = try_join_all((0..SERVER_COUNT).map(|index| store.client(index))).await?;
    let run = async |(index, task, millis): (usize, Task, u64)| {
        let own = if let Task::Watch(_) = task { Some(store.client(index).await?) } else { None };
        let mut ticks = interval(Duration::from_millis(millis));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        for number in index as u64.. {
            ticks.tick().await;
            let client = own.as_ref().unwrap_or(&shared[number as usize % SERVER_COUNT]);
            let count = step(task, client, number).await?;
            requests.set(requests.get() + count);
        }
        Ok(())
    };
    let clients = CLIENTS
        .iter()
        .flat_map(|&(task, count, millis)| (0..count).map(move |index| (index, task, millis)));
    // Unlike `try_join_all`, this reports an error while earlier clients are still running.
    let mut clients: futures::stream::FuturesUnordered<_> = clients.map(run).collect();
    futures::StreamExt::next(&mut clients).await.context("no clients")?
}

/// Prints and returns the CPU time per request in µs and the peak memory in MB, for each period.
/// Fails at the first election.
async fn observe(
    cluster: &RaftlabCluster,
    requests: &Cell<u64>,
    time: Duration,
) -> anyhow::Result<Vec<(f64, f64)>> {
    const UNKNOWN: &str = "cannot read a server's CPU time and memory: it has exited";
    let client = cluster.etcd().client(0).await?;
    let status = async || client.ask("Maintenance/Status", &[], &[]).await;
    let first_term = proto::uint(&status().await?, 6);
    let mut periods = Vec::new();
    println!("seconds  requests  CPU in µs  memory in MB  data in MB");
    for period in 1..=PERIODS {
        let before = cluster.servers.cpu_seconds().context(UNKNOWN)?;
        let mut memory = 0.0_f64;
        for _ in 0..100 {
            sleep(time / PERIODS / 100).await;
            memory = memory.max(cluster.servers.memory_mb().context(UNKNOWN)?.0);
        }
        let count = requests.take();
        let cpu = (cluster.servers.cpu_seconds().context(UNKNOWN)? - before) * 1e6 / count as f64;
        let status = status().await?;
        let (seconds, data) = ((time / PERIODS * period).as_secs(), proto::uint(&status, 3) >> 20);
        println!("{seconds:7}  {count:8}  {cpu:9.0}  {memory:12.0}  {data:10}");
        ensure!(proto::uint(&status, 6) == first_term, "the servers held an election");
        periods.push((cpu, memory));
    }
    Ok(periods)
}

pub(crate) fn check(program: &Path, folder: &Path, time: Duration) -> anyhow::Result<()> {
    let program = program.to_string_lossy();
    let arguments = [&["--as=1073741824", &program], &RUN_ARGS[..]].concat();
    let mut cluster =
        RaftlabCluster::start_with("prlimit".as_ref(), folder, SERVER_COUNT, &arguments)?;
    let periods = labrpc::real::run(async {
        cluster.etcd().client(0).await?.fill("item/", KEYS, 0).await?;
        let requests = Cell::new(0);
        tokio::select! {
            ended = load(&cluster, &requests) => ended.map(|()| Vec::new()),
            periods = observe(&cluster, &requests, time) => periods,
        }
    })?;
    if let Some(error) = cluster.servers.unexpected_exit() {
        anyhow::bail!(error);
    }

    let periods = periods?;
    let quarters: Vec<_> = periods.chunks(periods.len() / 4).collect();
    let cpu_of = |quarter: &[(f64, f64)]| quarter.iter().map(|period| period.0).sum::<f64>();
    let peak_of =
        |quarter: &[(f64, f64)]| quarter.iter().map(|period| period.1).fold(0.0, f64::max);
    let cpu = cpu_of(quarters[3]) / cpu_of(quarters[2]);
    let memory = peak_of(quarters[3]) / peak_of(quarters[2]);
    println!(
        "\nNo election. Last quarter over third quarter: CPU time {cpu:.2}, memory {memory:.2}"
    );
    ensure!(cpu <= MAX_CPU_RATIO && memory <= MAX_MEMORY_RATIO, "the second half is not level");
    Ok(())
}
