//! Clients that read and write a few keys, on one thread, and a monitor that polls the servers'
//! status.
//!
//! Invariants
//! - Every value is written only once, so that a read reveals which write it observed.
//! - Each key is replaced by a new one after a few hundred operations. This keeps the number of
//!   concurrent operations per key small enough to check, no matter how long the run is.

use crate::phase::{Phase, should_continue};
use crate::recording::{ClientLog, Recording};
use crate::settle::{FinalReads, settle};
use crate::store_clients;
use kv_cluster::protocol::{ClientIdLease, NodeStatus};
use kv_cluster::{Cluster, Options};
use kvclient::{KvClient, Patience};
use labrpc::context;
use labrpc::real::RealHost;
use labrpc::schema::{Header, Node};
use raftlab_types::{KvCall, KvOutcome};
use raftlab_types::{Role, Server};
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::task::{JoinSet, spawn_local};
use tokio::time::sleep;

/// Number of keys in use at a time.
const ACTIVE_KEYS: usize = 4;
/// Number of operations per key.
const OPERATIONS_PER_KEY: u32 = 300;
/// Number of operations on the initial keys. It is kept small so that some keys become read-only
/// early, which is the best way to expose lost writes.
const OPERATIONS_PER_INITIAL_KEY: u32 = 20;
/// Interval at which the servers' status is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The client workload configuration.
#[derive(Clone)]
pub(crate) struct Workload {
    /// The servers' addresses.
    pub(crate) servers: Vec<SocketAddr>,
    pub(crate) clients: u32,
    /// Client numbers start right after this value, because servers remember earlier clients by
    /// number.
    pub(crate) client_offset: u32,
    /// The prefix of the clients' keys.
    pub(crate) key_prefix: char,
    /// Total operations per second across all clients, provided that the servers are fast enough.
    pub(crate) rate: u32,
    /// The operation timeout for most clients.
    pub(crate) operation_timeout_ms: u64,
    pub(crate) seed: u64,
    /// The header of the recording file.
    pub(crate) header: Header,
    pub(crate) file: PathBuf,
    /// Whether the file contains every record, or only requests and responses.
    pub(crate) traced: bool,
    /// When the run started.
    pub(crate) started_at: Instant,
}

impl Workload {
    fn addresses(&self) -> impl Iterator<Item = String> {
        self.servers.iter().map(SocketAddr::to_string)
    }

    fn options(&self, timeout: Duration) -> Options {
        Options { cluster: Some(self.header.run.name.clone()), timeout, ..Options::default() }
    }

    /// Creates connections to the servers, with the given response timeout.
    fn cluster(&self, timeout: Duration) -> Cluster {
        Cluster::new(self.addresses().collect(), self.options(timeout))
    }
}

/// The servers' status, shared with other threads.
#[derive(Default)]
pub(crate) struct ClusterStatus {
    /// The latest status of each server and when it was requested; `None` if the server did not
    /// respond.
    pub(crate) servers: Vec<Option<(Instant, NodeStatus)>>,
    /// The start time of the last successful operation.
    pub(crate) last_success: Option<Instant>,
}

impl ClusterStatus {
    /// Returns the leader's index.
    pub(crate) fn leader(&self) -> Option<usize> {
        let responses = self
            .servers
            .iter()
            .enumerate()
            .filter_map(|(number, response)| Some((number, response.as_ref()?)));
        let leaders = responses.filter(|(_, (_, status))| status.role == Role::Leader);
        leaders.max_by_key(|(_, (_, status))| status.term).map(|(number, _)| number)
    }

    /// Returns whether every server has reported that it is ready, in response to a request sent
    /// after `since`.
    pub(crate) fn all_ready(&self, since: Instant) -> bool {
        let is_ready = |response: &Option<(Instant, NodeStatus)>| {
            response
                .as_ref()
                .is_some_and(|(requested_at, status)| *requested_at > since && status.ready)
        };
        !self.servers.is_empty() && self.servers.iter().all(is_ready)
    }

    /// Returns whether every server is ready, and an operation that started after `since` has
    /// succeeded.
    pub(crate) fn is_healthy(&self, since: Instant) -> bool {
        self.all_ready(since) && self.last_success.is_some_and(|success| success > since)
    }
}

/// Locks shared data. A panic in another thread cannot leave it inconsistent.
pub(crate) fn lock<T>(shared: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs the clients until their phase ends, and then reads every server's data, if requested.
pub(crate) async fn run_clients(
    workload: Workload,
    cluster_status: Arc<Mutex<ClusterStatus>>,
    phase: watch::Receiver<Phase>,
) -> io::Result<(ClientLog, Option<FinalReads>)> {
    let recording =
        Recording::create(&workload.file, &workload.header, workload.traced, workload.started_at)?;
    let keys = Rc::new(RefCell::new(Keys::new(workload.key_prefix)));
    let cluster = Rc::new(workload.cluster(Duration::from_millis(500)));
    let monitor = spawn_local(watch_servers(cluster.clone(), cluster_status.clone()));
    let mut clients = JoinSet::new();
    for number in (workload.client_offset + 1..).take(workload.clients as usize) {
        // Some clients give up early, so that some outcomes are unknown.
        let timeouts =
            if number % 3 == 0 { (300, 600) } else { (2_000, workload.operation_timeout_ms) };
        let client = client(&workload, &recording, number, timeouts)?;
        let random = Pcg64Mcg::seed_from_u64(
            workload.seed ^ u64::from(number).wrapping_mul(0x9e37_79b9_7f4a_7c15),
        );
        // Uniformly distributed, up to twice the mean.
        let pause = Duration::from_secs(2) * workload.clients / workload.rate.max(1);
        clients.spawn_local(client_loop(
            client,
            (number, pause, random),
            keys.clone(),
            cluster_status.clone(),
            phase.clone(),
        ));
    }
    let servers = store_clients::Servers {
        addresses: workload.addresses().collect(),
        options: workload.options(Duration::from_secs(3)),
    };
    let store_task = spawn_local(store_clients::run_clients(
        servers,
        workload.key_prefix,
        workload.seed,
        phase.clone(),
    ));
    while let Some(result) = clients.join_next().await {
        result.map_err(io::Error::other)?;
    }
    let store = store_task.await.map_err(io::Error::other)?;
    monitor.abort();
    if *phase.borrow() == Phase::Abandon {
        return Ok((recording.finish()?, None));
    }
    let reader = client(
        &workload,
        &recording,
        workload.client_offset + workload.clients + 1,
        (2_000, 20_000),
    )?;
    let names = keys.borrow().all_names();
    let final_reads = FinalReads { store: Some(store), ..settle(reader, &cluster, &names).await };
    Ok((recording.finish()?, Some(final_reads)))
}

/// Creates a client. Each client tries a different server first. The last argument holds the
/// per-attempt and per-operation timeouts, in milliseconds.
fn client(
    workload: &Workload,
    recording: &Rc<Recording>,
    number: u32,
    (attempt, operation): (u64, u64),
) -> io::Result<KvClient> {
    let servers: BTreeMap<_, _> = (1..).map(Server).zip(workload.addresses()).collect();
    let order = servers.iter().cycle().skip(number as usize % servers.len()).take(servers.len());
    // Servers never assign such low numbers to clients, and the cluster is new.
    let lease = ClientIdLease { client_id: number, last_op: 0 };
    let ms = Duration::from_millis;
    let patience = Patience { attempt: ms(attempt), operation: ms(operation), pause: ms(10) };
    let host = RealHost::recording_to(recording.clone(), Node::Client(number), 1)?;
    Ok(workload.cluster(ms(2_000)).client_on(host, lease, order, patience))
}

/// Keeps `cluster_status` up to date.
async fn watch_servers(cluster: Rc<Cluster>, cluster_status: Arc<Mutex<ClusterStatus>>) {
    lock(&cluster_status).servers = vec![None; cluster.nodes().len()];
    let mut pollers = JoinSet::new();
    for number in 0..cluster.nodes().len() {
        let cluster = cluster.clone();
        let cluster_status = cluster_status.clone();
        pollers.spawn_local(async move {
            loop {
                let requested_at = Instant::now();
                let status = cluster.nodes()[number].1.status(context()).await;
                lock(&cluster_status).servers[number] =
                    status.ok().map(|status| (requested_at, status));
                sleep(POLL_INTERVAL).await;
            }
        });
    }
    // These tasks run until they are aborted.
    pollers.join_next().await;
}

/// The keys in use, and what is known about them.
struct Keys {
    /// The prefix of the key names.
    prefix: char,
    slots: [Key; ACTIVE_KEYS],
}

#[derive(Default)]
struct Key {
    /// Number of earlier keys in the same slot.
    generation: u32,
    operations: u32,
    /// The key's last known value.
    last_value: String,
}

impl Keys {
    fn name(&self, slot: usize, generation: u32) -> String {
        format!("{}{}.{generation}", self.prefix, slot + 1)
    }

    fn new(prefix: char) -> Keys {
        let new_key = || Key {
            operations: OPERATIONS_PER_KEY - OPERATIONS_PER_INITIAL_KEY,
            ..Key::default()
        };
        Keys { prefix, slots: std::array::from_fn(|_| new_key()) }
    }

    /// Returns all keys that were ever in use.
    fn all_names(&self) -> Vec<String> {
        let slots = self.slots.iter().enumerate();
        slots
            .flat_map(|(slot, key)| {
                (0..=key.generation).map(move |generation| self.name(slot, generation))
            })
            .collect()
    }

    /// Returns the next operation, with a unique value.
    fn next(&mut self, value: String, random: &mut Pcg64Mcg) -> (usize, KvCall) {
        let slot = random.random_range(0..ACTIVE_KEYS);
        let key = &mut self.slots[slot];
        if key.operations >= OPERATIONS_PER_KEY {
            *key = Key { generation: key.generation + 1, ..Key::default() };
        }
        key.operations += 1;
        let generation = key.generation;
        let last_value = key.last_value.clone();
        let name = self.name(slot, generation);
        let call = match random.random_range(0..100) {
            0..8 if generation > 0 => KvCall::Get { key: self.name(slot, generation - 1) },
            0..40 => KvCall::Get { key: name },
            40..60 => KvCall::Put { key: name, value },
            60..80 => KvCall::Append { key: name, value },
            80..96 => KvCall::Cas { key: name, from: last_value, to: value },
            _ => KvCall::Delete { key: name },
        };
        (slot, call)
    }

    /// Records what an operation reveals about its key, if the key is still in use.
    fn record_outcome(&mut self, slot: usize, call: &KvCall, outcome: &KvOutcome) {
        if call.key() != self.name(slot, self.slots[slot].generation) {
            return;
        }
        let key = &mut self.slots[slot];
        match (call, outcome) {
            (KvCall::Get { .. }, KvOutcome::Value { value }) | (KvCall::Put { value, .. }, _) => {
                key.last_value.clone_from(value)
            }
            (KvCall::Append { value, .. }, _) => key.last_value.push_str(value),
            (KvCall::Cas { to, .. }, KvOutcome::Swapped { swapped: true }) => {
                key.last_value.clone_from(to)
            }
            (KvCall::Delete { .. }, _) => key.last_value.clear(),
            _ => {}
        }
    }
}

async fn client_loop(
    mut client: KvClient,
    (number, pause, mut random): (u32, Duration, Pcg64Mcg),
    keys: Rc<RefCell<Keys>>,
    cluster_status: Arc<Mutex<ClusterStatus>>,
    mut phase: watch::Receiver<Phase>,
) {
    for count in 1_u64.. {
        if !should_continue(&mut phase, pause.mul_f64(random.random())).await {
            break;
        }
        let (slot, call) = keys.borrow_mut().next(format!("{number}.{count},"), &mut random);
        let started_at = Instant::now();
        if let Ok(outcome) = client.operate(call.clone()).await {
            keys.borrow_mut().record_outcome(slot, &call, &outcome);
            let mut cluster_status = lock(&cluster_status);
            cluster_status.last_success = cluster_status.last_success.max(Some(started_at));
        }
    }
    client.stop();
}
