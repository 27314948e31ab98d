//! Pins a run and its server processes to one CPU.
//!
//! The processes take turns, so a second CPU would not help, and waking one for each step costs
//! more than the step itself. Runs on other threads use the other CPUs.

use nix::sched::{CpuSet, sched_getcpu, sched_setaffinity};
use nix::unistd::Pid;

/// Pins this thread to its current CPU and returns the number of that CPU, or `None` if that is not
/// possible.
pub(super) fn pin_to_current() -> Option<usize> {
    let cpu = sched_getcpu().ok()?;
    let is_pinned = pin_to(cpu);
    if is_pinned { Some(cpu) } else { None }
}

/// Pins this thread to `cpu`. Returns false if that is not permitted; the thread can then run on
/// any CPU, which is merely slower.
pub(super) fn pin_to(cpu: usize) -> bool {
    let mut set = CpuSet::new();
    if set.set(cpu).is_err() {
        return false;
    }
    let this_thread = Pid::from_raw(0);
    sched_setaffinity(this_thread, &set).is_ok()
}
