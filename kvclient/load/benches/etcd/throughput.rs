//! Measures the throughput and latency of one operation.

use crate::grpc::{Etcd, RequestStyle};
use crate::locks::contended_lock;
use crate::processes::Servers;
use crate::speed::Speed;
use crate::watchers::watchers;
use crate::{BenchCase, Task};
use anyhow::bail;
use kv_load::{KeyDistribution, Kind, Length, Mix, Plan, Report, Store, Workload, run};
use std::time::Duration;

/// The size of each value in bytes.
pub(crate) const VALUE_BYTES: usize = 128;
/// The prefix of the keys that are read together.
const RANGE_PREFIX: &str = "range/";

/// Measures an operation with the etcd protocol.
pub(crate) fn etcd_speed(
    store: Etcd,
    servers: &Servers,
    case: BenchCase,
    time: Duration,
) -> anyhow::Result<Speed> {
    let style = match case.task {
        Task::Watch => {
            let measurement = labrpc::real::run(watchers(store, servers, case.clients, time));
            return measurement?;
        }
        Task::Lock => {
            return labrpc::real::run(contended_lock(store, servers, case.clients, time))?;
        }
        Task::Transaction => RequestStyle::Transaction,
        Task::Range => {
            write_each(&store, RANGE_PREFIX, 1_000)?;
            RequestStyle::Folder
        }
        Task::Put | Task::Get => RequestStyle::Single,
    };
    speed(&Etcd { style, ..store }, servers, case, time)
}

pub(crate) fn speed(
    store: &impl Store,
    servers: &Servers,
    case: BenchCase,
    time: Duration,
) -> anyhow::Result<Speed> {
    let clients = case.clients;
    let kind = if matches!(case.task, Task::Get | Task::Range) { Kind::Get } else { Kind::Put };
    let mut work =
        Workload { mix: Mix::only(kind), value_bytes: VALUE_BYTES, ..Workload::default() };
    if case.task == Task::Range {
        work.prefix = RANGE_PREFIX.to_owned();
    }
    let warm_up = time / 5;
    let length = Length::Time(time);
    let plan = Plan { clients, warm_up, length, work, ..Plan::default() };
    let before = servers.cpu_seconds();
    let report = run(store, &plan, |_| {})?;
    // Include the warm-up operations.
    let operations = report.operations as f64 * 1.2;
    let cpu_us = servers
        .cpu_seconds()
        .zip(before)
        .map(|(after, before)| (after - before) * 1e6 / operations);
    let Report { per_second, latency, failed, .. } = report;
    Ok(Speed {
        per_second,
        p50_ms: latency.p50_ms,
        p99_ms: latency.p99_ms,
        failed,
        servers_us: cpu_us,
    })
}

/// Writes `keys` distinct keys, once each. Returns the elapsed time in seconds.
pub(crate) fn write_each(store: &impl Store, prefix: &str, keys: u64) -> anyhow::Result<f64> {
    let mix = Mix::only(Kind::Put);
    let distribution = KeyDistribution::Each;
    let prefix = prefix.to_owned();
    let work = Workload {
        mix,
        choice: distribution,
        prefix,
        keys,
        value_bytes: VALUE_BYTES,
        ..Workload::default()
    };
    let plan = Plan { clients: 256, length: Length::Operations(keys), work, ..Plan::default() };
    let report = run(store, &plan, |_| {})?;
    if report.failed > 0 {
        bail!("some keys were not written: {:?}", report.errors);
    }
    Ok(report.seconds)
}
