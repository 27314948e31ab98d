//! Sleeping, deadlines and intervals, in virtual or real time. See tokio's documentation.
//!
//! Invariant: in a simulation, the only clock is [`Node::now`](crate::world::Node::now).

pub mod error;
mod instant;
mod interval;
mod sleep;
mod timeout;

pub use instant::Instant;
pub use interval::{Interval, interval, interval_at};
pub use real::time::MissedTickBehavior;
pub use sleep::{Sleep, sleep, sleep_until};
pub use std::time::Duration;
pub use timeout::{Timeout, timeout, timeout_at};

/// Longer durations are shortened to this one, as in tokio, so that no deadline overflows.
const FAR_FUTURE: Duration = Duration::from_secs(30 * 365 * 24 * 60 * 60);
