//! The tests of the lab on locks: `cargo test -p locks`.
//!
//! They know nothing about your messages. `world` runs the jobs and the counters, and `judge` checks
//! each access. `stories` has the tests with seeds, `tables` those without, and `explain` the
//! reports.

mod calls;
mod explain;
mod faults;
mod judge;
mod rules;
mod stories;
mod tables;
mod world;

use protocol_sim::{Cluster, Row, Test};
use std::process::ExitCode;

/// The lock server and three workers.
const SERVERS: u8 = 4;

fn test<F: Future<Output = ()> + 'static>(
    name: &'static str,
    description: &'static str,
    points: u32,
    story: fn(Cluster) -> F,
) -> Test {
    Test::new(name, description, story).servers(SERVERS).points(points)
}

fn table(name: &'static str, description: &'static str, rows: fn() -> Vec<Row>) -> Test {
    Test::table(name, description, rows).servers(SERVERS)
}

#[rustfmt::skip]
fn main() -> ExitCode {
    let tests = vec![
        test("locks_01_one_worker",
            "One worker does five jobs.",
            2, stories::one_worker).servers(2),
        test("locks_02_contention",
            "Three workers want the same lock at once. Only one at a time uses the counter.",
            4, stories::contention),
        test("locks_03_two_counters",
            "A worker that holds one counter's lock does not hold up the other counter.",
            2, stories::two_counters),
        test("locks_04_lost_messages",
            "Messages are lost or delayed when a worker asks, gets its turn, or releases.",
            4, stories::lost_messages),
        test("locks_05_late_copies",
            "Half of all requests arrive again, up to 4 s later.",
            4, stories::late_copies),
        test("locks_06_crashed_holder",
            "A holder crashes for good. The next worker gets the lock within 5 s.",
            4, stories::crashed_holder),
        test("locks_07_long_writes",
            "A write takes over a minute, and the next ones 7 s. Each holder keeps its lock.",
            4, stories::long_writes),
        test("locks_08_hiccups",
            "A holder is out of touch for 1 s, or one message is late. It keeps its lock.",
            3, stories::hiccups),
        test("locks_09_crashed_waiters",
            "A holder and a waiter restart. Then a waiter crashes for good.",
            3, stories::crashed_waiters),
        test("locks_10_fairness",
            "Four workers want the lock again as soon as they have released it. None starves.",
            3, stories::fairness).servers(5),
        test("locks_11_few_calls",
            "The number of calls stays low while they fail, and after many jobs.",
            2, stories::few_calls),
        test("locks_12_paused_holder",
            "A holder is paused until another worker has updated the counter. No update is lost.",
            4, stories::paused_holder),
        test("locks_13_former_holder",
            "A worker that has lost its lock comes back. It does not disturb the new holder.",
            3, stories::former_holder),
        test("locks_14_server_restarts",
            "The lock server restarts. Holders keep their locks, and tokens keep growing.",
            5, stories::server_restarts),
        test("locks_15_wrong_clocks",
            "The wall clocks of a worker and of the lock server jump by an hour.",
            2, stories::wrong_clocks),
        test("locks_16_adversary",
            "The adversary attacks. No update is lost, and the jobs go on afterwards.",
            3, stories::adversary),
        test("locks_17_granted_first_rule",
            "Your rule `granted_first` accepts your run, and rejects it without one grant.",
            4, rules::grant_story).rules(vec![rules::grant_verdicts()]),
        test("locks_18_grants_end_rule",
            "Your rule `grants_end` accepts your run, and rejects it if one grant never ends.",
            4, rules::crash_story).rules(vec![rules::crash_verdicts()]),
        table("locks_19_single_messages",
            "At each step of a job, each of the next messages is lost, or 7 s late.",
            tables::single_messages),
        table("locks_20_copies_of_each_method",
            "Copies of each method's calls arrive after their job, also after a restart.",
            tables::late_copies),
        table("locks_21_outages_at_each_step",
            "A worker or the lock server fails at each message of a grant and of a release.",
            tables::outages_at_each_step),
        table("locks_22_outage_lengths",
            "Each kind of outage lasts from 1 s to two minutes. Some occur ten times.",
            tables::outage_lengths),
    ];
    protocol_sim::offer(&[&rules::GRANTED_FIRST, &rules::GRANTS_END]);
    protocol_sim::main(locks::start, Vec::new(), tests)
}
