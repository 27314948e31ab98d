//! Tracks the functions in which this process has detected an infinite loop.
//!
//! Detecting the first such function costs seconds of CPU time. After that, every run has a much lower limit. A run
//! that exceeds it in a known function counts as an infinite loop; any other run that exceeds it is inconclusive and is
//! repeated with the full limit.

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

/// Returns whether code that was stopped in these functions counts as an infinite loop. It does if the run had the full
/// CPU limit (`whole`), if no looping function is known yet, or if one of these functions is already known to loop. If
/// so, all of these functions are recorded as looping.
pub(crate) fn is_endless(functions: Vec<String>, whole: bool) -> bool {
    let mut known = looping_functions();
    let counts = whole || known.is_empty() || functions.iter().any(|function| known.contains(function));
    if counts {
        known.extend(functions);
    }
    counts
}
