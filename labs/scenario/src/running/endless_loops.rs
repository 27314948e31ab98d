//! Tracks the functions in which this process has detected an infinite loop.
//!
//! Detecting the first such function costs seconds of CPU time. After that, every run has a much
//! lower limit. A run that exceeds it in a known function counts as an infinite loop; any other run
//! that exceeds it is inconclusive and is repeated with the full limit.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

static LOOPING_FUNCTIONS: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

fn looping_functions() -> MutexGuard<'static, BTreeSet<String>> {
    LOOPING_FUNCTIONS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns whether any function is known to loop forever.
pub(crate) fn is_any_known() -> bool {
    !looping_functions().is_empty()
}

/// Returns whether code that was stopped in these functions counts as an infinite loop. It does if
/// the run had the full CPU limit (`had_full_limits`), if no looping function is known yet, or if
/// one of these functions is already known to loop. If so, all of these functions are recorded as
/// looping.
pub(crate) fn is_endless(functions: Vec<String>, had_full_limits: bool) -> bool {
    let mut known_functions = looping_functions();
    let is_endless = had_full_limits
        || known_functions.is_empty()
        || functions.iter().any(|function| known_functions.contains(function));
    if is_endless {
        known_functions.extend(functions);
    }
    is_endless
}
