//! The tests without seeds. Each row applies one combination of faults, and then checks that the
//! detectors still work. The rules in `judge` decide what they have to do about each fault.

use crate::judge::{RELIABLE, UNRELIABLE};
use crate::stories::{NS_PER_MS, S1, S2, S3, SLOW_DELAY_MS, require_suspects, wait_ms};
use labrpc::schema::{Event, Record};
use protocol_sim::{Cluster, Link, Row};
use std::fmt;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::Notify;
use tracing::info;

/// Slightly more than the handout allows for suspecting a peer, and for trusting it.
const SUSPECT_MS: u64 = 2_100;
const TRUST_MS: u64 = 1_600;
const LATE_NS: u64 = 2_500 * NS_PER_MS;

/// The names are from the view of s1, which observes s2. The rules check all servers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    PeerDown,
    PeerPaused,
    LinkCut,
    ObserverDown,
    ObserverPaused,
    OtherPeerPaused,
    LateReplies,
    SlowNetwork,
    LostCalls,
}

impl Fault {
    const ALL: [Fault; 9] = [
        Fault::PeerDown,
        Fault::PeerPaused,
        Fault::LinkCut,
        Fault::ObserverDown,
        Fault::ObserverPaused,
        Fault::OtherPeerPaused,
        Fault::LateReplies,
        Fault::SlowNetwork,
        Fault::LostCalls,
    ];

    /// Gives the fault the length that it has where a table does not vary it.
    fn usual(self) -> Outage {
        let ms = match self {
            Fault::ObserverDown => 100,
            Fault::LostCalls => 500,
            _ => 3_300,
        };
        Outage { fault: self, ms }
    }

    fn min_servers(self) -> u8 {
        if self == Fault::OtherPeerPaused { 3 } else { 2 }
    }

    /// Returns whether a reliable network may do this. It does not do two such things at once.
    fn is_tolerated(self) -> bool {
        matches!(self, Fault::SlowNetwork | Fault::LostCalls)
    }

    fn begin(self, cluster: &Cluster) {
        match self {
            Fault::PeerDown => cluster.sim.crash(S2.into()),
            Fault::PeerPaused => cluster.sim.pause(S2),
            Fault::LinkCut => cluster.sim.cut(S2, S1),
            Fault::ObserverDown => cluster.sim.crash(S1.into()),
            Fault::ObserverPaused => cluster.sim.pause(S1),
            Fault::OtherPeerPaused => cluster.sim.pause(S3),
            Fault::LateReplies => {
                info!("{UNRELIABLE}");
                change_links(cluster, |link| link.late_replies = (1_000, LATE_NS..=LATE_NS));
            }
            Fault::SlowNetwork => {
                info!("Replies take 300 ms");
                change_links(cluster, |link| *link = link.clone().with_fixed_delay(SLOW_DELAY_MS));
            }
            Fault::LostCalls => change_links(cluster, |link| link.lose_requests = 1_000),
        }
    }

    fn end(self, cluster: &Cluster) {
        match self {
            Fault::PeerDown => cluster.restart(S2),
            Fault::PeerPaused => cluster.sim.resume(S2),
            Fault::LinkCut => cluster.sim.heal(S2, S1),
            Fault::ObserverDown => cluster.restart(S1),
            Fault::ObserverPaused => cluster.sim.resume(S1),
            Fault::OtherPeerPaused => cluster.sim.resume(S3),
            Fault::LateReplies => {
                change_links(cluster, |link| link.late_replies = Link::reliable().late_replies);
                info!("{RELIABLE}");
            }
            Fault::SlowNetwork => {
                change_links(cluster, |link| link.delay_ns = Link::reliable().delay_ns);
            }
            Fault::LostCalls => change_links(cluster, |link| link.lose_requests = 0),
        }
    }
}

/// Changes both directions between s1 and s2.
fn change_links(cluster: &Cluster, change: fn(&mut Link)) {
    cluster.sim.link(S1.into(), S2.into(), change);
    cluster.sim.link(S2.into(), S1.into(), change);
}

/// A fault and its length.
#[derive(Clone, Copy)]
struct Outage {
    fault: Fault,
    ms: u64,
}

impl Outage {
    async fn inject(self, cluster: &Cluster) {
        self.fault.begin(cluster);
        wait_ms(self.ms).await;
        self.fault.end(cluster);
    }
}

impl fmt::Display for Outage {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self.fault {
            Fault::PeerDown => "s2 is down",
            Fault::PeerPaused => "s2 is paused",
            Fault::LinkCut => "the link from s2 to s1 is cut",
            Fault::ObserverDown => "s1 is down",
            Fault::ObserverPaused => "s1 is paused",
            Fault::OtherPeerPaused => "s3 is paused",
            Fault::LateReplies => "replies between s1 and s2 are 2.5 s late",
            Fault::SlowNetwork => "calls between s1 and s2 take 300 ms",
            Fault::LostCalls => "calls between s1 and s2 are lost",
        };
        write!(formatter, "{text} for {} s", seconds(self.ms))
    }
}

fn seconds(ms: u64) -> f64 {
    Duration::from_millis(ms).as_secs_f64()
}

/// A step of a call from s1 to s2.
#[derive(Clone, Copy)]
enum Step {
    Called,
    Replied,
    Received,
}

impl Step {
    fn matches(self, record: &Record) -> bool {
        let is_on = |server| record.server() == Some(server);
        match (self, &record.event) {
            (Step::Called, Event::RpcSend { to, method, is_reply: false, .. }) => {
                is_on(S1) && *to == S2.into() && !protocol::is_cancellation(method)
            }
            (Step::Replied, Event::RpcSend { to, is_reply: true, .. }) => {
                is_on(S2) && *to == S1.into()
            }
            (Step::Received, Event::RpcRecv { from, is_reply: true, .. }) => {
                is_on(S1) && *from == S2.into()
            }
            _ => false,
        }
    }

    /// Waits for the step. If it does not come soon, the row goes on without it.
    async fn reach(self, cluster: &Cluster) {
        let reached = Rc::new(Notify::new());
        let waiter = Rc::downgrade(&reached);
        cluster.sim.watch(move |record| {
            if let Some(waiter) = waiter.upgrade()
                && self.matches(record)
            {
                waiter.notify_one();
            }
            false
        });
        let _ = tokio::time::timeout(Duration::from_millis(SUSPECT_MS), reached.notified()).await;
    }

    fn describe(self) -> &'static str {
        match self {
            Step::Called => "When s1 has called s2",
            Step::Replied => "When s2 has replied to s1",
            Step::Received => "When s1 has received a reply from s2",
        }
    }
}

/// Creates a row with these faults. Afterwards, s1 must still notice a silent peer in time.
fn row(description: &str, servers: u8, faults: impl AsyncFnOnce(&Cluster) + 'static) -> Row {
    let story = async move |cluster: Cluster| {
        faults(&cluster).await;
        wait_ms(TRUST_MS).await;

        // This is the worst case: s2 has just replied, and each later call waits for its deadline.
        Step::Replied.reach(&cluster).await;
        cluster.sim.pause(S2);
        wait_ms(SUSPECT_MS).await;
        require_suspects(&cluster, &[S2]).await;

        // Otherwise, the calls after the story would take most of a table's time.
        for server in cluster.servers() {
            cluster.kill(server);
        }
    };
    Row::new(format!("{description} In the end, s2 is paused."), story).servers(servers)
}

pub(crate) fn pairs() -> Vec<Row> {
    let mut rows = Vec::new();
    for first in Fault::ALL.map(Fault::usual) {
        for second in Fault::ALL.map(Fault::usual) {
            if first.fault == second.fault
                || (first.fault.is_tolerated() && second.fault.is_tolerated())
            {
                continue;
            }
            if first.fault < second.fault {
                let steps = [Step::Called, Step::Replied, Step::Received];
                rows.extend(steps.map(|step| pair(step, first, 0, second)));
            }
            // The second fault begins before the first is detected, after that, and at its end.
            let delays = [700, SUSPECT_MS, first.ms].into_iter().filter(|ms| *ms <= first.ms);
            rows.extend(delays.map(|ms| pair(Step::Replied, first, ms, second)));
        }
    }
    rows.push(peers_return_in_turn());
    rows
}

fn pair(step: Step, first: Outage, delay_ms: u64, second: Outage) -> Row {
    let when = match delay_ms {
        0 => "At the same time".to_owned(),
        _ => format!("{} s after that began", seconds(delay_ms)),
    };
    let description = format!("{}, {first}. {when}, {second}.", step.describe());
    let servers = first.fault.min_servers().max(second.fault.min_servers());
    row(&description, servers, async move |cluster| {
        wait_ms(250).await;
        step.reach(cluster).await;
        let later = async {
            wait_ms(delay_ms).await;
            second.inject(cluster).await;
        };
        tokio::join!(first.inject(cluster), later);
    })
}

fn peers_return_in_turn() -> Row {
    row("All peers of s1 crash, and restart one by one.", 5, async |cluster| {
        wait_ms(TRUST_MS).await;
        let mut down = cluster.servers().split_off(1);
        for &peer in &down {
            cluster.sim.crash(peer.into());
        }
        while !down.is_empty() {
            wait_ms(SUSPECT_MS).await;
            require_suspects(cluster, &down).await;
            cluster.restart(down.remove(down.len() / 2));
        }
    })
}

pub(crate) fn outages() -> Vec<Row> {
    let faults = [
        Fault::PeerDown,
        Fault::PeerPaused,
        Fault::LinkCut,
        Fault::LateReplies,
        Fault::SlowNetwork,
    ];
    let mut rows = Vec::new();
    for fault in faults {
        rows.push(outage(0, fault.usual()));
        for ms in [100, 400, 700, 1_000, 1_300, 1_600, 2_000, 6_000, 30_000, 300_000] {
            rows.push(outage(1_000, Outage { fault, ms }));
        }
    }
    // A long time without faults must not change how a detector reacts.
    for fault in [Fault::PeerDown, Fault::SlowNetwork, Fault::LostCalls] {
        rows.push(outage(130_000, fault.usual()));
    }
    // A short loss of calls can begin at any point of a round.
    for start_ms in (1_000..2_000).step_by(45) {
        rows.push(outage(start_ms, Fault::LostCalls.usual()));
    }
    rows
}

fn outage(start_ms: u64, outage: Outage) -> Row {
    let Outage { fault, ms } = outage;
    let is_long = ms > 5_000;
    let end = if is_long { " and until s1's next call" } else { "" };
    let description = format!("At {} s, {outage}{end}.", seconds(start_ms));
    // The third server must not be drawn in, but it triples the number of calls.
    let servers = if start_ms + ms < 60_000 { 3 } else { 2 };
    row(&description, servers, async move |cluster| {
        wait_ms(start_ms).await;
        fault.begin(cluster);
        wait_ms(ms).await;
        if is_long {
            if matches!(fault, Fault::PeerDown | Fault::PeerPaused | Fault::LinkCut) {
                require_suspects(cluster, &[S2]).await;
            }
            // The worst moment for the end is just after a call has been lost.
            Step::Called.reach(cluster).await;
            wait_ms(5).await;
        }
        fault.end(cluster);

        // Calls from the time of the outage may still end now, and must not count.
        wait_ms(ms.min(5_000)).await;
    })
}

pub(crate) fn repetitions() -> Vec<Row> {
    let mut rows = Vec::new();
    for fault in Fault::ALL {
        rows.push(repetition(fault.usual(), TRUST_MS + 50));
        if !fault.is_tolerated() {
            rows.push(repetition(fault.usual(), 450));
            rows.push(repetition(Outage { fault, ms: 900 }, 450));
        }
    }
    rows
}

fn repetition(outage: Outage, gap_ms: u64) -> Row {
    let description = format!("Ten times, with {} s in between, {outage}.", seconds(gap_ms));
    row(&description, outage.fault.min_servers(), async move |cluster| {
        for _ in 0..10 {
            wait_ms(gap_ms).await;
            outage.inject(cluster).await;
        }
        // The detectors must not have become quicker to suspect, either.
        for fault in [Fault::LostCalls, Fault::SlowNetwork] {
            wait_ms(SUSPECT_MS).await;
            fault.usual().inject(cluster).await;
        }
    })
}
