//! Lab 1: each operation with each outcome, and how long the server remembers it.

use crate::check::design_violation;
use crate::harness::simulate_single_server;
use crate::programs::{EXECUTE, Lone};
use crate::repeats::{Repeats, emptying_calls};
use crate::setup::Setup;
use kvclient::protocol::{KvCall, KvOutcome, Op};
use labrpc_sim::Options;
use scenario::program::Program;
use scenario::{Run, Scenario, ScenarioResult};
use std::time::Duration;

pub(super) const EVERY_OPERATION: Scenario = Scenario {
    name: "lab1_12_every_operation",
    part: "lab1",
    points: 0,
    sentence: "Each operation with each outcome, including empty keys and values, is repeated at \
               once and a day later. It takes effect only once, however many clients have written.",
    source: "Lab 1",
    rules: &["K5", "K6"],
    seeded: false,
    run: every_operation,
};

const DAY: Duration = Duration::from_secs(86_400);
/// More clients than a table of a round size has room for.
const CLIENTS: u32 = 11_000;

fn every_operation(seed: u64) -> Run {
    let options = Options { limit: 2 * DAY, ..Options::default() };
    let setup = Setup { options, ..Setup::new(EVERY_OPERATION.name, 1) };
    simulate_single_server(seed, setup, async |world| {
        let mut repeats = Repeats::new(&world);
        repeats.execute(|_| true).await?;
        repeats.repeat("After a later write").await?;
        world.sim.sleep(DAY).await;
        repeats.repeat("After a day").await?;
        repeats.finish().await?;
        check_empty_values(&world.server)?;
        check_old_sessions(&world.server)
    })
}

/// Checks that no operation stores an empty value.
fn check_empty_values(server: &Program<Lone>) -> ScenarioResult {
    for (before, call) in emptying_calls("k") {
        let put = KvCall::Put { key: "k".to_owned(), value: before.to_owned() };
        let first = (!before.is_empty()).then_some((Op { client_id: 1, op_id: 1 }, put));
        let operations = first.into_iter().chain([(Op { client_id: 2, op_id: 1 }, call.clone())]);
        if server.call(&EXECUTE, operations.collect()).pop().is_none_or(|last| last.key_count > 0) {
            return Err(design_violation(
                format!("After `{call}` on the value {before:?}, the machine stores the key."),
                "A key with an empty value should not be stored. Otherwise deleted keys use memory \
                 forever.",
            ));
        }
    }
    Ok(())
}

/// Checks that no session is evicted. This calls a machine directly, because the trace would be
/// too long to read.
fn check_old_sessions(server: &Program<Lone>) -> ScenarioResult {
    let put = |client_id: u32| {
        let call = KvCall::Put { key: "k".to_owned(), value: client_id.to_string() };
        (Op { client_id, op_id: 1 }, call)
    };
    let results = server.call(&EXECUTE, (1..=CLIENTS + 1).chain(1..=CLIENTS).map(put).collect());
    let is_repeated = |id: &u32| {
        let value = KvOutcome::Value { value: id.to_string() };
        results.get((CLIENTS + id) as usize).is_none_or(|result| result.value == value)
    };
    let Some(client_id) = (1..=CLIENTS).find(is_repeated) else { return Ok(()) };
    let failure = design_violation(
        format!(
            "After {CLIENTS} clients had written, the machine executed the put of client \
             {client_id} a second time."
        ),
        "It should remember every client's last write, because a retry can arrive at any time.",
    );
    Err(failure.losing_data())
}
