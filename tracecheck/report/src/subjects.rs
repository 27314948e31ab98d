//! The operations, keys and terms that records are about.
//!
//! - Choice: a log entry belongs to an operation if their digests are equal. The digest of the
//!   labs' request is computed from its invocation.
//! - Reason: an entry that is overwritten is never executed, so no record names its operation.
//! - Rejected: the entry that follows a request's arrival, which is a guess if several wait.

use rustc_hash::FxHashMap;
use tracecheck_judge::op_of;
use tracecheck_schema::{EntryId, Event, KitEvent, KvCall, Op, Record, Term};
use xxhash_rust::xxh3::xxh3_64;

/// What the records so far reveal about operations.
#[derive(Debug, Default)]
pub struct Subjects {
    by_digest: FxHashMap<u64, Op>,
    calls: FxHashMap<Op, KvCall>,
}

impl Subjects {
    /// Adds an event. The order of events does not matter.
    pub fn observe(&mut self, event: &Event) {
        match event {
            Event::Invoke { op, call } if !self.calls.contains_key(op) => {
                // This is how the labs' service encodes the request in a log entry.
                if let Ok(request) = postcard::to_stdvec(&(op, call)) {
                    self.by_digest.insert(xxh3_64(&request), *op);
                }
                self.calls.insert(*op, (**call).clone());
            }
            Event::Executed { operation, op, call, .. } => {
                self.by_digest.insert(*operation, *op);
                self.calls.entry(*op).or_insert_with(|| (**call).clone());
            }
            _ => {
                if let Some(KitEvent::WriteExecuted { op, operation, .. }) = KitEvent::decode(event)
                {
                    self.by_digest.insert(operation, op);
                }
            }
        }
    }

    /// Returns the operation in the log entry with this digest.
    pub fn op_in_entry(&self, digest: u64) -> Option<Op> {
        // A no-op has the digest 0.
        if digest == 0 { None } else { self.by_digest.get(&digest).copied() }
    }

    /// Returns what an operation does, if the trace shows it.
    pub fn call(&self, op: Op) -> Option<&KvCall> {
        self.calls.get(&op)
    }

    /// Returns the operations that an event names, or whose entries it names, in ascending order.
    pub fn ops(&self, event: &Event) -> Vec<Op> {
        let mut ops: Vec<Op> = match event {
            Event::AppendEntry { entries, .. } | Event::LogWrite { entries, .. } => entries
                .iter()
                .filter_map(|EntryId(_, _, digest)| self.op_in_entry(*digest))
                .collect(),
            Event::CoordCommit { operation, .. }
            | Event::ServerCommit { operation, .. }
            | Event::StoreExecuted { operation, .. }
            | Event::Apply { operation, .. } => Vec::from_iter(self.op_in_entry(*operation)),
            Event::WrongGroup { op, .. } => vec![*op],
            _ => match KitEvent::decode(event) {
                Some(KitEvent::WriteExecuted { op, .. }) => vec![op],
                _ => Vec::from_iter(op_of(event)),
            },
        };
        ops.sort_unstable();
        ops.dedup();
        ops
    }
}

/// Returns the term that a record names, or else the term of its server.
pub fn term_of(record: &Record) -> Option<Term> {
    match record.event {
        Event::PreVoteRequest { term, .. }
        | Event::PreVoteConfirm { term, .. }
        | Event::PreVoteReject { term, .. }
        | Event::Proposal { term, .. }
        | Event::VoteRequest { term, .. }
        | Event::VoteConfirm { term, .. }
        | Event::VoteReject { term, .. }
        | Event::ProposalAccepted { term, .. }
        | Event::ProposalRejected { term, .. }
        | Event::CoordElected { term, .. }
        | Event::CoordStepDown { term, .. }
        | Event::AppendEntry { term, .. }
        | Event::AppendConfirm { term, .. }
        | Event::AppendReject { term, .. }
        | Event::Restored { term, .. }
        | Event::LogWrite { term, .. }
        | Event::CoordCommit { term, .. }
        | Event::ServerCommit { term, .. }
        | Event::SnapshotTaken { term, .. }
        | Event::SnapshotInstalled { term, .. }
        | Event::SnapshotWrite { term, .. }
        | Event::Durable { term, .. }
        | Event::Send { term, .. }
        | Event::Recv { term, .. } => Some(term),
        _ => record.state.map(|state| state.term),
    }
}
