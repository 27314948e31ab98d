//! A cancellation is a message: it can be late or lost, and the trace shows it.

use super::service::{self, ProbeClient, within};
use crate::{Case, ms};
use labrpc::schema::Event;
use labrpc_sim::{Handling, Latch};
use protocol::{HANDLER_DROPPED, Server, is_cancellation};
use protocol_sim::{Cluster, Link, Test};
use std::cell::RefCell;
use std::rc::Rc;
use tokio::time::{sleep, timeout};

const CALLEE: Server = Server(1);
const CALLER: Server = Server(3);

/// Each start of the caller makes a call after 1 s, with 5 s to go, and drops it 1 s later.
fn start(node: protocol::Node) {
    service::start(&node, Rc::new(|| {}));
    if node.id() == CALLER.into() {
        tokio::spawn(async move {
            let client = ProbeClient::from(node.connect(CALLEE));
            sleep(ms(1_000)).await;
            let _ = timeout(ms(1_000), client.wait(within(ms(5_000)))).await;
        });
    }
}

/// Injects the faults, and compares what becomes of cancellations and handlers, second by second.
async fn expect(cluster: &Cluster, faults: impl Future<Output = ()>, expected: &[&str]) {
    let seen = Rc::new(RefCell::new(Vec::new()));
    let log = seen.clone();
    cluster.sim.watch(move |record| {
        let text = match &record.event {
            Event::RpcSend { method, .. } if is_cancellation(method) => "sent",
            Event::RpcRecv { method, .. } if is_cancellation(method) => "received",
            Event::RpcLost { .. } => "lost",
            Event::Logged { name, fields, .. } if name == HANDLER_DROPPED => {
                fields["why"].as_str().expect("the reason is text")
            }
            _ => return false,
        };
        assert!(record.cause.is_some(), "{record:?}");
        log.borrow_mut().push(format!("{} {text}", record.t_ns / 1_000_000_000));
        false
    });
    tokio::join!(faults, sleep(ms(20_000)));
    assert_eq!(seen.take(), expected);
}

async fn lost(cluster: Cluster) {
    let faults = async {
        sleep(ms(1_500)).await;
        cluster.sim.isolate(CALLER, &cluster.servers());
    };
    expect(&cluster, faults, &["2 sent", "2 lost", "6 the deadline passed"]).await;
}

async fn repeated_request(cluster: Cluster) {
    let faults = async {
        cluster.sim.links(&Link::reliable().duplicating(1_000));
        sleep(ms(1_500)).await;
        cluster.sim.links(&Link::reliable());
    };
    let expected = ["2 sent", "2 received", "2 the caller cancelled", "2 the caller cancelled"];
    expect(&cluster, faults, &expected).await;
    assert_eq!(cluster.sim.counters().rpcs, 1, "a cancellation is not a call");
}

/// The cancellation spares the call of the next incarnation, whose crash sends none.
async fn late_across_restart(cluster: Cluster) {
    let latch = Latch::default();
    let held = latch.clone();
    cluster.sim.intercept(move |message| {
        (message.kind.service == labrpc::CANCELLATION_SERVICE).then(|| Handling::Hold(held.clone()))
    });
    let faults = async {
        sleep(ms(3_000)).await;
        cluster.sim.crash(CALLER.into());
        cluster.restart(CALLER);
        sleep(ms(1_500)).await;
        latch.release();
        cluster.kill(CALLER);
    };
    let expected = ["2 sent", "4 received", "4 the caller cancelled", "9 the deadline passed"];
    expect(&cluster, faults, &expected).await;
}

async fn paused_server(cluster: Cluster) {
    let faults = async {
        cluster.sim.pause(CALLEE);
        sleep(ms(8_000)).await;
        cluster.sim.resume(CALLEE);
    };
    expect(&cluster, faults, &["2 sent", "8 received", "8 the caller cancelled"]).await;
}

/// A reply from the last moment of the time limit still reaches the caller.
async fn last_moment(cluster: Cluster) {
    for limit in [None, Some(ms(2_000))] {
        cluster.sim.pause(CALLEE);
        cluster.client(async move |node| {
            node.use_tarpc_semantics();
            let client = ProbeClient::from(node.connect(CALLEE));
            let context = limit.map_or_else(protocol::context, within);
            client.waits(context).await.expect("the reply arrives in time");
        });
        sleep(limit.unwrap_or(protocol::CALL_TIMEOUT)).await;
        cluster.sim.resume(CALLEE);
        sleep(ms(100)).await;
    }
}

pub(crate) fn cases() -> Vec<Case> {
    let tests = [
        Test::new("original_02_lost_cancellation", "", lost),
        Test::new("original_03_repeated_request", "", repeated_request),
        Test::new("original_04_late_across_restart", "", late_across_restart),
        Test::new("original_05_paused_server", "", paused_server),
        Test::new("original_06_last_moment", "", last_moment),
    ];
    tests.into_iter().map(|test| Case { start, ..Case::new(test) }).collect()
}
