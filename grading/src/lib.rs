//! The library behind `cargo kit`, which verifies that the lab tests catch bugs and accept correct
//! solutions.
//!
//! `grading/mutants` contains planted bugs and `grading/variants` contains correct alternatives,
//! each stored as a file of edits to the reference. The results are in `grading/results`, and
//! `grading/POWER.md` summarizes them. `cargo kit generated` also tries every small mutation of the
//! solution that the `mutants` crate can produce.
//!
//! Invariants: the reference passes before anything is compared with it; only the scenarios
//! determine verdicts; a run without a verdict counts as neither caught nor passed. No command
//! changes workspace files other than those it is meant to write, and no verdict depends on a
//! clock.

pub mod apart;
pub mod attempt;
pub mod bench;
pub mod book;
pub mod cli;
pub mod combined;
pub mod corpus;
pub mod costs;
pub mod demos;
pub mod edit;
pub mod explore;
pub mod generated;
pub mod json_lines;
pub mod luck;
pub mod matrix;
pub mod mutants;
pub mod page;
pub mod paper;
pub mod parallel;
pub mod reports;
pub mod results;
pub mod runs;
pub mod shrink;
pub mod steps;
pub mod store;
pub mod update_status;
pub mod variants;
