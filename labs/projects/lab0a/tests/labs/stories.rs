//! The faults of each test. The rules in `judge` decide what a detector has to do about them.

use crate::judge::{FEW_CALLS, MAX_CALLS_PER_S, RELIABLE, UNRELIABLE};
use lab0a::detector::DetectorClient;
use labrpc::schema::Event;
use protocol::{Server, context};
use protocol_sim::{Cluster, Link, Procedure, Violation};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;
use tracing::info;

pub(crate) const S1: Server = Server(1);
pub(crate) const S2: Server = Server(2);
pub(crate) const S3: Server = Server(3);
pub(crate) const NS_PER_MS: u64 = 1_000_000;
/// A call and its reply take just under 300 ms, so that a deadline of 300 ms is enough.
pub(crate) const SLOW_DELAY_MS: u64 = 149;
/// The delays of late messages, in milliseconds.
const LATE_MS: [u64; 5] = [400, 900, 1_500, 2_500, 4_500];
const SUSPECTS_RULE: &str = "`suspects` returns the peers that a server suspects.";

pub(crate) async fn wait_ms(ms: u64) {
    tokio::time::sleep(Duration::from_millis(ms)).await;
}

/// Waits until every deadline has passed, and then until a random point of a round.
async fn settle(cluster: &Cluster) {
    let label = format!("wait at {:?}", cluster.sim.now());
    wait_ms(cluster.sim.stream(&label).draw(2_500..=3_500)).await;
}

pub(crate) async fn calm(_: Cluster) {}

pub(crate) async fn crash(cluster: Cluster) {
    wait_ms(1).await;
    cluster.kill(Server(4));
    settle(&cluster).await;
    cluster.kill(S1);
}

pub(crate) async fn restarts(cluster: Cluster) {
    for _ in 0..2 {
        settle(&cluster).await;
        cluster.sim.crash(S3.into());
        settle(&cluster).await;
        cluster.sim.crash(S1.into());
        cluster.restart(S1);
        settle(&cluster).await;
        // Shrinking may have left out the crash.
        if !cluster.sim.is_up(S3.into()) {
            check_suspects(&cluster, &[S3]).await;
        }
        cluster.restart(S3);
    }
    settle(&cluster).await;
    check_suspects(&cluster, &[]).await;

    // Calls that get rarer during a long outage must not get too rare.
    cluster.sim.crash(S2.into());
    wait_ms(20_000).await;
    await_lost_call(&cluster).await;
    cluster.restart(S2);
}

/// Waits for the worst moment for a restart: a call has just been lost.
async fn await_lost_call(cluster: &Cluster) {
    let is_lost = Rc::new(Cell::new(false));
    let flag = is_lost.clone();
    cluster.sim.watch(move |record| {
        if let Event::RpcLost { method, .. } = &record.event
            && !protocol::is_cancellation(method)
        {
            flag.set(true);
        }
        false
    });
    for _ in 0..200 {
        wait_ms(20).await;
        if is_lost.get() {
            return;
        }
    }
}

/// Asks s1 whom it suspects. Students extend the service, so their code has to make this call.
pub(crate) static SUSPECTS: Procedure<(), Option<Vec<Server>>> = Procedure {
    name: "suspects",
    run: |node, ()| {
        let client = DetectorClient::from(node.connect(S1));
        Box::pin(async move { client.suspects(context()).await.ok() })
    },
};

/// Checks s1's method `suspects`, if it replies.
async fn check_suspects(cluster: &Cluster, expected: &[Server]) {
    if let Some(suspects) = cluster.call(&SUSPECTS, ()).await {
        compare_suspects(cluster, suspects, expected);
    }
}

/// Checks s1's method `suspects`, which must reply.
pub(crate) async fn require_suspects(cluster: &Cluster, expected: &[Server]) {
    match cluster.call(&SUSPECTS, ()).await {
        Some(suspects) => compare_suspects(cluster, suspects, expected),
        None => {
            let message = "s1's method `suspects` did not reply.".to_owned();
            fail_on_s1(cluster, "suspects", SUSPECTS_RULE, message);
        }
    }
}

fn compare_suspects(cluster: &Cluster, mut suspects: Vec<Server>, expected: &[Server]) {
    suspects.sort();
    if suspects != expected {
        let message = format!(
            "s1's method `suspects` returned {suspects:?}, but its events say {expected:?}."
        );
        fail_on_s1(cluster, "suspects", SUSPECTS_RULE, message);
    }
}

fn fail_on_s1(cluster: &Cluster, name: &'static str, rule: &'static str, message: String) {
    if let Some(last) = cluster.sim.recorder(S1.into()).and_then(|recorder| recorder.last()) {
        cluster.fail(name, rule, Violation::new(message).shown_at(last, "s1's latest event"));
    }
}

pub(crate) async fn pause(cluster: Cluster) {
    for server in [S2, S3] {
        settle(&cluster).await;
        cluster.sim.pause(server);
        settle(&cluster).await;
        cluster.sim.resume(server);
    }
}

pub(crate) async fn slow_peers(cluster: Cluster) {
    // Whichever order a server calls its peers in, some slow ones come first.
    let slow = [2, 3, 4, 6, 7, 8, 9].map(Server);
    wait_ms(500).await;
    for server in slow {
        cluster.sim.pause(server);
    }
    settle(&cluster).await;
    settle(&cluster).await;
    cluster.kill(Server(5));
    settle(&cluster).await;
    for server in slow {
        cluster.kill(server);
    }
}

pub(crate) async fn hiccups(cluster: Cluster) {
    settle(&cluster).await;
    info!("Replies take 300 ms");
    cluster.sim.links(&Link::reliable().with_fixed_delay(SLOW_DELAY_MS));
    settle(&cluster).await;
    cluster.sim.links(&Link::reliable());

    for _ in 0..8 {
        settle(&cluster).await;
        info!("All calls are lost for 500 ms");
        cluster.sim.links(&Link { lose_requests: 1_000, ..Link::reliable() });
        wait_ms(500).await;
        cluster.sim.links(&Link::reliable());
    }
    settle(&cluster).await;
    cluster.kill(S2);
}

pub(crate) async fn late_replies(cluster: Cluster) {
    for delay_ns in LATE_MS.map(|ms| ms * NS_PER_MS) {
        let link = Link { late_replies: (1_000, delay_ns..=delay_ns), ..Link::reliable() };
        crash_behind(&cluster, &link).await;
    }
}

pub(crate) async fn late_calls(cluster: Cluster) {
    for delay_ms in LATE_MS {
        let link = Link::reliable().with_fixed_delay(delay_ms).duplicating(1_000);
        crash_behind(&cluster, &link).await;
    }
}

/// Crashes s3 while its messages are on such links, and restarts it once they have arrived.
async fn crash_behind(cluster: &Cluster, link: &Link) {
    settle(cluster).await;
    info!("{UNRELIABLE}");
    for peer in [S1, S2] {
        cluster.sim.link(S3.into(), peer.into(), |old| *old = link.clone());
    }
    wait_ms(1_000).await;
    cluster.sim.crash(S3.into());
    wait_ms(5_000).await;

    cluster.sim.links(&Link::reliable());
    info!("{RELIABLE}");
    cluster.restart(S3);
}

pub(crate) async fn few_calls(cluster: Cluster) {
    limit_calls(&cluster, 3, "while all three were running").await;
    cluster.kill(S2);
    cluster.kill(S3);
    cluster.sim.links(&Link { failure_ns: 0..=NS_PER_MS, ..Link::reliable() });
    limit_calls(&cluster, 1, "while both peers of s1 were down").await;

    cluster.sim.pause(S1);
    wait_ms(30_000).await;
    cluster.sim.resume(S1);
    limit_calls(&cluster, 1, "after s1 had resumed from a pause of 30 s").await;
}

/// Counts the calls in the network, which no server can hide.
async fn limit_calls(cluster: &Cluster, callers: u64, situation: &str) {
    const SECONDS: u64 = 5;
    let before = cluster.sim.counters().rpcs;
    wait_ms(SECONDS * 1_000).await;
    let calls = cluster.sim.counters().rpcs - before;

    let limit = callers * 2 * (MAX_CALLS_PER_S * SECONDS + 1);
    if calls > limit {
        let message = format!(
            "The servers made {calls} calls in {SECONDS} s {situation}, but the limit is {limit}."
        );
        fail_on_s1(cluster, "few-calls", FEW_CALLS, message);
    }
}

pub(crate) async fn adversary(cluster: Cluster) {
    for _ in 0..2 {
        info!("{UNRELIABLE}");
        cluster.attack().await;
        info!("{RELIABLE}");
        settle(&cluster).await;
    }
    cluster.kill(S1);
}
