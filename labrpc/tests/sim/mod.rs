//! Tests of the simulated world with a service that is unrelated to Raft.

mod disks;
mod echo;
mod endings;
mod links;
mod nodes;
mod plans;
mod seeds;

pub(crate) use echo::{call, run, run_with_outcome, s, start_echo_cluster};
