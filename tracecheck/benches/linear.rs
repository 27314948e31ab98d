//! Benchmarks the linearizability checker: `cargo bench -p tracecheck --bench linear [-- zones
//! searches open]`.
//!
//! Each timing is the CPU time of the check alone, best of three runs. Memory is the peak usage of
//! the process during the check, including the history.

#[path = "../tests/linear/maker.rs"]
mod maker;

use maker::{Plan, generate, history};
use std::time::{Duration, Instant};
use tracecheck::linear::{Budget, History, Verdict, check};

const GET_PUT: Plan = Plan {
    clients: 20,
    operations: 0,
    keys: 100,
    mix: [1, 1, 0, 0, 0],
    values: 0,
    unknown_rate: 0,
    max_unknown: 0,
    error_rate: 0,
};

/// A budget for the verdict alone, without minimizing the set of operations that shows a violation.
const VERDICT_ONLY: Budget = Budget { steps: 10_000_000, depth_first: Some(500), explaining: 0 };

/// Returns this thread's CPU time, which excludes time spent in other processes.
#[cfg(unix)]
fn now(_: Instant) -> Duration {
    let id = nix::time::ClockId::CLOCK_THREAD_CPUTIME_ID;
    nix::time::clock_gettime(id).expect("every thread has a CPU clock").into()
}

/// Returns the elapsed time, on systems without a CPU clock.
#[cfg(not(unix))]
fn now(start: Instant) -> Duration {
    start.elapsed()
}

/// Returns the best of three timings, and the verdict.
fn time(history: &History) -> (Duration, Verdict) {
    reset_peak_memory();
    let measure = || {
        let clock = Instant::now();
        let start = now(clock);
        let verdict = check(history, VERDICT_ONLY);
        (now(clock).saturating_sub(start), verdict)
    };
    let mut best = measure();
    for _ in 0..2 {
        let (elapsed, verdict) = measure();
        assert_eq!(verdict, best.1, "the verdict must depend only on the history");
        best.0 = best.0.min(elapsed);
    }
    best
}

/// Resets the peak memory that the system reports, if possible.
fn reset_peak_memory() {
    let _ = std::fs::write("/proc/self/clear_refs", "5");
}

/// Returns this process's peak memory usage since the last reset, in MB, or 0 if the system does
/// not report it.
fn peak_memory_mb() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok()).unwrap_or(0) / 1000
}

fn verdict_label(verdict: &Verdict) -> &'static str {
    match verdict {
        Verdict::Linearizable { .. } => "linearizable",
        Verdict::Violation(_) => "VIOLATION",
        Verdict::Unknown(_) => "unknown",
    }
}

fn report(name: &str, operations: usize, (elapsed, verdict): &(Duration, Verdict)) {
    let rate = operations as f64 / elapsed.as_secs_f64() / 1e6;
    println!(
        "{name:<52}{:>9.2} ms {rate:>8.3} M op/s  {} (peak {} MB)",
        elapsed.as_secs_f64() * 1e3,
        verdict_label(verdict),
        peak_memory_mb()
    );
}

fn bench_zones() {
    for operations in [10_000, 100_000, 1_000_000] {
        let history = history(&generate(Plan { operations, ..GET_PUT }, 1));
        report(
            &format!("get/put, unique values, 100 keys, {operations}"),
            operations,
            &time(&history),
        );
    }
}

fn bench_searches() {
    for clients in [5, 15, 50] {
        for (name, mix, values) in [
            ("cas of 5 values", [2, 1, 0, 2, 0], 5),
            ("cas of unique values", [2, 1, 0, 2, 0], 0),
            ("append", [1, 0, 1, 0, 0], 0),
            ("all kinds of operations", [4, 1, 4, 2, 1], 0),
        ] {
            let operations = 10_000;
            for keys in [1, 10] {
                let history = history(&generate(
                    Plan { clients, operations, keys, mix, values, ..GET_PUT },
                    1,
                ));
                let name = format!("{name}, {clients} clients, {operations} on {keys} keys");
                report(&name, operations, &time(&history));
            }
        }
    }
}

/// Benchmarks histories of 100 operations on one key, some with unknown outcomes.
fn bench_open_operations() {
    const COUNT: u64 = 500;
    for (name, values) in [("unique values", 0), ("5 values", 5)] {
        for (kind, mix) in
            [("get/put", [1, 1, 0, 0, 0]), ("cas", [2, 1, 0, 2, 0]), ("append", [2, 1, 4, 0, 0])]
        {
            for error_rate in [0, 20] {
                let mut decided_count = 0;
                let mut invalid = 0;
                let mut max_elapsed = Duration::ZERO;
                for seed in 0..COUNT {
                    let plan = Plan {
                        clients: 10,
                        operations: 100,
                        keys: 1,
                        mix,
                        values,
                        unknown_rate: 300,
                        max_unknown: 20,
                        error_rate,
                    };
                    let history = history(&generate(plan, seed));
                    let clock = Instant::now();
                    let start = now(clock);
                    let verdict = check(&history, VERDICT_ONLY);
                    let elapsed = now(clock).saturating_sub(start);
                    max_elapsed = max_elapsed.max(elapsed);
                    invalid += u64::from(matches!(verdict, Verdict::Violation(_)));
                    decided_count += u64::from(
                        elapsed < Duration::from_millis(20)
                            && !matches!(verdict, Verdict::Unknown(_)),
                    );
                }
                println!(
                    "100 operations, 20 open, {kind}, {name}, {}: {:.1} % decided within 20 ms, \
                     {invalid} violations, longest {:.1} ms",
                    if error_rate > 0 { "with wrong results" } else { "correct" },
                    100.0 * decided_count as f64 / COUNT as f64,
                    max_elapsed.as_secs_f64() * 1e3
                );
            }
        }
    }
}

fn main() {
    let filters: Vec<String> =
        std::env::args().skip(1).filter(|argument| !argument.starts_with('-')).collect();
    for (name, bench) in [
        ("zones", bench_zones as fn()),
        ("searches", bench_searches),
        ("open", bench_open_operations),
    ] {
        if filters.is_empty() || filters.iter().any(|other| other == name) {
            bench();
        }
    }
}
