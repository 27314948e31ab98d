//! Linearizability: checks whether the operations of a history have an order that respects real
//! time and explains all results. [`formats`] reads histories from files;
//! [`tracecheck_judge::linear`] describes the algorithms.

pub mod formats;

pub use tracecheck_judge::linear::*;
