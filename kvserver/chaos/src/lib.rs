//! Real servers under faults, and a checker: `cargo labs chaos`.
//!
//! [`play`] starts `kvserver` processes on this machine, along with clients that read and write. A
//! seeded schedule kills, pauses, isolates and slows down servers. [`Report`] then shows whether
//! any data was lost.
//!
//! ```text
//! seed ─▶ fault (schedule) ─▶ testbed ─▶ servers: processes
//!                               └──────▶ network ─▶ hosts: packets between the servers, or
//!                                                  └▶ relays: bytes between ports, if hosts are unavailable
//! clients ─▶ recording ─▶ judge ◀─ settle: what every server holds at the end
//!                           ├─◀ store_clients: transactions, watches and a lock
//!                           ├─◀ traces of all processes
//!                           └─◀ disaster: what remains after a majority lost its disks
//! ```
//!
//! Invariants
//! - Nothing outlives a run: no process, no port, no network.
//! - Correctness verdicts never depend on wall-clock time.

#![cfg(target_os = "linux")]

mod chart;
mod clients;
mod conditions;
mod copies;
mod disaster;
mod disks;
mod fault;
mod finding;
mod hosts;
mod judge;
mod lesson;
mod loss;
mod missed_writes;
mod network;
mod network_fault;
mod phase;
mod recording;
mod relays;
mod removal;
mod report;
mod run;
mod servers;
mod settle;
mod store_clients;
mod support;
mod testbed;
mod ticker;
mod traces;

pub use chart::draw;
pub use fault::{Kind, PlannedFault, Target, schedule};
pub use finding::Finding;
pub use lesson::{Lesson, Outcome, run_lesson};
pub use report::{FaultImpact, Report};
pub use run::{InjectedFault, MemoryUse, Plan};
pub use support::{check_fault_supported, check_hosts_supported};
pub use ticker::RunError;

// For the tests that need root.
#[doc(hidden)]
pub use {
    conditions::Conditions, disks::SmallDisk, disks::unshare_mounts, hosts::Host, network::Network,
};

use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// Performs a run and checks it. `on_fault` is called at the start of each fault with the time, a
/// description, and the duration in milliseconds. The run is aborted when `interrupted` becomes
/// true.
///
/// # Errors
/// Returns an error if the run is interrupted or cannot be carried out.
pub fn play(
    plan: &Plan,
    interrupted: &AtomicBool,
    on_fault: impl FnMut(Duration, &str, u64),
) -> Result<Report, RunError> {
    run::run(plan, interrupted, on_fault).map(|data| judge::judge(plan, data))
}
