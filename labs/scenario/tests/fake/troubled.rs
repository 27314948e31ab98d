//! Test scenarios that run in the actual simulation, with faults, losses and clients, only a few of which matter.

use labrpc_sim::{Link, Options, Sim};
use scenario::{Run, ScenarioResult, Setting, judged, unmet};
use std::time::Duration;
use tracecheck_schema::{Durability, Event, Header, Node, Record, Role, RunId, SCHEMA, Server, State};

const SERVERS: [Server; 3] = [Server(1), Server(2), Server(3)];

/// The clients here do not use the service.
const CLIENTS: &[&str] = &["K1", "K2", "K3", "K4", "K5", "K6", "K7"];

fn setting(name: &str, seed: u64) -> Setting {
    let header = Header {
        schema: SCHEMA,
        run: RunId { name: name.to_owned(), seed },
        kit: "0.1.0".to_owned(),
        servers: SERVERS.to_vec(),
        voters: SERVERS.to_vec(),
        scripted: vec![],
        durability: Durability::Assumed,
    };
    Setting { header, link: Link::reliable(), options: Options::default(), without: CLIENTS }
}

/// Twenty faults at 100 ms intervals, and four clients. For odd seeds, the same term is started twice, but only after
/// the seventh and fourteenth faults have occurred and the second client has been active.
pub(crate) fn with_faults(seed: u64) -> Run {
    judged(
        setting("troubled", seed),
        |_: &Record| {},
        move |sim| async move {
            start(&sim);
            for round in 1..=20u64 {
                sim.sleep(Duration::from_millis(100)).await;
                inject_fault(&sim, round);
                let suffered = sim.fault_log();
                let made = |number| suffered.faults.iter().any(|fault| fault.number == number);
                if seed % 2 == 1 && made(7) && made(14) && suffered.clients.contains(&2) {
                    propose(&sim, 1);
                    break;
                }
            }
            Ok(())
        },
    )
}

/// The expectation fails for every third seed, and for every seed if there are no faults.
pub(crate) fn expects_faults(seed: u64) -> Run {
    with_expectation("expects_trouble", seed, !seed.is_multiple_of(3))
}

/// The expectation is met only if `well` is true and there was a fault.
pub(crate) fn with_expectation(name: &str, seed: u64, well: bool) -> Run {
    judged(
        setting(name, seed),
        |_: &Record| {},
        move |sim| async move {
            start(&sim);
            for round in 1..=6 {
                sim.sleep(Duration::from_millis(100)).await;
                inject_fault(&sim, round);
            }
            check_expectation(well && !sim.fault_log().faults.is_empty())
        },
    )
}

fn check_expectation(met: bool) -> ScenarioResult {
    if met {
        return Ok(());
    }
    Err(unmet(
        "§5.2",
        "After 5 s s1, s2 and s3 did not agree.",
        "All servers can reach each other.",
        Vec::new(),
    ))
}

/// Starts three servers and four clients. Each client records an event at regular intervals.
fn start(sim: &Sim) {
    for server in SERVERS {
        sim.start(server.into());
    }
    for client in 1..=4 {
        let (host, ticking) = (sim.start(Node::Client(client)), sim.clone());
        let recorder = host.recorder().clone();
        host.spawn(Box::pin(async move {
            loop {
                ticking.sleep(Duration::from_millis(30)).await;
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
    let state = |term, role| {
        let voted_for = (term > 0).then_some(Server(1));
        State { term, role, voted_for, leader_id: None, commit_index: 0, last_index: 0, last_term: 0 }
    };
    if recorder.last().is_none() {
        recorder.record(Event::ServerStart { server_id: Server(1) }, Some(state(0, Role::Follower)), None);
        recorder.record(Event::CoordFail { server_id: Server(1) }, Some(state(0, Role::Follower)), None);
    }
    recorder.record(Event::Proposal { server_id: Server(1), term }, Some(state(term, Role::Candidate)), None);
}
