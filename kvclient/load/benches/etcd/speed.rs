//! The result of a throughput measurement.

use serde::Serialize;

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
