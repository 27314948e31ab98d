//! Clients that run random operations until they are stopped. Every value that they write is
//! unique.

use crate::check::design_violation;
use crate::client::Client;
use crate::cluster::Cluster;
use crate::lone::SingleServerWorld;
use kvclient::Patience;
use kvclient::protocol::{KvCall, KvOutcome};
use labrpc::{Host, LocalBoxFuture};
use labrpc_sim::{Sim, Stream};
use monitors::kv::Unanswered;
use scenario::ScenarioResult;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

/// The mix of operations.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Mix {
    /// The number of keys that the clients share.
    pub(crate) keys: u64,
    /// The number of gets per 1,000 operations. `appends` is per 1,000 of the remaining operations;
    /// the rest are puts.
    pub(crate) gets: u16,
    pub(crate) appends: u16,
    /// The number of swaps per 1,000 operations that follow a get. A swap expects the value that
    /// the get returned.
    pub(crate) swaps: u16,
    /// The maximum delay between a client's consecutive operations, in virtual milliseconds.
    pub(crate) pause_ms: u64,
    /// The minimum length of a value, in bytes.
    pub(crate) bytes: usize,
}

impl Default for Mix {
    fn default() -> Self {
        Mix { keys: 5, gets: 500, appends: 500, swaps: 0, pause_ms: 80, bytes: 0 }
    }
}

/// A set of running clients. Clones share the same clients.
#[derive(Clone)]
pub(crate) struct Workload {
    sim: Sim,
    is_running: Rc<Cell<bool>>,
    active_count: Rc<Cell<u32>>,
    completed: Rc<Cell<u32>>,
    unanswered: Rc<RefCell<Unanswered>>,
}

impl Workload {
    /// Starts clients for a cluster. Each client contacts a different server first.
    pub(crate) fn start(cluster: &Cluster, clients: u32, mix: Mix) -> Self {
        let workload = Workload::empty(&cluster.sim, &cluster.counts.unanswered);
        let servers = cluster.all();
        for n in 0..clients {
            workload.spawn_client(cluster.client(servers[n as usize % servers.len()]), n, mix);
        }
        workload
    }

    /// Starts clients for the single server of lab 1.
    pub(crate) fn start_single_server(world: &SingleServerWorld, clients: u32, mix: Mix) -> Self {
        let workload = Workload::empty(&world.sim, &world.unanswered);
        for n in 0..clients {
            workload.spawn_client(world.client(Patience::default()), n, mix);
        }
        workload
    }

    /// Creates a workload without clients.
    pub(crate) fn empty(sim: &Sim, unanswered: &Rc<RefCell<Unanswered>>) -> Self {
        Workload {
            sim: sim.clone(),
            is_running: Rc::new(Cell::new(true)),
            active_count: Rc::default(),
            completed: Rc::default(),
            unanswered: unanswered.clone(),
        }
    }

    /// Tells the clients to start no further operation.
    pub(crate) fn stop(&self) {
        self.is_running.set(false);
    }

    /// Whether the clients should start further operations.
    pub(crate) fn is_running(&self) -> bool {
        self.is_running.get()
    }

    /// Runs `work` on a client's node. [`finish`](Workload::finish) waits for it.
    pub(crate) fn spawn(&self, host: &dyn Host, work: LocalBoxFuture<'static, ()>) {
        let active = self.active_count.clone();
        active.set(active.get() + 1);
        host.spawn(Box::pin(async move {
            work.await;
            active.set(active.get() - 1);
        }));
    }

    fn spawn_client(&self, mut client: Client, n: u32, mix: Mix) {
        let mut rng = self.sim.stream(&format!("client {n}"));
        let workload = self.clone();
        let sim = self.sim.clone();
        let host = client.host.clone();
        let task = async move {
            // The key and value of the last get.
            let mut last_read: Option<(String, String)> = None;
            for count in 0u32.. {
                if !workload.is_running.get() {
                    break;
                }
                let swap_base = last_read.take().filter(|_| mix.swaps > 0 && rng.chance(mix.swaps));
                let call = match swap_base {
                    Some((key, from)) => KvCall::Cas { key, from, to: format!("{n}.{count} ") },
                    None => random_call(&mut rng, mix, n, count),
                };
                // If an operation fails, the client continues with the next one. The trace contains
                // the result.
                let result = client.operate(call.clone()).await;
                if let Ok(KvOutcome::Value { value }) = &result {
                    last_read = Some((call.key().to_owned(), value.clone()));
                }
                if result.is_ok() {
                    workload.completed.set(workload.completed.get() + 1);
                }
                sim.sleep(Duration::from_millis(rng.draw(0..=mix.pause_ms))).await;
            }
            client.stop();
        };
        self.spawn(&*host, Box::pin(task));
    }

    /// Returns the number of successful operations.
    pub(crate) fn completed(&self) -> u32 {
        self.completed.get()
    }

    /// Stops all clients. Each must finish its current operation within `within_ms`.
    pub(crate) async fn finish(&self, within_ms: u64) -> ScenarioResult {
        self.stop();
        let end = self.sim.now() + Duration::from_millis(within_ms);
        while self.active_count.get() > 0 && self.sim.now() < end {
            self.sim.sleep(Duration::from_millis(10)).await;
        }
        if self.active_count.get() == 0 {
            return Ok(());
        }

        let unanswered = self.unanswered.borrow();
        if let Some(failure) =
            unanswered.missing_response(within_ms).or_else(|| unanswered.ignored_response())
        {
            return Err(failure);
        }
        Err(design_violation(
            format!(
                "The clients had {within_ms} ms to finish their last operations, but {} of them \
                 received no response in that time.",
                self.active_count.get()
            ),
            "All servers are running and can reach each other, so every operation should succeed.",
        ))
    }
}

fn random_call(rng: &mut Stream, mix: Mix, n: u32, count: u32) -> KvCall {
    let key = format!("k{}", rng.draw(0..=mix.keys - 1));
    let value = format!("{:<1$}", format!("{n}.{count} "), mix.bytes);
    if rng.chance(mix.gets) {
        KvCall::Get { key }
    } else if rng.chance(mix.appends) {
        KvCall::Append { key, value }
    } else {
        KvCall::Put { key, value }
    }
}
