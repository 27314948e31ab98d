//! A run: starts the cluster and the clients, carries out the schedule, and waits until the cluster
//! has recovered.
//!
//! Invariant: no matter why [`run`] returns, it leaves no processes or open ports behind.

use crate::clients::{Workload, lock, run_clients};
use crate::disaster::Disaster;
use crate::disks::{DiskThrottle, SmallDisk, unshare_mounts};
use crate::fault::{Kind, PlannedFault, cool_down, schedule};
use crate::network::Network;
use crate::phase::Phase;
use crate::recording::ClientLog;
use crate::removal::TemporaryRemoval;
use crate::servers::{Clock, Server, SharedSettings, disk, last_errors};
use crate::settle::FinalReads;
use crate::testbed::Testbed;
use crate::ticker::{RECOVERY_TIMEOUT, RunError, Ticker};
use crate::traces;
use labrpc::schema::Header;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// The settings of a run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Determines the faults and the operations.
    pub seed: u64,
    /// How long the clients run.
    pub time: Duration,
    /// Number of servers.
    pub servers: u8,
    /// Number of clients.
    pub clients: u32,
    /// Total operations per second across all clients.
    pub rate: u32,
    /// The kinds of faults to inject.
    pub faults: Vec<Kind>,
    /// Whether each of these kinds must happen for the run to pass. Otherwise any one is enough.
    pub needs_every_fault: bool,
    /// Whether each server has its own host, so that faults affect packets. Otherwise they affect
    /// the traffic relayed between ports.
    pub hosts: bool,
    /// The run's output folder. It must exist and be empty.
    pub folder: PathBuf,
    /// The path to the `kvserver` binary.
    pub program: PathBuf,
    /// Whether the servers' traces are recorded and checked.
    pub traced: bool,
}

/// A fault that was injected.
#[derive(Clone, Debug)]
pub struct InjectedFault {
    /// The kind of fault.
    pub kind: Kind,
    /// A description that names the affected servers.
    pub text: String,
    /// When the fault began, relative to when the clients started.
    pub from: Duration,
    /// When it ended.
    pub to: Duration,
}

/// The memory use of the servers in one slot, in bytes. It is `None` if no server was running.
#[derive(Clone, Debug)]
pub struct MemoryUse {
    /// The name of the last server in the slot.
    pub server: String,
    /// The use when the clients started.
    pub initial: Option<u64>,
    /// The lowest use since the cluster recovered, or the last one if it never did.
    pub at_end: Option<u64>,
}

/// The data collected during a run, ready to be checked.
pub(crate) struct RunData {
    /// What the clients observed, up to the moment when a majority lost its disks, if that
    /// happened.
    pub(crate) recorded: ClientLog,
    /// The state of the cluster after the last fault, or the reason it could not be recovered.
    pub(crate) final_state: anyhow::Result<FinalState>,
    /// What was observed after a majority had lost its disks.
    pub(crate) disaster: Option<Disaster>,
    pub(crate) injected_faults: Vec<InjectedFault>,
    /// Number of planned faults that did not happen.
    pub(crate) skipped: usize,
    /// Server failures, one sentence each.
    pub(crate) failures: Vec<String>,
    /// Servers that did not stop in time, one sentence each.
    pub(crate) slow_shutdowns: Vec<String>,
    /// The memory use in each slot.
    pub(crate) memory: Vec<MemoryUse>,
    pub(crate) header: Header,
}

/// The state of the cluster after all faults.
pub(crate) struct FinalState {
    pub(crate) final_reads: FinalReads,
    /// How long it took until every server was ready again; `None` if that did not happen in time.
    pub(crate) recovery_time: Option<Duration>,
    /// The longest this process went without being scheduled meanwhile. A machine that busy delays
    /// the servers as well.
    pub(crate) longest_stall: Duration,
}

/// Timeout for the servers to start.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the first fault of a requested kind waits until the cluster is ready for it.
const FAULT_TIMEOUT_MS: u64 = 20_000;

/// Sets up the slow-disk and full-disk faults. If both are requested, servers alternate between a
/// real disk, which can be throttled, and a small disk.
fn prepare_disks(plan: &Plan) -> io::Result<(Option<DiskThrottle>, BTreeMap<usize, SmallDisk>)> {
    let has_slow_disks = plan.faults.contains(&Kind::SlowDisk);
    let has_full_disks = plan.faults.contains(&Kind::FullDisk);
    let mut small_disks = BTreeMap::new();
    if has_full_disks {
        unshare_mounts()?;
        for slot in (0..usize::from(plan.servers)).filter(|slot| !has_slow_disks || slot % 2 == 1) {
            small_disks.insert(slot, SmallDisk::new(&disk(&plan.folder, slot))?);
        }
    }
    Ok((has_slow_disks.then(|| DiskThrottle::new(&plan.folder)).transpose()?, small_disks))
}

/// The clients' thread. Dropping it aborts them.
struct Clients {
    phase: watch::Sender<Phase>,
    thread: JoinHandle<io::Result<(ClientLog, Option<FinalReads>)>>,
}

impl Clients {
    fn start(workload: Workload, testbed: &Testbed) -> io::Result<Clients> {
        let (phase, phase_receiver) = watch::channel(Phase::Wait);
        let cluster_status = testbed.cluster_status.clone();
        let host = testbed.network.host(testbed.servers.len());
        let thread = thread::Builder::new().name("clients".to_owned());
        let thread = thread.spawn(move || {
            host.map_or(Ok(()), |host| host.enter())?;
            labrpc::real::run(run_clients(workload, cluster_status, phase_receiver))?
        })?;
        Ok(Clients { phase, thread })
    }

    /// Waits until the clients have finished, and returns what they observed.
    fn end(
        self,
        phase: Phase,
        testbed: &mut Testbed,
        ticker: &mut Ticker<'_>,
    ) -> Result<(ClientLog, Option<FinalReads>), RunError> {
        self.phase.send_replace(phase);
        while !self.thread.is_finished() {
            ticker.next()?;
            testbed.supervise(u64::MAX)?;
        }
        let result = self.thread.join();
        Ok(result.unwrap_or_else(|error| {
            Err(io::Error::other(labrpc::panic_message(&*error).to_owned()))
        })?)
    }
}

/// Performs a run. `on_fault` is called at the start of each fault. The run ends early when
/// `interrupted` becomes true.
pub(crate) fn run(
    plan: &Plan,
    interrupted: &AtomicBool,
    mut on_fault: impl FnMut(Duration, &str, u64),
) -> Result<RunData, RunError> {
    let started_at = Instant::now();
    let mut testbed = start_cluster(plan)?;
    let header = traces::header(&testbed.settings.cluster, plan.servers, plan.servers);
    let workload = Workload {
        servers: testbed.network.servers.clone(),
        clients: plan.clients,
        client_offset: 0,
        key_prefix: 'k',
        rate: plan.rate,
        // After a majority has lost its disks, no server responds, so operations should time out
        // sooner.
        operation_timeout_ms: if plan.faults.contains(&Kind::LostMajority) {
            3_000
        } else {
            10_000
        },
        seed: plan.seed,
        header: header.clone(),
        file: plan.folder.join("clients.jsonl"),
        traced: plan.traced,
        started_at,
    };
    let clients = Clients::start(workload.clone(), &testbed)?;
    let mut ticker = Ticker::new(interrupted);
    wait_until_ready(&mut testbed, started_at, &mut ticker)?;

    let schedule_start = Instant::now();
    clients.phase.send_replace(Phase::Work);
    let initial_memory: Vec<_> = testbed.servers.iter().map(Server::memory).collect();
    let (mut injected_faults, mut skipped) =
        run_schedule(&mut testbed, plan, schedule_start, &mut ticker, &mut on_fault)?;

    let mut min_memory = vec![None; initial_memory.len()];
    let (mut recorded, final_state, mut disaster) = match testbed.majority_lost_at {
        None => {
            let deadline = schedule_start + plan.time;
            let (recorded, final_state) =
                wait_for_recovery(clients, &mut testbed, &mut ticker, deadline, &mut min_memory)?;
            (recorded, Ok(final_state), None)
        }
        Some(lost_at) => {
            let (recorded, _) = clients.end(Phase::Abandon, &mut testbed, &mut ticker)?;
            let mut disaster = Disaster::new((lost_at - schedule_start).as_nanos() as u64);
            let final_state = match disaster.recover(&mut testbed, &mut ticker)? {
                Err(error) => Err(error),
                Ok(name) => {
                    // The new clients use separate keys, so that the old keys show which data
                    // survived.
                    let workload = Workload {
                        client_offset: plan.clients + 1,
                        key_prefix: 'n',
                        file: plan.folder.join("after.records"),
                        header: traces::header(&name, plan.servers, plan.servers),
                        traced: false,
                        ..workload
                    };
                    let clients = Clients::start(workload, &testbed)?;
                    clients.phase.send_replace(Phase::Work);
                    let deadline = Instant::now() + cool_down(plan.time);
                    let (log_after, final_state) = wait_for_recovery(
                        clients,
                        &mut testbed,
                        &mut ticker,
                        deadline,
                        &mut min_memory,
                    )?;
                    disaster.log_after = Some(log_after);
                    Ok(final_state)
                }
            };
            (recorded, final_state, Some(disaster))
        }
    };
    let log_after = disaster.as_mut().and_then(|disaster| disaster.log_after.as_mut());
    for log in log_after.into_iter().chain([&mut recorded]) {
        log.move_origin(schedule_start - started_at);
    }
    let memory = initial_memory.into_iter().zip(min_memory).zip(testbed.names());
    let memory =
        memory.map(|((initial, at_end), server)| MemoryUse { server, initial, at_end }).collect();
    // A removal depends on the cluster, so only now is it known whether it has happened.
    let begun_count = injected_faults.len();
    injected_faults
        .retain(|number, _| testbed.removals.get(number).is_none_or(TemporaryRemoval::has_removed));
    skipped += begun_count - injected_faults.len();

    let slow_shutdowns = testbed.shut_down_all()?;
    Ok(RunData {
        recorded,
        final_state,
        disaster,
        injected_faults: injected_faults.into_values().collect(),
        skipped,
        failures: testbed.failures,
        slow_shutdowns,
        memory,
        header,
    })
}

/// Starts the servers, and the network between them.
fn start_cluster(plan: &Plan) -> Result<Testbed, RunError> {
    let count = usize::from(plan.servers);
    let network = Network::open(count, plan.hosts, plan.seed)?;
    let settings = SharedSettings {
        program: plan.program.clone(),
        cluster: format!("chaos-{}", plan.seed),
        folder: plan.folder.clone(),
        traced: plan.traced,
    };
    for slot in 0..count {
        fs::create_dir_all(disk(&settings.folder, slot))?;
    }
    let server = |slot: usize| {
        let peer_addresses: Vec<SocketAddr> =
            (0..count).map(|other| network.address(slot, other)).collect();
        Server::new(slot, network.servers[slot], peer_addresses, network.host(slot))
    };
    let servers = (0..count).map(server).collect();
    let (throttle, small_disks) = prepare_disks(plan)?;
    let mut testbed = Testbed {
        settings,
        servers,
        cluster_status: Arc::default(),
        active: Vec::new(),
        failures: Vec::new(),
        throttle,
        small_disks,
        copies: BTreeMap::new(),
        removals: BTreeMap::new(),
        last_id: plan.servers,
        majority_lost_at: None,
        network,
    };
    for server in &mut testbed.servers {
        let program = plan.program.display();
        let result = server.start(&testbed.settings, Clock::Normal);
        result.map_err(|error| RunError::Failed(format!("cannot start {program}: {error}")))?;
    }
    Ok(testbed)
}

/// Waits until every server is ready for the first time.
fn wait_until_ready(
    testbed: &mut Testbed,
    started_at: Instant,
    ticker: &mut Ticker<'_>,
) -> Result<(), RunError> {
    while !lock(&testbed.cluster_status).all_ready(started_at) {
        ticker.next()?;
        let exited = testbed.servers.iter_mut().find_map(|server| {
            server
                .exit_status()
                .map(|status| (server.name(), server.log_path(&testbed.settings), status))
        });
        if let Some((name, log, status)) = exited {
            return Err(RunError::Failed(format!(
                "{name} failed to start ({status}): {}",
                last_errors(&log)
            )));
        }
        if started_at.elapsed() > START_TIMEOUT {
            return Err(RunError::Failed(format!(
                "the servers were not ready after {} s. See their logs in {}",
                START_TIMEOUT.as_secs(),
                testbed.settings.folder.display()
            )));
        }
    }
    Ok(())
}

/// Keeps the clients running until the given time, and until every server is ready again. Records
/// the lowest memory use of each server.
fn wait_for_recovery(
    clients: Clients,
    testbed: &mut Testbed,
    ticker: &mut Ticker<'_>,
    deadline: Instant,
    min_memory: &mut [Option<u64>],
) -> Result<(ClientLog, FinalState), RunError> {
    let healed_at = Instant::now();
    let mut recovery_time = None;
    let mut longest_stall = Duration::ZERO;
    while Instant::now() < deadline
        || (recovery_time.is_none() && healed_at.elapsed() < RECOVERY_TIMEOUT)
    {
        longest_stall = longest_stall.max(ticker.next()?);
        testbed.supervise(u64::MAX)?;
        if recovery_time.is_none()
            && testbed.has_full_membership()
            && lock(&testbed.cluster_status).is_healthy(healed_at)
        {
            recovery_time = Some(healed_at.elapsed());
        }
        // A server may briefly need far more memory, for example for a snapshot. That is not a
        // leak. But one that is still starting needs next to none, so only later samples are kept.
        for (min_memory, server) in min_memory.iter_mut().zip(&testbed.servers) {
            let earlier = if recovery_time.is_some() { *min_memory } else { None };
            *min_memory = server.memory().into_iter().chain(earlier).min();
        }
    }
    let (recorded, final_reads) = clients.end(Phase::End, testbed, ticker)?;
    let final_reads =
        final_reads.ok_or_else(|| io::Error::other("the servers' data was not read"))?;
    Ok((recorded, FinalState { final_reads, recovery_time, longest_stall }))
}

/// Executes the schedule. Returns the injected faults by their numbers, which are in the order of
/// their starts, and the number of faults skipped.
fn run_schedule(
    testbed: &mut Testbed,
    plan: &Plan,
    schedule_start: Instant,
    ticker: &mut Ticker<'_>,
    on_fault: &mut impl FnMut(Duration, &str, u64),
) -> Result<(BTreeMap<usize, InjectedFault>, usize), RunError> {
    let planned = schedule(plan.seed, plan.time, plan.servers, &plan.faults);
    let mut needed_kinds = if plan.needs_every_fault { plan.faults.clone() } else { Vec::new() };
    // How long the next fault has waited, and all faults so far. That postpones the later ones.
    let mut waited_ms = 0;
    let mut delay_ms = 0;
    let mut injected_faults = BTreeMap::new();
    let mut skipped = 0;
    let mut next = 0;
    while next < planned.len() || !testbed.active.is_empty() {
        ticker.next()?;
        let now = schedule_start.elapsed();
        let now_ms = now.as_millis() as u64;
        testbed.supervise(now_ms)?;
        let expired =
            testbed.active.iter().filter(|active| active.planned.ends_ms() <= now_ms).cloned();
        for active in expired.collect::<Vec<_>>() {
            testbed.end(active.number)?;
            let fault = InjectedFault {
                kind: active.planned.kind,
                text: active.text,
                from: Duration::from_millis(active.planned.at_ms),
                to: schedule_start.elapsed(),
            };
            injected_faults.insert(active.number, fault);
        }
        while let Some(fault) = planned.get(next).filter(|fault| fault.at_ms + delay_ms <= now_ms) {
            match testbed.begin(next, PlannedFault { at_ms: now_ms, ..*fault })? {
                Some(active) => on_fault(now, &active.text, fault.duration_ms),
                // An earlier fault may still be in its way, and there may be no other of its kind.
                None if needed_kinds.contains(&fault.kind) && waited_ms < FAULT_TIMEOUT_MS => {
                    let overdue_ms = now_ms - (fault.at_ms + delay_ms);
                    waited_ms += overdue_ms;
                    delay_ms += overdue_ms;
                    break;
                }
                None => skipped += 1,
            }
            needed_kinds.retain(|kind| *kind != fault.kind);
            waited_ms = 0;
            next += 1;
        }
    }
    Ok((injected_faults, skipped))
}
