//! The tests of lab 0B: `cargo test -p lab0b`.
//!
//! They know nothing about your messages. `world` runs each call of `map` and `reduce` and each
//! file operation, and checks it. `stories` has the tests with seeds, `tables` those without, and
//! `explain` the reports.

mod explain;
mod faults;
mod job;
mod stories;
mod tables;
mod world;

use protocol_sim::{Cluster, Test};
use std::process::ExitCode;

/// Creates a test with a coordinator and so many workers.
fn test<F: Future<Output = ()> + 'static>(
    name: &'static str,
    description: &'static str,
    workers: u8,
    points: u32,
    story: fn(Cluster) -> F,
) -> Test {
    Test::new(name, description, story).servers(workers + 1).points(points)
}

#[rustfmt::skip]
fn main() -> ExitCode {
    let tests = vec![
        test("lab0b_01_one_worker",
            "One worker runs a job. The output equals that of a sequential run.",
            1, 5, stories::one_worker),
        test("lab0b_02_odd_job",
            "A job has an empty input, empty partitions and unusual keys.",
            2, 3, stories::odd_job),
        test("lab0b_03_parallel",
            "At least three of four workers run tasks at once, and none waits long for a task.",
            4, 4, stories::parallel),
        test("lab0b_04_once",
            "Two workers run 25 long tasks. Without a fault, none runs twice.",
            2, 4, stories::once),
        test("lab0b_05_idle_workers",
            "Workers have nothing to do. There are at most 50 calls per second and worker.",
            4, 2, stories::idle_workers),
        test("lab0b_06_atomic_output",
            "An output file is complete from the moment at which it appears.",
            2, 3, stories::atomic_output),
        test("lab0b_07_crash_in_map",
            "Three workers crash for good: in `map`, in a first write, and in a second one.",
            5, 4, stories::crash_in_map),
        test("lab0b_08_crash_in_reduce",
            "Workers crash for good: in `reduce`, in a write, before reporting, and in a cleanup.",
            5, 4, stories::crash_in_reduce),
        test("lab0b_09_restarts",
            "The only worker crashes in every task, and restarts.",
            1, 2, stories::restarts),
        test("lab0b_10_lost_calls",
            "The coordinator is unreachable at times, and many calls and replies are lost.",
            3, 3, stories::lost_calls),
        test("lab0b_11_repeated_calls",
            "Every call arrives twice.",
            3, 3, stories::repeated_calls),
        test("lab0b_12_late_reports",
            "Two workers stall in `map`, and report when the job is reducing. All others crash.",
            5, 3, stories::late_reports),
        test("lab0b_13_late_writer",
            "A worker that was given up resumes, and crashes while it writes a file.",
            3, 3, stories::late_writer),
        test("lab0b_14_twins",
            "Two workers finish the same task at once, and one crashes. Another resumes too late.",
            5, 3, stories::twins),
        test("lab0b_15_coordinator_crash",
            "The coordinator crashes in both phases, and repeats no finished task.",
            2, 4, stories::coordinator_crash),
        test("lab0b_16_everything_crashes",
            "All servers crash at once, again and again.",
            3, 2, stories::everything_crashes),
        test("lab0b_17_adversary",
            "The adversary attacks the coordinator, the workers and the network.",
            3, 3, stories::adversary),
        Test::table("lab0b_18_pairs_of_faults",
            "Each pair of faults occurs at each step of a task, and in consecutive tasks.",
            tables::pairs),
        Test::table("lab0b_19_overlapping_attempts",
            "A stalled worker resumes at each step of a later attempt, also after a restart.",
            tables::overlaps),
        Test::table("lab0b_20_outages",
            "Outages last from 100 ms to five minutes. Afterwards, the job finishes.",
            tables::outages),
        Test::table("lab0b_21_ten_times",
            "The same fault occurs ten times, in one task or on one worker.",
            tables::repetitions),
        Test::table("lab0b_22_recovery",
            "The coordinator crashes at each write to its disk, after each phase, and repeatedly.",
            tables::recoveries),
    ];
    protocol_sim::main(lab0b::start, Vec::new(), tests)
}
