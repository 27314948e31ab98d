//! The tests of lab 0A: `cargo test -p lab0a`.

mod explain;
mod judge;
mod specimens;
mod stories;
mod tables;

use protocol_sim::Test;
use std::process::ExitCode;

fn table_tests() -> [Test; 3] {
    let rules = || vec![judge::detection(), judge::accuracy(), judge::few_calls()];
    [
        Test::table(
            "lab0a_14_pairs_of_faults",
            "Each pair of faults occurs at each step of a call, and one after the other.",
            tables::pairs,
        )
        .rules(rules()),
        Test::table(
            "lab0a_15_outages",
            "Outages last from 100 ms to five minutes, or follow a long time without faults.",
            tables::outages,
        )
        .rules(rules().into_iter().chain([judge::explanation()]).collect()),
        Test::table(
            "lab0a_16_ten_times",
            "The same fault occurs ten times. Afterwards, the same time limits apply.",
            tables::repetitions,
        )
        .rules(rules()),
    ]
}

fn main() -> ExitCode {
    let mut tests = vec![
        Test::new(
            "lab0a_01_calls",
            "Every server keeps calling every peer, and gets replies.",
            stories::calm,
        )
        .rules(vec![judge::calls(), judge::accuracy()])
        .points(4),
        Test::new(
            "lab0a_02_crash",
            "Two servers crash for good, one of them before its first reply.",
            stories::crash,
        )
        .servers(4)
        .points(4),
        Test::new(
            "lab0a_03_own_events",
            "Before a server suspects a peer, it records an event of your own design about it.",
            stories::crash,
        )
        .servers(4)
        .rules(vec![judge::explanation()])
        .points(3),
        Test::new(
            "lab0a_04_restarts",
            "Servers crash and restart again and again, also while a peer is down.",
            stories::restarts,
        )
        .points(3),
        Test::new(
            "lab0a_05_pause",
            "A server is paused, so calls to it neither succeed nor fail. Later it resumes.",
            stories::pause,
        )
        .points(4),
        Test::new(
            "lab0a_06_slow_peers",
            "Seven of ten servers are paused. The others trust each other, and notice a crash.",
            stories::slow_peers,
        )
        .servers(10)
        .points(4),
        Test::new(
            "lab0a_07_hiccups",
            "Replies take 300 ms, or all calls are lost for 500 ms. Only a crash is suspected.",
            stories::hiccups,
        )
        .points(3),
        Test::new(
            "lab0a_08_late_replies",
            "A server crashes while its replies are on their way. They arrive up to 4.5 s late.",
            stories::late_replies,
        )
        .points(4),
        Test::new(
            "lab0a_09_late_calls",
            "A server crashes. Its calls arrive twice, and up to 4.5 s late.",
            stories::late_calls,
        )
        .points(2),
        Test::new(
            "lab0a_10_few_calls",
            "A server makes at most ten calls per second and peer, also after a failure or a pause.",
            stories::few_calls,
        )
        .points(2),
        Test::new(
            "lab0a_11_adversary",
            "The adversary attacks. Silent servers are suspected, and all are trusted in the end.",
            stories::adversary,
        )
        .servers(4)
        .points(2),
        Test::new(
            "lab0a_12_evidence_rule",
            "Your rule `evidence` accepts two correct detectors, and rejects four faulty ones.",
            specimens::test_evidence,
        )
        .starting(specimens::start)
        .rules(vec![specimens::evidence_verdicts()])
        .points(5),
        Test::new(
            "lab0a_13_completion_rule",
            "Your rule `completion` accepts two correct detectors, and rejects four faulty ones.",
            specimens::test_completion,
        )
        .starting(specimens::start)
        .rules(vec![specimens::completion_verdicts()])
        .points(5),
    ];
    tests.extend(table_tests());
    protocol_sim::offer(&[&stories::SUSPECTS, &specimens::EVIDENCE, &specimens::COMPLETION]);
    protocol_sim::main(lab0a::start, vec![judge::detection(), judge::accuracy()], tests)
}
