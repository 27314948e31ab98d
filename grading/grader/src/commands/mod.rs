//! One file for each command of `cargo grade`. Larger commands have their own folders: `delivery`,
//! `exam`, `interview` and `selftest`.

pub mod adjust;
pub mod archive;
pub mod checkout;
pub mod choose;
pub mod class;
pub mod clone;
pub mod course_files;
pub mod diff;
pub mod doctor;
pub mod dry_run;
pub mod example;
pub mod graded_code;
pub mod import;
pub mod locked;
pub mod publish;
pub mod regrade;
pub mod release;
pub mod settle;
pub mod show;
mod time_left;
