//! Fault models, and the end of all faults.

use crate::{Case, ms};
use labrpc::schema::Event;
use protocol::{Node, NodeId, Server, context};
use protocol_sim::{Cluster, Link, Rule, Test, Trace, Violation};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use tarpc::context::Context;
use tokio::time::sleep;
use tracing::info;

#[tarpc::service]
trait Sequence {
    async fn note(number: u64);
}

/// The last number that a node has received since it started.
#[derive(Clone, Default)]
struct Receiver(Rc<Cell<u64>>);

impl Sequence for Receiver {
    async fn note(self, _: Context, number: u64) {
        assert!(self.0.replace(number) < number, "out of order");
        info!("Noted");
    }
}

fn start(node: Node) {
    node.serve(Receiver::default().serve());
}

/// A client sends numbers to all servers without waiting for replies, and then needs s1.
async fn attack(cluster: Cluster) {
    cluster.client(async |node| {
        for number in 1..1_000 {
            let client = SequenceClient::from(node.connect(Server(1 + (number % 3) as u8)));
            tokio::spawn(async move { client.note(context(), number).await });
            sleep(ms(8)).await;
        }
        while SequenceClient::from(node.connect(Server(1))).note(context(), 1_000).await.is_err() {
            sleep(ms(500)).await;
        }
    });
    cluster.attack().await;
}

/// Passes if no two servers are ever down, paused or cut off, and s1 never is.
fn check_one_faulty(trace: &Trace<'_>) -> Result<usize, Violation> {
    let (mut stopped, mut cuts) = (BTreeSet::new(), BTreeSet::new());
    for record in trace.records {
        match record.event {
            Event::Crash { server_id } | Event::Pause { server_id } => stopped.insert(server_id),
            Event::Resume { server_id } => stopped.remove(&server_id),
            Event::NodeStart {} => record.server().is_some_and(|server| stopped.remove(&server)),
            Event::Cut { from, to } => cuts.insert([from, to]),
            Event::Heal { from, to } => cuts.remove(&[from, to]),
            _ => continue,
        };
        let explains = |faulty: Server| {
            stopped.iter().all(|server| *server == faulty)
                && cuts.iter().all(|link| link.contains(&faulty))
        };
        if !explains(Server(2)) && !explains(Server(3)) {
            return Err(Violation::new("Too many servers are faulty."));
        }
    }
    Ok(1)
}

/// Leaves behind every fault that it can, and a task that goes on injecting them.
async fn leave_faults(cluster: Cluster) {
    let (client, server) = (NodeId::Client(1), Server(1).into());
    cluster.client(async |node| {
        sleep(ms(500)).await;
        node.store(&1).await;
        for number in 1..=20 {
            let reply = SequenceClient::from(node.connect(Server(1))).note(context(), number).await;
            reply.expect("the faults have ended");
        }
        info!("Done");
    });
    info!("Began");
    cluster.sim.link(server, client, |link| link.cut = true);
    cluster.sim.crash_at_point(client, 1);
    tokio::spawn(async move {
        loop {
            cluster.sim.links(&Link::unreliable());
            cluster.sim.crash(server);
            sleep(ms(10)).await;
        }
    });
    sleep(ms(100)).await;
}

async fn call_client(cluster: Cluster) {
    cluster.client(async |node| start(node));
}

fn start_caller(node: Node) {
    let client = SequenceClient::from(node.connect_to(NodeId::Client(1)));
    tokio::spawn(async move {
        sleep(ms(10)).await;
        info!("Calling");
        client.note(context(), 1).await
    });
}

pub(crate) fn cases() -> Vec<Case> {
    let attacked = |name, model: fn(Test) -> Test| Case {
        start,
        seeds: 30,
        ..Case::new(model(Test::new(name, "", attack)))
    };
    let one_faulty = || vec![Rule::named("one-faulty", "").check(check_one_faulty)];
    let follows = |first, second| vec![Rule::named("follows", "").eventually(first, second)];
    let kill =
        Test::new("faults_09_kill_unknown", "", |cluster| async move { cluster.kill(Server(0)) });
    let restart =
        Test::new(
            "faults_10_restart_unknown",
            "",
            |cluster| async move { cluster.restart(Server(4)) },
        );
    vec![
        attacked("faults_01_fifo", Test::fifo),
        Case { report: &["out of order"], ..attacked("faults_02_reordered", |test| test) },
        Case {
            report: &["c1 was asked to run its operations"],
            ..attacked("faults_03_no_failover", |test| test.fifo().crash_stop(1))
        },
        attacked("faults_04_spared", |test| test.fifo().crash_stop(2).sparing(&[Server(1)])),
        Case {
            rules: one_faulty(),
            ..attacked("faults_05_one", |test| test.fifo().max_faulty(1).sparing(&[Server(1)]))
        },
        Case {
            rules: one_faulty(),
            report: &["Too many servers are faulty."],
            ..attacked("faults_06_many", |test| test.fifo().sparing(&[Server(1)]))
        },
        Case {
            start,
            rules: follows("Began", "Done"),
            ..Case::new(Test::new("faults_07_end", "", leave_faults))
        },
        Case {
            start: start_caller,
            rules: follows("Calling", "Noted"),
            ..Case::new(Test::new("faults_08_callback", "", call_client).servers(1))
        },
        Case { report: &["unknown server s0", "tests/faults.rs"], ..Case::new(kill) },
        Case { report: &["unknown server s4; expected s1 to s3"], ..Case::new(restart) },
    ]
}
