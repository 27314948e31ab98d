//! Turns test results into grades, and stores them.
//!
//! 1. The test results of each submission ([`record`]) are stored in the grades folder ([`store`]).
//! 2. For each student ([`member`]) and part, one submitted version counts ([`attempts`]). If newer
//!    input would lower a grade, the work that counted before still does ([`keep`], [`ledger`]).
//!    Copies of a published solution earn no points ([`released`]).
//! 3. The rubric, late penalties and manual adjustments turn the results into grades
//!    ([`gradebook`]).
//! 4. Whatever is in doubt is left to staff ([`questions`]).

pub mod attempts;
pub mod choices;
pub mod decisions;
pub mod gradebook;
pub mod keep;
pub mod late_days;
pub mod ledger;
pub mod lock;
pub mod lookup;
pub mod member;
pub mod questions;
pub mod record;
pub mod released;
pub mod row;
pub mod run_state;
pub mod store;
mod warnings;
