//! Fallback for platforms without the GNU C library, where C library functions cannot be
//! overridden. It provides no protection, which [`Guarantee::test`](crate::Guarantee::test)
//! detects.

use std::time::Duration;

/// Monitors a thread from another one. Not supported on this platform.
#[derive(Debug)]
pub struct ThreadMonitor;

impl ThreadMonitor {
    /// Creates a monitor for the current thread, or returns `None` if that is not supported.
    pub fn for_current_thread() -> Option<ThreadMonitor> {
        None
    }

    /// Returns the CPU time that the thread has used.
    pub fn cpu_time(&self) -> Option<Duration> {
        None
    }

    /// Does nothing.
    pub fn stop_loop(&self) {}
}

/// Terminates the program.
pub fn end_program(code: u8) -> ! {
    std::process::exit(i32::from(code))
}

/// Not supported on this platform.
///
/// # Errors
/// Always returns an error.
pub fn fork() -> std::io::Result<bool> {
    Err(std::io::ErrorKind::Unsupported.into())
}

/// Returns false: not supported on this platform.
pub fn confine() -> bool {
    false
}

/// Does nothing.
pub fn divert_output() {}

pub(crate) fn begin() {}

pub(crate) fn end() {}

pub(crate) fn stack_is_full() {}

pub(crate) fn is_getrandom_interposed() -> bool {
    false
}
