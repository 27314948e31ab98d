//! Test scenarios that run in the actual simulation, with faults, losses and clients, only a few of
//! which matter.

use labrpc_sim::{Link, Options, Sim};
use scenario::{Run, ScenarioResult, Setting, judged, unmet};
use std::time::Duration;
use tracecheck_schema::{Durability, Event, Header, Node, Role, RunId, SCHEMA, Server, State};

const SERVERS: [Server; 3] = [Server(1), Server(2), Server(3)];

/// The clients here do not use the service.
const CLIENTS: &[&str] = &["K1", "K2", "K3", "K4", "K5", "K6", "K7"];

/// Returns the setting of a run in which all servers vote and all rules apply.
pub(crate) fn setting(name: &str, seed: u64, servers: &[Server]) -> Setting {
    let header = Header {
        schema: SCHEMA,
        run: RunId { name: name.to_owned(), seed },
        kit: env!("CARGO_PKG_VERSION").to_owned(),
        servers: servers.to_vec(),
        voters: servers.to_vec(),
        scripted: vec![],
        durability: Durability::Assumed,
    };
    Setting { header, link: Link::reliable(), options: Options::default(), without: &[] }
}

/// Twenty faults at 100 ms intervals, and four clients. For odd seeds, the same term is started
/// twice, but only after the seventh and fourteenth faults have occurred and the second client has
/// been active.
pub(crate) fn with_faults(seed: u64) -> Run {
    let main = async move |sim: Sim| {
        start(&sim);
        for round in 1..=20u64 {
            sim.sleep(Duration::from_millis(100)).await;
            inject_fault(&sim, round);
            let fault_log = sim.fault_log();
            let was_injected = |number| fault_log.faults.iter().any(|fault| fault.number == number);
            if seed % 2 == 1
                && was_injected(7)
                && was_injected(14)
                && fault_log.clients.contains(&2)
            {
                propose(&sim, 1);
                break;
            }
        }
        Ok(())
    };
    judged(Setting { without: CLIENTS, ..setting("troubled", seed, &SERVERS) }, |_| {}, main)
}

/// The expectation fails for every third seed, and for every seed if there are no faults.
pub(crate) fn expects_faults(seed: u64) -> Run {
    with_expectation("expects_trouble", seed, !seed.is_multiple_of(3))
}

/// The expectation is met only if `can_pass` is true and there was a fault.
pub(crate) fn with_expectation(name: &str, seed: u64, can_pass: bool) -> Run {
    let main = async move |sim: Sim| {
        start(&sim);
        for round in 1..=6 {
            sim.sleep(Duration::from_millis(100)).await;
            inject_fault(&sim, round);
        }
        check_expectation(can_pass && !sim.fault_log().faults.is_empty())
    };
    judged(Setting { without: CLIENTS, ..setting(name, seed, &SERVERS) }, |_| {}, main)
}

fn check_expectation(is_met: bool) -> ScenarioResult {
    if is_met {
        return Ok(());
    }
    let message = "After 5 s s1, s2 and s3 did not agree.";
    Err(unmet("§5.2", message, "All servers can reach each other.", Vec::new()))
}

/// Starts three servers and four clients. Each client records an event at regular intervals.
fn start(sim: &Sim) {
    for server in SERVERS {
        sim.start(server.into());
    }
    for client in 1..=4 {
        let host = sim.start(Node::Client(client));
        let client_sim = sim.clone();
        let recorder = host.recorder().clone();
        host.spawn(Box::pin(async move {
            loop {
                client_sim.sleep(Duration::from_millis(30)).await;
                recorder.record(Event::Unavailable { server_id: Server(1) }, None, None);
                recorder.record(Event::Available { server_id: Server(1) }, None, None);
            }
        }));
    }
    propose(sim, 1);
}

fn inject_fault(sim: &Sim, round: u64) {
    match round % 3 {
        0 => {
            sim.isolate(Server(2), &SERVERS);
            sim.heal_all(&SERVERS);
        }
        1 => {
            sim.crash(Server(3).into());
            sim.start(Server(3).into());
        }
        _ => {
            sim.pause(Server(2));
            sim.resume(Server(2));
        }
    }
}

fn propose(sim: &Sim, term: u64) {
    let Some(recorder) = sim.recorder(Server(1).into()) else { return };
    let make_state = |term, role| {
        let voted_for = (term > 0).then_some(Server(1));
        State {
            term,
            role,
            voted_for,
            leader_id: None,
            commit_index: 0,
            last_index: 0,
            last_term: 0,
        }
    };
    if recorder.last().is_none() {
        recorder.record(
            Event::ServerStart { server_id: Server(1) },
            Some(make_state(0, Role::Follower)),
            None,
        );
        recorder.record(
            Event::CoordFail { server_id: Server(1) },
            Some(make_state(0, Role::Follower)),
            None,
        );
    }
    recorder.record(
        Event::Proposal { server_id: Server(1), term },
        Some(make_state(term, Role::Candidate)),
        None,
    );
}
