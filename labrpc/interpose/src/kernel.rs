//! Linux-specific constants and helpers for clocks, futex waits and signals.

use crate::state::{STATE, State, Stuck, park_forever};
use libc::{c_int, timespec};

/// What the wall clock shows at virtual time 0: 2026-01-01.
const EPOCH_SECONDS: u64 = 1_767_225_600;
/// What the monotonic clocks show at virtual time 0: one day since the machine booted.
const UPTIME_SECONDS: u64 = 86_400;

/// Reports an error as most C functions do.
pub(crate) fn fail_with(error: c_int) -> c_int {
    errno::set_errno(errno::Errno(error));
    -1
}

/// Returns what this thread's wall clock shows at virtual time 0. The limit keeps it in a `time_t`.
fn epoch() -> u64 {
    EPOCH_SECONDS.saturating_add_signed(STATE.with(|state| state.clock_offset.get())).min(1 << 62)
}

/// Returns what a clock shows, or `None` if this thread sees the real one.
pub(crate) fn virtual_time(clock: libc::clockid_t) -> Option<timespec> {
    let base = match clock {
        libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE => epoch(),
        libc::CLOCK_MONOTONIC | libc::CLOCK_MONOTONIC_COARSE => UPTIME_SECONDS,
        libc::CLOCK_MONOTONIC_RAW | libc::CLOCK_BOOTTIME => UPTIME_SECONDS,
        _ => return None,
    };
    if !STATE.with(|state| state.enabled.get()) {
        return None;
    }
    let now = STATE.with(|state| state.now.get());
    Some(timespec {
        tv_sec: (base + now / 1_000_000_000) as libc::time_t,
        tv_nsec: (now % 1_000_000_000) as libc::c_long,
    })
}

pub(crate) fn forbids_blocking(state: &State) -> bool {
    state.enabled.get() && state.blocking_forbidden.get()
}

/// Handles the signal that stops an infinite loop.
pub(crate) extern "C" fn on_stop(_: c_int) {
    // The report allocates memory, which is impossible inside the allocator. The monitor will send
    // another signal.
    if STATE.with(|state| state.enabled.get() && !state.in_allocator.get()) {
        park_forever(Stuck::Loop);
    }
}

/// A signal that terminates the whole program.
pub(crate) struct FatalSignal {
    pub(crate) number: c_int,
    /// What the code has done, for the report.
    pub(crate) cause: &'static str,
}

const INVALID_ACCESS: &str = "it accesses invalid memory";
const ABORT: &str = "it aborts, for example after a panic in a destructor";
const ARITHMETIC: &str = "it raises an arithmetic exception, such as a division by zero";

pub(crate) const FATAL_SIGNALS: [FatalSignal; 5] = [
    FatalSignal { number: libc::SIGSEGV, cause: INVALID_ACCESS },
    FatalSignal { number: libc::SIGBUS, cause: INVALID_ACCESS },
    FatalSignal { number: libc::SIGABRT, cause: ABORT },
    FatalSignal { number: libc::SIGILL, cause: ABORT },
    FatalSignal { number: libc::SIGFPE, cause: ARITHMETIC },
];

/// Returns the virtual time in nanoseconds at which a futex wait times out. `FUTEX_WAIT` takes a
/// relative timeout; `FUTEX_WAIT_BITSET` takes an absolute time on the clock that the operation
/// selects.
pub(crate) fn futex_deadline(operation: c_int, time: &timespec, now: u64) -> u64 {
    let nanos_since =
        |origin| (time.tv_sec as u64).saturating_sub(origin) * 1_000_000_000 + time.tv_nsec as u64;
    match operation & libc::FUTEX_CMD_MASK {
        libc::FUTEX_WAIT => now.saturating_add(nanos_since(0)),
        _ if operation & libc::FUTEX_CLOCK_REALTIME != 0 => nanos_since(epoch()),
        _ => nanos_since(UPTIME_SECONDS),
    }
}
