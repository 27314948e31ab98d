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
}

impl Ticker<'_> {
    pub(crate) fn new(interrupted: &AtomicBool) -> Ticker<'_> {
        Ticker { interrupted }
    }

    /// Waits for the next tick, and returns how late it is. The time between two calls says nothing
    /// about the machine, because the caller may have waited for a server.
    pub(crate) fn next(&mut self) -> Result<Duration, RunError> {
        let start = Instant::now();
        thread::sleep(TICK_INTERVAL);
        if self.interrupted.load(Ordering::Relaxed) {
            return Err(RunError::Interrupted);
        }
        Ok(start.elapsed().saturating_sub(TICK_INTERVAL))
    }
}
