//! Lab 1: when a client sends its first attempt, when it gives up, and what it then reports.

use crate::check::ok;
use crate::client::Client;
use crate::harness::simulate_single_server;
use crate::lone::SingleServerWorld;
use crate::setup::Setup;
use futures::future::join;
use kvclient::protocol::Refusal;
use kvclient::remote::until;
use kvclient::{KvError, Patience};
use scenario::{Expectation, Run, Scenario, ScenarioResult, unmet};
use std::time::Duration;
use tracecheck::Witness;

pub(super) const TIMING: Scenario = Scenario {
    name: "lab1_16_timing",
    part: "lab1",
    points: 0,
    sentence: "A client does not pause before its first attempt, gives up even if its timers fire \
               late, and remembers a refusal that may still take effect.",
    source: "Lab 1",
    rules: &["K6"],
    seeded: false,
    run: timing,
};

const SECOND: Duration = Duration::from_secs(1);
const PATIENCE: Patience = Patience {
    attempt: Duration::from_millis(500),
    operation: Duration::from_secs(2),
    pause: Duration::from_millis(100),
};

fn timing(seed: u64) -> Run {
    simulate_single_server(seed, Setup::new(TIMING.name, 1), async |world| {
        let mut client = world.client(PATIENCE);
        ok("get a", client.get("a").await)?;
        start_at_once(&world, &mut client).await?;
        wake_up_late(&world, &mut client).await?;
        remember_taken(&world, &mut client).await?;
        client.stop();
        Ok(())
    })
}

async fn start_at_once(world: &SingleServerWorld, client: &mut Client) -> ScenarioResult {
    let start = world.sim.now();
    ok("put a 1", client.put("a", "1").await)?;
    let elapsed = world.sim.now() - start;
    if elapsed < PATIENCE.pause / 2 {
        return Ok(());
    }
    Err(failure(
        client,
        format!("A put took {} ms, although no message took more than 2 ms.", elapsed.as_millis()),
        "The client should pause only after an attempt has failed.",
    ))
}

/// Pauses the client while its deadline passes. On a real clock, every timer fires a little late.
async fn wake_up_late(world: &SingleServerWorld, client: &mut Client) -> ScenarioResult {
    world.refuse_all(Refusal::Busy);
    let host = client.host.clone();

    // The client runs only while it is awaited.
    let mut append = Box::pin(client.append("a", "x"));
    let mut result = until(&*host, host.now() + SECOND, &mut append).await;
    if result.is_none() {
        world.sleep_ms(1_234).await;
        result = until(&*host, host.now() + SECOND, &mut append).await;
    }
    drop(append);
    if result.is_some() {
        return Ok(());
    }
    Err(failure(
        client,
        "The client was paused from 1 s to 2.2 s after the start of an append with a timeout of \
         2 s. It was still trying 1 s later.",
        "It should give up once its deadline has passed, even if it wakes up after that moment.",
    ))
}

async fn remember_taken(world: &SingleServerWorld, client: &mut Client) -> ScenarioResult {
    world.refuse_all_as(Refusal::NoQuorum, true);
    let refuse_plainly = async {
        world.sim.sleep(SECOND).await;
        world.refuse_all(Refusal::NoQuorum);
    };
    let (result, ()) = join(client.append("a", "y"), refuse_plainly).await;
    if matches!(result, Err(KvError::Unknown { .. })) {
        return Ok(());
    }
    Err(failure(
        client,
        format!(
            "The first refusals of an append had `taken` set, and the later ones did not. The \
             client returned `{result:?}`."
        ),
        "It should have returned `KvError::Unknown`, because the first attempts may still take \
         effect.",
    ))
}

fn failure(client: &Client, happened: impl Into<String>, expected: &str) -> Expectation {
    let last = client.host.recorder().last();
    let witness = last.map(|at| Witness { at, note: "its last event".to_owned() });
    unmet("Lab 1", happened, expected, Vec::from_iter(witness))
}
