//! Checks that an operation's cost depends on what it reads or changes, not on what else the server
//! holds.
//!
//! Two servers differ in one dimension, by a factor of ten. They take turns in short rounds, so
//! that changes in the machine's speed affect both. Neither has peers or syncs its log, because
//! that would add the same cost to both and hide a difference.

use crate::calls::{WatchStream, encode};
use crate::grpc::{Etcd, EtcdClient, transaction};
use crate::proto;
use crate::sides::{RUN_ARGS, RaftlabCluster, Side};
use crate::table::median;
use anyhow::{Context, anyhow, ensure};
use futures::future::try_join_all;
use kv_load::{Client, Store};
use raftlab_table::{LEFT, RIGHT};
use raftlab_types::KvCall;
use std::cell::{Cell, RefCell};
use std::path::Path;
use std::time::Duration;

const MAX_RATIO: f64 = 1.5;
/// The number of rounds. It is doubled twice at most, while the median ratio is too high.
const ROUNDS: usize = 5;
const CLIENTS: u64 = 8;
const OPERATIONS_PER_ROUND: u64 = 80;
/// The first revisions all change one key. Each compaction removes one of them.
const OLD_REVISIONS: u64 = 2_000;
/// The ID of a lease that does not expire during the benchmark. Higher IDs are free.
const LEASE: u64 = 1;
const TTL_SECONDS: u64 = 3_600;

/// The dimensions, with their size on the smaller server.
const DIMENSIONS: [(&str, u64); 7] = [
    ("keys", 20_000),
    ("versions", 20_000),
    ("watches", 5_000),
    ("leases", 5_000),
    ("lease keys", 10_000),
    ("users", 1_000),
    ("connections", 90),
];

/// The operations that examine or change equally many keys on both servers.
const OPERATIONS: &str = "put, put with lease, create and delete, transaction, get, \
    get old revision, range, delete range, watch, grant and revoke, renew, time to live, \
    lock and unlock, compact, status, connect, add and delete user, grant and revoke role, \
    add and delete role, kv put, kv get, HTTP put, HTTP get, metrics";
/// The operations that examine a whole dimension. Only their stalls are of interest.
const SCANS: &str = "read all, sort all, list leases, list lease keys, list users";

/// A server, and the clients that keep it at its size.
struct Subject {
    cluster: RaftlabCluster,
    user: EtcdClient,
    root: EtcdClient,
    /// Measures stalls on a separate connection.
    probe: EtcdClient,
    idle_watches: Vec<WatchStream>,
    idle_clients: Vec<EtcdClient>,
    /// Makes the names and IDs of each operation unique.
    last_number: Cell<u64>,
    compacted: Cell<u64>,
}

/// Calls `work` for the numbers below `count`, with this many calls in progress at a time.
async fn repeat(
    count: u64,
    clients: u64,
    work: impl AsyncFn(u64) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let numbers = RefCell::new(0..count);
    let next = || numbers.borrow_mut().next();
    let client = async |_| {
        while let Some(number) = next() {
            work(number).await?;
        }
        Ok(())
    };
    try_join_all((0..clients).map(client)).await.map(drop)
}

/// Runs the same operation through one of the load generator's stores.
async fn operate<S: Store>(store: &S, operation: &str) -> anyhow::Result<()> {
    let clients = store.connect(0..CLIENTS as usize).await?;
    let run = async |mut client: S::Client| {
        for _ in 0..OPERATIONS_PER_ROUND / CLIENTS {
            let (key, value) = ("hot".to_owned(), "v".to_owned());
            let is_put = operation.ends_with("put");
            let call = if is_put { KvCall::Put { key, value } } else { KvCall::Get { key } };
            client.operate(call).await.map_err(|error| anyhow!(error.kind))?;
        }
        Ok(())
    };
    try_join_all(clients.into_iter().map(run)).await.map(drop)
}

impl Subject {
    async fn new(cluster: RaftlabCluster, auth: bool) -> anyhow::Result<Subject> {
        let (user, probe) = (cluster.etcd().client(0).await?, cluster.etcd().client(0).await?);
        let mut root = user.clone();
        if auth {
            let login = user.ask("Auth/Authenticate", &[(1, "root"), (2, "secret")], &[]).await?;
            let token = proto::bytes(&login, 2).context("the login returned no token")?;
            root = Etcd { token: Some(token.try_into()?), ..cluster.etcd() }.client(0).await?;
        }
        let (idle_watches, idle_clients) = Default::default();
        let (last_number, compacted) = (Cell::new(LEASE), Cell::new(0));
        let subject = Subject {
            cluster,
            user,
            root,
            probe,
            idle_watches,
            idle_clients,
            last_number,
            compacted,
        };

        repeat(OLD_REVISIONS, 64, async |_| subject.perform("put").await).await?;
        subject.user.ask("Lease/LeaseGrant", &[], &[(1, TTL_SECONDS), (2, LEASE)]).await?;
        subject.user.fill("folder/", 100, 0).await?;
        subject.root.ask("Auth/RoleAdd", &[(1, "shared")], &[]).await?;
        subject.perform("add user").await?;
        Ok(subject)
    }

    async fn grow(&mut self, dimension: &str, size: u64) -> anyhow::Result<()> {
        match dimension {
            "keys" => self.user.fill("item/", size, 0).await?,
            "versions" => repeat(size, 256, async |_| self.perform("put").await).await?,
            "leases" => repeat(size, 256, async |_| self.perform("grant").await).await?,
            "lease keys" => self.user.fill("item/", size, LEASE).await?,
            "users" => repeat(size, 256, async |_| self.perform("add user").await).await?,
            "watches" => {
                // They lie before and after the keys that the operations use.
                let prefix_watch = |number: u64| {
                    let folder = format!("{}/{number}", ["e", "idle", "z"][number as usize % 3]);
                    encode(&[(1, &format!("{folder}/")), (2, &format!("{folder}0"))], &[])
                };
                for requests in (0..size).map(prefix_watch).collect::<Vec<_>>().chunks(500) {
                    self.idle_watches.push(self.user.watch(requests).await?);
                }
            }
            _ => {
                for _ in 0..size {
                    let client = self.cluster.etcd().client(0).await?;
                    client.ask("KV/Range", &[(1, "hot")], &[]).await?;
                    self.idle_clients.push(client);
                }
            }
        }
        Ok(())
    }

    /// Performs an operation once.
    async fn perform(&self, operation: &str) -> anyhow::Result<()> {
        let Subject { user, root, .. } = self;
        let id = self.last_number.get() + 1;
        self.last_number.set(id);
        let name = format!("new/{id}/");
        let end = format!("new/{id}0");
        let (hot, new, all) = ([(1, "hot")], [(1, &*name)], [(1, "e"), (2, "\0")]);
        let add_user = async || root.ask("Auth/UserAdd", &[new[0], (3, "\x08\x01")], &[]).await;
        let grant = async || user.ask("Lease/LeaseGrant", &[], &[(1, TTL_SECONDS), (2, id)]).await;

        match operation {
            "put" => user.ask("KV/Put", &[hot[0], (2, "value")], &[]).await,
            "put with lease" => user.ask("KV/Put", &hot, &[(3, LEASE)]).await,
            "create and delete" => {
                user.ask("KV/Put", &new, &[]).await?;
                user.ask("KV/DeleteRange", &new, &[]).await
            }
            "transaction" => user.send("KV/Txn", transaction(b"hot", b"value")).await,
            "get" => user.ask("KV/Range", &hot, &[]).await,
            "get old revision" => user.ask("KV/Range", &hot, &[(4, OLD_REVISIONS)]).await,
            "range" => user.ask("KV/Range", &[(1, "folder/"), (2, "folder0")], &[]).await,
            "delete range" => {
                user.fill(&name, 10, 0).await?;
                user.ask("KV/DeleteRange", &[new[0], (2, &end)], &[]).await
            }
            "watch" => {
                let mut stream = user.watch(&[encode(&new, &[])]).await?;
                user.ask("KV/Put", &new, &[]).await?;
                stream.next().await.map(Vec::from)
            }
            "grant" => grant().await,
            "grant and revoke" => {
                grant().await?;
                user.ask("KV/Put", &new, &[(3, id)]).await?;
                user.ask("Lease/LeaseRevoke", &[], &[(1, id)]).await
            }
            "renew" => user.ask("Lease/LeaseKeepAlive", &[], &[(1, LEASE)]).await,
            "time to live" => user.ask("Lease/LeaseTimeToLive", &[], &[(1, LEASE)]).await,
            "lock and unlock" => {
                let lock = user.ask("Lock/Lock", &new, &[(2, LEASE)]).await?;
                let key = str::from_utf8(proto::bytes(&lock, 2).unwrap_or_default())?;
                user.ask("Lock/Unlock", &[(1, key)], &[]).await
            }
            "compact" => {
                self.compacted.set(self.compacted.get() + 1);
                root.ask("KV/Compact", &[], &[(1, self.compacted.get())]).await
            }
            "status" => root.ask("Maintenance/Status", &[], &[]).await,
            "connect" => self.cluster.etcd().client(0).await?.ask("KV/Range", &hot, &[]).await,
            "add user" => {
                add_user().await?;
                root.ask("Auth/RoleAdd", &new, &[]).await?;
                root.ask("Auth/UserGrantRole", &[new[0], (2, &name)], &[]).await
            }
            "add and delete user" => {
                add_user().await?;
                root.ask("Auth/UserDelete", &new, &[]).await
            }
            "grant and revoke role" => {
                add_user().await?;
                root.ask("Auth/UserGrantRole", &[new[0], (2, "shared")], &[]).await?;
                root.ask("Auth/UserRevokeRole", &[new[0], (2, "shared")], &[]).await
            }
            "add and delete role" => {
                root.ask("Auth/RoleAdd", &new, &[]).await?;
                root.ask("Auth/RoleDelete", &new, &[]).await
            }
            "read all" => user.ask("KV/Range", &all, &[]).await,
            "sort all" => user.ask("KV/Range", &all, &[(3, 1), (5, 2), (6, 3)]).await,
            "list leases" => user.ask("Lease/LeaseLeases", &[], &[]).await,
            "list lease keys" => {
                user.ask("Lease/LeaseTimeToLive", &[], &[(1, LEASE), (2, 1)]).await
            }
            "list users" => root.ask("Auth/UserList", &[], &[]).await,
            other => unreachable!("unknown operation `{other}`"),
        }
        .map(drop)
    }

    async fn round(&self, operation: &str) -> anyhow::Result<()> {
        let once = async |_| self.perform(operation).await;
        match operation {
            "kv put" | "kv get" => operate(&self.cluster.store(), operation).await,
            "HTTP put" | "HTTP get" => operate(&self.cluster.http(), operation).await,
            "metrics" => {
                let address: std::net::SocketAddr = self.cluster.http().servers[0].parse()?;
                let scrape = || labrpc::process::http(address.port(), "GET", "/metrics", "");
                ensure!((0..10).all(|_| matches!(scrape(), Some((200, _)))), "no metrics");
                Ok(())
            }
            // Compactions must arrive in order.
            "compact" => repeat(OPERATIONS_PER_ROUND, 1, once).await,
            _ if is_scan(operation) => once(0).await,
            _ => repeat(OPERATIONS_PER_ROUND, CLIENTS, once).await,
        }
    }

    /// Returns the CPU time of a round, and the most that the server's thread used between the
    /// responses to two local reads, both in seconds.
    async fn measure(&self, operation: &str) -> anyhow::Result<(f64, f64)> {
        const UNKNOWN: &str = "cannot read the server's CPU time: this benchmark needs Linux";
        let servers = &self.cluster.servers;
        let (is_done, mut stall) = (Cell::new(false), 0.0_f64);
        let probe = async {
            let mut before = servers.server_thread_seconds().context(UNKNOWN)?;
            while !is_done.get() {
                tokio::time::sleep(Duration::from_millis(2)).await;
                self.probe.ask("KV/Range", &[(1, "probe")], &[(7, 1)]).await?;
                let after = servers.server_thread_seconds().context(UNKNOWN)?;
                (stall, before) = (stall.max(after - before), after);
            }
            Ok(())
        };
        let start = servers.cpu_seconds().context(UNKNOWN)?;
        let round = async { self.round(operation).await.inspect(|()| is_done.set(true)) };
        tokio::try_join!(probe, round).with_context(|| format!("cannot measure `{operation}`"))?;
        Ok((servers.cpu_seconds().context(UNKNOWN)? - start, stall))
    }
}

fn is_scan(operation: &str) -> bool {
    SCANS.split(", ").any(|scan| scan == operation)
}

/// Returns the ratio of an operation's CPU time on the two servers, and the larger one's longest
/// stall.
async fn compare([small, large]: &[Subject; 2], operation: &str) -> anyhow::Result<(f64, f64)> {
    let (mut ratios, mut longest_stall) = (Vec::new(), 0.0_f64);
    let mut ratio = f64::NAN;
    for rounds in [ROUNDS, 2 * ROUNDS, 4 * ROUNDS] {
        while ratios.len() < rounds {
            let (small_cost, _) = small.measure(operation).await?;
            let (large_cost, stall) = large.measure(operation).await?;
            ratios.push(large_cost / small_cost);
            longest_stall = longest_stall.max(stall);
        }
        ratio = median(&ratios, |ratio| *ratio);
        if ratio <= MAX_RATIO || is_scan(operation) {
            break;
        }
    }
    Ok((ratio, longest_stall))
}

/// Returns the result of [`compare`] for each operation, in one dimension.
fn measure_dimension(
    program: &Path,
    data: &Path,
    (dimension, size): (&str, u64),
    auth: bool,
    operations: &[&str],
) -> anyhow::Result<Vec<(f64, f64)>> {
    let folders = [tempfile::tempdir_in(data)?, tempfile::tempdir_in(data)?];
    let start = |folder: &Path| {
        let arguments = [&RUN_ARGS[..], &["--storage-fsync=false"]].concat();
        let mut cluster = RaftlabCluster::start_with(program, folder, 1, &arguments)?;
        if auth { cluster.require_login().map(|()| cluster) } else { Ok(cluster) }
    };
    let (small, large) = (start(folders[0].path())?, start(folders[1].path())?);
    labrpc::real::run(async {
        let mut subjects = [Subject::new(small, auth).await?, Subject::new(large, auth).await?];
        subjects[0].grow(dimension, size).await?;
        subjects[1].grow(dimension, 10 * size).await?;
        let mut results = Vec::new();
        for operation in operations {
            results.push(compare(&subjects, operation).await?);
        }
        Ok(results)
    })?
}

/// The servers inherit this. Otherwise a request's cost varies by 40% with the core on which its
/// server happens to run.
#[cfg(target_os = "linux")]
fn stay_on_one_core() -> nix::Result<()> {
    let mut cores = nix::sched::CpuSet::new();
    cores.set(nix::sched::sched_getcpu()?)?;
    nix::sched::sched_setaffinity(nix::unistd::Pid::from_raw(0), &cores)
}

/// Prints a table for each setting of authentication. `only` selects dimensions.
pub(crate) fn check(program: &Path, data: &Path, only: &[String]) -> anyhow::Result<()> {
    let mut dimensions = DIMENSIONS.to_vec();
    dimensions.retain(|(name, _)| only.is_empty() || only.iter().any(|text| name.contains(text)));
    ensure!(!dimensions.is_empty(), "--only matches no dimension");
    #[cfg(target_os = "linux")]
    stay_on_one_core().context("cannot restrict the benchmark to one core")?;
    println!("CPU time at ten times the size, as a ratio, and the longest stall in ms.");
    println!("Operations that examine a whole dimension are marked with *.");

    let mut failures = Vec::new();
    for (auth, title) in [(false, "without authentication"), (true, "with authentication")] {
        let mut operations: Vec<&str> = OPERATIONS.split(", ").chain(SCANS.split(", ")).collect();
        // The load generator cannot log in over HTTP.
        operations.retain(|operation| !auth || !operation.starts_with("HTTP"));
        let label = |name: &&str| vec![format!("{name}{}", if is_scan(name) { " *" } else { "" })];
        let mut rows: Vec<Vec<String>> = [title].iter().chain(&operations).map(label).collect();

        for &(dimension, size) in &dimensions {
            eprintln!("{size} and {} {dimension}, {title}", 10 * size);
            let results = measure_dimension(program, data, (dimension, size), auth, &operations)?;
            rows[0].push(dimension.to_owned());
            for ((row, name), (ratio, stall)) in rows[1..].iter_mut().zip(&operations).zip(results)
            {
                row.push(format!("{ratio:.2} {:3.0}", stall * 1e3));
                if ratio > MAX_RATIO && !is_scan(name) {
                    failures.push(format!("{name}: {ratio:.2} with more {dimension}, {title}"));
                }
            }
        }
        println!("\n{}", raftlab_table::render(&[LEFT, RIGHT.at_least(10)], &rows));
    }
    ensure!(failures.is_empty(), "ratios above {MAX_RATIO}:\n  {}", failures.join("\n  "));
    Ok(())
}
