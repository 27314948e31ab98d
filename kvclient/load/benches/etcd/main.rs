//! Compares this project's servers with etcd: throughput, latency, the effect of a leader failure,
//! and the cost of a million keys.
//!
//! Run `cargo bench -p kv-load --features etcd`. After the build, it takes about a quarter of an
//! hour, or under a minute with `-- --quick`.
//!
//! Both sides run three processes on this machine, one side at a time, and write to the same disk.
//! The client program is also the same: a few threads that use the servers round-robin. Both sides
//! are measured over the etcd protocol, and this project's servers are also measured over their own
//! protocols. Each round starts fresh servers, and the results are medians over all rounds, because
//! other programs can skew a single round.
//!
//! `-- --growth` and `-- --endurance` run the checks in the modules with those names instead.

mod calls;
mod endurance;
mod growth;
mod grpc;
mod idle_clients;
mod locks;
mod measurements;
mod processes;
mod proto;
mod sides;
mod speed;
mod table;
mod throughput;
mod watchers;

use anyhow::Context;
use clap::Parser;
use idle_clients::{IdleClientCost, measure_idle_clients};
use kv_load::Workload;
use measurements::{
    Failover, LargeStoreCost, ReplacementLatency, failover, measure_large_store,
    measure_replacement,
};
use serde::Serialize;
use sides::{EtcdCluster, RaftlabCluster, Side};
use speed::Speed;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

/// Benchmark this project's servers against etcd.
#[derive(Parser)]
struct Options {
    /// Run a shorter benchmark that takes less than a minute.
    #[arg(long)]
    quick: bool,
    /// Number of rounds. The results are medians.
    #[arg(long, value_name = "COUNT")]
    rounds: Option<usize>,
    /// Number of keys for the large-store benchmark; 0 skips it.
    #[arg(long, value_name = "COUNT")]
    keys: Option<u64>,
    /// Measure only the cost of many watchers and services on this project's servers.
    #[arg(long)]
    crowd: bool,
    /// Only check that operations cost the same on a server that holds ten times as much.
    #[arg(long, conflicts_with = "endurance")]
    growth: bool,
    /// Only check that servers with 1 GiB of memory stay level under a mixed load for this long.
    #[arg(long, value_name = "MINUTES", value_parser = clap::value_parser!(u64).range(1..))]
    endurance: Option<u64>,
    /// Measure only this project's servers.
    #[arg(long)]
    alone: bool,
    /// Measure only the rows whose name contains this text, for example `gets, 64`. Can be
    /// repeated.
    #[arg(long, value_name = "TEXT")]
    only: Vec<String>,
    /// Enable authentication on this project's servers, and let their clients log in as an ordinary
    /// user.
    #[arg(long, requires = "alone")]
    auth: bool,
    /// Write the results as JSON.
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Data directory for the servers. The underlying disk affects the results.
    #[arg(long, value_name = "DIR", default_value_os_t = default_data_dir())]
    data: PathBuf,
    /// Passed by cargo to benchmarks.
    #[arg(long, hide = true)]
    bench: bool,
}

impl Options {
    /// Whether to run the measurements other than throughput.
    fn measures_failures(&self) -> bool {
        self.only.is_empty() && !self.auth
    }

    fn round_count(&self) -> usize {
        match self.rounds {
            _ if self.crowd => 0,
            Some(rounds) => rounds.max(1),
            None if self.quick => 1,
            None => 3,
        }
    }

    fn large_store_keys(&self) -> u64 {
        match self.keys {
            Some(keys) => keys,
            None if self.quick || self.crowd || !self.measures_failures() => 0,
            None => 1_000_000,
        }
    }
}

/// The client protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
enum Protocol {
    /// The etcd protocol over gRPC.
    Etcd,
    /// This project's native protocol.
    Own,
    Http,
}

/// The measured operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
enum Task {
    Put,
    Get,
    /// Put a key in a transaction that compares it first.
    Transaction,
    /// Read 1,000 keys at once.
    Range,
    /// Receive an event for each put of one key.
    Watch,
    /// Hand a lock over to the next waiting client.
    Lock,
}

/// A combination of parameters to compare.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct BenchCase {
    protocol: Protocol,
    task: Task,
    clients: usize,
}

/// All results for one side.
#[derive(Default)]
struct Results {
    speeds: BTreeMap<BenchCase, Vec<Speed>>,
    failovers: Vec<Failover>,
    /// Measured only for this project's servers.
    replacements: Vec<ReplacementLatency>,
    large_store: Option<LargeStoreCost>,
    /// Measured only for this project's servers.
    idle_clients: Option<IdleClientCost>,
}

fn main() -> ExitCode {
    match compare(&Options::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn compare(options: &Options) -> anyhow::Result<()> {
    let raftlab_program = RaftlabCluster::program()?;
    if options.growth {
        return growth::check(&raftlab_program, &options.data, &options.only);
    }
    if let Some(minutes) = options.endurance {
        return with_temp_dir(options, |folder| {
            endurance::check(&raftlab_program, folder, Duration::from_secs(60 * minutes))
        });
    }

    let etcd_program = find_etcd(options);
    let etcd_program = etcd_program.as_deref();
    println!("System load before: {}\n", table::machine_load());
    let (raftlab, etcd) = measure_all(options, &raftlab_program, etcd_program)?;

    let etcd = etcd_program.is_some().then_some(&etcd);
    println!("{}", table::text(&raftlab, etcd));
    println!("System load after: {}", table::machine_load());
    if let Some(path) = &options.json {
        let json = table::json(&raftlab, etcd);
        std::fs::write(path, json).with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(())
}

/// Returns the path of etcd, if it is to be measured and is installed.
fn find_etcd(options: &Options) -> Option<PathBuf> {
    if options.alone || options.crowd {
        return None;
    }
    let program = EtcdCluster::program();
    if program.is_none() {
        println!(
            "etcd was not found, so only this project's servers will be measured. To compare, \
             install it (Debian: apt install etcd-server; others: \
             github.com/etcd-io/etcd/releases), or set ETCD to the path of the binary.\n"
        );
    }
    program
}

/// Returns the results of this project's servers, and those of etcd.
fn measure_all(
    options: &Options,
    raftlab_program: &Path,
    etcd_program: Option<&Path>,
) -> anyhow::Result<(Results, Results)> {
    let mut raftlab = Results::default();
    let mut etcd = Results::default();
    let rounds = options.round_count();
    for round in 1..=rounds {
        eprintln!("round {round} of {rounds}");
        measure::<RaftlabCluster>(raftlab_program, options, &mut raftlab)?;
        if options.measures_failures() {
            raftlab.replacements.push(with_temp_dir(options, |folder| {
                let mut cluster = RaftlabCluster::start(raftlab_program, folder)?;
                measure_replacement(&mut cluster, raftlab_program, folder)
            })?);
        }
        if let Some(etcd_program) = etcd_program {
            measure::<EtcdCluster>(etcd_program, options, &mut etcd)?;
        }
    }

    if options.crowd || (!options.quick && options.measures_failures()) {
        eprintln!("watchers and services");
        raftlab.idle_clients = Some(with_temp_dir(options, |folder| {
            measure_idle_clients(&mut RaftlabCluster::start(raftlab_program, folder)?)
        })?);
    }

    let keys = options.large_store_keys();
    if keys > 0 {
        eprintln!("{keys} keys");
        raftlab.large_store = Some(with_temp_dir(options, |folder| {
            measure_large_store(&mut RaftlabCluster::start(raftlab_program, folder)?, keys)
        })?);
        if let Some(etcd_program) = etcd_program {
            etcd.large_store = Some(with_temp_dir(options, |folder| {
                measure_large_store(&mut EtcdCluster::start(etcd_program, folder)?, keys)
            })?);
        }
    }
    Ok((raftlab, etcd))
}

/// Returns the target directory, because the system's temporary directory is often in memory.
fn default_data_dir() -> PathBuf {
    let root = raftlab_cargo::workspace_root();
    raftlab_cargo::target_dir(root).unwrap_or_else(|_| root.to_owned())
}

/// Runs `work` with a temporary directory.
fn with_temp_dir<T>(
    options: &Options,
    work: impl FnOnce(&Path) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let folder = tempfile::tempdir_in(&options.data);
    let folder = folder
        .with_context(|| format!("cannot create a directory in {}", options.data.display()))?;
    work(folder.path())
}

/// Runs one round against one side.
fn measure<S: Side>(
    program: &Path,
    options: &Options,
    results: &mut Results,
) -> anyhow::Result<()> {
    let duration = Duration::from_millis(if options.quick { 1_000 } else { 3_000 });
    let client_counts: &[usize] = if options.quick { &[1, 64] } else { &[1, 16, 64, 256] };
    with_temp_dir(options, |folder| {
        let mut side = S::start(program, folder)?;
        if options.auth {
            side.require_login()?;
        }
        // The gets read these keys.
        let Workload { prefix, keys, .. } = Workload::default();
        throughput::write_each(&side.store(), &prefix, keys)?;
        let mut cases = Vec::new();
        for task in [Task::Put, Task::Get] {
            for &clients in client_counts {
                cases.extend(S::PROTOCOLS.iter().map(|&protocol| BenchCase {
                    protocol,
                    task,
                    clients,
                }));
            }
        }
        let other_tasks =
            [(Task::Transaction, 64), (Task::Range, 16), (Task::Watch, 1_000), (Task::Lock, 200)];
        cases.extend(other_tasks.map(|(task, clients)| BenchCase {
            protocol: Protocol::Etcd,
            task,
            clients,
        }));
        cases.retain(|case| {
            options.only.is_empty()
                || options.only.iter().any(|text| table::name(case).contains(text))
        });
        // The load generator cannot log in over HTTP.
        cases.retain(|case| !options.auth || case.protocol != Protocol::Http);
        for case in cases {
            results.speeds.entry(case).or_default().push(side.speed(case, duration)?);
        }
        if options.measures_failures() {
            results.failovers.push(failover(&mut side, folder)?);
        }
        Ok(())
    })
}
