//! Labs 6A and 6B: a group's replicated state, which consists of the shards that it holds.
//!
//! Invariant: the state depends only on the log, like that of the lab 1 machine.
//!
//! You may change how the state is represented, as long as the `pub(super)` functions keep their
//! signatures.

use super::GroupServer;
use crate::machine::Machine;
use kvclient::protocol::{KvCall, KvOutcome, Op};
use kvclient::shards::{Command, GroupId, Reply, SHARDS, Shard, ShardConfig, Step, shard_of};
use labrpc::{decode, encode};
use serde::{Deserialize, Serialize};

/// The state of a group.
pub(super) struct Group {
    slots: [Slot; SHARDS],
}

/// What a group knows about one shard.
struct Slot {
    /// The last configuration in which the shard moved to or from this group, or else the first
    /// one.
    config: u64,
    /// The shard's keys and sessions, if this group holds them.
    machine: Option<Machine>,
    /// Whether the shard is moving away. A frozen shard is held but not served.
    is_frozen: bool,
}

/// A slot in a snapshot.
#[derive(Serialize, Deserialize)]
struct SavedSlot {
    shard: Shard,
    config: u64,
    /// The machine's snapshot from lab 3B.
    machine: Option<Vec<u8>>,
    is_frozen: bool,
}

impl Group {
    /// Returns the state of group `me` before its first log entry: it serves its shards in the
    /// `first` configuration.
    pub(super) fn new(me: GroupId, first: &ShardConfig) -> Group {
        let slot = |owner| Slot {
            config: first.number,
            machine: (owner == me).then(Machine::default),
            is_frozen: false,
        };
        Group { slots: first.owners.map(slot) }
    }

    /// Returns the data that this group holds for a shard, whether or not it serves the shard. The
    /// judge checks it.
    pub(super) fn held(&self, shard: Shard) -> Option<&Machine> {
        self.slots[shard].machine.as_ref()
    }

    // ---- Lab 6A ---------------------------------------------------------------------------------

    /// Reads a key. Returns `None` if this group does not serve the key's shard.
    // region lab6a: answer only for a shard that this group serves now (rules G1, G6)
    pub(super) fn serve_get(&self, key: &str) -> Option<KvOutcome> {
        let slot = &self.slots[shard_of(key)];
        let machine = slot.machine.as_ref().filter(|_| !slot.is_frozen)?;
        Some(machine.read(key))
    }

    /// Executes a write from the log. Returns `None` if this group does not serve the key's shard.
    // region lab6a: execute the write only on a shard that this group serves now (rules G1, G2)
    pub(super) fn serve_write(&mut self, op: Op, call: &KvCall) -> Option<KvOutcome> {
        let slot = &mut self.slots[shard_of(call.key())];
        let machine = slot.machine.as_mut().filter(|_| !slot.is_frozen)?;
        Some(machine.execute(op, call))
    }

    // ---- Lab 6B ---------------------------------------------------------------------------------

    /// Executes a command from the log. It may be a duplicate, or may have been delayed for any
    /// length of time.
    pub(super) fn apply(&mut self, command: Command) -> Reply {
        let Command { shard, config, step } = command;
        match step {
            Step::Freeze => {
                return self.freeze_shard(shard, config).map_or(Reply::Done, Reply::Copy);
            }
            Step::Install { data } => self.install_shard(shard, config, &data),
            Step::Delete => self.delete_shard(shard, config),
        }
        Reply::Done
    }

    /// Stops serving a shard and returns a copy. Returns `None` if the shard's move in `config` is
    /// already over.
    // region lab6b: end this group's service of the shard, and return all that its next owner needs; the command can arrive again, at any later time (rules G1, G2, G6)
    fn freeze_shard(&mut self, shard: Shard, config: u64) -> Option<Vec<u8>> {
        let slot = &mut self.slots[shard];
        if config < slot.config {
            return None;
        }
        slot.config = config;
        slot.is_frozen = true;
        slot.machine.as_ref().map(Machine::snapshot)
    }

    /// Starts serving a shard, from a copy that its old owner made.
    // region lab6b: take over the shard, without ever losing a write or serving it next to another group; the command can arrive again, at any later time (rules G1, G2)
    fn install_shard(&mut self, shard: Shard, config: u64, data: &[u8]) {
        if config > self.slots[shard].config {
            self.slots[shard] =
                Slot { config, machine: Some(Machine::restore(data)), is_frozen: false };
        }
    }

    /// Deletes a shard that its new owner has installed.
    // region lab6b: free the memory of a shard that has moved away, but never its only copy; the command can arrive again, at any later time (rules G2, G3)
    fn delete_shard(&mut self, shard: Shard, config: u64) {
        let slot = &mut self.slots[shard];
        if config == slot.config {
            slot.machine = None;
        }
    }

    /// Encodes the group's state as a snapshot.
    // region lab6b: encode the state so that a group that loads it behaves exactly like this one (rule G5)
    pub(super) fn save_shards(&self) -> Vec<u8> {
        let save = |(shard, slot): (Shard, &Slot)| SavedSlot {
            shard,
            config: slot.config,
            machine: slot.machine.as_ref().map(Machine::snapshot),
            is_frozen: slot.is_frozen,
        };
        encode(&self.slots.iter().enumerate().map(save).collect::<Vec<_>>())
    }

    /// Loads a snapshot into a group that has just been created with `new`.
    pub(super) fn load_snapshot(&mut self, bytes: &[u8]) {
        let saved: Vec<SavedSlot> = decode(bytes).expect("a snapshot is an encoded Vec<SavedSlot>");
        for SavedSlot { shard, config, machine, is_frozen } in saved {
            self.slots[shard] =
                Slot { config, machine: machine.as_deref().map(Machine::restore), is_frozen };
        }
    }
}

impl GroupServer {
    /// Handles a command from a controller or from another group. If your groups copy shards
    /// directly, call the other group from here, with `self.groups()`.
    pub(super) async fn on_command(&self, command: Command) -> Option<Reply> {
        self.replicate(command).await
    }
}
