//! The operations invoked on clients, and the log entries that contain them.
//!
//! Rules use this to connect what a server records about an operation with what the client asked
//! for, and with the commit of its log entry.

use crate::order::Order;
use raftlab_types::sorted::SortedMap;
use rustc_hash::{FxHashMap, FxHashSet};
use tracecheck_schema::{Event, Index, KitEvent, KvCall, KvOutcome, Node, Op, Record, Stamp};

/// An Invoke record.
#[derive(Clone, Debug)]
pub(crate) struct Invocation {
    pub(crate) at: Stamp,
    pub(crate) call: KvCall,
}

/// A PutResult or GetResult record.
#[derive(Clone, Debug)]
pub(crate) struct RecordedResponse {
    pub(crate) at: Stamp,
    pub(crate) outcome: KvOutcome,
}

/// A log entry that a server has executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ExecutedEntry {
    pub(crate) index: Index,
    /// The digest of the entry's operation.
    pub(crate) operation: u64,
}

/// The last operation invoked on a client.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LastOperation {
    pub(crate) op: Op,
    pub(crate) invoked_at: Stamp,
    /// Its Return record.
    pub(crate) returned: Option<Stamp>,
}

/// All client operations, as recorded by the clients. The hash maps are never iterated, so their
/// order does not matter.
#[derive(Clone, Debug, Default)]
pub(crate) struct Clients {
    invoked: FxHashMap<Op, Invocation>,
    last_operations: SortedMap<u32, LastOperation>,
    /// The entries executed for each operation.
    entries: FxHashMap<Op, Vec<ExecutedEntry>>,
    /// The keys that a real server has changed for requests without a traced operation. Their
    /// values cannot be predicted from the trace.
    opaque_keys: FxHashSet<String>,
    /// The highest index of `entries`.
    pub(crate) last_executed: Index,
}

impl Clients {
    /// Notes invocations, returns and executions. The store reports its executions as `Logged`
    /// events. Those count only if the run `is_real`, because simulated code can log anything.
    #[inline]
    pub(super) fn observe(&mut self, record: &Record, is_real: bool) {
        match &record.event {
            Event::Invoke { op, call } if is_client(record.at.node, *op) => {
                self.last_operations.insert(
                    op.client_id,
                    LastOperation { op: *op, invoked_at: record.at, returned: None },
                );
                self.invoked
                    .entry(*op)
                    .or_insert_with(|| Invocation { at: record.at, call: KvCall::clone(call) });
            }
            Event::Return { op, .. } => {
                if let Some(last_op) = self.last_operations.get_mut(&op.client_id)
                    && last_op.op == *op
                {
                    last_op.returned.get_or_insert(record.at);
                }
            }
            Event::Executed { index, operation, op, .. } => self.add_entry(*op, *index, *operation),
            Event::Logged { .. } if is_real => match KitEvent::decode(&record.event) {
                Some(KitEvent::WriteExecuted { op, index, operation }) => {
                    self.add_entry(op, index, operation);
                }
                Some(KitEvent::KeyChanged { key }) => {
                    self.opaque_keys.insert(key);
                }
                _ => {}
            },
            _ => {}
        }
    }

    fn add_entry(&mut self, op: Op, index: Index, operation: u64) {
        let entries = self.entries.entry(op).or_default();
        let entry = ExecutedEntry { index, operation };
        if !entries.contains(&entry) {
            entries.push(entry);
            self.last_executed = self.last_executed.max(index);
        }
    }

    /// Whether the key has had a value that the trace does not show.
    pub(crate) fn is_opaque(&self, key: &str) -> bool {
        self.opaque_keys.contains(key)
    }

    /// Returns the first Invoke of an operation.
    pub(crate) fn invocation(&self, op: Op) -> Option<&Invocation> {
        self.invoked.get(&op)
    }

    pub(crate) fn last_operation(&self, client: u32) -> Option<LastOperation> {
        self.last_operations.get(&client).copied()
    }

    /// Returns the entries that any server executed for an operation.
    pub(crate) fn entries(&self, op: Op) -> &[ExecutedEntry] {
        self.entries.get(&op).map_or(&[], Vec::as_slice)
    }
}

/// Whether the node is the client that owns the operation.
pub(crate) fn is_client(node: Node, op: Op) -> bool {
    node == Node::Client(op.client_id)
}

/// Whether a server begins the trace with entries on its disk, of which the trace shows neither the
/// operations nor the commits.
pub(crate) fn restores_older_log(record: &Record, order: &Order) -> bool {
    let Event::Restored { snap_index, entries, .. } = &record.event else { return false };
    order.is_first_incarnation(record.at) && (*snap_index > 0 || !entries.is_empty())
}

/// Returns the operation that a client or service event refers to.
pub fn op_of(event: &Event) -> Option<Op> {
    match event {
        Event::Invoke { op, .. }
        | Event::Return { op, .. }
        | Event::PutRecvd { op }
        | Event::GetRecvd { op }
        | Event::PutFwd { op, .. }
        | Event::GetFwd { op, .. }
        | Event::PutFwdRecvd { op, .. }
        | Event::GetFwdRecvd { op, .. }
        | Event::PutResult { op, .. }
        | Event::GetResult { op, .. }
        | Event::Executed { op, .. }
        | Event::KvSend { op, .. }
        | Event::KvRecv { op, .. } => Some(*op),
        _ => None,
    }
}
