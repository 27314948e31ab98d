//! The result of a throughput measurement.

use serde::Serialize;
use std::time::Duration;

/// One round's results for a given operation and number of clients.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Speed {
    pub(crate) per_second: f64,
    pub(crate) p50_ms: f64,
    pub(crate) p99_ms: f64,
    pub(crate) failed: u64,
    /// CPU time of all servers per operation, in microseconds.
    pub(crate) servers_us: Option<f64>,
}

impl Speed {
    /// Summarizes `count` successful operations. There must be at least one latency.
    pub(crate) fn new(
        count: usize,
        time: Duration,
        cpu_seconds: Option<f64>,
        mut latencies_ms: Vec<f64>,
    ) -> Speed {
        latencies_ms.sort_by(f64::total_cmp);
        let percentile = |share: usize| latencies_ms[(latencies_ms.len() - 1) * share / 100];
        Speed {
            per_second: count as f64 / time.as_secs_f64(),
            p50_ms: percentile(50),
            p99_ms: percentile(99),
            failed: 0,
            servers_us: cpu_seconds.map(|seconds| seconds * 1e6 / count as f64),
        }
    }
}
