//! Linux-specific constants and helpers for clocks, futex waits and signals.

use crate::state::STATE;
use libc::{c_int, timespec};

/// The wall-clock time at virtual time 0: 2026-01-01, one day after the simulated machine booted.
const EPOCH: u64 = 1_767_225_600;
pub(crate) const UPTIME: u64 = 86_400;

/// Returns what this thread's wall clock shows at virtual time 0. The limit keeps it in a `time_t`.
pub(crate) fn epoch() -> u64 {
    EPOCH.saturating_add_signed(STATE.with(|state| state.clock_offset.get())).min(1 << 62)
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
