//! Tests of replicated stores in simulated clusters with faults.

mod cluster;
mod executed_requests;
mod history;
mod leases;
mod watchers;
