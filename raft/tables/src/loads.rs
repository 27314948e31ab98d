//! Detects memory leaks in a Raft core. Each *load* repeats one operation thousands of times on
//! three servers, and checks that their cores do not grow.
//!
//! Decision: a core's size is the number of bytes that it hashes, minus that of a core that has
//! just been restored from the same log. Any design may therefore keep copies or indexes of its
//! log, and `Uncompared` fields are free. Rejected: counting allocated bytes, which jump with the
//! capacity of every vector.

use crate::cluster::{Cluster, Past};
use crate::set::{Members, S1, S2, S3, Set};
use crate::{Finding, Part, Row, try_without_trace};
use raft::core::{Hard, Role, Saved, Server};
use raft::isolated_core::TestedCore;
use scenario::{Expectation, ScenarioResult, unmet};
use serde::{Deserialize, Serialize};
use std::hash::{Hash, Hasher};

/// The number of repetitions. Caches may fill during the first half.
pub(crate) const LONG_REPETITIONS: u32 = 2_000;
/// The number of repetitions that are always played under the judge.
pub(crate) const SHORT_REPETITIONS: u32 = 4;
/// The time between two repetitions, in which timers fire.
const PAUSE_MS: u64 = 5;

const ALL: Set = Set::first(3);
const PAIR: Set = Set::first(2);

#[derive(Clone, Copy)]
struct Load {
    /// Describes the operation, as a phrase that follows "2,000 times".
    action: &'static str,
    connected: Set,
    /// Performs the operation once.
    operation: fn(&mut Cluster) -> ScenarioResult,
}

/// How much a core has grown during the second half of a load.
#[derive(Serialize, Deserialize)]
pub(crate) struct Growth {
    server: Server,
    bytes: i64,
}

fn loads(part: Part) -> Vec<Load> {
    let load = |action, operation| Load { action, connected: ALL, operation };
    let mut loads = match part {
        Part::Elections => vec![load("s1 sends heartbeats", send_heartbeats)],
        Part::Replication | Part::Persistence => vec![load("s1 commits a command", commit)],
        Part::Snapshots => vec![load("a command is committed, and snapshots follow", compact)],
        Part::Reads => vec![load("s1 confirms a read, and s2 refuses one", read)],
        Part::Membership => vec![load("leadership is transferred", transfer)],
    };
    // The same load while s3 is cut off.
    loads.push(Load { connected: PAIR, ..loads[0] });

    match part {
        Part::Elections => loads.push(Load { connected: PAIR, ..load("s1 is elected", elect) }),
        Part::Snapshots => loads.push(load("s3 misses a command, and gets a snapshot", install)),
        Part::Membership => {
            loads.push(Load { connected: PAIR, ..load("s3 is made a learner or removed", change) });
        }
        _ => {}
    }
    loads
}

pub(crate) fn rows(part: Part, count: u32) -> Vec<Row> {
    loads(part).into_iter().map(|load| load.to_row(part, count)).collect()
}

/// Returns the first row that fails, or in which a core grows.
pub(crate) fn first_failure(part: Part) -> Option<Finding> {
    for (load, number) in loads(part).into_iter().zip(0..) {
        let row = load.to_row(part, LONG_REPETITIONS);
        match try_without_trace(|| load.measure(&mut row.start_without_trace())) {
            None => return Some(Finding { row: number, growth: None }),
            // Less than a byte for each repetition is not a leak.
            Some(growth) if growth.bytes >= i64::from(LONG_REPETITIONS / 2) => {
                return Some(Finding { row: number, growth: Some(growth) });
            }
            Some(_) => {}
        }
    }
    None
}

impl Load {
    fn to_row(self, part: Part, count: u32) -> Row {
        let outage = if self.connected == ALL { "" } else { " while s3 is cut off" };
        let play = move |cluster: &mut Cluster| {
            self.begin(cluster)?;
            self.repeat(cluster, count)
        };
        Row {
            description: format!("{count} times{outage}, {}.", self.action),
            servers: ALL,
            config: part.config(ALL),
            past: Past::default(),
            play: Box::new(play),
        }
    }

    fn begin(self, cluster: &mut Cluster) -> ScenarioResult {
        cluster.promote(S1, ALL, Role::Leader)?;
        cluster.await_leader(ALL)?;
        cluster.connect(self.connected);
        Ok(())
    }

    fn repeat(self, cluster: &mut Cluster, count: u32) -> ScenarioResult {
        for _ in 0..count {
            (self.operation)(cluster)?;
            cluster.run_for(PAUSE_MS)?;
        }
        Ok(())
    }

    /// Returns the largest growth of any core.
    fn measure(self, cluster: &mut Cluster) -> Result<Growth, Expectation> {
        self.begin(cluster)?;
        self.repeat(cluster, LONG_REPETITIONS / 2)?;
        let before = [S1, S2, S3].map(|server| volatile_bytes(cluster, server));
        self.repeat(cluster, LONG_REPETITIONS / 2)?;

        let mut largest = Growth { server: S1, bytes: 0 };
        for (server, before) in ALL.iter().zip(before) {
            let bytes = volatile_bytes(cluster, server) - before;
            if bytes > largest.bytes {
                largest = Growth { server, bytes };
            }
        }
        Ok(largest)
    }
}

impl Growth {
    pub(crate) fn describe(&self, row: &Row) -> Expectation {
        let Growth { server, bytes } = self;
        unmet(
            "the handout",
            format!(
                "{} During the last {} of them, the fields of {server}'s core grew by {bytes} \
                 bytes, not counting its log and its snapshot.",
                row.description,
                LONG_REPETITIONS / 2
            ),
            "They should stay level, or the server would run out of memory. Remove what you store \
             for a request, a message or a term when it ends. The trace shows only the first \
             repetitions.",
            Vec::new(),
        )
    }
}

/// Returns how much larger a core is than it would be after a restart.
fn volatile_bytes(cluster: &Cluster, server: Server) -> i64 {
    let core = cluster.local_core(server).expect("loads are measured without a trace");
    let state = core.state();
    let saved = Saved {
        hard: Hard { term: state.term, vote: state.voted_for },
        snap: cluster.disk(server).snap.clone(),
        log: core.log().clone(),
    };
    let (restored, _) = TestedCore::restore(server, (*cluster.config).clone(), saved);
    hashed_bytes(core) - hashed_bytes(&restored)
}

/// Measures a core's size by hashing it with a hasher that only counts the bytes.
fn hashed_bytes(core: &TestedCore) -> i64 {
    struct Counter(u64);

    impl Hasher for Counter {
        fn write(&mut self, bytes: &[u8]) {
            self.0 += bytes.len() as u64;
        }

        fn finish(&self) -> u64 {
            self.0
        }
    }

    let mut counter = Counter(0);
    core.hash(&mut counter);
    counter.finish() as i64
}

// ---- What is repeated ---------------------------------------------------------------------------

fn send_heartbeats(cluster: &mut Cluster) -> ScenarioResult {
    cluster.run_for(cluster.config.heartbeat - PAUSE_MS)
}

fn elect(cluster: &mut Cluster) -> ScenarioResult {
    cluster.promote(S1, PAIR, Role::Leader)
}

/// s2 gets a proposal that it must refuse, and s1 commits one.
fn commit(cluster: &mut Cluster) -> ScenarioResult {
    cluster.propose(S2)?;
    cluster.commit(S1, cluster.world.connected, 1)
}

fn compact(cluster: &mut Cluster) -> ScenarioResult {
    let connected = cluster.world.connected;
    cluster.commit(S1, connected, 1)?;
    for server in connected.iter() {
        cluster.snapshot_bytes(server, 40)?;
    }
    Ok(())
}

fn install(cluster: &mut Cluster) -> ScenarioResult {
    cluster.connect(PAIR);
    compact(cluster)?;
    cluster.settle()?;
    cluster.connect(ALL);
    let last = cluster.answers(S1).delivered;
    cluster.lead_until(S1, ALL, "bring s3 up to date", &|cluster| {
        cluster.answers(S3).delivered == last
    })
}

fn read(cluster: &mut Cluster) -> ScenarioResult {
    cluster.read(S2)?;
    cluster.await_read(S1)
}

fn transfer(cluster: &mut Cluster) -> ScenarioResult {
    let leader = cluster.await_leader(PAIR)?;
    cluster.transfer(leader, if leader == S1 { S2 } else { S1 })
}

/// Makes s3 a learner, or removes it if it is one.
fn change(cluster: &mut Cluster) -> ScenarioResult {
    let learners = Set::of([S3]) - cluster.members(S1).learners;
    cluster.request_change(S1, Members::new(PAIR, learners))?;
    cluster.complete_last_change()
}
