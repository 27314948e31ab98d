//! Replays the operations in the log to determine the correct results.
//!
//! The operations come from the servers' `Executed` records. They are replayed in index order,
//! without gaps, and each takes effect at most once. The values in their results are not used.

mod repeated_writes;

pub(super) use repeated_writes::{Reexecution, Write};

use crate::context::{Context, NO_OP};
use rustc_hash::{FxHashMap, FxHashSet, FxHasher};
use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use tracecheck_schema::{Index, KvCall, KvOutcome, Op, Stamp, state_digest};

/// The correct result of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ExpectedOutcome {
    /// Exactly this result.
    Exactly(KvOutcome),
    /// Either result: a retried get may return the first result or read the key again.
    Either { stored: KvOutcome, current: KvOutcome },
    /// Any result: the client has sent a later operation and is no longer waiting for this one.
    Any,
}

impl ExpectedOutcome {
    pub(super) fn accepts(&self, outcome: &KvOutcome) -> bool {
        match self {
            ExpectedOutcome::Exactly(expected) => outcome == expected,
            ExpectedOutcome::Either { stored, current } => outcome == stored || outcome == current,
            ExpectedOutcome::Any => true,
        }
    }
}

/// An entry as it was first executed.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    /// The digest of the operation.
    pub(super) operation: u64,
    pub(super) op: Op,
    pub(super) call: KvCall,
    /// The record of the first execution.
    pub(super) at: Stamp,
    pub(super) expected: ExpectedOutcome,
    /// For an entry that takes effect, its own index. For a retry, the index of the original entry,
    /// or of the client's latest operation if the client has moved on.
    pub(super) first_index: Index,
}

/// A client's last operation.
#[derive(Clone, Debug)]
struct ReplayedSession {
    op_id: u64,
    outcome: KvOutcome,
    index: Index,
    /// The number of its last write that took effect, or 0.
    last_write: u64,
}

/// The replayed service.
#[derive(Debug, Default)]
pub(super) struct Replay {
    /// The last replayed index.
    upto: Index,
    keys: BTreeMap<String, String>,
    /// Digests of every key/value pair that has ever existed.
    seen_pairs: FxHashSet<u64>,
    sessions: FxHashMap<u32, ReplayedSession>,
    entries: BTreeMap<Index, Entry>,
    checkpoint: Checkpoint,
    /// The digests that have been computed, by index.
    digests: FxHashMap<Index, u64>,
}

/// The state at the index of the most recently computed digest.
#[derive(Debug, Default)]
struct Checkpoint {
    index: Index,
    keys: BTreeMap<String, String>,
}

/// Applies a call to a map and returns the result. A key with an empty value is not stored.
pub(super) fn perform(keys: &mut BTreeMap<String, String>, call: &KvCall) -> KvOutcome {
    match call {
        KvCall::Get { key } => {
            KvOutcome::Value { value: keys.get(key).cloned().unwrap_or_default() }
        }
        KvCall::Put { key, value } => {
            set(keys, key, value);
            KvOutcome::Done {}
        }
        KvCall::Append { key, value } => {
            if !value.is_empty() {
                keys.entry(key.clone()).or_default().push_str(value);
            }
            KvOutcome::Done {}
        }
        KvCall::Delete { key } => {
            keys.remove(key);
            KvOutcome::Done {}
        }
        KvCall::Cas { key, from, to } => {
            let swapped = keys.get(key).map_or("", String::as_str) == from;
            if swapped {
                set(keys, key, to);
            }
            KvOutcome::Swapped { swapped }
        }
    }
}

fn pair_digest(key: &str, value: &str) -> u64 {
    let mut digest = FxHasher::default();
    (key, value).hash(&mut digest);
    digest.finish()
}

fn set(keys: &mut BTreeMap<String, String>, key: &str, value: &str) {
    if value.is_empty() {
        keys.remove(key);
    } else if let Some(current) = keys.get_mut(key) {
        value.clone_into(current);
    } else {
        keys.insert(key.to_owned(), value.to_owned());
    }
}

impl Replay {
    /// Returns the last replayed index.
    pub(super) fn upto(&self) -> Index {
        self.upto
    }

    /// Returns the entry at an index, if it was replayed.
    pub(super) fn entry(&self, index: Index) -> Option<&Entry> {
        self.entries.get(&index)
    }

    /// Returns the first entry that contains the write `op`.
    pub(super) fn first_execution(&self, op: Op) -> Option<Write<'_>> {
        let (&index, entry) = self.entries.iter().find(|(_, entry)| entry.op == op)?;
        Some(Write { index, entry })
    }

    /// Whether `op` is new to the log, although a later operation of its client is not.
    pub(super) fn is_overtaken(&self, op: Op) -> bool {
        self.sessions.get(&op.client_id).is_some_and(|session| op.op_id < session.op_id)
            && self.first_execution(op).is_none()
    }

    /// Returns the value of a key after the last replayed entry.
    pub(super) fn value(&self, key: &str) -> &str {
        self.keys.get(key).map_or("", String::as_str)
    }

    /// Whether a key has ever had this value.
    pub(super) fn ever_had_value(&self, key: &str, value: &str) -> bool {
        value.is_empty() || self.seen_pairs.contains(&pair_digest(key, value))
    }

    /// Advances over leaders' no-ops, which no service executes. Returns whether everything up to
    /// `index` has then been replayed.
    pub(super) fn catch_up_to(&mut self, cx: &Context, index: Index) -> bool {
        while self.upto < index
            && cx.commits.at(self.upto + 1).next().is_some_and(|commit| commit.operation == NO_OP)
        {
            self.upto += 1;
        }
        self.upto >= index
    }

    /// Skips the entry at an index, which does not affect the replayed state.
    pub(super) fn skip(&mut self, cx: &Context, index: Index) {
        if self.catch_up_to(cx, index.saturating_sub(1)) {
            self.upto = self.upto.max(index);
        }
    }

    /// Replays the next entry. `index` must follow the last replayed index.
    ///
    /// A write that its client has given up on can arrive after that client's later gets. A service
    /// may execute it or not, depending on whether it remembers gets, so `has_result` decides.
    pub(super) fn replay_entry(
        &mut self,
        index: Index,
        operation: u64,
        op: Op,
        call: &KvCall,
        has_result: bool,
        at: Stamp,
    ) {
        let session = self.sessions.get(&op.client_id);
        let last_write = session.map_or(0, |session| session.last_write);
        let is_executed_write = !call.is_get() && op.op_id > last_write && has_result;

        let (expected, first_index) = match session {
            // The entry is a retry, or its client has moved on. It has no effect.
            Some(session) if op.op_id <= session.op_id && !is_executed_write => {
                let expected = if op.op_id < session.op_id {
                    ExpectedOutcome::Any
                } else if call.is_get() {
                    let current = perform(&mut self.keys, call);
                    ExpectedOutcome::Either { stored: session.outcome.clone(), current }
                } else {
                    ExpectedOutcome::Exactly(session.outcome.clone())
                };
                (expected, session.index)
            }
            // The operation takes effect, and becomes its client's last one.
            _ => {
                let outcome = perform(&mut self.keys, call);
                self.seen_pairs.insert(pair_digest(call.key(), self.value(call.key())));
                let last_write = if call.is_get() { last_write } else { op.op_id };
                let session = ReplayedSession {
                    op_id: op.op_id,
                    outcome: outcome.clone(),
                    index,
                    last_write,
                };
                self.sessions.insert(op.client_id, session);
                (ExpectedOutcome::Exactly(outcome), index)
            }
        };

        self.upto = index;
        let entry = Entry { operation, op, call: call.clone(), at, expected, first_index };
        self.entries.insert(index, entry);
    }

    /// Returns the digest of the keys and values after the entry at `index`, which must have been
    /// replayed.
    pub(super) fn digest(&mut self, index: Index) -> u64 {
        if let Some(digest) = self.digests.get(&index) {
            return *digest;
        }

        // The checkpoint only moves forward, so an earlier index is replayed from the start.
        if self.checkpoint.index > index {
            self.checkpoint = Checkpoint::default();
        }

        // Advance the checkpoint over the entries that took effect.
        let from = self.checkpoint.index.saturating_add(1);
        if from <= index {
            for (entry_index, entry) in self.entries.range(from..=index) {
                if entry.first_index == *entry_index {
                    perform(&mut self.checkpoint.keys, &entry.call);
                }
            }
        }
        self.checkpoint.index = index;

        let digest = state_digest(&self.checkpoint.keys);
        self.digests.insert(index, digest);
        digest
    }
}
