//! Fault-injection tests for replicated stores in simulated clusters.

mod cluster;
mod executed_requests;
mod history;
mod leases;
mod messages;
mod snapshots;
mod users;
mod watchers;
