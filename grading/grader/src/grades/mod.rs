//! Turns test results into grades, and stores them.
//!
//! `record` defines the results and `store` their files. `gradebook` combines them with the rubric,
//! each `member`'s `attempts`, late days and adjustments, and `summary` and `spreadsheet` write the
//! outcome.

pub mod attempts;
pub mod choices;
pub mod decisions;
pub mod gradebook;
pub mod late_days;
pub mod member;
pub mod record;
pub mod run_state;
pub(crate) mod spreadsheet;
pub mod store;
pub mod summary;
mod warnings;
