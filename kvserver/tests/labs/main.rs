//! The graded tests of labs 1, 3, 5 and 6, in one test binary. `cargo test -p kvserver lab1` runs the tests for a single
//! part.

// The benchmark includes this program as a module.
pub(crate) mod check;
pub(crate) mod client;
pub(crate) mod cluster;
pub(crate) mod faults;
pub(crate) mod harness;
pub(crate) mod kit;
mod lab1;
mod lab3a;
mod lab3b;
mod lab5;
mod lab6;
pub(crate) mod lone;
pub(crate) mod setup;
pub(crate) mod snapshot_history;
pub(crate) mod unanswered;
pub(crate) mod workload;

use std::process::ExitCode;

fn main() -> ExitCode {
    scenario::main_with_scripts(&scenarios(), lab5::with_processes(kit::tests()), lab6::play)
}

/// All scenarios of labs 1, 3, 5 and 6, grouped by part and ordered by difficulty.
fn scenarios() -> Vec<scenario::Scenario> {
    [lab1::scenarios(), lab3a::scenarios(), lab3b::scenarios(), lab5::scenarios(), lab6::scenarios()].concat()
}
