//! Measures a leader failure, the replacement of a server, and a large store.

use crate::sides::{RaftlabCluster, Side, wait_for_first_write};
use crate::throughput::{VALUE_BYTES, write_each};
use anyhow::{Context, anyhow, bail};
use kv_load::{Length, Plan, Report, Workload, run};
use serde::Serialize;
use std::fs::File;
use std::io::BufReader;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};
use tracecheck::linear::{self, Budget, Verdict};

/// The effect of a leader failure.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Failover {
    /// The longest time without a successful operation, in milliseconds.
    #[serde(rename = "silence_ms")]
    pub(crate) outage_ms: f64,
    /// The number of operations that were rejected or have an unknown outcome.
    pub(crate) failed: u64,
    /// Whether the history is linearizable, which means that no acknowledged write was lost.
    pub(crate) history: String,
    pub(crate) operations: u64,
}

/// Kills the leader while clients write and read, and checks their history.
pub(crate) fn failover<S: Side>(side: &mut S, folder: &Path) -> anyhow::Result<Failover> {
    let path = folder.join(format!("{}-history.jsonl", S::NAME));
    let plan = Plan {
        clients: 64,
        // Slow enough to check the history quickly, and fast enough to detect when the servers are
        // available again.
        rate: Some(4_000.0),
        length: Length::Time(Duration::from_secs(6)),
        work: Workload {
            keys: 500,
            prefix: "failover/".to_owned(),
            value_bytes: VALUE_BYTES,
            ..Workload::default()
        },
        history: Some(path.clone()),
        ..Plan::default()
    };
    let store = side.store();
    let leader = side.leader()?;
    let load = thread::spawn(move || run(&store, &plan, |_| {}));
    thread::sleep(Duration::from_secs(3));
    side.servers().kill(leader);
    let report = load.join().map_err(|_| anyhow!("a client thread panicked"))??;
    let file = File::open(&path).context("cannot read the history")?;
    let loaded = linear::formats::load(BufReader::new(file), None)?;
    let history = match linear::check(&loaded.history, Budget::default()) {
        Verdict::Linearizable { .. } => "no writes were lost".to_owned(),
        Verdict::Violation(violation) => format!("NOT LINEARIZABLE: {}", violation.sentence),
        Verdict::Unknown(reason) => format!("inconclusive: {reason}"),
    };
    let Report { longest_silence_ms: outage_ms, failed, operations, .. } = report;
    Ok(Failover { outage_ms, failed, history, operations })
}

/// How replacing a server affects clients.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct ReplacementLatency {
    /// The maximum latency while a follower was being replaced, in milliseconds.
    pub(crate) follower_ms: f64,
    /// The maximum latency while the leader was being replaced, in milliseconds.
    pub(crate) leader_ms: f64,
}

/// Replaces a follower and then the leader while clients write and read.
pub(crate) fn measure_replacement(
    raftlab: &mut RaftlabCluster,
    program: &Path,
    folder: &Path,
) -> anyhow::Result<ReplacementLatency> {
    let mut measure_max_latency = |replace_leader: bool| {
        let leader = raftlab.leader()?;
        let victim = if replace_leader {
            leader
        } else {
            (0..3).find(|at| *at != leader).unwrap_or_default()
        };
        let work = Workload {
            prefix: "replaced/".to_owned(),
            value_bytes: VALUE_BYTES,
            ..Workload::default()
        };
        let length = Length::Time(Duration::from_secs(4));
        let rate = Some(4_000.0);
        let plan = Plan { clients: 64, rate, length, work, ..Plan::default() };
        let store = raftlab.store();
        let load = thread::spawn(move || run(&store, &plan, |_| {}));
        thread::sleep(Duration::from_secs(2));
        raftlab.replace(program, folder, victim)?;
        let report = load.join().map_err(|_| anyhow!("a client thread panicked"))??;
        if report.failed > 0 {
            bail!("operations failed while a server was being replaced: {:?}", report.errors);
        }
        Ok(report.latency.max_ms)
    };
    Ok(ReplacementLatency {
        follower_ms: measure_max_latency(false)?,
        leader_ms: measure_max_latency(true)?,
    })
}

/// The cost of storing a large number of keys.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct LargeStoreCost {
    pub(crate) keys: u64,
    /// The time taken to write the keys, in seconds.
    pub(crate) seconds: f64,
    /// The highest memory usage of any server, with and without file-backed pages.
    pub(crate) megabytes: Option<(f64, f64)>,
    /// The time from restarting all killed servers to the first successful write.
    pub(crate) restart_ms: f64,
    /// Memory after the restart.
    pub(crate) megabytes_after: Option<(f64, f64)>,
}

/// Writes many keys, then kills and restarts all servers.
pub(crate) fn measure_large_store(
    side: &mut impl Side,
    keys: u64,
) -> anyhow::Result<LargeStoreCost> {
    let seconds = write_each(&side.store(), "many/", keys)?;
    let megabytes = side.servers().memory_mb();
    side.servers().stop();
    let start = Instant::now();
    side.servers().start_all().context("cannot restart the servers")?;
    wait_for_first_write(side)?;
    let restart_ms = start.elapsed().as_secs_f64() * 1e3;
    let megabytes_after = side.servers().memory_mb();
    Ok(LargeStoreCost { keys, seconds, megabytes, restart_ms, megabytes_after })
}
