//! A point in virtual or real time.
//!
//! Invariants: within one run or process, instants compare and subtract consistently with the
//! clock. Nothing prints the reading of a real clock.

use super::FAR_FUTURE;
use crate::world::current_node;
use std::cell::OnceCell;
use std::fmt;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::sync::OnceLock;
use std::time::Duration;

/// The instant at which a run starts, or at which a real process first reads the clock. It is far
/// from zero, so that code can subtract from it.
const START_OFFSET: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);

/// A point in time: virtual in a simulation, otherwise the reading of the monotonic clock. In a
/// simulation, it is displayed as the time since the start of the run.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instant(Duration);

/// Returns the real instant that corresponds to [`START_OFFSET`].
fn real_start() -> std::time::Instant {
    static START: OnceLock<std::time::Instant> = OnceLock::new();
    *START.get_or_init(|| real::time::Instant::now().into_std())
}

/// Returns what the system clock shows at [`START_OFFSET`]. In a simulation, this is the start of
/// the run. It is stored per thread, because a process-wide value could belong to another run, and
/// because unprotected threads read a real clock.
fn system_start() -> std::time::Instant {
    thread_local! {
        static START: OnceCell<std::time::Instant> = const { OnceCell::new() };
    }
    let Some(node) = current_node() else { return real_start() };
    START.with(|start| {
        *start.get_or_init(|| {
            let elapsed = node.now();
            let now = std::time::Instant::now();
            now.checked_sub(elapsed).unwrap_or(now)
        })
    })
}

impl Instant {
    /// Returns the current instant.
    pub fn now() -> Instant {
        match current_node() {
            Some(node) => Instant(START_OFFSET.saturating_add(node.now())),
            None => {
                // Initialize the start time first, so that it is not later than now.
                real_start();
                Instant::from_std(real::time::Instant::now().into_std())
            }
        }
    }

    /// Returns the time since the start of the run, or zero for an earlier instant.
    pub(super) fn since_start(self) -> Duration {
        self.0.saturating_sub(START_OFFSET)
    }

    /// Converts this instant to a real tokio instant. Anything before the process's first clock
    /// reading maps to an instant in the past.
    pub(super) fn into_real(self) -> real::time::Instant {
        real::time::Instant::from_std(real_start() + self.since_start().min(FAR_FUTURE))
    }

    /// Converts from a `std::time::Instant`.
    pub fn from_std(std: std::time::Instant) -> Instant {
        let start = system_start();
        Instant(match std.checked_duration_since(start) {
            Some(after) => START_OFFSET.saturating_add(after),
            None => START_OFFSET.saturating_sub(start - std),
        })
    }

    /// Converts this instant to a `std::time::Instant`.
    ///
    /// # Panics
    /// Panics if the system clock cannot represent this instant.
    pub fn into_std(self) -> std::time::Instant {
        let start = system_start();
        match self.0.checked_sub(START_OFFSET) {
            Some(after) => start + after,
            None => start - (START_OFFSET - self.0),
        }
    }

    /// Returns the time from `earlier` to this instant, or zero if `earlier` is later.
    pub fn duration_since(&self, earlier: Instant) -> Duration {
        self.0.saturating_sub(earlier.0)
    }

    /// Returns the time from `earlier` to this instant, or `None` if `earlier` is later.
    pub fn checked_duration_since(&self, earlier: Instant) -> Option<Duration> {
        self.0.checked_sub(earlier.0)
    }

    /// Returns the time from `earlier` to this instant, or zero if `earlier` is later.
    pub fn saturating_duration_since(&self, earlier: Instant) -> Duration {
        self.duration_since(earlier)
    }

    /// Returns the time since this instant, or zero if it is in the future.
    pub fn elapsed(&self) -> Duration {
        Instant::now() - *self
    }

    /// Adds a duration. Returns `None` if the result cannot be represented.
    pub fn checked_add(&self, duration: Duration) -> Option<Instant> {
        let sum = self.0.checked_add(duration)?;
        // The system's instants have signed seconds.
        if sum.as_secs() > i64::MAX as u64 { None } else { Some(Instant(sum)) }
    }

    /// Subtracts a duration. Returns `None` if the result cannot be represented.
    pub fn checked_sub(&self, duration: Duration) -> Option<Instant> {
        self.0.checked_sub(duration).map(Instant)
    }
}

impl From<std::time::Instant> for Instant {
    fn from(std: std::time::Instant) -> Instant {
        Instant::from_std(std)
    }
}

impl From<Instant> for std::time::Instant {
    fn from(instant: Instant) -> std::time::Instant {
        instant.into_std()
    }
}

impl Add<Duration> for Instant {
    type Output = Instant;

    fn add(self, duration: Duration) -> Instant {
        self.checked_add(duration).expect("overflow when adding duration to instant")
    }
}

impl AddAssign<Duration> for Instant {
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}

impl Sub for Instant {
    type Output = Duration;

    fn sub(self, earlier: Instant) -> Duration {
        self.duration_since(earlier)
    }
}

impl Sub<Duration> for Instant {
    type Output = Instant;

    fn sub(self, duration: Duration) -> Instant {
        self.checked_sub(duration).expect("overflow when subtracting duration from instant")
    }
}

impl SubAssign<Duration> for Instant {
    fn sub_assign(&mut self, duration: Duration) {
        *self = *self - duration;
    }
}

impl fmt::Debug for Instant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.checked_sub(START_OFFSET) {
            Some(after) => write!(f, "Instant({after:?})"),
            None => write!(f, "Instant(-{:?})", START_OFFSET - self.0),
        }
    }
}
