//! Formats the results as a table and as JSON.

use crate::speed::Speed;
use crate::{BenchCase, Protocol, Results, Task};
use raftlab_table::{LEFT, RIGHT};
use serde_json::{Value, json};
use std::fmt::Write;

/// Returns the system load: the average number of runnable processes over 1, 5 and 15 minutes.
pub(crate) fn machine_load() -> String {
    let load_average = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let averages: Vec<&str> = load_average.split_whitespace().take(3).collect();
    let processors = std::thread::available_parallelism().map_or(0, usize::from);
    if averages.is_empty() {
        return "unknown".to_owned();
    }
    format!("{} on {processors} processors", averages.join(" "))
}

/// Returns the median over all rounds.
pub(crate) fn median<T>(rounds: &[T], value_of: impl Fn(&T) -> f64) -> f64 {
    let mut values: Vec<f64> = rounds.iter().map(value_of).collect();
    values.sort_by(f64::total_cmp);
    match values.len() {
        0 => f64::NAN,
        count if count % 2 == 1 => values[count / 2],
        count => f64::midpoint(values[count / 2 - 1], values[count / 2]),
    }
}

/// Returns a table with one row per measurement, with a column for etcd if it was measured.
pub(crate) fn text(raftlab: &Results, etcd_results: Option<&Results>) -> String {
    let mut rows = Vec::new();
    let mut add_row = |cells: [&str; 11]| rows.push(cells.map(str::to_owned));
    let (etcd, ratio) = if etcd_results.is_some() { ("etcd", "ratio") } else { ("", "") };
    if !raftlab.speeds.is_empty() {
        add_row([
            "",
            "per second",
            etcd,
            ratio,
            "CPU in µs",
            etcd,
            ratio,
            "p99 in ms",
            etcd,
            ratio,
            "failed",
        ]);
    }
    for (case, speeds) in &raftlab.speeds {
        // etcd is always measured with its own protocol.
        let etcd_speeds = etcd_results
            .and_then(|etcd| etcd.speeds.get(&BenchCase { protocol: Protocol::Etcd, ..*case }));
        let rate = median(speeds, |speed| speed.per_second);
        let p99_ms = median(speeds, |speed| speed.p99_ms);
        let etcd_medians = etcd_speeds.map(|rounds| {
            (median(rounds, |speed| speed.per_second), median(rounds, |speed| speed.p99_ms))
        });
        let show = |number: Option<f64>, digits: usize| {
            number.map_or_else(String::new, |number| format!("{number:.digits$}"))
        };
        let cpu_of = |rounds: &Vec<Speed>| {
            Some(median(rounds, |speed| speed.servers_us.unwrap_or(f64::NAN)))
                .filter(|micros| !micros.is_nan())
        };
        let our_cpu = cpu_of(speeds);
        let their_cpu = etcd_speeds.and_then(cpu_of);
        let failed: u64 = speeds.iter().map(|speed| speed.failed).sum();
        add_row([
            &name(case),
            &format!("{rate:.0}"),
            &show(etcd_medians.map(|etcd_medians| etcd_medians.0), 0),
            &show(etcd_medians.map(|etcd_medians| rate / etcd_medians.0), 1),
            &show(our_cpu, 1),
            &show(their_cpu, 1),
            &their_cpu.zip(our_cpu).map_or_else(String::new, |(etcd_cpu, raftlab_cpu)| {
                format!("1/{:.1}", etcd_cpu / raftlab_cpu)
            }),
            &format!("{p99_ms:.2}"),
            &show(etcd_medians.map(|etcd_medians| etcd_medians.1), 2),
            &show(etcd_medians.map(|etcd_medians| p99_ms / etcd_medians.1), 2),
            &failed.to_string(),
        ]);
    }

    let mut text = raftlab_table::render(&[LEFT.at_least(34), RIGHT.at_least(9)], &rows);
    for (name, results) in [("raftlab", Some(raftlab)), ("etcd", etcd_results)] {
        let Some(results) = results else { continue };
        write_other_results(&mut text, name, results).expect("writing to a string cannot fail");
    }
    text
}

/// Writes the results that are not part of the table.
fn write_other_results(text: &mut String, name: &str, results: &Results) -> std::fmt::Result {
    writeln!(text, "\n{name}")?;
    if let Some(idle_clients) = &results.idle_clients {
        let used = match idle_clients.cpu_usage {
            Some(used) => format!("{:.0} %", used * 100.0),
            None => "unknown".to_owned(),
        };
        writeln!(
            text,
            "  10,000 services renewing every 3 s, and 1,000 watchers on one key: {used} of a CPU \
             across all servers; memory {}; maximum time for a put to reach all watchers: {:.0} ms",
            format_memory(idle_clients.megabytes),
            idle_clients.delivery_ms
        )?;
    }

    if !results.failovers.is_empty() {
        let outage_ms = median(&results.failovers, |failover| failover.outage_ms);
        let verdicts: Vec<&str> =
            results.failovers.iter().map(|failover| &*failover.history).collect();
        writeln!(
            text,
            "  leader killed: {outage_ms:.0} ms until the next successful operation; {}",
            verdicts.join(", ")
        )?;
    }

    if !results.replacements.is_empty() {
        writeln!(
            text,
            "  server replaced: maximum latency {:.0} ms for a follower, {:.0} ms for the leader",
            median(&results.replacements, |cost| cost.follower_ms),
            median(&results.replacements, |cost| cost.leader_ms)
        )?;
    }

    if let Some(large_store) = &results.large_store {
        writeln!(
            text,
            "  {} keys: written in {:.0} s; memory {}\n  all servers killed: {:.0} ms from restart \
             to the first write; memory {}",
            large_store.keys,
            large_store.seconds,
            format_memory(large_store.megabytes),
            large_store.restart_ms,
            format_memory(large_store.megabytes_after)
        )?;
    }
    Ok(())
}

fn format_memory(usage: Option<(f64, f64)>) -> String {
    usage.map_or("unknown".to_owned(), |(total, anonymous)| {
        format!("{total:.0} MB ({anonymous:.0} without file-backed pages)")
    })
}

pub(crate) fn name(case: &BenchCase) -> String {
    let BenchCase { protocol, task, clients } = case;
    let protocol = match protocol {
        Protocol::Etcd => "",
        Protocol::Own => ", native protocol",
        Protocol::Http => ", HTTP",
    };
    match task {
        Task::Watch => return format!("events to {clients} watchers"),
        Task::Lock => "handovers of a lock",
        Task::Put => "puts",
        Task::Get => "gets",
        Task::Transaction => "transactions",
        Task::Range => "ranges of 1,000 keys",
    }
    .to_owned()
        + &format!(", {clients} client{}{protocol}", if *clients == 1 { "" } else { "s" })
}

/// Returns all results, including per-round results.
pub(crate) fn json(raftlab: &Results, etcd: Option<&Results>) -> String {
    let side_json = |results: &Results| -> Value {
        let speeds = results.speeds.iter().map(|(case, rounds): (&BenchCase, &Vec<Speed>)| {
            json!({
                "protocol": case.protocol,
                "task": case.task,
                "clients": case.clients,
                "per_second": median(rounds, |speed| speed.per_second),
                "cpu_us": median(rounds, |speed| speed.servers_us.unwrap_or(f64::NAN)),
                "p99_ms": median(rounds, |speed| speed.p99_ms),
                "rounds": rounds,
            })
        });
        json!({
            "speeds": speeds.collect::<Vec<_>>(),
            "leader_killed": results.failovers,
            "replaced": results.replacements,
            "many_keys": results.large_store,
            "crowd": results.idle_clients,
        })
    };
    let report = json!({ "load": machine_load(), "raftlab": side_json(raftlab), "etcd": etcd.map(side_json) });
    format!("{report:#}\n")
}
