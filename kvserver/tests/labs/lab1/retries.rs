//! Lab 1: requests that are refused, or retried after other clients have written.

use crate::check::{check_value, design_violation, ok};
use crate::harness::simulate_single_server;
use crate::lone::SERVER;
use crate::setup::Setup;
use futures::future::join;
use kvclient::protocol::{KvCall, Refusal, SERVICE};
use kvclient::{KvError, Patience};
use scenario::{Run, Scenario};
use std::time::Duration;

pub(super) const RETRY_AFTER_OTHER_WRITE: Scenario = Scenario {
    name: "lab1_09_retry_after_other_write",
    part: "lab1",
    points: 5,
    sentence: "A failed compare-and-swap, a delete and a put are retried after another client has \
               written. None of them may be executed twice.",
    source: "Lab 1",
    rules: &["K5", "K6", "K7"],
    seeded: true,
    run: retry_after_other_write,
};

fn retry_after_other_write(seed: u64) -> Run {
    simulate_single_server(seed, Setup::new(RETRY_AFTER_OTHER_WRITE.name, 1), async |world| {
        let mut client = world.client(Patience::default());
        let mut other = world.client(Patience::default());
        ok("put a 1", client.put("a", "1").await)?;
        let node = client.host.recorder().node();
        let key = || "a".to_owned();
        let text = str::to_owned;
        // Each of these would have a different effect if it were executed again. For example, the
        // swap would find the value that the other client wrote.
        for (call, value) in [
            (KvCall::Cas { key: key(), from: text("2"), to: text("3") }, "2"),
            (KvCall::Delete { key: key() }, "4"),
            (KvCall::Put { key: key(), value: text("5") }, "6"),
        ] {
            world.sim.link(SERVER.into(), node, |link| link.lose_replies = 1_000);
            let description = call.to_string();
            let write = format!("put a {value}");
            let other_write = async {
                world.sleep_ms(100).await;
                let result = other.put("a", value).await;
                world.sleep_ms(500).await;
                world.sim.link(SERVER.into(), node, |link| link.lose_replies = 0);
                result
            };
            let (retry_result, result) = join(client.operate(call), other_write).await;
            ok(&write, result)?;
            ok(&description, retry_result)?;
            check_value("get a", &ok("get a", other.get("a").await)?, value)?;
        }
        client.stop();
        other.stop();
        Ok(())
    })
}

/// The maximum number of requests that a client may send in five seconds. Even a client that waits
/// only 2 ms between attempts stays below it.
const MAX_REQUESTS: u64 = 1_000;
/// If the client's timeout expires during an attempt, the outcome of that put is unknown. That is
/// rare, and practically impossible for this many puts in a row.
const PUTS: usize = 10;

pub(super) const SERVER_REFUSES: Scenario = Scenario {
    name: "lab1_10_server_refuses",
    part: "lab1",
    points: 5,
    sentence: "The server refuses every request immediately. The client pauses between retries, \
               and eventually reports that the operation did not take effect.",
    source: "Lab 1",
    rules: &["K1", "K2"],
    seeded: true,
    run: refused,
};

fn refused(seed: u64) -> Run {
    simulate_single_server(seed, Setup::new(SERVER_REFUSES.name, 1), async |world| {
        let patience = Patience { operation: Duration::from_secs(5), ..Patience::default() };
        let mut client = world.client(patience);
        ok("get a", client.get("a").await)?;
        world.refuse_all(Refusal::Busy);
        let node = client.host.recorder().node();
        let mut last_result = String::new();
        for _ in 0..PUTS {
            let before = world.sim.sent_by(node, SERVICE).rpcs;
            let result = client.put("a", "1").await;
            let requests = world.sim.sent_by(node, SERVICE).rpcs - before;
            if requests > MAX_REQUESTS {
                return Err(design_violation(
                    format!(
                        "A server immediately refused every attempt at a put, and its client sent \
                         {requests} requests within 5 s."
                    ),
                    "It should wait for `patience.pause` between attempts. Otherwise it adds load \
                     to a server that is already overloaded.",
                ));
            }
            if matches!(result, Err(KvError::NoQuorum { .. })) {
                client.stop();
                return Ok(());
            }
            last_result = result.map_or_else(|error| error.to_string(), |()| "success".to_owned());
        }
        Err(design_violation(
            format!(
                "The server refused every attempt at {PUTS} consecutive puts without executing \
                 them, but the result of each put was: {last_result}."
            ),
            "The client should report that the put did not take effect. Only then can the calling \
             program safely submit it as a new operation.",
        ))
    })
}
