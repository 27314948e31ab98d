//! Many idle clients: watchers of one key, and services that renew their registration every few
//! seconds.

use crate::sides::{RaftlabCluster, Side};
use anyhow::{Context, bail};
use kv_cluster::protocol::Consistency;
use kv_cluster::{Cluster, Options};
use kv_store::{Command, Done, Keys, LeaseId, Operation, Put, Read};
use labrpc::context;
use serde::Serialize;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::{JoinSet, LocalSet};
use tokio::time::{Instant, sleep, sleep_until};

const WATCHERS: usize = 1_000;
const SERVICES: u32 = 10_000;
/// Interval at which each service renews its lease.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(3);
/// The TTL of a lease in seconds.
const LEASE_TTL_SECONDS: i64 = 9;
const ROUNDS: u32 = 5;
/// Number of clients per connection.
const CLIENTS_PER_CONNECTION: usize = 50;

/// The server resources consumed by these clients.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct IdleClientCost {
    /// The maximum time from the start of a put until the last watcher has received the event, in
    /// milliseconds.
    #[serde(rename = "heard_ms")]
    pub(crate) delivery_ms: f64,
    /// CPU time of all servers per second while the services renew their leases and the watchers
    /// wait.
    #[serde(rename = "processors")]
    pub(crate) cpu_usage: Option<f64>,
    /// The highest memory usage of any server during this period.
    pub(crate) megabytes: Option<(f64, f64)>,
}

/// Starts the clients and takes the measurements.
pub(crate) fn measure_idle_clients(raftlab: &mut RaftlabCluster) -> anyhow::Result<IdleClientCost> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.context("cannot start a client thread")?;
    LocalSet::new().block_on(&runtime, measure(raftlab))
}

fn put(key: &str, lease: LeaseId) -> Command {
    let value = Some("x".into());
    Command::Do(Operation::Put(Put { key: key.into(), value, lease: Some(lease), previous: false }))
}

async fn execute(cluster: &Cluster, command: Command) -> anyhow::Result<()> {
    let request =
        async |node: &kv_cluster::NodeClient| node.execute(context(), command.clone()).await;
    let answer = cluster.send_once(Instant::now() + Duration::from_secs(10), request).await;
    Ok(answer?.map(drop)?)
}

/// Watches one key and counts the events.
async fn watch(cluster: Rc<Cluster>, index: usize, received: Rc<Cell<usize>>, notify: Rc<Notify>) {
    let nodes = cluster.nodes();
    let mut from = None;
    loop {
        let request =
            nodes[index % nodes.len()].1.events(context(), Keys::One("crowd".into()), from, 4_000);
        let Ok(Ok(Ok(events))) = request.await else { continue };
        from = Some(events.next);
        received.set(received.get() + events.events.len());
        notify.notify_one();
    }
}

/// Registers a service and keeps renewing it until the future is dropped.
async fn serve(cluster: Rc<Cluster>, number: u32, ready: Rc<Cell<u32>>) -> anyhow::Result<()> {
    let lease = LeaseId::from(number) + 1;
    execute(&cluster, Command::Grant { lease, seconds: LEASE_TTL_SECONDS }).await?;
    execute(&cluster, put(&format!("services/crowd/{number}"), lease)).await?;
    ready.set(ready.get() + 1);
    // Spread the renewals evenly over time.
    let mut next_renewal = Instant::now() + RENEWAL_INTERVAL * (number % 1_000) / 1_000;
    loop {
        sleep_until(next_renewal).await;
        let remaining =
            cluster.request(async |node| node.renew(context(), vec![lease]).await).await;
        if !matches!(
            remaining.as_ref().map(|remaining| remaining.as_deref()),
            Ok(Ok([LEASE_TTL_SECONDS]))
        ) {
            bail!("service {number} failed to renew its lease: {remaining:?}");
        }
        next_renewal += RENEWAL_INTERVAL;
    }
}

async fn measure(raftlab: &mut RaftlabCluster) -> anyhow::Result<IdleClientCost> {
    let clusters: Vec<Rc<Cluster>> = (0..WATCHERS / CLIENTS_PER_CONNECTION)
        .map(|_| Rc::new(Cluster::new(raftlab.addresses(), Options::default())))
        .collect();
    let cluster_of = |number: usize| clusters[number % clusters.len()].clone();
    let received = Rc::new(Cell::new(0));
    let notify = Rc::new(Notify::new());
    let mut watchers = JoinSet::new();
    for number in 0..WATCHERS {
        watchers.spawn_local(watch(cluster_of(number), number, received.clone(), notify.clone()));
    }
    let mut services = JoinSet::new();
    let ready = Rc::new(Cell::new(0));
    for number in 0..SERVICES {
        services.spawn_local(serve(cluster_of(number as usize), number, ready.clone()));
    }
    while ready.get() < SERVICES {
        tokio::select! {
            Some(ended) = services.join_next() => ended??,
            () = sleep(Duration::from_millis(50)) => {}
        }
    }
    // Every service renews at least once before the measurement.
    sleep(2 * RENEWAL_INTERVAL).await;
    let start = Instant::now();
    let before = raftlab.servers().cpu_seconds();
    sleep(3 * RENEWAL_INTERVAL).await;
    let elapsed = start.elapsed().as_secs_f64();
    let after = raftlab.servers().cpu_seconds();
    let mut delivery_ms = 0.0_f64;
    for _ in 0..ROUNDS {
        let start = Instant::now();
        let expected = received.get() + WATCHERS;
        execute(&clusters[0], put("crowd", 0)).await?;
        while received.get() < expected {
            notify.notified().await;
        }
        delivery_ms = delivery_ms.max(start.elapsed().as_secs_f64() * 1e3);
    }
    let count_services =
        Read { only_count: true, ..Read::of(Keys::with_prefix(b"services/crowd/")) };
    let request = async |node: &kv_cluster::NodeClient| {
        node.find(context(), count_services.clone(), Consistency::Strong).await
    };
    match clusters[0].request(request).await {
        Ok(Ok(Ok(answer))) if matches!(&answer.done, Done::Read(result) if result.count == u64::from(SERVICES)) =>
            {}
        other => bail!("some services are not registered: {other:?}"),
    }
    if let Some(result) = services.try_join_next() {
        result??;
    }
    let cpu_usage = after.zip(before).map(|(after, before)| (after - before) / elapsed);
    Ok(IdleClientCost { delivery_ms, cpu_usage, megabytes: raftlab.servers().memory_mb() })
}
