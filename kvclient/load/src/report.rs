//! The results of a run, as text and JSON.

use crate::plan::{Length, Plan};
use crate::tally::{LatencyHistogram, Outage, Tally};
use crate::work::{KeyDistribution, Kind};
use raftlab_table::{LEFT, RIGHT};
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// Operation latency in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Latency {
    /// The median.
    pub p50_ms: f64,
    /// The 95th percentile.
    pub p95_ms: f64,
    /// The 99th percentile.
    pub p99_ms: f64,
    /// The 99.9th percentile.
    pub p999_ms: f64,
    /// The maximum.
    pub max_ms: f64,
}

impl Latency {
    pub(crate) fn from_histogram(histogram: &LatencyHistogram) -> Latency {
        let quantile_ms = |quantile| histogram.value_at_quantile(quantile) as f64 / 1000.0;
        Latency {
            p50_ms: quantile_ms(0.5),
            p95_ms: quantile_ms(0.95),
            p99_ms: quantile_ms(0.99),
            p999_ms: quantile_ms(0.999),
            max_ms: histogram.max() as f64 / 1000.0,
        }
    }

    /// Returns a row of the report's table.
    fn row(&self, name: &str, operations: u64) -> Vec<String> {
        let times = [self.p50_ms, self.p95_ms, self.p99_ms, self.p999_ms, self.max_ms];
        let times = times.map(|ms| format!("{ms:.2}"));
        [name.to_owned(), with_separators(operations)].into_iter().chain(times).collect()
    }
}

/// The results for an interval of about one second.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Slice {
    /// The start time, in seconds since the measurement began.
    pub from: f64,
    /// The duration in seconds.
    pub seconds: f64,
    /// The number of successful operations.
    pub operations: u64,
    /// The number of failed operations.
    pub failed: u64,
    /// The latency of successful operations.
    pub latency: Latency,
}

impl Slice {
    pub(crate) fn new(from: f64, seconds: f64, tally: &Tally) -> Slice {
        let latencies = tally.all_latencies();
        let operations = latencies.len();
        let failed = tally.failed();
        let latency = Latency::from_histogram(&latencies);
        Slice { from, seconds, operations, failed, latency }
    }

    /// Returns the rate of successful operations per second.
    pub fn per_second(&self) -> f64 {
        self.operations as f64 / self.seconds.max(1e-9)
    }
}

/// The results for one kind of operation.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct KindReport {
    /// The number of successful operations.
    pub operations: u64,
    /// Their latency.
    pub latency: Latency,
}

/// The configuration of a run, as stated in its report.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct RunConfig {
    /// The number of clients.
    pub clients: usize,
    /// Operations per second, or `None` if the rate was unlimited.
    pub rate: Option<f64>,
    /// The kinds of operations, with their weights.
    pub mix: String,
    /// The number of keys.
    pub keys: u64,
    /// The key distribution.
    pub choice: KeyDistribution,
    /// The size of a value in bytes.
    pub value_bytes: usize,
    /// The random seed.
    pub seed: u64,
}

/// The results of a run.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Report {
    /// The configuration.
    pub asked: RunConfig,
    /// The duration of the measurement in seconds, up to the end of the last operation.
    pub seconds: f64,
    /// The number of successful operations.
    pub operations: u64,
    /// The rate of successful operations per second.
    pub per_second: f64,
    /// The number of failed operations.
    pub failed: u64,
    /// The number of errors of each kind.
    pub errors: BTreeMap<String, u64>,
    /// The latency across all operation kinds.
    pub latency: Latency,
    /// The results for each kind of operation.
    pub kinds: BTreeMap<Kind, KindReport>,
    /// The number of compare-and-swap operations that found a different value and changed nothing.
    pub not_swapped: u64,
    /// The longest time without a successful operation, in milliseconds.
    pub longest_silence_ms: f64,
    /// The start of that interval, in seconds since the measurement began.
    pub silence_from: f64,
    /// The results for each second.
    pub slices: Vec<Slice>,
}

impl Report {
    pub(crate) fn new(
        plan: &Plan,
        elapsed: Duration,
        total: &Tally,
        longest_outage: Outage,
        slices: Vec<Slice>,
    ) -> Report {
        let latencies = total.all_latencies();
        let seconds = elapsed.as_secs_f64();
        let mut kinds = BTreeMap::new();
        for (kind, times) in &total.latencies {
            let latency = Latency::from_histogram(times);
            kinds.insert(*kind, KindReport { operations: times.len(), latency });
        }

        Report {
            asked: RunConfig {
                clients: plan.clients,
                rate: plan.rate,
                mix: plan.work.mix.to_string(),
                keys: plan.work.keys,
                choice: plan.work.choice,
                value_bytes: plan.work.value_bytes,
                seed: plan.work.seed,
            },
            seconds,
            operations: latencies.len(),
            per_second: latencies.len() as f64 / seconds.max(1e-9),
            failed: total.failed(),
            errors: total.errors.clone(),
            latency: Latency::from_histogram(&latencies),
            kinds,
            not_swapped: total.not_swapped,
            longest_silence_ms: longest_outage.length.as_secs_f64() * 1e3,
            silence_from: longest_outage.start.as_secs_f64(),
            slices,
        }
    }
}

/// Formats a number with thousands separators.
fn with_separators(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

impl fmt::Display for Slice {
    /// Formats one line of progress.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Latency { p50_ms, p99_ms, max_ms, .. } = self.latency;
        let rate = with_separators(self.per_second().round() as u64);
        write!(f, "{:>5.0} s {rate:>10} op/s", self.from + self.seconds)?;
        write!(f, "   p50 {p50_ms:.2} ms   p99 {p99_ms:.2} ms   max {max_ms:.2} ms")?;
        if self.failed > 0 {
            write!(f, "   {} failed", with_separators(self.failed))
        } else {
            Ok(())
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let clients = if self.asked.clients == 1 { "client" } else { "clients" };
        writeln!(
            f,
            "{} operations in {:.1} s: {} per second, {} {clients}",
            with_separators(self.operations),
            self.seconds,
            with_separators(self.per_second.round() as u64),
            self.asked.clients
        )?;

        let header = ["ms", "count", "50%", "95%", "99%", "99.9%", "max"];
        let mut rows = vec![header.map(str::to_owned).to_vec()];
        for (kind, KindReport { operations, latency }) in &self.kinds {
            rows.push(latency.row(kind.name(), *operations));
        }
        if self.kinds.len() > 1 {
            rows.push(self.latency.row("all", self.operations));
        }
        let columns = [LEFT.at_least(8), RIGHT.at_least(10), RIGHT.at_least(7)];
        write!(f, "\n{}", raftlab_table::render(&columns, &rows))?;

        write!(
            f,
            "\nLongest gap between successful operations: {:.0} ms, starting at {:.2} s.",
            self.longest_silence_ms, self.silence_from
        )?;
        if self.not_swapped > 0 {
            let count = with_separators(self.not_swapped);
            write!(f, "\n{count} cas operations found a different value and changed nothing.")?;
        }
        if self.failed > 0 {
            write!(f, "\n{} operations failed:", with_separators(self.failed))?;
            for (kind, count) in &self.errors {
                write!(f, "\n{:>12}  {kind}", with_separators(*count))?;
            }
        }
        Ok(())
    }
}

impl Plan {
    /// Describes the plan in one line.
    pub fn summary(&self) -> String {
        let length = match self.length {
            Length::Time(time) => format!("for {time:?}"),
            Length::Operations(count) => format!("{} operations", with_separators(count)),
        };
        let pace = match self.rate {
            Some(rate) => format!("{rate} operations per second"),
            None => "unlimited rate".to_owned(),
        };
        let work = &self.work;
        format!(
            "{} {}, {pace}, {length}: {} on {} {}, {}-byte values",
            self.clients,
            if self.clients == 1 { "client" } else { "clients" },
            work.mix,
            with_separators(work.keys),
            if work.keys == 1 { "key" } else { "keys" },
            work.value_bytes
        )
    }
}
