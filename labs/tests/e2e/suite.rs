//! The generated suite's scenarios: elections in a single-server cluster. Some of the scenarios
//! fail.

use scenario::{Ending, Run, Scenario};
use tracecheck_schema::{Event, Record, Role, Server, Stamp, State, Term};

const S1: Server = Server(1);

fn scenario(name: &'static str, seeded: bool, run: fn(u64) -> Run) -> Scenario {
    let expected = "A single server elects itself.";
    let source = "§5.2";
    Scenario {
        name,
        part: "lab2a",
        sentence: expected,
        source,
        points: 10,
        rules: &[],
        seeded,
        run,
    }
}

pub(crate) fn scenarios() -> Vec<Scenario> {
    let steady: fn(u64) -> Run = |seed| run_election("steady", seed, 1);
    vec![
        scenario("lab2a_01_steady", true, steady),
        scenario("lab2a_02_one_in_a_thousand", true, one_in_a_thousand),
        scenario("lab2a_03_script", false, steady),
        scenario("lab2b_01_dies", true, crashes),
        // Scenarios with faults, whose failures can be shrunk.
        scenario("lab2c_01_troubled", true, scenario_fixtures::troubled::with_faults),
        scenario("lab2c_02_expects_trouble", true, scenario_fixtures::troubled::expects_faults),
    ]
}

/// Returns a scenario whose first batch takes longer than `soak` and `stress` aim for.
pub(crate) fn slow_first_seed() -> Scenario {
    scenario("lab2a_01_slow", true, |seed| {
        if seed == 0 {
            std::thread::sleep(std::time::Duration::from_millis(1_500));
        }
        run_election("steady", seed, 1)
    })
}

/// Returns scenarios that change the core in Python while they run, as a student might.
pub(crate) fn editing_scenarios() -> Vec<Scenario> {
    let edit: fn(u64) -> Run = |seed| {
        std::fs::write(labs::student_files::PYTHON_CORE, "# Edited.").expect("the folder exists");
        run_election("steady", seed, 1)
    };
    vec![scenario("lab2a_edit", true, edit), scenario("lab2a_edit_again", true, edit)]
}

/// Returns whether this seed triggers the bug in `one_in_a_thousand`.
pub(crate) fn has_bug(seed: u64) -> bool {
    xxhash_rust::xxh3::xxh3_64(&seed.to_le_bytes()) % 1_000 == 2
}

/// The bug: the server starts the same term twice.
fn one_in_a_thousand(seed: u64) -> Run {
    let second_term = if has_bug(seed) { 1 } else { 2 };
    run_election("one_in_a_thousand", seed, second_term)
}

fn crashes(seed: u64) -> Run {
    if seed == 77 {
        // The harness would intercept an exit on the run's own thread.
        std::thread::scope(|scope| drop(scope.spawn(|| std::process::exit(3))));
    }
    run_election("dies", seed, 2)
}

/// Runs a server s1 that starts term 1 and then, if it differs, term `second_term`.
fn run_election(name: &str, seed: u64, second_term: Term) -> Run {
    let header = scenario_fixtures::troubled::setting(name, seed, &[S1]).header;
    let state = |term, role| {
        let voted_for = (term > 0).then_some(S1);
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
    let candidate_in = |term| state(term, Role::Candidate);
    let mut steps = vec![
        (Event::ServerStart { server_id: S1 }, state(0, Role::Follower)),
        (Event::Proposal { server_id: S1, term: 1 }, candidate_in(1)),
        (Event::VoteConfirm { server_id: S1, candidate_server_id: S1, term: 1 }, candidate_in(1)),
    ];
    if name != "steady" {
        steps.push((
            Event::Proposal { server_id: S1, term: second_term },
            candidate_in(second_term),
        ));
    }
    let records = steps.into_iter().zip(1..).map(|((event, state), seq)| {
        let at = Stamp { node: S1.into(), inc: 1, seq };
        let t_ns = 1_000_000 * seq + seed % 7;
        Record { at, t_ns, event, state: Some(state), cause: None, clock: None }
    });
    let run = Run::from_records(header, records.collect(), Ending::Completed);
    Run { virtual_ns: 4_000_000, rpcs: 2, bytes: 10, ..run }
}
