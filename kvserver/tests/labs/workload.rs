//! Clients that run random operations until they are stopped. Every value that they write is unique.

use crate::client::Client;
use crate::cluster::Cluster;
use crate::lone::LoneWorld;
use kvclient::Patience;
use kvclient::protocol::{KvCall, KvOutcome};
use labrpc::{Host, LocalBoxFuture};
use labrpc_sim::{Sim, Stream};
use monitors::kv::Unanswered;
use scenario::{ScenarioResult, unmet};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

/// The mix of operations.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Mix {
    /// The number of keys that the clients share.
    pub(crate) keys: u64,
    /// The number of gets per 1,000 operations. `appends` is per 1,000 of the remaining operations; the rest are puts.
    pub(crate) gets: u16,
    pub(crate) appends: u16,
    /// The number of swaps per 1,000 operations that follow a get. A swap expects the value that the get returned.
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
    going: Rc<Cell<bool>>,
    working: Rc<Cell<u32>>,
    done: Rc<Cell<u32>>,
    unanswered: Rc<RefCell<Unanswered>>,
}

impl Workload {
    /// Starts clients for a cluster. Each client contacts a different server first.
    pub(crate) fn start(cluster: &Cluster, clients: u32, mix: Mix) -> Self {
        let unanswered = cluster.counts.unanswered.clone();
        let workload = Workload { unanswered, ..Workload::new(&cluster.sim) };
        let all = cluster.all();
        for n in 0..clients {
            workload.spawn_client(cluster.client(all[n as usize % all.len()]), n, mix);
        }
        workload
    }

    /// Starts clients for the single server of lab 1.
    pub(crate) fn start_lone(lone: &LoneWorld, clients: u32, mix: Mix) -> Self {
        let workload = Workload { unanswered: lone.unanswered.clone(), ..Workload::new(&lone.sim) };
        for n in 0..clients {
            workload.spawn_client(lone.client(Patience::default()), n, mix);
        }
        workload
    }

    /// Creates a workload without clients.
    pub(crate) fn empty(sim: &Sim, unanswered: &Rc<RefCell<Unanswered>>) -> Self {
        Workload { unanswered: unanswered.clone(), ..Workload::new(sim) }
    }

    /// Tells the clients to start no further operation.
    pub(crate) fn stop(&self) {
        self.going.set(false);
    }

    /// Whether the clients should start further operations.
    pub(crate) fn is_going(&self) -> bool {
        self.going.get()
    }

    /// Runs `work` on a client's node. [`finish`](Workload::finish) waits for it.
    pub(crate) fn spawn(&self, host: &dyn Host, work: LocalBoxFuture<'static, ()>) {
        let working = self.working.clone();
        working.set(working.get() + 1);
        host.spawn(Box::pin(async move {
            work.await;
            working.set(working.get() - 1);
        }));
    }

    fn new(sim: &Sim) -> Self {
        Workload {
            sim: sim.clone(),
            going: Rc::new(Cell::new(true)),
            working: Rc::default(),
            done: Rc::default(),
            unanswered: Rc::default(),
        }
    }

    fn spawn_client(&self, mut client: Client, n: u32, mix: Mix) {
        let mut chance = self.sim.stream(&format!("client {n}"));
        let (workload, sim) = (self.clone(), self.sim.clone());
        let host = client.host.clone();
        self.spawn(
            &*host,
            Box::pin(async move {
                // The key and value of the last get.
                let mut found: Option<(String, String)> = None;
                for count in 0u32.. {
                    if !workload.going.get() {
                        break;
                    }
                    let found_before = found.take().filter(|_| mix.swaps > 0 && chance.chance(mix.swaps));
                    let call = match found_before {
                        Some((key, from)) => KvCall::Cas { key, from, to: format!("{n}.{count} ") },
                        None => random_call(&mut chance, mix, n, count),
                    };
                    // If an operation fails, the client continues with the next one. The trace contains the result.
                    let result = client.operate(call.clone()).await;
                    if let Ok(KvOutcome::Value { value }) = &result {
                        found = Some((call.key().to_owned(), value.clone()));
                    }
                    if result.is_ok() {
                        workload.done.set(workload.done.get() + 1);
                    }
                    sim.sleep(Duration::from_millis(chance.draw(0..=mix.pause_ms))).await;
                }
                client.stop();
            }),
        );
    }

    /// Returns the number of successful operations.
    pub(crate) fn done(&self) -> u32 {
        self.done.get()
    }

    /// Stops all clients. Each must finish its current operation within `within_ms`.
    pub(crate) async fn finish(&self, within_ms: u64) -> ScenarioResult {
        self.stop();
        for _ in 0..within_ms / 10 {
            if self.working.get() == 0 {
                return Ok(());
            }
            self.sim.sleep(Duration::from_millis(10)).await;
        }
        let unanswered = self.unanswered.borrow();
        if let Some(owed) = unanswered.missing_response(within_ms).or_else(|| unanswered.ignored_response()) {
            return Err(owed);
        }
        Err(unmet(
            "the course's design",
            format!(
                "The clients had {within_ms} ms to finish their last operations, but {} of them received no \
                 response in that time.",
                self.working.get()
            ),
            "All servers are running and can reach each other, so every operation should succeed.",
            Vec::new(),
        ))
    }
}

fn random_call(chance: &mut Stream, mix: Mix, n: u32, count: u32) -> KvCall {
    let key = format!("k{}", chance.draw(0..=mix.keys - 1));
    let value = format!("{:<1$}", format!("{n}.{count} "), mix.bytes);
    if chance.chance(mix.gets) {
        KvCall::Get { key }
    } else if chance.chance(mix.appends) {
        KvCall::Append { key, value }
    } else {
        KvCall::Put { key, value }
    }
}
