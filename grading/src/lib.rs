//! The library behind `cargo kit`, which verifies that the labs' tests find bugs and accept correct solutions.
//!
//! `grading/mutants` contains planted bugs and `grading/variants` correct alternatives, each as a file with edits to
//! the reference. The results are in `grading/results`, and `grading/POWER.md` summarizes them. `cargo kit generated`
//! also tries every small change to the solution that the crate `mutants` can make.
//!
//! Invariants: the reference passes before anything is compared with it; only the scenarios determine verdicts; a run
//! without a verdict counts as neither found nor passed. No command changes workspace files other than those it is
//! meant to write, and no verdict depends on a clock.

pub mod attempt;
pub mod bench;
pub mod book;
pub mod cli;
pub mod combined;
pub mod corpus;
pub mod demos;
pub mod edit;
pub mod explore;
pub mod generated;
pub mod json_lines;
pub mod matrix;
pub mod mutants;
pub mod page;
pub mod parallel;
pub mod reports;
pub mod results;
pub mod shrink;
pub mod update_status;
pub mod variants;
