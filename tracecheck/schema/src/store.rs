//! The events for the store's writes that have no client session, such as HTTP and etcd requests.
//!
//! Like the event in `change.rs`, they are `Logged` events with fixed names.

use crate::{Event, Fields, Index, Op};

const WRITE_EXECUTED: &str = "raftlab::write executed";
const KEY_CHANGED: &str = "raftlab::key changed";

impl Event {
    /// Creates the event for a server that executes a write that it has accepted as `op`. `index`
    /// and `operation` are the same as in `StoreExecuted`.
    pub fn write_executed(op: Op, index: Index, operation: u64) -> Event {
        let numbers = [
            ("clientId", op.client_id.into()),
            ("opId", op.op_id),
            ("index", index),
            ("operation", operation),
        ];
        let fields = Fields::from(numbers.map(|(name, number)| (name.to_owned(), number.into())));
        Event::Logged { name: WRITE_EXECUTED.to_owned(), fields, span: None }
    }

    /// Returns the arguments if [`Event::write_executed`] created this event.
    pub fn as_write_executed(&self) -> Option<(Op, Index, u64)> {
        let fields = self.fields_of(WRITE_EXECUTED)?;
        let number = |name: &str| fields.get(name)?.as_u64();
        let op = Op { client_id: number("clientId")?.try_into().ok()?, op_id: number("opId")? };
        Some((op, number("index")?, number("operation")?))
    }

    /// Creates the event for a key that the entry of the next `StoreExecuted` has set or deleted.
    pub fn key_changed(key: &str) -> Event {
        let fields = Fields::from([("key".to_owned(), key.into())]);
        Event::Logged { name: KEY_CHANGED.to_owned(), fields, span: None }
    }

    /// Returns the key if [`Event::key_changed`] created this event.
    pub fn as_key_changed(&self) -> Option<&str> {
        self.fields_of(KEY_CHANGED)?.get("key")?.as_str()
    }

    fn fields_of(&self, expected_name: &str) -> Option<&Fields> {
        match self {
            Event::Logged { name, fields, .. } if name == expected_name => Some(fields),
            _ => None,
        }
    }
}
