//! Operations of the unversioned protocol, in which keys and values are text and a key with an empty value does not
//! exist.
//!
//! Invariant: they have the same effects as in earlier versions, so existing logs and clients remain valid.

use crate::replication::StoreMachine;
use kv_store::{Bytes, Command, Delete, Keys, Operation, Put};
use raftlab_types::{KvCall, KvOutcome, Op};

/// The maximum total size of a key and its value after an append.
const MAX_VALUE_BYTES: usize = 1 << 20;

impl StoreMachine {
    /// Returns the value of a key as text; empty if the key does not exist.
    pub fn text(&self, key: &str) -> String {
        let value = self.store.value(key.as_bytes());
        value.map_or_else(String::new, |value| String::from_utf8_lossy(value).into_owned())
    }

    /// Executes an operation unless it is a duplicate.
    pub(crate) fn execute_numbered(&mut self, op: Op, call: &KvCall) -> KvOutcome {
        match self.sessions.0.get(&op.client_id) {
            Some((last, outcome)) if *last == op.op_id => return outcome.clone(),
            // A late retry. The client has moved on to its next operation and is no longer waiting for a response.
            Some((last, _)) if *last > op.op_id => return KvOutcome::Unknown {},
            _ => {}
        }
        let outcome = self.execute_call(call);
        self.sessions.0.insert(op.client_id, (op.op_id, outcome.clone()));
        outcome
    }

    /// Executes an operation.
    pub(crate) fn execute_call(&mut self, call: &KvCall) -> KvOutcome {
        let key: Bytes = call.key().into();
        let held = self.store.value(&key).cloned().unwrap_or_default();
        let (value, outcome) = match call {
            KvCall::Get { .. } => return KvOutcome::Value { value: self.text(call.key()) },
            KvCall::Put { value, .. } => (value.into(), KvOutcome::Done {}),
            KvCall::Append { value, .. }
                if key.len() + held.len() + value.len() > MAX_VALUE_BYTES && !held.is_empty() =>
            {
                return KvOutcome::Swapped { swapped: false };
            }
            KvCall::Append { value, .. } => {
                (Bytes::from([&*held, value.as_bytes()].concat()), KvOutcome::Done {})
            }
            KvCall::Delete { .. } => (Bytes::default(), KvOutcome::Done {}),
            KvCall::Cas { from, .. } if *held != *from.as_bytes() => {
                return KvOutcome::Swapped { swapped: false };
            }
            KvCall::Cas { to, .. } => (to.into(), KvOutcome::Swapped { swapped: true }),
        };
        let operation = if value.is_empty() {
            Operation::Delete(Delete { keys: Keys::One(key), previous: false })
        } else {
            Operation::Put(Put { key, value: Some(value), lease: Some(0), previous: false })
        };
        // The store rejects this only if the key is empty.
        self.execute_command(&Command::Do(operation)).map_or(KvOutcome::Failed {}, |_| outcome)
    }
}
