//! Lab 1: the state machine, which executes operations one at a time.
//!
//! Owns the keys and the clients' sessions.
//!
//! Invariants
//! - The state depends only on the operations executed and their order, so all servers that execute
//!   the same log reach the same state.
//! - A client's write is executed at most once. A client has only one operation in progress at a
//!   time, and numbers its operations in increasing order.
//!
//! The machine must be deterministic: no result may depend on a clock, a random number, or the
//! order of a `HashMap`. You may change its private fields and types.

use kvclient::protocol::{KvCall, KvOutcome, Op};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The keys, and a session for each client.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Machine {
    /// The value of every key. Keys with an empty value are not stored.
    pub(crate) keys: BTreeMap<String, String>,
    /// The sessions, by client ID.
    sessions: BTreeMap<u32, Session>,
}

/// What the machine remembers about a client.
// fields lab1: add what the machine must remember about a client
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Session {
    /// The ID of the client's last executed write. Never decreases.
    op_id: u64,
    /// The outcome of that write. It is small, because only writes are remembered.
    outcome: KvOutcome,
}

impl Machine {
    /// Executes an operation. If it has already been executed, returns the original outcome.
    // region lab1: let a write take effect once, however often and however late it arrives, and give a client that is still waiting the original outcome (rule K5)
    pub fn execute(&mut self, op: Op, call: &KvCall) -> KvOutcome {
        // A client has only one operation in progress, so its last write is enough. A get changes
        // nothing and needs no session. Sessions never expire, because the servers would have to
        // agree on the time.
        if call.is_get() {
            return self.read(call.key());
        }
        match self.sessions.get(&op.client_id) {
            Some(session) if session.op_id == op.op_id => return session.outcome.clone(),
            // A late retry. The client has moved on to its next operation and is no longer waiting
            // for a response.
            Some(session) if session.op_id > op.op_id => return KvOutcome::Unknown {},
            _ => {}
        }
        let outcome = self.perform(call);
        let session = Session { op_id: op.op_id, outcome: outcome.clone() };
        self.sessions.insert(op.client_id, session);
        outcome
    }

    /// Returns the value of a key; empty if the key does not exist.
    // region lab1: return the key's value, or an empty one if the key does not exist (rule K5)
    pub fn read(&self, key: &str) -> KvOutcome {
        KvOutcome::Value { value: self.keys.get(key).cloned().unwrap_or_default() }
    }

    /// Applies a write to the keys.
    // region lab1: implement put, append, compare-and-swap and delete as `KvCall` describes them (rule K5)
    fn perform(&mut self, call: &KvCall) -> KvOutcome {
        let current = self.keys.get(call.key()).map_or("", String::as_str);
        let (value, outcome) = match call {
            KvCall::Get { .. } => return KvOutcome::Value { value: current.to_owned() },
            KvCall::Put { value, .. } => (value.clone(), KvOutcome::Done {}),
            KvCall::Append { value, .. } => (current.to_owned() + value, KvOutcome::Done {}),
            KvCall::Delete { .. } => (String::new(), KvOutcome::Done {}),
            KvCall::Cas { from, .. } if current != from => {
                return KvOutcome::Swapped { swapped: false };
            }
            KvCall::Cas { to, .. } => (to.clone(), KvOutcome::Swapped { swapped: true }),
        };
        if value.is_empty() {
            self.keys.remove(call.key());
        } else {
            self.keys.insert(call.key().to_owned(), value);
        }
        outcome
    }

    /// Returns all keys and values, for checks.
    pub fn keys(&self) -> &BTreeMap<String, String> {
        &self.keys
    }
}
