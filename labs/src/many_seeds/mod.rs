//! `cargo labs soak` and `cargo labs stress`: run many scenarios over many seeds, in batches, so
//! that an interrupted command can be resumed.
//!
//! `soak` shows that correct code never fails, and totals what its runs exercised. `stress` finds
//! failures, and shrinks one run for each cause. They share the code that runs the batches, saves
//! progress and groups the failures.
//!
//! Both run copies of the programs that `cargo test` builds, with overflow checks and debug
//! assertions, so that anything that fails in `cargo test` also fails here. `--optimized` keeps
//! these checks. Saved progress is tied to the exact binaries, so results from different code are
//! never mixed. Rejected: the release profile, which lacks the checks; and optimized builds by
//! default, because they take minutes.
//!
//! Failures are grouped by cause across scenarios, because one bug often makes many scenarios fail.
//! The grouping compares only symptoms, so one bug may show up as two groups, and one group may
//! contain two bugs. If the program crashes, `stress` lists that run as not judged and continues.
//!
//! Every run is counted exactly once, no matter how often the command is interrupted. The report is
//! written only when all runs are done.

mod bar;
mod groups;
mod progress;
mod session;
pub mod soak;
pub mod stress;
mod text;
mod totals;

pub use groups::{Group, group_by_cause};
pub use progress::{Batch, Identity, Progress, ScenarioProgress};
pub(crate) use session::{Options, Session};
pub use totals::{Failures, SmallestRun, TimeSpent, Totals};
