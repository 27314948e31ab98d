//! The state machine of a running server.
//!
//! Lab 3 solutions call `service.machine.read(key)`. In lab 6 the same call must reach the key's shard, so the field is a
//! wrapper that overrides `read` and otherwise behaves like the [`Machine`] inside.

use crate::machine::Machine;
use crate::shards::GroupState;
use kvclient::protocol::KvOutcome;
use serde::{Serialize, Serializer};
use std::ops::{Deref, DerefMut};
use std::rc::Rc;

#[derive(Default)]
pub(crate) struct LiveMachine {
    /// Stays empty if the server belongs to a group.
    pub(crate) unsharded: Machine,
    pub(crate) group: Option<Rc<GroupState>>,
}

impl LiveMachine {
    /// Returns the value of a key; empty if the key does not exist.
    pub(crate) fn read(&self, key: &str) -> KvOutcome {
        self.group.as_ref().map_or_else(|| self.unsharded.read(key), |group| group.read(key))
    }
}

impl Deref for LiveMachine {
    type Target = Machine;

    fn deref(&self) -> &Machine {
        &self.unsharded
    }
}

impl DerefMut for LiveMachine {
    fn deref_mut(&mut self) -> &mut Machine {
        &mut self.unsharded
    }
}

/// Solutions may encode the field directly. The bound is written this way so that it may be false: a solution need not
/// derive `Serialize`.
impl Serialize for LiveMachine
where
    for<'a> Machine: Serialize,
{
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.unsharded.serialize(serializer)
    }
}
