//! Formats the results as a table and as JSON.

use crate::measurements::ReplacementLatency;
use crate::speed::Speed;
use crate::{BenchCase, Protocol, Results, Task};
use serde_json::{Value, json};
use std::fmt::Write;

/// Returns the system load: the average number of runnable processes over 1, 5 and 15 minutes.
pub(crate) fn machine_load() -> String {
    let told = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let means: Vec<&str> = told.split_whitespace().take(3).collect();
    let processors = std::thread::available_parallelism().map_or(0, usize::from);
    if means.is_empty() {
        return "unknown".to_owned();
    }
    format!("{} on {processors} processors", means.join(" "))
}

/// Returns the median over all rounds.
fn median<T>(rounds: &[T], number: impl Fn(&T) -> f64) -> f64 {
    let mut all: Vec<f64> = rounds.iter().map(number).collect();
    all.sort_by(f64::total_cmp);
    match all.len() {
        0 => f64::NAN,
        count if count % 2 == 1 => all[count / 2],
        count => f64::midpoint(all[count / 2 - 1], all[count / 2]),
    }
}

/// Returns a table with one row per measurement, with a column for etcd if it was measured.
pub(crate) fn text(us: &Results, them: Option<&Results>) -> String {
    let mut text = String::new();
    let mut line = |cells: [&str; 11]| {
        let [name, cells @ ..] = cells;
        let mut row = format!("{name:<34}");
        for cell in cells {
            row += &format!("{cell:>11}");
        }
        text += row.trim_end();
        text.push('\n');
    };
    let (etcd, ratio) = if them.is_some() { ("etcd", "ratio") } else { ("", "") };
    if !us.speeds.is_empty() {
        line(["", "per second", etcd, ratio, "CPU in µs", etcd, ratio, "p99 in ms", etcd, ratio, "failed"]);
    }
    for (cell, ours) in &us.speeds {
        // etcd is always measured with its own protocol.
        let theirs = them.and_then(|them| them.speeds.get(&BenchCase { protocol: Protocol::Etcd, ..*cell }));
        let (rate, late) = (median(ours, |one| one.per_second), median(ours, |one| one.p99_ms));
        let other = theirs.map(|all| (median(all, |one| one.per_second), median(all, |one| one.p99_ms)));
        let show = |number: Option<f64>, digits: usize| {
            number.map_or_else(String::new, |number| format!("{number:.digits$}"))
        };
        let cpu = |rounds: &Vec<Speed>| {
            Some(median(rounds, |one| one.servers_us.unwrap_or(f64::NAN))).filter(|us| !us.is_nan())
        };
        let (our_cpu, their_cpu) = (cpu(ours), theirs.and_then(cpu));
        let failed: u64 = ours.iter().map(|one| one.failed).sum();
        line([
            &name(cell),
            &format!("{rate:.0}"),
            &show(other.map(|other| other.0), 0),
            &show(other.map(|other| rate / other.0), 1),
            &show(our_cpu, 1),
            &show(their_cpu, 1),
            &their_cpu
                .zip(our_cpu)
                .map_or_else(String::new, |(theirs, ours)| format!("1/{:.1}", theirs / ours)),
            &format!("{late:.2}"),
            &show(other.map(|other| other.1), 2),
            &show(other.map(|other| late / other.1), 2),
            &failed.to_string(),
        ]);
    }
    for (name, results) in [("raftlab", Some(us)), ("etcd", them)] {
        let Some(results) = results else { continue };
        writeln!(text, "\n{name}").expect("writing to a string cannot fail");
        if let Some(crowd) = &results.crowd {
            let used = crowd.processors.map_or("unknown".to_owned(), |used| format!("{:.0} %", used * 100.0));
            writeln!(
                text,
                "  10,000 services renewing every 3 s, and 1,000 watchers on one key: {used} of a CPU across all \
                 servers; memory {}; maximum time for a put to reach all watchers: {:.0} ms",
                memory(crowd.megabytes),
                crowd.heard_ms
            )
            .expect("writing to a string cannot fail");
        }
        if results.failovers.is_empty() {
            continue;
        }
        let silence = median(&results.failovers, |one| one.silence_ms);
        let verdicts: Vec<&str> = results.failovers.iter().map(|one| &*one.history).collect();
        writeln!(
            text,
            "  leader killed: {silence:.0} ms until the next successful operation; {}",
            verdicts.join(", ")
        )
        .expect("writing to a string cannot fail");
        if !results.replaced.is_empty() {
            let longest = |of: fn(&ReplacementLatency) -> f64| median(&results.replaced, of);
            writeln!(
                text,
                "  server replaced: maximum latency {:.0} ms for a follower, {:.0} ms for the leader",
                longest(|one| one.follower_ms),
                longest(|one| one.leader_ms)
            )
            .expect("writing to a string cannot fail");
        }
        if let Some(many) = &results.many {
            writeln!(
                text,
                "  {} keys: written in {:.0} s; memory {}\n  all servers killed: {:.0} ms from restart to \
                 the first write; memory {}",
                many.keys,
                many.seconds,
                memory(many.megabytes),
                many.restart_ms,
                memory(many.megabytes_after)
            )
            .expect("writing to a string cannot fail");
        }
    }
    text
}

fn memory(of: Option<(f64, f64)>) -> String {
    of.map_or("unknown".to_owned(), |(all, own)| format!("{all:.0} MB ({own:.0} without file-backed pages)"))
}

pub(crate) fn name(cell: &BenchCase) -> String {
    let BenchCase { protocol, task, clients } = cell;
    let protocol = match protocol {
        Protocol::Etcd => "",
        Protocol::Own => ", native protocol",
        Protocol::Http => ", HTTP",
    };
    match task {
        Task::Watch => return format!("events to {clients} watchers"),
        Task::Put => "puts",
        Task::Get => "gets",
        Task::Transaction => "transactions",
        Task::Range => "ranges of 1,000 keys",
    }
    .to_owned()
        + &format!(", {clients} client{}{protocol}", if *clients == 1 { "" } else { "s" })
}

/// Returns all results, including per-round results.
pub(crate) fn json(us: &Results, them: Option<&Results>) -> String {
    let side = |results: &Results| -> Value {
        let speeds = results.speeds.iter().map(|(cell, rounds): (&BenchCase, &Vec<Speed>)| {
            json!({
                "protocol": cell.protocol,
                "task": cell.task,
                "clients": cell.clients,
                "per_second": median(rounds, |one| one.per_second),
                "cpu_us": median(rounds, |one| one.servers_us.unwrap_or(f64::NAN)),
                "p99_ms": median(rounds, |one| one.p99_ms),
                "rounds": rounds,
            })
        });
        json!({
            "speeds": speeds.collect::<Vec<_>>(),
            "leader_killed": results.failovers,
            "replaced": results.replaced,
            "many_keys": results.many,
            "crowd": results.crowd,
        })
    };
    let all = json!({ "load": machine_load(), "raftlab": side(us), "etcd": them.map(side) });
    format!("{all:#}\n")
}
