//! Schedules operations: as soon as a client is free, or at a fixed rate.
//!
//! All clients on all threads share one schedule, so an operation is never delayed while any client
//! is free.

use crate::plan::{Length, Plan};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// Timer tolerance. The timer has one-millisecond resolution, so if an idle client wakes up late by
/// at most this much, the delay is attributed to the machine and not counted as latency.
const TIMER_TOLERANCE: Duration = Duration::from_millis(2);

/// Within this time before the end of a run, no new reporting interval starts. For this long after
/// it, operations that are late at a fixed rate may still start.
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
    /// The time after which no more operations are due.
    end: Option<Instant>,
    /// Operations per second; `None` if the rate is unlimited.
    rate: Option<f64>,
    /// The number of operations started, including the warm-up.
    started_count: AtomicU64,
    /// The number of operations that are due during the run, if it is known in advance.
    planned_count: Option<u64>,
}

impl Schedule {
    pub(crate) fn new(start: Instant, plan: &Plan) -> Schedule {
        let (end, planned_count) = match plan.length {
            Length::Time(time) => {
                let time = plan.warm_up + time;
                let count = plan.rate.map(|rate| (rate * time.as_secs_f64()).ceil() as u64);
                (Some(start + time), count)
            }
            Length::Operations(count) => (None, Some(count)),
        };
        Schedule { start, end, rate: plan.rate, started_count: AtomicU64::new(0), planned_count }
    }

    /// Returns the number of planned operations that have not started.
    pub(crate) fn backlog(&self) -> u64 {
        self.planned_count.unwrap_or(0).saturating_sub(self.started_count.load(Ordering::Relaxed))
    }

    /// Returns whether the run ends at or shortly after this time.
    pub(crate) fn is_near_end(&self, time: Instant) -> bool {
        self.end.is_some_and(|end| end < time + END_MARGIN)
    }

    /// Returns when the operation with this number is due; `None` if the rate is unlimited.
    fn due(&self, number: u64) -> Option<Instant> {
        Some(self.start + Duration::from_secs_f64(number as f64 / self.rate?))
    }

    /// Waits until the next operation is due. Returns `None` if the run is over.
    pub(crate) async fn next(&self) -> Option<ScheduledOperation> {
        let now = Instant::now();
        let margin = if self.rate.is_some() { END_MARGIN } else { Duration::ZERO };
        if self.end.is_some_and(|end| now >= end + margin) {
            return None;
        }
        let number = self.started_count.fetch_add(1, Ordering::Relaxed);
        if let Some(count) = self.planned_count
            && number >= count
        {
            // Ending early would overstate the rate.
            sleep_until(self.end.or_else(|| self.due(count))?).await;
            return None;
        }

        // Without a rate, the operation starts at once.
        let Some(due) = self.due(number) else {
            return Some(ScheduledOperation { number, due: now });
        };

        // At a fixed rate, a late operation still counts from the time at which it was due.
        if due <= now {
            return Some(ScheduledOperation { number, due });
        }
        sleep_until(due).await;
        Some(ScheduledOperation { number, due: Instant::now().min(due + TIMER_TOLERANCE) })
    }
}
