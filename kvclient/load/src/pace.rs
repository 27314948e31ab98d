//! Schedules operations: as soon as a client is free, or at a fixed rate.
//!
//! All clients on all threads share one schedule, so an operation is never delayed while any client
//! is free.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// Timer tolerance. The timer has one-millisecond resolution, so if an idle client wakes up late by
/// at most this much, the delay is attributed to the machine and not counted as latency.
const TIMER_TOLERANCE: Duration = Duration::from_millis(2);

/// Within this time before the end of a run, no new reporting interval starts.
const END_MARGIN: Duration = Duration::from_millis(500);

/// An operation that a client may start now.
pub(crate) struct ScheduledOperation {
    /// Its zero-based number across all clients.
    pub(crate) number: u64,
    /// The time from which its latency is measured.
    pub(crate) due: Instant,
}

/// The schedule of a run.
pub(crate) struct Schedule {
    start: Instant,
    /// The time after which no more operations start.
    end: Option<Instant>,
    /// Nanoseconds between two operations; `None` if the rate is unlimited.
    interval_ns: Option<f64>,
    /// The number of operations started, including the warm-up.
    started_count: AtomicU64,
    /// Maximum number of operations.
    max_operations: u64,
}

impl Schedule {
    pub(crate) fn new(
        start: Instant,
        end: Option<Instant>,
        rate: Option<f64>,
        max_operations: Option<u64>,
    ) -> Schedule {
        let interval_ns = rate.map(|rate| 1e9 / rate);
        Schedule {
            start,
            end,
            interval_ns,
            started_count: AtomicU64::new(0),
            max_operations: max_operations.unwrap_or(u64::MAX),
        }
    }

    /// Returns whether the run ends at or shortly after this time.
    pub(crate) fn is_near_end(&self, time: Instant) -> bool {
        self.end.is_some_and(|end| end < time + END_MARGIN)
    }

    /// Waits until the next operation is due. Returns `None` if the run is over.
    pub(crate) async fn next(&self) -> Option<ScheduledOperation> {
        let number = self.started_count.fetch_add(1, Ordering::Relaxed);
        if number >= self.max_operations {
            return None;
        }

        // Without a rate, the operation starts at once.
        let now = Instant::now();
        let Some(interval_ns) = self.interval_ns else {
            let is_over = self.end.is_some_and(|end| now >= end);
            return if is_over { None } else { Some(ScheduledOperation { number, due: now }) };
        };

        // At a fixed rate, a late operation still counts from the time at which it was due.
        let due = self.start + Duration::from_nanos((number as f64 * interval_ns) as u64);
        if self.end.is_some_and(|end| due >= end) {
            return None;
        }
        if due <= now {
            return Some(ScheduledOperation { number, due });
        }
        sleep_until(due).await;
        Some(ScheduledOperation { number, due: Instant::now().min(due + TIMER_TOLERANCE) })
    }
}
