//! The main loop's timing, and why a run can end early.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// Time limit for the cluster's recovery after the last fault.
pub(crate) const RECOVERY_TIMEOUT: Duration = Duration::from_secs(30);
/// The interval of the main loop.
const TICK_INTERVAL: Duration = Duration::from_millis(10);

/// The reason a run ended without producing a result.
#[derive(Debug)]
pub enum RunError {
    /// The user interrupted the run.
    Interrupted,
    /// Something other than a server failed. The message says what failed and what to do.
    Failed(String),
}

impl From<io::Error> for RunError {
    fn from(error: io::Error) -> RunError {
        RunError::Failed(format!("the run cannot continue: {error}"))
    }
}

/// Paces the main loop, and measures how long this process goes unscheduled.
pub(crate) struct Ticker<'a> {
    interrupted: &'a AtomicBool,
    last_tick: Instant,
    pub(crate) longest_stall: Duration,
}

impl Ticker<'_> {
    pub(crate) fn new(interrupted: &AtomicBool) -> Ticker<'_> {
        Ticker { interrupted, last_tick: Instant::now(), longest_stall: Duration::ZERO }
    }

    pub(crate) fn next(&mut self) -> Result<(), RunError> {
        thread::sleep(TICK_INTERVAL);
        self.longest_stall =
            self.longest_stall.max(self.last_tick.elapsed().saturating_sub(TICK_INTERVAL));
        self.last_tick = Instant::now();
        if self.interrupted.load(Ordering::Relaxed) { Err(RunError::Interrupted) } else { Ok(()) }
    }
}
