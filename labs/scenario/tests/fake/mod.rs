//! A test suite with hand-written traces: one scenario for each way a run can end.

mod examples;
pub(crate) mod trace;

use labrpc::NotImplemented;
use scenario::{Abort, Ending, Run, Scenario, unmet};
use scenario_fixtures::troubled;
use std::sync::atomic::{AtomicU64, Ordering};
use trace::{Trace, follower, leader};
use tracecheck::Witness;
use tracecheck_schema::{Event, Header, Kind, KitEvent, Node, Server, Stamp, Timer};

pub(crate) const S1: Server = Server(1);
pub(crate) const S2: Server = Server(2);
pub(crate) const S3: Server = Server(3);

pub(crate) fn scenarios() -> Vec<Scenario> {
    vec![
        scenario("lab2a_01_first_leader", first_leader),
        scenario("lab2a_02_two_leaders", two_leaders),
        scenario("lab2a_03_stays_leader", stays_leader),
        scenario("lab2a_04_stub", stub),
        scenario("lab2a_05_panics", panics),
        scenario("lab2a_06_kit", kit_panics),
        scenario("lab2a_07_unsteady", nondeterministic),
        Scenario { rules: &["E6", "E10"], ..scenario("lab2a_08_vacuous", first_leader) },
        Scenario { seeded: false, ..scenario("lab2a_09_script", passes_nondeterministically) },
        scenario("lab2b_01_deadlock", deadlock),
        scenario("lab2b_02_prints", prints),
        scenario("lab2b_03_passes_unsteadily", passes_nondeterministically),
        scenario("lab2b_04_nobody_leads", no_leader),
        scenario("lab2b_05_absurd", invalid_effect),
        scenario("lab2b_06_slow", slow),
        scenario("lab2c_09_unanswered", unanswered),
        scenario("lab2d_01_rarely_exercised", rarely_elects),
        scenario("lab2d_02_busy_machine", busy_machine),
        Scenario { rules: &[], ..scenario("lab3a_01_every_rule", examples::example) },
    ]
}

/// Returns the scenarios that can be shrunk, followed by all others.
pub(crate) fn shrinkable_scenarios() -> Vec<Scenario> {
    let never_as_expected = |seed| troubled::with_expectation("never_as_expected", seed, false);
    let mut shrinkable_list = vec![
        Scenario { rules: &[], ..scenario("lab2c_01_troubled", troubled::with_faults) },
        Scenario { rules: &[], ..scenario("lab2c_02_expects_trouble", troubled::expects_faults) },
        Scenario { rules: &[], ..scenario("lab2c_03_never_as_expected", never_as_expected) },
        Scenario { rules: &[], seeded: false, ..scenario("lab2c_04_no_seed", never_as_expected) },
    ];
    shrinkable_list.extend(scenarios());
    shrinkable_list
}

pub(crate) fn scenario(name: &'static str, run: fn(u64) -> Run) -> Scenario {
    Scenario {
        name,
        part: &name[..5],
        sentence: "Three servers elect a leader within 5 s, and it stays the leader.",
        source: "§5.2",
        points: 10,
        rules: &["E6"],
        seeded: true,
        run,
    }
}

fn judged_run(name: &str, seed: u64, trace: Trace, ending: Ending) -> Run {
    let scripted = if name == "nobody_leads" { vec![S1, S2] } else { vec![] };
    Run::from_records(Header { scripted, ..trace::header(name, seed) }, trace.records, ending)
}

pub(crate) fn first_leader(seed: u64) -> Run {
    judged_run("first_leader", seed, Trace::elected(seed), Ending::Completed)
}

/// Only every twelfth seed gets as far as an election. Some others leave a request unanswered.
fn rarely_elects(seed: u64) -> Run {
    let mut trace = Trace::elected(seed);
    if !seed.is_multiple_of(12) {
        trace.records.truncate(3);
    }
    if seed % 8 == 3 {
        let event = KitEvent::Unanswered { kind: Kind::VoteRequest, from: S1 }.encode();
        trace.push(S3, event, follower(0, None, None), None);
    }
    judged_run("rarely_exercised", seed, trace, Ending::Completed)
}

/// Only the first run can be judged. It passes with seed 0, misses its rule with seed 1, and
/// violates it from seed 3 on.
fn busy_machine(seed: u64) -> Run {
    static RUNS: AtomicU64 = AtomicU64::new(0);
    if RUNS.fetch_add(1, Ordering::Relaxed) > 0 {
        scenario::external::give_up("The machine is busy".to_owned());
    }
    if seed == 1 { rarely_elects(seed) } else { two_leaders(seed) }
}

/// s3 does not answer a request. From seed 3 on, a rule is broken as well.
fn unanswered(seed: u64) -> Run {
    let mut trace = Trace::elected(seed);
    let event = KitEvent::Unanswered { kind: Kind::VoteRequest, from: S1 }.encode();
    trace.push(S3, event, follower(0, None, None), None);
    if seed >= 3 {
        trace.push(S3, Event::CoordElected { server_id: S3, term: 1 }, leader(1, S3), None);
    }
    judged_run("unanswered", seed, trace, Ending::Completed)
}

/// s3, which has never heard of term 1, declares itself leader of that term.
fn two_leaders(seed: u64) -> Run {
    let mut trace = Trace::elected(seed);
    if seed >= 3 {
        trace.push(S3, Event::CoordElected { server_id: S3, term: 1 }, leader(1, S3), None);
    }
    judged_run("two_leaders", seed, trace, Ending::Completed)
}

fn stays_leader(seed: u64) -> Run {
    let mut trace = Trace::elected(seed);

    let term = |term| follower(term, None, None);
    let sent_at = trace.push(S3, trace::send(Kind::AppendReply, S1, 2, None), term(2), None);

    let at = trace.push(S1, trace::recv(Kind::AppendReply, S3, 2, vec![]), term(2), Some(sent_at));
    trace.push(S1, Event::CoordStepDown { server_id: S1, term: 1 }, term(2), None);
    let expected = "The first leader should lead for 2 s more, since nothing failed.";
    let witnesses = vec![Witness { at, note: "s1 learns of term 2 here".to_owned() }];
    let expectation = unmet("§5.2", "s1 led term 1 for 0.2 s only", expected, witnesses);
    judged_run("stays_leader", seed, trace, Ending::Expectation(expectation))
}

fn stub(seed: u64) -> Run {
    let stub = NotImplemented {
        what: "lab2a: become_leader: you lead: send heartbeats at once (§5.2)".to_owned(),
        place: "raft/src/core/election.rs:72".to_owned(),
    };
    judged_run("stub", seed, Trace::elected(seed), Ending::Aborted(Abort::NotImplemented(stub)))
}

fn panics(seed: u64) -> Run {
    panicked_run(
        "index out of bounds: the len is 3 but the index is 3",
        "raft/src/core/election.rs:88",
        seed,
    )
}

/// A server's driver panics with this message if the core's effects are invalid.
fn invalid_effect(seed: u64) -> Run {
    let message = "the core of s2 returned invalid output: it answered a call twice";
    panicked_run(message, "raft/src/driver.rs:146", seed)
}

fn panicked_run(message: &str, location: &str, seed: u64) -> Run {
    let panic = Abort::Panic {
        node: Node::Server(S2),
        t_ns: 420_000_000,
        message: message.into(),
        place: location.into(),
    };
    judged_run("panics", seed, Trace::elected(seed), Ending::Aborted(panic))
}

fn kit_panics(seed: u64) -> Run {
    assert!(seed < 2, "the network lost a task");
    first_leader(seed)
}

/// The trace depends on earlier runs, not just on the seed.
fn nondeterministic(seed: u64) -> Run {
    static CLOCK: AtomicU64 = AtomicU64::new(0);
    let mut trace = Trace::elected(seed);
    let term = 2 + CLOCK.fetch_add(1, Ordering::Relaxed);
    let timeout = Event::CoordFail { server_id: S3 };
    trace.push(S3, timeout, follower(0, None, None), None);
    trace.push(S3, Event::PreVoteRequest { server_id: S3, term }, follower(0, None, None), None);
    let message = "After 60 s the scenario still waits for a leader of a term above 1.".to_owned();
    judged_run("unsteady", seed, trace, Ending::Aborted(Abort::TimeUp(message)))
}

/// The run passes, but no two runs are the same.
fn passes_nondeterministically(seed: u64) -> Run {
    static CLOCK: AtomicU64 = AtomicU64::new(0);
    let mut trace = Trace::elected(seed);
    let last = trace.records.last_mut().expect("the trace of an election has records");
    last.t_ns += CLOCK.fetch_add(1, Ordering::Relaxed);
    judged_run("passes_unsteadily", seed, trace, Ending::Completed)
}

/// s3 repeatedly starts elections. Its last records are heartbeats.
fn no_leader(seed: u64) -> Run {
    let mut trace = Trace::elected(seed);
    let initial = follower(0, None, None);
    let follower_state = follower(1, None, Some(S1));
    for _ in 0..6 {
        trace.push(S3, Event::CoordFail { server_id: S3 }, initial, None);
        trace.push(S3, Event::PreVoteRequest { server_id: S3, term: 1 }, initial, None);
    }
    let mut witnesses = Vec::new();
    for _ in 0..9 {
        let sent_at =
            trace.push(S1, trace::send(Kind::AppendRequest, S3, 1, None), leader(1, S1), None);
        let recv = trace::recv(Kind::AppendRequest, S1, 1, vec![Timer::Election]);
        let at = trace.push(S3, recv, follower_state, Some(sent_at));
        witnesses = vec![Witness { at, note: "follows in term 1, under s1".to_owned() }];
    }
    let expectation =
        unmet("§5.2", "After 5 s, s3 leads no term", "s3 should have won an election.", witnesses);
    judged_run("nobody_leads", seed, trace, Ending::Expectation(expectation))
}

/// Takes longer than the minimum value of `RAFTLAB_PATIENCE`.
fn slow(seed: u64) -> Run {
    if std::env::var_os("RAFTLAB_FAKE").is_some_and(|value| value == "slow") {
        std::thread::sleep(std::time::Duration::from_millis(1_800));
    }
    first_leader(seed)
}

fn deadlock(seed: u64) -> Run {
    let message =
        "The run is deadlocked: s1 waits for a message, but none is in transit.".to_owned();
    judged_run("deadlock", seed, Trace::elected(seed), Ending::Aborted(Abort::Deadlock(message)))
}

/// Prints text, as students do when debugging.
fn prints(seed: u64) -> Run {
    println!("seed {seed}");
    print!("half a line, ");
    first_leader(seed)
}

/// Returns the stamp of a record from a server's first incarnation.
pub(crate) fn stamp(server: Server, seq: u64) -> Stamp {
    Stamp { node: server.into(), inc: 1, seq }
}
