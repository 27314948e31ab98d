//! Builds submissions and runs their tests.
//!
//! `kit` contains what submissions are graded against, and `prepared` its one-time build artifacts.
//! A `workshop` is a folder in which submissions are built one after another. `submission` grades
//! one submission, and `session` many.

pub mod cores;
mod dropped;
pub mod hidden;
pub mod kit;
pub mod original_tests;
pub mod prepared;
pub(crate) mod python;
pub(crate) mod replay;
mod results;
pub mod seeds;
pub mod session;
pub mod stand_in;
pub mod submission;
pub mod test_runner;
pub mod time_budget;
pub mod toolchain;
pub mod update;
mod version;
pub mod workshop;
