//! Operations of the unversioned protocol, in which keys and values are text and a key with an
//! empty value does not exist.
//!
//! A client of this protocol numbers its operations, and may retry one on another server. Its
//! *session* is its last write with the outcome, by which a retry is recognized. While
//! authentication is enabled, each user has a separate table of sessions.
//!
//! Invariant: these operations have the same effects as in earlier versions, so existing logs and
//! clients remain valid.

use crate::replication::StoreMachine;
use crate::replication::store_machine::{LastWrite, Sessions};
use kv_store::auth::{Access, Caller};
use kv_store::{Bytes, Command, Delete, Keys, Operation, Put, Requirement};
use raftlab_types::{KvCall, KvOutcome, Op};

/// The maximum total size of a key and its value after an append.
const MAX_VALUE_BYTES: usize = 1 << 20;

/// Returns the access that an operation needs. The outcomes of an append and a compare-and-swap
/// depend on the value.
pub(crate) fn required_access(call: &KvCall) -> Access {
    match call {
        KvCall::Get { .. } => Access::Read,
        KvCall::Put { .. } | KvCall::Delete { .. } => Access::Write,
        KvCall::Append { .. } | KvCall::Cas { .. } => Access::ReadWrite,
    }
}

impl StoreMachine {
    /// Returns the value of a key as text; empty if the key does not exist.
    pub fn text(&self, key: &str) -> String {
        let value = self.store.value(key.as_bytes());
        value.map_or_else(String::new, |value| String::from_utf8_lossy(value).into_owned())
    }

    /// Executes an operation unless it is a duplicate.
    pub(crate) fn execute_deduplicated(
        &mut self,
        caller: &Caller,
        op: Op,
        call: &KvCall,
    ) -> KvOutcome {
        let auth = self.store.auth();
        if auth.enabled && self.store.authorize(caller, Requirement::Login).is_err() {
            // An earlier attempt may have been executed while the login was still valid.
            return KvOutcome::Unknown {};
        }

        // Recognize a retry by the client's last write.
        let user = if auth.enabled { caller.name() } else { None };
        match self.last_write(user, op.client_id) {
            Some(last) if last.op_id == op.op_id => return last.outcome.clone(),
            // A late retry. The client has moved on to its next operation and is no longer waiting
            // for a response.
            Some(last) if last.op_id > op.op_id => return KvOutcome::Unknown {},
            _ => {}
        }

        // Execute the operation, and remember its outcome.
        let outcome = self.execute_call(caller, call);
        let Sessions(table) = match user {
            Some(user) => self.user_sessions.entry(user.to_owned()).or_default(),
            None => &mut self.sessions,
        };
        table.insert(op.client_id, LastWrite { op_id: op.op_id, outcome: outcome.clone() });
        outcome
    }

    /// Returns a client's last write from its user's table or the anonymous one. The first attempt
    /// may have been executed before authentication was enabled.
    fn last_write(&self, user: Option<&str>, client_id: u32) -> Option<&LastWrite> {
        let user_table = user.and_then(|user| self.user_sessions.get(user));
        let tables = user_table.into_iter().chain([&self.sessions]);
        tables.filter_map(|Sessions(table)| table.get(&client_id)).max_by_key(|last| last.op_id)
    }

    /// Whether a client with this ID has written anything.
    pub(crate) fn has_session(&self, client_id: u32) -> bool {
        self.user_sessions
            .values()
            .chain([&self.sessions])
            .any(|Sessions(table)| table.contains_key(&client_id))
    }

    /// Returns to a single table of sessions if authentication has been disabled, because retries
    /// are anonymous then.
    pub(crate) fn merge_sessions(&mut self) {
        if self.store.auth().enabled {
            return;
        }
        let Sessions(merged) = &mut self.sessions;
        for Sessions(table) in std::mem::take(&mut self.user_sessions).into_values() {
            for (client, write) in table {
                if merged.get(&client).is_none_or(|last| last.op_id < write.op_id) {
                    merged.insert(client, write);
                }
            }
        }
    }

    /// Executes an operation. It fails if the caller lacks the permission.
    pub(crate) fn execute_call(&mut self, caller: &Caller, call: &KvCall) -> KvOutcome {
        let key: Bytes = call.key().into();
        let access = required_access(call);
        if self.store.authorize(caller, Requirement::Keys(access, &Keys::One(key.clone()))).is_err()
        {
            return KvOutcome::Failed {};
        }

        // Finding the key is most of the cost, so it is skipped if the value does not matter.
        let current = match access {
            Access::ReadWrite => self.store.value(&key).cloned().unwrap_or_default(),
            Access::Read | Access::Write => Bytes::default(),
        };

        // Compute the new value. An oversized append is refused like a failed compare-and-swap.
        let refused = KvOutcome::Swapped { swapped: false };
        let (value, outcome) = match call {
            KvCall::Get { .. } => return KvOutcome::Value { value: self.text(call.key()) },
            KvCall::Put { value, .. } => (value.into(), KvOutcome::Done {}),
            KvCall::Append { value, .. }
                if key.len() + current.len() + value.len() > MAX_VALUE_BYTES
                    && !current.is_empty() =>
            {
                return refused;
            }
            KvCall::Append { value, .. } => {
                (Bytes::from([&*current, value.as_bytes()].concat()), KvOutcome::Done {})
            }
            KvCall::Delete { .. } => (Bytes::default(), KvOutcome::Done {}),
            KvCall::Cas { from, .. } if *current != *from.as_bytes() => {
                return refused;
            }
            KvCall::Cas { to, .. } => (to.into(), KvOutcome::Swapped { swapped: true }),
        };

        // An empty value deletes the key. A put detaches it from any lease (lease ID 0).
        let operation = if value.is_empty() {
            Operation::Delete(Delete { keys: Keys::One(key), previous: false })
        } else {
            Operation::Put(Put { key, value: Some(value), lease: Some(0), previous: false })
        };
        // The store rejects this only if the key is empty.
        let result = self.execute_command(&Command::Do(operation));
        if result.is_ok() { outcome } else { KvOutcome::Failed {} }
    }
}
