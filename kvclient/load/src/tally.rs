//! Counts operation results and tracks the longest gap between successes.

use crate::work::Kind;
use hdrhistogram::Histogram;
use raftlab_types::KvOutcome;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// Latencies in microseconds, to three significant digits.
pub(crate) type LatencyHistogram = Histogram<u64>;

pub(crate) fn new_histogram() -> LatencyHistogram {
    Histogram::new(3).expect("three significant digits is a valid precision")
}

/// The operations that completed during one interval of the run.
#[derive(Default)]
pub(crate) struct Tally {
    /// The latencies of successful operations.
    pub(crate) latencies: BTreeMap<Kind, LatencyHistogram>,
    /// The number of compare-and-swap operations that found a different value. They count as
    /// successful.
    pub(crate) not_swapped: u64,
    /// The number of failed operations for each kind of error.
    pub(crate) errors: BTreeMap<String, u64>,
}

impl Tally {
    pub(crate) fn record_success(&mut self, kind: Kind, outcome: &KvOutcome, latency: Duration) {
        if *outcome == (KvOutcome::Swapped { swapped: false }) {
            self.not_swapped += 1;
        }
        // The fallback is only used for latencies of more than a thousand years.
        let micros = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX >> 8);
        self.latencies
            .entry(kind)
            .or_insert_with(new_histogram)
            .record(micros.max(1))
            .expect("the histogram resizes automatically");
    }

    pub(crate) fn record_error(&mut self, kind: &str) {
        *self.errors.entry(kind.to_owned()).or_default() += 1;
    }

    pub(crate) fn add(&mut self, other: Tally) {
        for (kind, latencies) in other.latencies {
            // Both histograms have the same precision and resize automatically.
            let histogram = self.latencies.entry(kind).or_insert_with(new_histogram);
            histogram.add(latencies).expect("resizable histograms can be added");
        }
        self.not_swapped += other.not_swapped;
        for (kind, count) in other.errors {
            *self.errors.entry(kind).or_default() += count;
        }
    }

    /// Returns the combined latencies of all operation kinds.
    pub(crate) fn all_latencies(&self) -> LatencyHistogram {
        let mut histogram = new_histogram();
        for latencies in self.latencies.values() {
            histogram.add(latencies).expect("resizable histograms can be added");
        }
        histogram
    }

    pub(crate) fn failed(&self) -> u64 {
        self.errors.values().sum()
    }
}

/// A period during which no client operation succeeded.
#[derive(Clone, Copy, Default)]
pub(crate) struct Outage {
    /// When it began, from the end of the warm-up.
    pub(crate) start: Duration,
    pub(crate) length: Duration,
}

/// Tracks the longest period during which no client operation succeeded.
#[derive(Default)]
pub(crate) struct OutageTracker {
    /// The time of the last success, in nanoseconds from the end of the warm-up.
    last_success_ns: AtomicU64,
    /// A copy of the longest interval so far, so that most successes do not need the lock.
    longest_ns: AtomicU64,
    longest: Mutex<Outage>,
}

impl OutageTracker {
    /// Records a success or the end of the run, `elapsed` after the warm-up.
    pub(crate) fn end_gap(&self, elapsed: Duration) {
        let end_ns = nanos(elapsed);
        let start_ns = self.last_success_ns.fetch_max(end_ns, Ordering::Relaxed);
        let length_ns = end_ns.saturating_sub(start_ns);
        if length_ns <= self.longest_ns.load(Ordering::Relaxed) {
            return;
        }

        // Compare again under the lock, because another thread may have recorded a longer gap.
        let length = Duration::from_nanos(length_ns);
        let mut longest = self.longest.lock().unwrap_or_else(PoisonError::into_inner);
        if length > longest.length {
            *longest = Outage { start: Duration::from_nanos(start_ns), length };
            self.longest_ns.store(length_ns, Ordering::Relaxed);
        }
    }

    /// Returns the longest interval so far.
    pub(crate) fn longest(&self) -> Outage {
        *self.longest.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}
