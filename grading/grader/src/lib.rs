//! Grades a class: reads untrusted submissions, runs them in a sandbox, and explains each grade.
//!
//! Modules, in processing order:
//! - `intake` finds submissions and extracts the students' files; `people` reads the class list, the rubric and the
//!   adjustments
//! - `kit` contains what submissions are graded against, and `prepared` its one-time build artifacts; `workshop` is a
//!   folder in which submissions are built one after another; `sandbox` isolates compilers and students' programs
//! - `submission` grades one submission (`test_runner` runs its tests, `time_budget` limits their time, `cores` runs
//!   its servers); `session` grades many
//! - `record` and `store` define and store the results; `ceiling` limits the points for code that loses data;
//!   `late_days` calculates late penalties; `regrade` regrades stored submissions; `gradebook` combines everything into
//!   grades, which `summary`, `spreadsheet` and `page` write
//! - `adjust` and `settle` record staff decisions; `decisions` stores the decisions about held submissions
//! - `delivery` exports the grades and the grader; `selftest` runs hostile submissions
//!
//! Invariants: in lab 2 the process that judges a submission contains no student code. In labs 1 and 3 student code
//! cannot access the results. If the kit or the machine fails, the result is *not graded*, never a zero.

#[macro_use]
mod say;

pub mod adjust;
pub mod archive;
mod ceiling;
pub mod checkout;
pub mod class;
pub mod cli;
pub mod cores;
pub mod decisions;
pub mod delivery;
pub mod diff;
pub mod dry_run;
pub mod exam;
pub mod example;
pub mod gradebook;
pub mod intake;
pub mod interview;
pub mod kit;
pub mod late_days;
pub mod locked;
mod naming;
pub mod original_tests;
pub mod page;
pub mod people;
mod planted_bugs;
pub mod prepared;
pub mod record;
pub mod regrade;
pub mod sandbox;
pub mod seeds;
pub mod selftest;
pub mod session;
pub mod settle;
pub mod show;
mod spreadsheet;
pub mod store;
pub mod submission;
pub mod summary;
pub mod test_runner;
pub mod time_budget;
pub mod toolchain;
pub mod workshop;
