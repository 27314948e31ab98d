//! Turns test results into grades, and stores them.
//!
//! 1. A run records whose submission counts for each student and part ([`member`], `assignment`),
//!    and tests the newest version and the others that may count ([`candidates`], [`earlier`]). The
//!    results ([`record`], [`attempts`]) are stored in the grades folder ([`store`]).
//! 2. [`term`] calculates the grades ([`gradebook`]) from those records alone. `selection` finds
//!    the versions with the best total after caps and penalties ([`late_days`]). Copies of a
//!    published solution earn no points ([`released`]).
//! 3. If newer input would lower a grade, the work that counted before still does ([`keep`],
//!    [`ledger`]).
//! 4. Whatever is in doubt is left to staff ([`questions`]).

mod actions;
mod assignment;
pub mod attempts;
pub mod backdated;
pub mod candidates;
pub mod choices;
pub mod decisions;
pub mod earlier;
pub mod equal_parts;
pub mod gradebook;
pub mod keep;
pub mod late_days;
pub mod ledger;
pub mod lock;
pub mod lookup;
pub mod maxima;
pub mod member;
pub mod questions;
pub(crate) mod readings;
pub mod record;
pub mod released;
pub mod row;
pub mod run_notes;
pub mod run_state;
mod selection;
pub(crate) mod stale_times;
pub mod store;
pub mod term;
pub mod versions;
mod warnings;
