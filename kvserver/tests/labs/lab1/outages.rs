//! Lab 1: outages that outlast any limit on the number of attempts.

use crate::check::ok;
use crate::harness::simulate_single_server;
use crate::lone::SingleServerWorld;
use crate::rows::first_failure;
use crate::setup::Setup;
use futures::future::join;
use kvclient::Patience;
use kvclient::protocol::{Refusal, SERVICE};
use labrpc_sim::Link;
use scenario::{Run, Scenario, ScenarioResult, unmet};
use std::time::Duration;
use tracecheck::Witness;

pub(super) const LONG_OUTAGES: Scenario = Scenario {
    name: "lab1_13_long_outages",
    part: "lab1",
    points: 0,
    sentence: "More than a thousand attempts in a row are refused, fail or time out. The client \
               keeps retrying, and succeeds within 10 s once the server is back.",
    source: "Lab 1",
    rules: &["K6"],
    seeded: false,
    run: long_outages,
};

/// Short intervals make room for many attempts.
const PATIENCE: Patience = Patience {
    attempt: Duration::from_millis(20),
    operation: Duration::from_secs(300),
    pause: Duration::from_millis(10),
};
/// How long the client may take once the server is back, in virtual milliseconds.
const RECOVERY_MS: u64 = 10_000;

/// What happens to the requests, for how many seconds, and how it is caused.
type Outage = (&'static str, u64, fn(&SingleServerWorld));

/// Each has time for more attempts than fit into the default timeout. A delay that doubles without
/// limit makes attempts after 20, 41 and 82 s.
const OUTAGES: [Outage; 4] = [
    ("was busy", 22, |world| world.refuse_all(Refusal::Busy)),
    ("had no quorum", 22, |world| world.refuse_all(Refusal::NoQuorum)),
    ("was unreachable", 22, |world| {
        world.update_links(|link| (link.cut, link.failure_ns) = (true, 0..=1_000_000));
    }),
    ("did not respond", 45, |world| world.update_links(super::drop_replies)),
];

fn long_outages(seed: u64) -> Run {
    first_failure(OUTAGES.into_iter().map(|outage @ (description, seconds, _)| {
        let setup = Setup::new(LONG_OUTAGES.name, 1);
        let run = simulate_single_server(seed, setup, async move |world| {
            append_during(&world, outage).await
        });
        (format!("With a server that {description} for {seconds} s"), run)
    }))
}

async fn append_during(world: &SingleServerWorld, (_, seconds, begin): Outage) -> ScenarioResult {
    let mut client = world.client(PATIENCE);
    let recorder = client.host.recorder().clone();
    ok("get a", client.get("a").await)?;
    let count_sent = || world.sim.sent_by(recorder.node(), SERVICE).rpcs;
    let (start, sent_before) = (world.sim.now(), count_sent());
    begin(world);
    let end_outage = async {
        world.sleep_ms(seconds * 1_000).await;
        world.update_links(|link| *link = Link::reliable());
        world.serve();
    };
    let append = async { (client.append("a", "x").await, world.sim.now() - start) };
    let ((result, elapsed), ()) = join(append, end_outage).await;

    let is_in_time = elapsed <= Duration::from_millis(seconds * 1_000 + RECOVERY_MS);
    let (verb, expected) = match result {
        Ok(()) if is_in_time => {
            ok("get a", client.get("a").await)?;
            client.stop();
            return Ok(());
        }
        Ok(()) => (
            "completed its append only",
            "It should succeed within 10 s once the server is back. The delay between attempts may \
             have kept growing.",
        ),
        Err(_) => (
            "gave up on its append",
            "It should retry until the server responds or `patience.operation` (300 s) has passed, \
             however many attempts that takes.",
        ),
    };
    let attempts = count_sent() - sent_before;
    Err(unmet(
        "Lab 1",
        format!("The client {verb} after {:.1} s and {attempts} attempts.", elapsed.as_secs_f64()),
        expected,
        Vec::from_iter(recorder.last().map(|at| Witness { at, note: "returns".to_owned() })),
    ))
}
