//! Turns test results into grades, and stores them.
//!
//! `record` defines the results and `store` their files. `gradebook` combines them with the rubric,
//! each `member`'s `attempts`, late days and adjustments, and `summary` and `spreadsheet` write the
//! outcome. `keep` restores the work in the `ledger` if a change would lower points, `released`
//! withholds those of copied solutions, and `questions` lists what staff must decide.

pub mod attempts;
pub mod choices;
pub mod decisions;
pub mod gradebook;
pub mod keep;
pub mod late_days;
pub mod ledger;
pub mod member;
pub mod questions;
pub mod record;
pub mod released;
pub mod row;
pub mod run_state;
pub(crate) mod spreadsheet;
pub mod store;
pub mod summary;
mod warnings;
