//! Connects the lab service's state machine to the server's metrics, snapshot files and size
//! limits.
//!
//! The lab service is the key/value service that students write in lab 3. It knows nothing of these
//! concerns, so the server adds them through hooks.

use crate::storage::disk_machine::{DiskMachine, NextSnapshot, execute_lab_request};
use crate::storage::meter::Meter;
use kv_cluster::protocol::NodeError;
use kv_http::metrics::Kind;
use kvclient::protocol::{KvCall, KvOutcome, Request};
use kvserver::{Machine, MachineHooks};
use raft::core::{Index, Snap};
use std::rc::Rc;
use tokio::time::Instant;

/// Measures the state machine, and restores it from snapshot files.
pub(crate) struct NodeHooks {
    pub(crate) meter: Rc<Meter>,
    pub(crate) next_snapshot: NextSnapshot,
}

impl MachineHooks for NodeHooks {
    fn restore(&self, snap: &Snap) -> Machine {
        self.meter.metrics.restores.inc();
        match self.next_snapshot.take(snap) {
            Some(DiskMachine::Lab(machine)) => machine,
            Some(DiskMachine::New) => Machine::default(),
            _ => panic!("no server has the snapshot at index {}", snap.index),
        }
    }

    fn execute(&self, machine: &mut Machine, index: Index, request: &Request) -> KvOutcome {
        let started_at = Instant::now();
        let outcome = execute_lab_request(machine, request);
        self.meter.record_execution(index, Kind::from_call(&request.call), started_at);
        outcome
    }
}

/// Fails if an append was refused because the value would have become too long.
pub(crate) fn check_append(call: &KvCall, outcome: &KvOutcome) -> Result<(), NodeError> {
    if let (KvCall::Append { .. }, KvOutcome::Swapped { swapped: false }) = (call, outcome) {
        let message = "the value would exceed the limit of 1 MiB; append to another key";
        return Err(NodeError::TooLarge(message.to_owned()));
    }
    Ok(())
}
