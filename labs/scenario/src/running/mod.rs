//! Runs a scenario on a guarded thread, and ends it if it gets stuck.

pub(crate) mod early_end;
pub(crate) mod endless_loops;
pub(crate) mod guarantee;
pub(crate) mod guard;
pub(crate) mod output;
pub(crate) mod panics;
pub(crate) mod platform;
pub(crate) mod rerun;
pub(crate) mod run;
pub(crate) mod student_log;
pub(crate) mod supervisor;
pub(crate) mod thread_errors;
pub(crate) mod thread_plan;
pub(crate) mod watchdog;
pub(crate) mod world;
