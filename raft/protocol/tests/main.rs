//! Two groups replicate a counter each. Every increment must count exactly once.

use protocol::{Node, NodeId, Server};
use protocol_raft::{Client, Replica, StateMachine};
use protocol_sim::{Cluster, Model, Outcome, Rule, Test, Trace};
use serde::{Deserialize, Serialize};
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tracing::info;

/// s4 is in neither.
const GROUPS: [&[Server]; 2] = [&[Server(1), Server(2), Server(3)], &[Server(6), Server(5)]];

#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Counter(u64);

impl StateMachine for Counter {
    type Command = u64;
    type Output = u64;
    const SNAPSHOT_INTERVAL: u64 = 10;

    fn apply(&mut self, amount: &u64) -> u64 {
        self.0 += amount;
        self.0
    }
}

impl Model for Counter {
    type Call = u64;
    type Output = u64;

    fn apply(&mut self, amount: &u64) -> u64 {
        StateMachine::apply(self, amount)
    }
}

fn start(node: Node) {
    info!("Starting");
    for group in GROUPS {
        if group.iter().any(|server| node.id() == (*server).into()) {
            Replica::<Counter>::start(&node, group);
        }
    }
}

/// Each group has one client with two operations at a time, one of which it may give up.
fn start_clients(cluster: &Cluster) {
    for group in GROUPS {
        let history = cluster.history(Counter(0));
        cluster.client(async move |node| {
            let client = Client::<Counter>::new(&node, group);
            for round in 0..30 {
                let patient = async { Outcome::Done(client.execute(1).await) };
                let amount = 100 << round;
                let hasty = timeout(Duration::from_millis(900), client.execute(amount));
                let hasty = async { hasty.await.map_or(Outcome::Unknown, Outcome::Done) };
                tokio::join!(history.record(1, patient), history.record(amount, hasty));
                sleep(Duration::from_millis(200)).await;
            }
        });
    }
}

async fn faults(cluster: Cluster) {
    start_clients(&cluster);
    cluster.attack().await;
    cluster.attack().await;
}

async fn lost_server(cluster: Cluster) {
    cluster.kill(Server(1 + (cluster.sim.seed() % 3) as u8));
    faults(cluster).await;
}

async fn slow_replies(cluster: Cluster) {
    for (number, delay_ns) in [(1, 1_100_000_000), (2, 3_500_000_000)] {
        for server in cluster.servers() {
            let client = NodeId::Client(number);
            cluster.sim.link(server.into(), client, |link| link.delay_ns = delay_ns..=delay_ns);
        }
    }
    let limit = Duration::from_secs(30);
    for group in GROUPS {
        cluster.client(async move |node| {
            let client = Client::<Counter>::new(&node, group);
            assert_eq!(timeout(limit, client.execute(1)).await.ok(), Some(1));
        });
    }
    sleep(limit).await;
}

/// Counts snapshots, so that the tests fail if they take none.
fn count_snapshots(trace: &Trace<'_>) -> usize {
    let actions = trace.records.iter().map(|record| record.event.action());
    actions.filter(|action| *action == labrpc::schema::Action::SnapshotTaken).count()
}

fn main() -> ExitCode {
    let snapshots = Rule::named("snapshots", "Replicas take snapshots.");
    let tests = vec![
        Test::new("replica_01_faults", "The adversary attacks both groups.", faults).servers(6),
        Test::new("replica_02_lost", "One server is gone for good.", lost_server).servers(6),
        Test::new("replica_03_slow", "Replies take seconds.", slow_replies)
            .servers(6)
            .rules(Vec::new()),
    ];
    protocol_sim::main(start, vec![snapshots.check(|trace| Ok(count_snapshots(trace)))], tests)
}
