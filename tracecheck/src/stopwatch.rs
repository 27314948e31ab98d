//! Real processes record the time since 1970, but readers want the time since the run's start.

use crate::is_from_real_cluster;
use tracecheck_schema::Record;

/// Measures a real run's time from its first record. Simulated times stay as they are.
#[derive(Clone, Copy, Debug, Default)]
pub struct Stopwatch {
    start: Option<u64>,
}

impl Stopwatch {
    /// Converts the time of the next record. A time before the start, from a clock that is behind,
    /// becomes 0.
    pub fn convert(&mut self, mut record: Record) -> Record {
        if is_from_real_cluster(&record) {
            let start = *self.start.get_or_insert(record.t_ns);
            record.t_ns = record.t_ns.saturating_sub(start);
        }
        record
    }

    /// Converts a time that a user has given, if it is so large that it must count from 1970.
    pub fn since_start(&self, ns: u64) -> u64 {
        // No run lasts for half of the time since 1970.
        match self.start {
            Some(start) if ns > start / 2 => ns.saturating_sub(start),
            _ => ns,
        }
    }

    /// Whether the records so far come from real processes.
    pub fn is_real(&self) -> bool {
        self.start.is_some()
    }
}
