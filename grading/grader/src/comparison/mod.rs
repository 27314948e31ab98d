//! Compares students' code with the reference solution, and with each other's.
//!
//! There are two comparisons. [`Solution::is_copied_in`] can withhold points, so it requires the
//! solution's own names. A [`Fingerprint`] also ignores local names, and only leads to a note.

mod definition;
mod fingerprint;
mod python;
mod python_tokens;
mod rust;
mod rust_tokens;
mod solution;
mod verbatim;

pub use fingerprint::{Fingerprint, Fingerprinter};
pub use solution::Solution;

/// Increment this when fingerprints change, so that the stored ones are calculated again.
pub(crate) const VERSION: u32 = 1;
