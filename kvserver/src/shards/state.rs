//! Applies the log to the student's `Group`, and records what the group serves and holds after each
//! entry.
//!
//! Decision: the kit finds out whether a shard is served by reading one of its keys. Rejected:
//! asking for a flag, which could differ from what clients see.

use super::group::Group;
use crate::live_machine::ShardedState;
use kvclient::protocol::{KvOutcome, Request};
use kvclient::shards::protocol::variant_name;
use kvclient::shards::{Command, GroupId, Reply, SHARDS, Shard, ShardConfig};
use labrpc::schema::{Event, Holding, Node, ShardStatus, state_digest};
use labrpc::{Recorder, decode, encode};
use raft::core::Index;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use tokio::sync::oneshot;

/// The start of a log entry that contains a command. No encoded request starts like this.
const PREFIX: &[u8] = b"\xff\xff\xff\xff\xffshard";

/// One server's copy of its group's state.
pub(super) struct GroupState {
    me: GroupId,
    initial_config: ShardConfig,
    recorder: Recorder,
    group: RefCell<Group>,
    /// The index of the last executed entry.
    applied: Cell<Index>,
    /// What was last recorded for each shard.
    recorded_holdings: RefCell<[Holding; SHARDS]>,
    /// The handlers that are waiting for a command, with its log entry.
    waiters: RefCell<Vec<(Vec<u8>, oneshot::Sender<Reply>)>>,
}

/// Returns what a group has of a shard.
fn observe(group: &Group, shard: Shard) -> Holding {
    let stored = group.held(shard).map(|machine| machine.keys());
    // The key `k3` belongs to shard 3, and so on.
    let status = match (group.serve_get(&format!("k{shard}")), stored) {
        (Some(_), _) => ShardStatus::Serving,
        (None, Some(_)) => ShardStatus::Frozen,
        (None, None) => return Holding::default(),
    };
    let empty = BTreeMap::new();
    let keys = stored.unwrap_or(&empty);
    Holding {
        status,
        keys: keys.values().filter(|value| !value.is_empty()).count() as u32,
        digest: state_digest(keys),
    }
}

/// Returns what a group has of each shard, and the same as a list without the absent shards.
fn observe_all(group: &Group) -> ([Holding; SHARDS], Vec<(Shard, Holding)>) {
    let holdings: [Holding; SHARDS] = std::array::from_fn(|shard| observe(group, shard));
    let shards = holdings.into_iter().enumerate();
    let present = shards.filter(|(_, holding)| holding.status != ShardStatus::Absent).collect();
    (holdings, present)
}

impl GroupState {
    pub(super) fn new(me: GroupId, initial_config: ShardConfig, recorder: Recorder) -> GroupState {
        let group = RefCell::new(Group::new(me, &initial_config));
        GroupState {
            me,
            initial_config,
            recorder,
            group,
            applied: Cell::new(0),
            recorded_holdings: RefCell::default(),
            waiters: RefCell::default(),
        }
    }

    /// Records the initial shards, unless the server has already restored a snapshot.
    pub(super) fn record_start(&self) {
        if self.applied.get() == 0 {
            self.record_restored();
        }
    }

    fn record_restored(&self) {
        let (holdings, shards) = observe_all(&self.group.borrow());
        self.recorded_holdings.replace(holdings);
        let event = Event::ShardsRestored { index: self.applied.get(), shards };
        self.recorder.record(event, None, None);
    }

    /// Returns the log entry for a command, and a receiver for the reply of its next execution on
    /// this server.
    pub(super) fn prepare(
        &self,
        from: Node,
        command: &Command,
    ) -> (Vec<u8>, oneshot::Receiver<Reply>) {
        let entry = [PREFIX, &encode(&(from, command))].concat();
        let (waiter, reply) = oneshot::channel();
        let mut waiting = self.waiters.borrow_mut();
        waiting.retain(|(_, waiter)| !waiter.is_closed());
        waiting.push((entry.clone(), waiter));
        (entry, reply)
    }

    /// Returns the size that a snapshot would have.
    pub(super) fn snapshot_bytes(&self) -> usize {
        self.group.borrow().save_shards().len()
    }

    fn decode(&self, bytes: &[u8]) -> Group {
        let mut group = Group::new(self.me, &self.initial_config);
        group.load_snapshot(bytes);
        group
    }
}

impl ShardedState for GroupState {
    fn read(&self, key: &str) -> KvOutcome {
        self.group.borrow().serve_get(key).unwrap_or(KvOutcome::Failed {})
    }

    fn execute(&self, Request { op, call }: &Request) -> KvOutcome {
        if call.is_get() {
            return self.read(call.key());
        }
        self.group.borrow_mut().serve_write(*op, call).unwrap_or(KvOutcome::Failed {})
    }

    fn record_entry(&self, index: Index, target: Shard) {
        self.applied.set(index);
        let (holdings, _) = observe_all(&self.group.borrow());
        let before = self.recorded_holdings.replace(holdings);
        let others =
            (0..SHARDS).filter(|shard| *shard != target && holdings[*shard] != before[*shard]);
        for shard in std::iter::once(target).chain(others) {
            let event = Event::ShardState { index, shard, holding: holdings[shard] };
            self.recorder.record(event, None, None);
        }
    }

    fn execute_command(&self, index: Index, entry: &[u8]) -> bool {
        let Some(Ok((from, command))) = entry.strip_prefix(PREFIX).map(decode::<(Node, Command)>)
        else {
            return false;
        };

        let shard = command.shard;
        let config = command.config;
        let step = variant_name(&command.step);
        let reply = self.group.borrow_mut().apply(command);
        let event =
            Event::ShardCommand { index, from, shard, config, step, reply: variant_name(&reply) };
        self.recorder.record(event, None, None);
        self.record_entry(index, shard);

        // Reply to the handlers that are waiting for this very entry.
        for (_, waiter) in self.waiters.borrow_mut().extract_if(.., |(other, _)| other == entry) {
            // Sending fails if the handler has given up.
            let _ = waiter.send(reply.clone());
        }
        true
    }

    fn save(&self) -> (Index, Vec<u8>) {
        let index = self.applied.get();
        let bytes = self.group.borrow().save_shards();
        let (_, shards) = observe_all(&self.decode(&bytes));
        self.recorder.record(Event::ShardsSaved { index, shards }, None, None);
        (index, bytes)
    }

    fn restore(&self, index: Index, bytes: &[u8]) {
        self.group.replace(self.decode(bytes));
        self.applied.set(index);
        self.record_restored();
    }
}
