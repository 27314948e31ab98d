//! Hooks that collect metrics for Raft, the state machine and client requests.

use crate::storage::disk_machine::DiskMachine;
use kv_http::metrics::{Kind, Metrics};
use kvclient::protocol::{KvCall, KvOutcome, MAX_OPERATION_BYTES, Request};
use kvserver::{Machine, MachineHooks};
use raft::core::reserved::split_snapshot;
use raft::core::{Change, Index, Snap};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

/// The next snapshot that Raft will deliver, and its machine.
pub(crate) type NextSnapshot = Rc<RefCell<Option<(Snap, DiskMachine)>>>;

/// The metrics and state of the server thread.
pub(crate) struct Meter {
    pub(crate) metrics: Arc<Metrics>,
    /// Whether this server is the leader.
    pub(crate) is_leader: Cell<bool>,
    /// Whether the leader refuses writes because its disk is nearly full.
    pub(crate) leader_disk_full: Cell<bool>,
    /// The last time this server had applied everything that the leader had reported as committed.
    pub(crate) caught_up_at: Cell<Option<Instant>>,
    /// The last index and timestamp of each of this leader's log writes that is still waiting to be applied. Used to
    /// measure commit latency.
    pending_writes: RefCell<VecDeque<(Index, Instant)>>,
}

impl Meter {
    pub(crate) fn new(metrics: Arc<Metrics>) -> Rc<Meter> {
        Rc::new(Meter {
            metrics,
            is_leader: Cell::new(false),
            leader_disk_full: Cell::new(false),
            caught_up_at: Cell::new(None),
            pending_writes: RefCell::default(),
        })
    }

    /// Called when the log has changed.
    pub(crate) fn record_write(&self, change: &Change) {
        let mut written = self.pending_writes.borrow_mut();
        if self.is_leader.get() {
            written.push_back((change.from + change.entries.len() as Index - 1, Instant::now()));
        } else {
            written.clear();
        }
    }

    /// Called when a store entry has been executed.
    pub(crate) fn record_execution(&self, index: Index, kind: Kind, began: Instant) {
        let ended = Instant::now();
        self.metrics.record_apply(kind, ended - began);
        self.record_commit_latency(index, ended);
    }

    fn record_commit_latency(&self, index: Index, now: Instant) {
        let mut written = self.pending_writes.borrow_mut();
        while let Some((last, at)) = written.front().copied()
            && last <= index
        {
            written.pop_front();
            self.metrics.record_commit(now - at);
        }
    }
}

/// Measures the state machine, and restores it from snapshot files.
pub(crate) struct NodeHooks {
    pub(crate) meter: Rc<Meter>,
    pub(crate) ready: NextSnapshot,
}

impl MachineHooks for NodeHooks {
    fn restore(&self, snap: &Snap) -> Machine {
        self.meter.metrics.restores.inc();
        // Raft strips the membership from the data before it delivers a snapshot.
        let ready = self.ready.take().filter(|(ready, _)| {
            (ready.index, ready.term, split_snapshot(&ready.data).1) == (snap.index, snap.term, &snap.data)
        });
        match ready {
            Some((_, DiskMachine::Lab(machine))) => machine,
            Some((_, DiskMachine::New)) => Machine::default(),
            _ => panic!("no server has the snapshot at index {}", snap.index),
        }
    }

    fn execute(&self, machine: &mut Machine, index: Index, request: &Request) -> KvOutcome {
        let began = Instant::now();
        let outcome = match replace_oversized_append(machine, request) {
            Some(instead) => machine.execute(request.op, &instead),
            None => machine.execute(request.op, &request.call),
        };
        let ended = Instant::now();
        self.meter.metrics.record_apply(Kind::from_call(&request.call), ended - began);
        self.meter.record_commit_latency(index, ended);
        outcome
    }
}

/// The error for an append that was replaced because the value would have become too long.
pub(crate) const VALUE_TOO_LONG: &str = "the value would exceed the limit of 1 MiB; append to another key";

/// Whether an append was refused because the value would have become too long.
pub(crate) fn is_too_long(call: &KvCall, outcome: &KvOutcome) -> bool {
    matches!((call, outcome), (KvCall::Append { .. }, KvOutcome::Swapped { swapped: false }))
}

/// If an append would make a value too large for a request, returns a failing compare-and-swap to execute instead. That
/// way all servers behave the same, and the state machine remembers the result for retries.
fn replace_oversized_append(machine: &Machine, request: &Request) -> Option<KvCall> {
    let KvCall::Append { key, value } = &request.call else { return None };
    let held = machine.keys().get(key)?;
    let too_long = key.len() + held.len() + value.len() > MAX_OPERATION_BYTES;
    too_long.then(|| KvCall::Cas { key: key.clone(), from: format!("{held}?"), to: String::new() })
}
