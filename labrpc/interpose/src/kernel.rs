//! Linux-specific constants and helpers for clocks, futex waits and signals.

use crate::state::{STATE, State, Stuck, park_forever};
use libc::{c_int, timespec};

/// The wall-clock time at virtual time 0: 2026-01-01, one day after the simulated machine booted.
const EPOCH: u64 = 1_767_225_600;
const UPTIME: u64 = 86_400;

/// Returns what this thread's wall clock shows at virtual time 0. The limit keeps it in a `time_t`.
fn epoch() -> u64 {
    EPOCH.saturating_add_signed(STATE.with(|state| state.clock_offset.get())).min(1 << 62)
}

/// Returns what a clock shows, or `None` if this thread sees the real one.
pub(crate) fn virtual_time(clock: libc::clockid_t) -> Option<timespec> {
    let base = match clock {
        libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE => epoch(),
        libc::CLOCK_MONOTONIC | libc::CLOCK_MONOTONIC_COARSE => UPTIME,
        libc::CLOCK_MONOTONIC_RAW | libc::CLOCK_BOOTTIME => UPTIME,
        _ => return None,
    };
    let now = STATE.with(|state| state.enabled.get().then(|| state.now.get()))?;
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

/// Signals that terminate the whole program, each with a description of its cause.
pub(crate) const FATAL_SIGNALS: [(c_int, &str); 5] = [
    (libc::SIGSEGV, "it accesses invalid memory"),
    (libc::SIGBUS, "it accesses invalid memory"),
    (libc::SIGABRT, "it aborts, for example after a panic in a destructor"),
    (libc::SIGILL, "it aborts, for example after a panic in a destructor"),
    (libc::SIGFPE, "it raises an arithmetic exception, such as a division by zero"),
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
        _ => nanos_since(UPTIME),
    }
}
