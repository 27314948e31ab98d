//! Operations of the unversioned protocol, in which keys and values are text and a key with an
//! empty value does not exist.
//!
//! Invariant: they have the same effects as in earlier versions, so existing logs and clients
//! remain valid.

use crate::replication::{NO_RESULTS, StoreMachine};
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

        let user = caller.name().filter(|_| auth.enabled);
        // The first attempt may have been executed before authentication was enabled.
        let tables =
            user.and_then(|user| self.user_sessions.get(user)).into_iter().chain([&self.sessions]);
        match tables.filter_map(|table| table.0.get(&op.client_id)).max_by_key(|(last, _)| *last) {
            Some((last, outcome)) if *last == op.op_id => return outcome.clone(),
            // A late retry. The client has moved on to its next operation and is no longer waiting
            // for a response.
            Some((last, _)) if *last > op.op_id => return KvOutcome::Unknown {},
            _ => {}
        }

        let outcome = self.execute_call(caller, call);
        let table = match user {
            Some(user) => self.user_sessions.entry(user.to_owned()).or_default(),
            None => &mut self.sessions,
        };
        table.0.insert(op.client_id, (op.op_id, outcome.clone()));
        outcome
    }

    /// Whether a client with this ID has written anything.
    pub(crate) fn has_session(&self, client_id: u32) -> bool {
        self.user_sessions
            .values()
            .chain([&self.sessions])
            .any(|table| table.0.contains_key(&client_id))
    }

    /// Returns to a single table of sessions if authentication has been disabled, because retries
    /// are anonymous then.
    pub(crate) fn merge_sessions(&mut self) {
        if self.store.auth().enabled {
            return;
        }
        for (client, session) in
            std::mem::take(&mut self.user_sessions).into_values().flat_map(|table| table.0)
        {
            if self.sessions.0.get(&client).is_none_or(|(last, _)| *last < session.0) {
                self.sessions.0.insert(client, session);
            }
        }
    }

    /// Executes an operation. It fails if the caller lacks the permission.
    pub(crate) fn execute_call(&mut self, caller: &Caller, call: &KvCall) -> KvOutcome {
        let key: Bytes = call.key().into();
        if self
            .store
            .authorize(caller, Requirement::Keys(required_access(call), &Keys::One(key.clone())))
            .is_err()
        {
            return KvOutcome::Failed {};
        }

        // Finding the key is most of the cost, so it is skipped if the value does not matter.
        let current = (required_access(call) == Access::ReadWrite).then(|| self.store.value(&key));
        let current = current.flatten().cloned().unwrap_or_default();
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

        let operation = if value.is_empty() {
            Operation::Delete(Delete { keys: Keys::One(key), previous: false })
        } else {
            Operation::Put(Put { key, value: Some(value), lease: Some(0), previous: false })
        };
        // The store rejects this only if the key is empty.
        let result = self.execute_command(&Command::Do(operation), NO_RESULTS);
        if result.is_ok() { outcome } else { KvOutcome::Failed {} }
    }
}
